"""The query language `people_3` and its predecessor `people_2`, which docs/reference/query-language.md defines."""
