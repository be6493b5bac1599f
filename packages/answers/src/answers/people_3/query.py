"""The computation that an analysis describes, from which `statement` writes the SQL.

Every value is an integer: a scaled number, the ordinal of a date, or the index of a choice. A source is a table or a
named subset.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import date
from typing import Literal

from ..groupings import Layout
from ..sources import Pick
from ..tables import Column

Period = Literal["day", "week", "month", "quarter", "year"]
DAYS_IN: Mapping[Period, int] = {"day": 1, "week": 7}
MONTHS_IN: Mapping[Period, int] = {"month": 1, "quarter": 3, "year": 12}
Operator = Literal["plus", "minus", "times", "divided by"]
Comparator = Literal["below", "above", "at least", "at most", "equals"]
DetailKind = Literal["time", "hour", "end", "dropped"]
UNBOUNDED = 1 << 100
"""The end of an open range, which no value reaches."""
HOLDS = ((1, 1),)
"""The ranges of a condition on a value that is 1 for true and 0 for false."""


@dataclass(frozen=True)
class Field:
    """A column's value in one row."""

    source: str
    column: str


@dataclass(frozen=True)
class Picked:
    """One value for all of a person's rows in a source."""

    source: str
    pick: Pick | Literal["distinct"]
    value: Value
    order: Field | None = None
    """The date by which `first` and `last` choose one whole row."""


@dataclass(frozen=True)
class RowCount:
    """The number of a person's rows in a source."""

    source: str


@dataclass(frozen=True)
class Days:
    """The days from one date to another."""

    start: Value
    end: Value
    times: tuple[Value, ...] = ()
    """The times of both dates. If they contradict `direction` on the same day, the result is `-direction`."""
    direction: int = 1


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
    direction: int = 0
    """On the same day, 1 excludes the rows with an earlier time, and -1 those with a later time."""


@dataclass(frozen=True)
class Nearest:
    """For one row, a value of the closest row whose date `other` is `least` to `most` days from the row's `day`."""

    day: Field
    other: Field
    least: int
    most: int
    direction: int
    """1 for a later row, and -1 for an earlier row."""
    value: Value


@dataclass(frozen=True)
class Overlap:
    """For one row, 1 if its period shares a day with the period of any row in another source, and otherwise 0."""

    start: Field
    end: Field
    other_start: Field
    other_end: Field


@dataclass(frozen=True)
class Detail:
    """For a date in one row: its time, its hour, the date as an end that can be open, or 1 if it was dropped."""

    day: Field
    kind: DetailKind


@dataclass(frozen=True)
class Constant:
    """The only value that `column` allows."""

    column: Column


@dataclass(frozen=True)
class Converted:
    """A number with more decimals, or a choice's index in a longer list."""

    value: Value
    factor: int = 1
    places: tuple[int, ...] = ()


@dataclass(frozen=True)
class Arithmetic:
    """An exact calculation, or a quotient that is rounded down."""

    operator: Operator
    left: Value
    right: Value
    column: Column


@dataclass(frozen=True)
class DatePart:
    """The year, quarter, month or ISO weekday of a date."""

    part: str
    day: Value


@dataclass(frozen=True)
class Cases:
    """The result for the first condition that holds. One further result applies if none does."""

    conditions: tuple[Condition, ...]
    results: tuple[Value, ...]
    column: Column


@dataclass(frozen=True)
class Missing:
    """1 if a value is missing, and otherwise 0."""

    value: Value
    dropped: Value | None = None
    """For the end of a period, 1 if the date was dropped. The result is then 0, so that the period is not open."""


@dataclass(frozen=True)
class Comparison:
    """1 if two values compare in this way, and 0 if they do not."""

    operator: Comparator
    left: Value
    right: Value


@dataclass(frozen=True)
class Meeting:
    """1 if two periods share a day, and 0 if they do not."""

    start: Value
    end: Value
    other_start: Value
    other_end: Value


@dataclass(frozen=True)
class Compound:
    """1 if all conditions hold, or if at least one does."""

    needs_all: bool
    conditions: tuple[Condition, ...]


Aggregate = Picked | RowCount
Window = Nearby | Nearest | Overlap
Truth = Missing | Comparison | Meeting | Compound
Calculation = Days | Age | Constant | Converted | Arithmetic | DatePart | Cases | Truth
Value = Field | Detail | Aggregate | Window | Calculation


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
    is_timed: bool = False
    """Whether the times of day decide on day 0."""


@dataclass(frozen=True)
class Periods:
    """A group for each calendar period, starting with the period that has the number `first`."""

    period: Period
    first: int


@dataclass(frozen=True)
class Edges:
    """A group below the first edge, and a group from each edge upwards."""

    edges: tuple[int, ...]
    is_listed: bool = False
    """Whether the analysis lists the edges. Otherwise they are powers of two."""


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
    shared: tuple[tuple[str, Value], ...] = ()
    """Further sources whose rows go into the same cells, each with its own value."""

    @property
    def members(self) -> dict[str, Value]:
        """The value for each source that the line divides."""
        return {self.each: self.value, **dict(self.shared)} if self.each else {}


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
        """The first source of each `by each` line, without duplicates."""
        return list(dict.fromkeys(axis.each for axis in self.axes if axis.each))

    @property
    def has_divided_funnel(self) -> bool:
        """Whether the cells of one person can reach different steps."""
        return any(self.divider(day.source) for step in self.steps for day in (step.day, step.after))

    @property
    def leaders(self) -> dict[str, str]:
        """For each source in a `by each` line, the source in `divided` whose cells it shares."""
        return {member: axis.each for axis in self.axes if axis.each for member in axis.members}

    @property
    def row_conditions(self) -> list[Condition]:
        """The conditions on the rows of all sources."""
        return [one for source in self.sources.values() for one in source.conditions]

    @property
    def parts(self) -> list[Value]:
        """`used_values`, the values in the conditions on rows, and all values from which they are computed."""
        values = [*used_values(self), *(one.value for one in self.row_conditions)]
        return [part for value in values for part in parts_of(value)]

    def member(self, name: str) -> str | None:
        """Returns the source whose `by each` lines divide the rows of a source: itself, an ancestor, or None."""
        return next((one for one in lineage(self.sources, name) if one in self.leaders), None)

    def divider(self, name: str) -> str | None:
        """Returns the source in `divided` into whose cells the rows of a source go."""
        return self.leaders.get(self.member(name) or "")


def children(value: Value) -> Iterator[Value]:
    """Yields the values from which a value is directly computed."""
    for member in [value.value] if isinstance(value, Converted) else vars(value).values():
        for part in member if isinstance(member, tuple) else [member]:
            if isinstance(part, Condition):
                yield part.value
            elif isinstance(part, Value):
                yield part


def parts_of(value: Value) -> Iterator[Value]:
    """Yields a value and all values from which it is computed."""
    yield value
    for part in children(value):
        yield from parts_of(part)


def inputs_of(value: Value) -> Iterator[Value]:
    """Yields the columns, aggregates and windows from which a value is calculated, without looking into them."""
    if isinstance(value, Calculation):
        for part in children(value):
            yield from inputs_of(part)
    else:
        yield value


def is_always_known(value: Value) -> bool:
    """Returns whether a value can never be missing."""
    if isinstance(value, Picked):
        return value.pick in ("total", "distinct")
    if isinstance(value, Cases):
        return len(value.results) > len(value.conditions) and all(map(is_always_known, value.results))
    if isinstance(value, Converted) or (isinstance(value, Arithmetic) and value.operator != "divided by"):
        return all(map(is_always_known, children(value)))
    return isinstance(value, Constant | RowCount)


def marked(value: Value) -> Condition | None:
    """Returns the condition of a value that is a constant if the condition holds in some row, and otherwise missing."""
    if isinstance(value, Picked) and value.pick == "most":
        value = value.value
    if isinstance(value, Cases) and len(value.results) == 1 and isinstance(value.results[0], Constant):
        return value.conditions[0]
    return None


def conjuncts(condition: Condition) -> list[Condition]:
    """Splits a condition at `and`."""
    if isinstance(condition.value, Compound) and condition.value.needs_all:
        return [part for one in condition.value.conditions for part in conjuncts(one)]
    return [condition]


def reported_values(query: Query) -> list[Value]:
    """Returns the values that are grouped, counted or summed."""
    values = [axis.value for axis in query.axes if not isinstance(axis.scale, Presence)]
    values += [value for axis in query.axes for _, value in axis.shared]
    values += [term.value for term in query.measures if term.value]
    return values + [RowCount(term.each) for term in query.measures if term.each]


def used_values(query: Query) -> list[Value]:
    """Returns the values outside the conditions on rows. A person's presence in a source is not a value."""
    dates = [day for step in query.steps for day in (step.day, step.after)]
    return [*reported_values(query), *(condition.value for condition in query.conditions), *dates]


def references(value: Value) -> set[str]:
    """Returns the sources that a row value reads, apart from the row itself."""
    found = set()
    for part in parts_of(value):
        if isinstance(part, Aggregate):
            found.add(part.source)
        elif isinstance(part, Nearby | Nearest):
            found.add(part.other.source)
        elif isinstance(part, Overlap):
            found.add(part.other_start.source)
    return found


def dependencies(source: Source) -> list[str]:
    """Returns the sources on which the rows of a source directly depend."""
    referred = sorted({name for condition in source.conditions for name in references(condition.value)})
    return [source.parent, *referred] if source.parent else referred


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
