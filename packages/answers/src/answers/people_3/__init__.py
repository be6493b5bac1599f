"""The query language `people_3`, which docs/reference/query-language.md defines."""
