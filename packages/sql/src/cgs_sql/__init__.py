"""Translates a subset of SQL to the query language. It runs on members' machines, never in a clean room.

The translator refuses every syntax node that it does not know, and returns a translation only if that equals DuckDB's
result on synthetic rows.
"""
