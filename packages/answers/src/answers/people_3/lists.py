"""Reads the values and ranges that a condition lists."""

from __future__ import annotations

from itertools import islice, takewhile
from typing import TYPE_CHECKING

from ..ranges import distance, merged, range_of
from ..tables import MOST_CHOICE_CHARACTERS, Texts
from ..words import Word, listed, shown
from .caps import check_edge
from .operand import lowest
from .query import UNBOUNDED
from .values import starts_dated_source, starts_value

if TYPE_CHECKING:
    from ..tables import Dates, Integers
    from ..words import Line, RefusedError
    from .operand import Operand
    from .scope import Scope


def read_not(line: Line, choices: tuple[str, ...] = ()) -> bool:
    """Reads `not`, and refuses it if it could also be the first word of a choice."""
    if line.ahead(1) != ["not"] or line.has_parameter_among(choices):
        return False
    ends = ("", "or", "and", "then", ")")
    for choice in choices:
        words = choice.split()
        if words[0] == "not" and line.ahead(len(words) + 1) in ([*words, end] for end in ends):
            way_out = "Put the value in quotation marks, with or without `not` inside them."
            raise line.refused(f"{shown(choice)} could be a value or a negation.", way_out)
    line.next()
    return True


def read_list(line: Line, scope: Scope, operand: Operand) -> tuple[tuple[int, int], ...]:
    """Reads values or ranges with `or` between them, up to an `or` that starts another condition."""
    column = operand.column
    choices = column.choices if isinstance(column, Texts) else ()
    ranges = []
    while True:
        if isinstance(column, Texts):
            place = read_choice(line, operand.name, choices)
            ranges.append((place, place))
        else:
            ranges.append(read_range(line, operand, column))
        is_condition = starts_value(line, scope, 1) or starts_dated_source(line, scope, 1)
        is_choice = line.peek(1).is_place or choice_length(line, choices, 1)
        if line.ahead(1) != ["or"] or (is_condition and not is_choice):
            break
        line.next()
    scope.size.add_list(line, len(ranges))
    return merged(ranges)


def read_range(line: Line, operand: Operand, column: Dates | Integers) -> tuple[int, int]:
    """Reads a value, a range, or a range that is open at one end."""
    name, offset = operand.name, lowest(column)
    side = line.takes("below", "above")
    if line.ahead(2) in (["at", "least"], ["at", "most"]):
        line.next()
        side = line.takes("least", "most")
    if side is None and line.ahead(3)[1:] not in (["or", "more"], ["or", "less"]):
        least, most = range_of(line, name, column, lambda end: check_edge(line, operand, "equals", end + offset))
        return least + offset, most + offset
    edge = offset + distance(line, line.expect(f"a value for {name}", "For example, write `below 18`."), column)
    if side is None:
        line.next()
        side = line.takes("more", "less")
    if side in ("above", "least", "more"):
        check_edge(line, operand, "above" if side == "above" else "at least", edge)
        return edge + (side == "above"), UNBOUNDED
    check_edge(line, operand, "below" if side == "below" else "at most", edge)
    return -UNBOUNDED, edge - (side == "below")


def choice_length(line: Line, choices: tuple[str, ...], skipped: int = 0) -> int:
    """Returns the number of words in the longest unquoted choice that follows after some words, or 0."""
    texts: list[str] = []
    length = 0
    for word in islice(line.remaining(), skipped, skipped + MOST_CHOICE_CHARACTERS):
        if word.is_quoted or word.is_keyword("("):
            return length
        if word == Word("or") or word.is_keyword(")"):
            break
        if word.is_keyword("and", "then") and " ".join(texts) in choices:
            length = len(texts)
        texts.append(word.text)
    return len(texts) if " ".join(texts) in choices else length


def read_choice(line: Line, name: str, choices: tuple[str, ...]) -> int:
    """Reads a text, and returns its place among the choices."""
    if line.peek().is_quoted or line.has_parameter_among(choices):
        choice = line.choice(choices) or ""
    elif length := choice_length(line, choices):
        choice = " ".join(line.expect("a value", "") for _ in range(length))
    else:
        ends = takewhile(lambda word: not word.is_keyword("or", "and", "then", ")"), line.remaining())
        raise unknown_choice(line, name, " ".join(word.text for word in ends), choices)
    if choice not in choices:
        raise unknown_choice(line, name, choice, choices)
    return choices.index(choice)


def unknown_choice(line: Line, name: str, choice: str, choices: tuple[str, ...]) -> RefusedError:
    """Returns the error for a text that is not among the choices."""
    way_out = f"Use one of {listed(list(choices))}."
    if choice.startswith(("'", "in ", "is ")):
        way_out += " List the values directly after the column, bare or in double quotes, with `or` between them."
    elif "(" in choice:
        way_out += " Put a value that contains parentheses in quotation marks."
    text = f"{shown(choice)} is not a value of {name}." if choice else f"Expected a value for {name}."
    return line.refused(text, way_out)
