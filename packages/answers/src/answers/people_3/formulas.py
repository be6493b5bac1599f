"""What `show` lines describe: figures that are calculated from an answer's measures, and the groups that it lists."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from .query import Comparator

Operator = Literal["plus", "minus", "times", "divided by", "higher", "lower"]
Collation = Literal["alphabetically", "numerically"]


@dataclass(frozen=True)
class Number:
    """A constant."""

    value: float


@dataclass(frozen=True)
class Figure:
    """A group's noisy figure, given by its index in `Plan.measures` or `Plan.means`."""

    kind: Literal["measure", "mean"]
    index: int


@dataclass(frozen=True)
class Total:
    """A count or sum, added up over the shown groups that have the same labels in the groupings `within`."""

    figure: Figure
    within: tuple[int, ...] = ()


@dataclass(frozen=True)
class Operation:
    """A calculation with two operands."""

    operator: Operator
    left: Formula
    right: Formula


@dataclass(frozen=True)
class Root:
    """A square root."""

    value: Formula


Formula = Number | Figure | Total | Operation | Root


@dataclass(frozen=True)
class Derived:
    """A column of the answer that is calculated from other columns."""

    heading: str
    formula: Formula
    label: str
    unit: str | None = None


@dataclass(frozen=True)
class Threshold:
    """A comparison of two figures. It does not hold if either is hidden."""

    comparator: Comparator | Literal["not equals"]
    left: Formula
    right: Formula


@dataclass(frozen=True)
class Junction:
    """Holds if all parts do, or if at least one does."""

    needs_all: bool
    parts: tuple[Threshold | Junction, ...]


@dataclass(frozen=True)
class SortKey:
    """Orders groups by a figure, or by their labels in the grouping with this index."""

    by: Formula | int
    collation: Collation | None = None
    is_descending: bool = False
    is_missing_first: bool = False


@dataclass(frozen=True)
class Listing:
    """Selects and orders the groups that are shown."""

    lines: tuple[str, ...]
    """The words of each line after `show groups`."""
    condition: Junction
    keys: tuple[SortKey, ...] = ()
    first: int | None = None
    skipped: int = 0

    @property
    def formulas(self) -> list[Formula]:
        """The figures that decide which groups are listed, and where."""
        sides = [side for one in thresholds_in(self.condition) for side in (one.left, one.right)]
        return [*sides, *(key.by for key in self.keys if not isinstance(key.by, int))]


def terms_of(formula: Formula) -> Iterator[Formula]:
    """Yields a formula and all formulas within it."""
    yield formula
    match formula:
        case Operation(_, left, right):
            yield from terms_of(left)
            yield from terms_of(right)
        case Root(inner) | Total(inner):
            yield from terms_of(inner)


def thresholds_in(condition: Threshold | Junction) -> Iterator[Threshold]:
    """Yields the comparisons in a condition."""
    if isinstance(condition, Threshold):
        yield condition
    else:
        for part in condition.parts:
            yield from thresholds_in(part)
