"""Conditions on columns that their owners have clamped, in which a value beyond a bound looks like the bound."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..tables import Integers
from .query import UNBOUNDED, Compound, Field, Missing

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from ..tables import Table
    from ..words import Line
    from .operand import Operand
    from .query import Comparator, Condition, Value

MIRRORED: Mapping[Comparator, Comparator] = {
    "below": "above",
    "above": "below",
    "at least": "at most",
    "at most": "at least",
    "equals": "equals",
}


def check_cap(line: Line, operand: Operand, comparator: Comparator, number: Integers) -> None:
    """Refuses a comparison with a constant if clamping has given it the same outcome for every value."""
    column = operand.column
    if not isinstance(column, Integers) or not column.is_clamped or operand.typical:
        return
    edge, least, most = number.least * column.scale, column.least * number.scale, column.most * number.scale
    if edge > most or (edge == most and comparator in ("above", "at most")):
        side, bound, test = "above", column.most // column.scale, "more"
    # Most columns that start at 0 never had a negative value, so `0 or more` is allowed.
    elif edge < least or (edge == least and (comparator == "below" or (comparator == "at least" and least))):
        side, bound, test = "below", column.least // column.scale, "less"
    else:
        return
    text = f"The table's owner has capped {operand.name}, so every value {side} {bound} is stored as {bound}."
    raise line.refused(text, f"Test for {bound} or {test}, or ask the owner to describe a wider range.")


def check_edge(line: Line, operand: Operand, comparator: Comparator, edge: int) -> None:
    """Applies `check_cap` to a number that is scaled like the operand."""
    if isinstance(operand.column, Integers):
        check_cap(line, operand, comparator, Integers(edge, edge, decimals=operand.column.decimals))


def check_sides(line: Line, comparator: Comparator, left: Operand, right: Operand) -> None:
    """Applies `check_cap` if either side of a comparison is constant."""
    for operand, test, other in ((left, comparator, right.column), (right, MIRRORED[comparator], left.column)):
        if isinstance(other, Integers) and not other.width:
            check_cap(line, operand, test, other)


def affected_values(condition: Condition, tables: Mapping[str, Table]) -> Iterator[Value]:
    """Yields the values in a condition, except where clamping cannot change the outcome. `tables` is by source."""
    value = condition.value
    if isinstance(value, Compound):
        for part in value.conditions:
            yield from affected_values(part, tables)
    elif isinstance(value, Field):
        column = tables[value.source].columns[value.column]
        ends = [end for least, most in condition.ranges for end in (least, most + 1) if abs(end) < UNBOUNDED]
        if isinstance(column, Integers) and not all(column.least < end <= column.most for end in ends):
            yield value
    elif not (isinstance(value, Missing) and isinstance(value.value, Field)):
        yield value
