"""What an analysis asks. All of it follows from its text, its values and the descriptions of the tables."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from typing import Literal

from .tables import Table

Pick = Literal["total", "first", "last", "least", "most"]
"""Which value counts of a person with several rows."""


@dataclass(frozen=True)
class Value:
    """The value of a person in a column."""

    table: str
    column: str
    pick: Pick


@dataclass(frozen=True)
class Filter:
    """Rows that count: their value is within one of some ranges.

    Values are counted from the least one of the column, or from its first choice.
    """

    table: str
    column: str
    ranges: tuple[tuple[int, int], ...]


@dataclass(frozen=True)
class Step:
    """A step of a funnel: a day in this table, at most so many days after the step before."""

    table: str
    within: int


@dataclass(frozen=True)
class Presence:
    """Two groups: in the table, and not in it."""

    table: str

    @property
    def labels(self) -> tuple[str, ...]:
        """What the groups are called."""
        return f"in {self.table}", f"not in {self.table}"


@dataclass(frozen=True)
class Choices:
    """A group for each choice of a text."""

    value: Value
    labels: tuple[str, ...]


@dataclass(frozen=True)
class Months:
    """A group for each month."""

    value: Value
    least: date
    """The first day of the column."""
    labels: tuple[str, ...]


@dataclass(frozen=True)
class Layout:
    """Bands of equal width, in scaled numbers. The first band also contains all lower numbers."""

    start: int
    each: int
    top: int | None
    """The start of the last band, if that band contains all higher numbers."""
    ranges: tuple[tuple[int | None, int | None], ...]
    """The lowest and highest number in each band, or None at an open end."""


@dataclass(frozen=True)
class Bands:
    """A group for each band of numbers."""

    value: Value
    layout: Layout
    labels: tuple[str, ...]


Grouping = Presence | Choices | Months | Bands


@dataclass(frozen=True)
class Sum:
    """The bounds within which a person counts in a sum, scaled like the column."""

    least: int
    most: int
    decimals: int = 0
    """The column's decimals. The bounds are always whole numbers in the column's unit."""

    @property
    def middle(self) -> int:
        """What `counts` subtracts from the value of each person."""
        return (self.least + self.most) // 2

    @property
    def reach(self) -> int:
        """The most that one person adds to a sum from `counts`, or takes away: half the range, rounded up."""
        return self.most - self.middle

    def true_sum(self, centred: int, people: int) -> int:
        """Returns the sum itself from that of `counts` and the number of people, both with their noise."""
        return centred + self.middle * people


@dataclass(frozen=True)
class Query:
    """What `counts` does with the rows."""

    people: tuple[str, ...] = ()
    """The tables of the first line."""
    needs_all: bool = True
    """Whether people have to be in all of them, or in at least one."""
    filters: tuple[Filter, ...] = ()
    funnel: tuple[Step, ...] = ()
    """The steps after the first line."""
    groupings: tuple[Grouping, ...] = ()
    summed: Value | None = None
    described: Mapping[str, Table] = field(default_factory=dict)
    """The descriptions of all tables."""

    @property
    def values(self) -> list[Value]:
        """The values that are grouped by or added up."""
        grouped = [grouping.value for grouping in self.groupings if not isinstance(grouping, Presence)]
        return [*grouped, self.summed] if self.summed else grouped

    def columns_read(self, table: str) -> set[str]:
        """Returns the columns of a table that the result depends on, apart from the person column."""
        sources: list[Filter | Value] = [*self.filters, *self.values]
        columns = {source.column for source in sources if source.table == table}
        steps = [*self.people, *(step.table for step in self.funnel)] if self.funnel else []
        is_ordered = any(value.table == table and value.pick in ("first", "last") for value in self.values)
        when = self.described[table].when
        return columns | {when} if when and (is_ordered or table in steps) else columns


@dataclass(frozen=True)
class Group:
    """One of `Plan.groups`, exact: never show it without noise."""

    group: tuple[str, ...]
    people: int
    sum: int | None
    """The sum less `Sum.middle` for each person; `Sum.true_sum` gives the sum itself."""


@dataclass(frozen=True)
class Plan:
    """An analysis of described tables, ready to be computed."""

    tables: tuple[str, ...]
    """The tables that it reads. Each needs its owner's consent and its budget's charge."""
    by: tuple[str, ...]
    """The headings of the groups: `steps` first if there are any, then the lines `by …` with their values."""
    groups: tuple[tuple[str, ...], ...]
    """All groups in their order, each with one text for each heading; a single empty one without headings."""
    sum: Sum | None
    steps: int
    """The number of steps of a funnel, the first line included; 0 without a line `then …`."""
    query: Query = field(default_factory=Query)

    def at_least(self, values: Sequence[int]) -> list[int]:
        """Returns `reached_at_least` for this plan's funnel."""
        return reached_at_least(values, self.steps)


def reached_at_least(values: Sequence[int], steps: int) -> list[int]:
    """Converts a funnel's numbers from the people who stopped at each step to the people who reached it.

    The last step then has the noise of one number, and the first step the noise of as many numbers as there are steps.
    Without steps, the numbers stay as they are.
    """
    reached = list(values)
    stride = len(values) // max(steps, 1)
    for place in range(len(values) - stride - 1, -1, -1):
        reached[place] += reached[place + stride]
    return reached
