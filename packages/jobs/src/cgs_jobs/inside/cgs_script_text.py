"""Quotes text for DuckDB, and finds names in an SQL script without regard to case."""

import re
from functools import cache
from itertools import pairwise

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


def needs_view(script: str, name: str) -> bool:
    """Returns whether the script selects from the name, and reads no file from which it could define that name."""
    script = script.lower()
    if re.search(r"inputs|\bread_|_scan\b", script):
        return False
    tokens = [token.strip('"`') for token in _TOKEN.findall(script) if token]
    return any(before in ("from", "join") and token == name.lower() for before, token in pairwise(tokens))


@cache
def _tokens(script: str) -> frozenset[str]:
    return frozenset(_TOKEN.findall(script.lower()))
