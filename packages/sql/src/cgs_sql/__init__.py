"""Translates a subset of SQL to the query language. It runs on the analyst's machine, never in a clean room."""
