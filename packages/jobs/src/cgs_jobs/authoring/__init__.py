"""What an author can do with the columns that the owners share: check SQL, and generate rows for a try.

These modules need only DuckDB, and no runner imports them. Names and types are the owners' claims, and so untrusted.
"""
