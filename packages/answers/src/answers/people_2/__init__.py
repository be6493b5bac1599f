"""The query language `people_2`, which docs/reference/people_2.md defines."""
