"""The query language `people_2`, which docs/reference/query-language.md defines."""
