"""Quotes text for DuckDB, and finds names in an SQL script without regard to case."""

import re
from functools import cache

_TOKEN = re.compile(r"""--[^\n]*|/\*.*?\*/|("[^"]*"|`[^`]*`|'[^']*'|\w+)""", re.DOTALL)


def literal(text: str) -> str:
    """Returns a string literal for DuckDB."""
    return "'" + text.replace("'", "''") + "'"


def identifier(name: str) -> str:
    """Returns a quoted identifier for DuckDB."""
    return '"' + name.replace('"', '""') + '"'


def refers_to(script: str, name: str) -> bool:
    """Returns whether the name occurs as an identifier, and not only in a string, a number or a comment."""
    name = name.lower()
    return not _tokens(script).isdisjoint([f'"{name}"', f"`{name}`", *([name] if name.isidentifier() else [])])


@cache
def _tokens(script: str) -> frozenset[str]:
    return frozenset(_TOKEN.findall(script.lower()))
