"""A value together with its type, while an analysis is being read."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from ..tables import Dates, Integers

if TYPE_CHECKING:
    from ..tables import Column
    from .query import Condition, Value


@dataclass(frozen=True)
class Operand:
    """A value as a line has written it."""

    value: Value
    name: str
    column: Column
    """The type, and the range of all possible values."""
    rows: str | None = None
    """The source, if this is a row value."""
    typical: Integers | None = None
    """For a total or a count, a range on which to base bands, since the range of possible values is far too wide."""


@dataclass(frozen=True)
class Clause:
    """A condition as a line has written it."""

    condition: Condition
    rows: str | None
    """The source whose rows it tests, or None if it tests people."""


def lowest(column: Column) -> int:
    """Returns the integer that represents the lowest value of a column."""
    if isinstance(column, Dates):
        return column.least.toordinal()
    return column.least if isinstance(column, Integers) else 0
