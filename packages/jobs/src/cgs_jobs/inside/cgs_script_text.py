"""Finds how an SQL script uses a column, from its text alone. Names are compared without regard to case."""

import re
from collections.abc import Mapping
from enum import Enum, auto
from functools import cache

_TOKEN = re.compile(r"""--[^\n]*|/\*.*?\*/|("[^"]*"|`[^`]*`|'[^']*'|\w+|[<>=!|:]+|\S)""", re.DOTALL)
#: Empty tokens around a script, so that every token has neighbours.
_MARGIN = ("",) * 4
_ORDERINGS = {"<", "<=", ">", ">=", "between"}
_EQUALITIES = {"=", "==", "<>", "!="}
#: A number, a parameter, or a date or time that starts with its year.
_CONSTANT = re.compile(r"""\d+|[-.:]|date|timestamp|['"](\d{4}-\d\d.*|-?\d*\.?\d+)['"]""")
_VALUE_FUNCTIONS = {"sum", "avg", "year", "quarter", "month", "day"}
_ITEM_ENDS = {"", ",", ")", ";", "from", "asc", "desc", "nulls", "having", "order", "limit"}


class _Use(Enum):
    #: The result depends on the values or their order, and not on their spelling.
    VALUE = auto()
    #: Text and values both give the right result.
    NEUTRAL = auto()
    #: The result may depend on the spelling.
    OTHER = auto()


def mentions(script: str, name: str) -> bool:
    """Returns whether the name occurs anywhere, so that a log which repeats it says nothing new."""
    return re.search(rf"(?<!\w){re.escape(name)}(?!\w)", script, re.IGNORECASE) is not None


def refers_to(script: str, name: str) -> bool:
    """Returns whether the name occurs as an identifier, and not only in a string, a number or a comment."""
    return bool(_places(_tokens(script), name))


def needs_values(script: str, name: str, parameters: Mapping[str, object] | None = None) -> bool:
    """Returns whether a Spark script compares, sorts or adds a column, and has no use for it that could need its text.

    Any use that is not recognised counts as a use of the text, including an alias that the script refers to.
    """
    for key, value in (parameters or {}).items():
        if isinstance(value, str) and not _CONSTANT.fullmatch(f"'{value}'"):
            script = re.sub(rf"(?<!:):{re.escape(key)}\b", "'text'", script)
    tokens = _tokens(script)
    uses = {_use(tokens, place - 2 * (tokens[place - 1] == "."), place) for place in _places(tokens, name)}
    return _Use.VALUE in uses and _Use.OTHER not in uses


def _use(tokens: tuple[str, ...], first: int, last: int) -> _Use:
    """Classifies the use of the expression from `first` to `last`."""
    before, after = tokens[first - 1], tokens[last + 1]
    if before in ("as", "::") or after in ("(", "is") or after.startswith("'"):
        # Apart from a test for null, this is another thing with the column's name, such as the type DATE.
        return _Use.NEUTRAL
    if (before, after) == ("(", ")"):
        function = tokens[first - 2]
        is_extreme = function in ("min", "max") and _use(tokens, first - 2, last + 1) is not _Use.OTHER
        if is_extreme or function in _VALUE_FUNCTIONS:
            return _Use.VALUE
        return _Use.NEUTRAL if function == "count" else _Use.OTHER
    for operator, other in ((after, tokens[last + 2]), (before, tokens[first - 2])):
        if operator in _ORDERINGS | _EQUALITIES and "||" not in (before, after):
            return _Use.VALUE if _CONSTANT.fullmatch(other) else _Use.OTHER
    return _use_in_list(tokens, first, last) if before in ("select", "distinct", "by", ",") else _Use.OTHER


def _use_in_list(tokens: tuple[str, ...], first: int, last: int) -> _Use:
    if tokens[last + 1] not in _ITEM_ENDS:
        alias = last + 1 + (tokens[last + 1] == "as")
        if tokens[alias + 1] not in _ITEM_ENDS or _places(tokens, tokens[alias].strip("`")) != [alias]:
            return _Use.OTHER
    depth = 0
    for place in reversed(range(first)):
        depth += (tokens[place] == ")") - (tokens[place] == "(")
        if depth < 0:
            break
        if depth == 0 and tokens[place] == "by":
            return _Use.VALUE if tokens[place - 1] == "order" else _Use.NEUTRAL
        if depth == 0 and tokens[place] == "select":
            # The rows of a subquery in an expression have no name by which their use could be followed.
            is_named = tokens[place - 1] != "(" or tokens[place - 2] in ("from", "join", "as")
            return _Use.NEUTRAL if is_named else _Use.OTHER
    return _Use.OTHER


def _places(tokens: tuple[str, ...], name: str) -> list[int]:
    name = name.lower()
    forms = {f'"{name}"', f"`{name}`", *([name] if name.isidentifier() else [])}
    return [place for place, token in enumerate(tokens) if token in forms]


@cache
def _tokens(script: str) -> tuple[str, ...]:
    """Returns the script's tokens in lower case, without comments."""
    # A parameter can follow an operator without a space.
    code = re.sub(r"(?<=[<>=]):", " :", script.lower())
    return (*_MARGIN, *filter(None, _TOKEN.findall(code)), *_MARGIN)
