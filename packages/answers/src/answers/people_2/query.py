"""The computation that an analysis describes, from which `statement` writes the SQL.

Every value is an integer: a scaled number, the ordinal of a date, or the index of a choice. A source is a table or a
named subset.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import date
from typing import Literal

from ..plan import Layout, Pick

Period = Literal["day", "week", "month", "quarter", "year"]
DAYS_IN: Mapping[Period, int] = {"day": 1, "week": 7}
MONTHS_IN: Mapping[Period, int] = {"month": 1, "quarter": 3, "year": 12}


@dataclass(frozen=True)
class Field:
    """A column's value in one row."""

    source: str
    column: str


@dataclass(frozen=True)
class Picked:
    """One value for all of a person's rows in a source."""

    source: str
    pick: Pick
    value: Value
    least: int
    """The lowest value that a row can have."""
    most: int


@dataclass(frozen=True)
class RowCount:
    """The number of a person's rows in a source."""

    source: str


@dataclass(frozen=True)
class Days:
    """The days from one date to another."""

    start: Value
    end: Value


@dataclass(frozen=True)
class Age:
    """The completed years of life on a date."""

    day: Value
    born: Value
    is_year: bool
    """Whether `born` is a year instead of a date."""


@dataclass(frozen=True)
class Nearby:
    """For one row, the number of rows whose date `other` is `least` to `most` days after the row's `day`."""

    day: Field
    other: Field
    least: int
    most: int


@dataclass(frozen=True)
class Overlap:
    """For one row, 1 if its period shares a day with the period of any row in another source, and otherwise 0."""

    start: Field
    end: Field
    other_start: Field
    other_end: Field


Value = Field | Picked | RowCount | Days | Age | Nearby | Overlap


@dataclass(frozen=True)
class Condition:
    """Requires a value to be inside one of some ranges, or outside all of them. A missing value never matches."""

    value: Value
    ranges: tuple[tuple[int, int], ...]
    is_negated: bool = False


@dataclass(frozen=True)
class Source:
    """The rows of a table, or of the source `parent`, that meet all conditions."""

    table: str
    parent: str | None = None
    conditions: tuple[Condition, ...] = ()


@dataclass(frozen=True)
class Step:
    """A funnel step: the rows whose `day` is `least` to `most` days after the previous step's date `after`."""

    day: Field
    after: Field
    least: int
    most: int
    is_after_any: bool


@dataclass(frozen=True)
class Periods:
    """A group for each calendar period, starting with the period that has the number `first`."""

    period: Period
    first: int


@dataclass(frozen=True)
class Edges:
    """A group below the first edge, and a group from each edge upwards."""

    edges: tuple[int, ...]


@dataclass(frozen=True)
class Presence:
    """A group for the people whose row count is positive, and a group for the others."""


@dataclass(frozen=True)
class Axis:
    """Assigns a value to one of the groups of a `by` line. A missing value belongs to the last group."""

    value: Value
    scale: Layout | Periods | Edges | Presence | None
    """None if the value is the index of a choice."""
    size: int
    each: str | None = None
    """The source whose rows a `by each` line divides."""


@dataclass(frozen=True)
class Term:
    """What a person adds to a measure or a cut, in one group."""

    kind: Literal["count", "sum", "outside", "excess"]
    """The number of values, their centred sum, whether a value is outside `bounds`, or whether there are too many."""
    value: Value | None = None
    """None if the term counts people or rows regardless of their values."""
    each: str | None = None
    """The source in which each row is a value. Otherwise a person has one value."""
    most_values: int = 1
    bounds: tuple[int, int] = (0, 0)


@dataclass(frozen=True)
class Query:
    """Everything that the SQL depends on, apart from the descriptions."""

    sources: Mapping[str, Source] = field(default_factory=dict)
    people: tuple[str, ...] = ()
    needs_all: bool = True
    """Whether a person must be in all of `people`, or in at least one."""
    excluded: tuple[str, ...] = ()
    conditions: tuple[Condition, ...] = ()
    """The conditions on people. The conditions on rows are in `sources`."""
    steps: tuple[Step, ...] = ()
    axes: tuple[Axis, ...] = ()
    measures: tuple[Term, ...] = ()
    cuts: tuple[Term | None, ...] = ()
    """None stands for the bound on groups."""

    @property
    def divided(self) -> list[str]:
        """The sources of the `by each` lines, without duplicates."""
        return list(dict.fromkeys(axis.each for axis in self.axes if axis.each))

    @property
    def has_divided_funnel(self) -> bool:
        """Whether the cells of one person can reach different steps."""
        return any(self.divider(day.source) for step in self.steps for day in (step.day, step.after))

    def divider(self, name: str) -> str | None:
        """Returns the source whose `by each` lines divide the rows of a source: itself, an ancestor, or None."""
        return next((one for one in lineage(self.sources, name) if one in self.divided), None)


def parts_of(value: Value) -> Iterator[Value]:
    """Yields a value and all values from which it is computed."""
    yield value
    for part in vars(value).values():
        if isinstance(part, Value):
            yield from parts_of(part)


def lineage(sources: Mapping[str, Source], name: str) -> list[str]:
    """Returns a source, its parent, and so on up to the table."""
    parent = sources[name].parent
    return [name] if parent is None else [name, *lineage(sources, parent)]


def sources_of(value: Value) -> set[str]:
    """Returns the sources that a value reads."""
    return {part.source for part in parts_of(value) if isinstance(part, Field | Picked | RowCount)}


def period_number(period: Period, day: date) -> int:
    """Returns consecutive numbers for consecutive periods. The ordinal 1 is a Monday, on which ISO weeks start."""
    if period in DAYS_IN:
        return (day.toordinal() - 1) // DAYS_IN[period]
    return (day.year * 12 + day.month - 1) // MONTHS_IN[period]
