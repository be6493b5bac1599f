"""Finds how an SQL script uses a column, from its text alone. Names are compared without regard to case."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

_NAME = r"""(?:"[^"]+"|`[^`]+`|\w+)"""
_PIECE = re.compile(r"""("[^"]*"|`[^`]*`)|('[^']*')|--[^\n]*|/\*.*?\*/""", re.DOTALL)
_TEXT_FUNCTION = (
    r"\w*strptime|\w*to_date|\w*(?:to|unix)_timestamp\w*|substr\w*|\w*split\w*|regexp\w*|left|right|\w*trim|[lr]pad|"
    r"replace|translate|concat|contains|starts_?with|ends_?with|len|\w*length|upper|lower|instr|strpos|md5|sha\w*"
)
_EQUALITY = re.compile(
    rf"""([-+*/%|:$.]\s*)?(?<![\w"`])(?:({_NAME})\.)?({_NAME})"""
    r"(?:\s*(?:==?|<=>|<>|!=)\s*|\s+(?:not\s+)?in\s*\(\s*select\s+(?:distinct\s+)?|\s+is\s+not\s+distinct\s+from\s+)"
    rf"""(?:({_NAME})\.)?({_NAME})(?![\w"`]|\s*[-+*/%|:.(\[])"""
)


@dataclass(frozen=True)
class Reference:
    """A column's name in lower case, and the table or alias before it."""

    qualifier: str | None
    name: str


def mentions(script: str, name: str) -> bool:
    """Returns whether the name occurs anywhere, so that a log which repeats it says nothing new."""
    return re.search(rf"(?<!\w){re.escape(name)}(?!\w)", script, re.IGNORECASE) is not None


def refers_to(script: str, name: str) -> bool:
    """Returns whether the name occurs as an identifier, and not only in a string, a number or a comment."""
    return re.search(_column(name), _code(script, has_strings=False)) is not None


def handles_as_text(script: str, name: str) -> bool:
    """Returns whether the script relies on a column's exact text, for example to parse its dates itself."""
    # Such a string is padded, or is a date that does not start with its year.
    spelled = r"'(?:\s[^']*|[^']*\s|[^']+\d{4}[^']*)'"
    after = rf"\s*(?:\[|\|\||(?:not\s+)?[ir]?like\b|(?:=|<>|!=|(?:not\s+)?in\s*\()\s*{spelled})"
    return _is_used(_code(script, has_strings=True), name, _TEXT_FUNCTION, after)


def calculates_with(script: str, name: str) -> bool:
    """Returns whether the script casts a column, or relies on its being a number."""
    after = r"\s*(?:::|[-+*/%]|<(?!>|=>)|>|between\b)"
    return _is_used(_code(script, has_strings=False), name, r"\w*cast|sum|avg|min|max|mod|abs", after)


def compared_columns(script: str, names: set[str]) -> Iterator[tuple[Reference, Reference]]:
    """Yields the pairs of columns that the script tests for equality. A natural join compares all of `names`."""
    code = _code(script, has_strings=False)
    for operator, *parts in _EQUALITY.findall(code):
        left_table, left, right_table, right = (part.strip('"`') for part in parts)
        if not operator:
            yield Reference(left_table or None, left), Reference(right_table or None, right)
    listed = {
        name.strip('"`') for keys in re.findall(r"\busing\s*\((.*?)\)", code, re.S) for name in re.findall(_NAME, keys)
    }
    for name in sorted(names if re.search(r"\bnatural\b", code) else listed):
        yield Reference(None, name), Reference(None, name)


def tables_for(script: str, qualifier: str | None, tables: list[str]) -> list[str]:
    """Returns the tables for which a qualifier can stand. An unknown one can be a subquery on any of them."""
    code = _code(script, has_strings=False)
    used = [table for table in tables if refers_to(script, table)]
    if qualifier is None:
        return used
    alias = rf"\s+(?:as\s+)?{_column(qualifier)}"
    return [table for table in used if table == qualifier or re.search(_column(table) + alias, code)] or used


def _is_used(code: str, name: str, functions: str, after: str) -> bool:
    column = _column(name)
    return re.search(rf"\b(?:{functions})\s*\(\s*(?:{_NAME}\.)?{column}|{column}{after}", code) is not None


def _column(name: str) -> str:
    escaped = re.escape(name.lower())
    bare = rf"|(?<!\w){escaped}(?!\w)" if name.isidentifier() else ""
    return f"""(?:"{escaped}"|`{escaped}`{bare})"""


@cache
def _code(script: str, *, has_strings: bool) -> str:
    """Returns the script in lower case and without comments."""
    return _PIECE.sub(
        lambda piece: piece[1] or (piece[2] and (piece[2] if has_strings else "''")) or " ", script.lower()
    )
