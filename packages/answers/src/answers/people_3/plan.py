"""What an analysis reports, and its exact result. A plan never depends on the rows."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from .formulas import Figure, terms_of
from .query import Arithmetic, Cases, Constant, Detail, Field, Nearest, Picked, Query, Value

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from ..tables import Column, Integers, Table
    from .formulas import Derived, Formula, Listing

LANGUAGE = "people_3"


@dataclass(frozen=True)
class Grouping:
    """One dimension of the answer: a `by` line, or the steps of a funnel."""

    heading: str
    kind: Literal["choices", "bands", "dates", "presence", "steps"]
    labels: tuple[str, ...]
    line: int = 1
    several: bool = False
    """Whether this is a `by each` line, under which a person can have several labels."""
    bands: tuple[tuple[int | None, int | None], ...] = ()
    """The lowest and highest scaled value of each band, or None at an open end. "no value" has no entry."""
    decimals: int = 0
    label: str = ""
    """A readable name: the text after `as`, or else one that is derived from the line."""
    unit: str | None = None
    has_missing: bool = False
    """Whether the last label is for missing values."""


@dataclass(frozen=True)
class Count:
    """A number of people or rows in each group."""

    kind: Literal["people", "rows"]
    heading: str
    most: int = 1
    """The most that one person adds to one group."""
    line: int = 1
    is_split: bool = True
    """Whether nothing counts in two groups, so that a total over the groups is meaningful."""
    label: str = ""
    unit: str | None = None

    @property
    def contribution(self) -> tuple[int, int]:
        """The least and the most that one person adds to one group."""
        return 0, self.most


@dataclass(frozen=True)
class Sum:
    """A sum of scaled integers in each group.

    `Exact` holds the centred sum, in which `middle` is subtracted from each value. The sum itself is the centred sum
    plus `middle` times the measure `count`.
    """

    heading: str
    least: int
    """The scaled lower bound of one value."""
    most: int
    decimals: int
    count: int
    """The index in `Plan.measures` of the `Count` of the summed values. It is 0 if everybody has a value."""
    most_values: int = 1
    """The most values that one person adds to one group. It exceeds 1 only for `mean each`."""
    line: int = 1
    is_split: bool = True
    """Whether no value counts in two groups, so that a total over the groups is meaningful."""
    kind: Literal["sum"] = "sum"
    label: str = ""
    unit: str | None = None

    @property
    def middle(self) -> int:
        """The number that is subtracted from each value."""
        return (self.least + self.most) // 2

    @property
    def contribution(self) -> tuple[int, int]:
        """The least and the most that one person adds to the centred sum of one group. The range includes 0."""
        return (self.least - self.middle) * self.most_values, (self.most - self.middle) * self.most_values


Measure = Count | Sum


@dataclass(frozen=True)
class Mean:
    """A sum divided by its count, which is computed from the noisy numbers."""

    heading: str
    sum: int
    """The index of the `Sum` in `Plan.measures`."""
    label: str = ""
    unit: str | None = None


@dataclass(frozen=True)
class Quantiles:
    """Quantiles of the last grouping, which has bands, for each combination of the other groupings."""

    percents: tuple[int, ...]
    """Ascending, from 1 to 99."""
    count: int
    """The index in `Plan.measures` of the `Count` that forms the histogram."""
    line: int = 1


@dataclass(frozen=True)
class Cut:
    """A bound that can cut a person's contribution. A plan omits bounds that the descriptions already guarantee."""

    kind: Literal["sum", "rows", "groups"]
    of: str
    """The heading of the measure, or the headings of the `by each` lines."""
    measure: int | None
    """The index in `Plan.measures`, or None for the bound on groups, which affects all measures."""
    can_raise: bool = False
    """Whether the cut can make a result too high, which happens when a value is below the lower bound of a sum."""


@dataclass(frozen=True)
class Plan:
    """An analysis of described tables, ready to be computed."""

    described: Mapping[str, Table]
    """The tables that the analysis reads. Each needs its owner's consent and a charge to its budget."""
    groupings: tuple[Grouping, ...]
    """The steps of a funnel, if there are any, and then the `by` lines."""
    most_groups: int
    """The largest number of groups to which one person contributes."""
    measures: tuple[Measure, ...]
    """The first measure is always the number of people."""
    cuts: tuple[Cut, ...] = ()
    means: tuple[Mean, ...] = ()
    quantiles: Quantiles | None = None
    columns_read: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """The columns of each table on which the result depends, apart from the person column."""
    row_bounds: Mapping[str, Integers] = field(default_factory=dict)
    """Each clamped `TABLE.COLUMN` that is grouped or summed or, in `people_3`, can change a condition."""
    row_limits: Mapping[str, int] = field(default_factory=dict)
    """The `mostRows` of each table whose row limit can affect the result."""
    query: Query = field(default_factory=Query)
    requested: tuple[tuple[Literal["measure", "mean", "derived"], int], ...] = ()
    """For each line that asks for a column, the index of its result in `measures`, `means` or `derived`."""
    derived: tuple[Derived, ...] = ()
    listing: Listing | None = None

    @property
    def tables(self) -> tuple[str, ...]:
        """The names of the tables that the analysis reads."""
        return tuple(self.described)

    @property
    def size(self) -> int:
        """The number of groups."""
        return math.prod(len(grouping.labels) for grouping in self.groupings)

    @property
    def steps(self) -> int:
        """The number of funnel steps, including the `people in` line, or 0 without a funnel."""
        return sum(len(grouping.labels) for grouping in self.groupings if grouping.kind == "steps")

    def table(self, source: str) -> Table:
        """Returns the description of the table from which a source's rows come."""
        return self.described[self.query.sources[source].table]

    def column(self, value: Value) -> Column | None:
        """Returns the column whose type a value has, or None for a count, a number of days or an age."""
        if isinstance(value, Constant | Arithmetic | Cases):
            return value.column
        if isinstance(value, Nearest) or (isinstance(value, Picked) and value.pick != "distinct"):
            return self.column(value.value)
        if isinstance(value, Detail) and value.kind == "end":
            return self.column(value.day)
        if isinstance(value, Field):
            return self.table(value.source).columns[value.column]
        return None

    def inputs_of(self, formula: Formula) -> set[int]:
        """Returns the measures that a formula reads. A sum also reads the count of its values."""
        figures = [term for term in terms_of(formula) if isinstance(term, Figure)]
        indexes = {self.means[one.index].sum if one.kind == "mean" else one.index for one in figures}
        return indexes | {one.count for index in indexes if isinstance(one := self.measures[index], Sum)}

    def label_index(self, group: int, grouping: int) -> int:
        """Returns which of a grouping's labels a group has."""
        stride = math.prod(len(later.labels) for later in self.groupings[grouping + 1 :])
        return group // stride % len(self.groupings[grouping].labels)

    def at_least(self, values: Sequence[int]) -> list[int]:
        """Returns `reached_at_least` for this plan's funnel."""
        return reached_at_least(values, self.steps)


@dataclass(frozen=True)
class Exact:
    """The result without noise, which must never leave the clean room.

    A person contributes to at most `Plan.most_groups` groups, within `contribution` of each measure, and adds 0 or 1 to
    `people` and to each of `cuts`. The contribution depends only on that person's rows.
    """

    measures: tuple[tuple[int, ...], ...]
    """For each of `Plan.measures`, a number for each group, in row-major order of the labels.

    Sums are centred. In a funnel, a person counts only at the furthest step reached: see `Plan.at_least`.
    """
    cuts: tuple[int, ...]
    """For each of `Plan.cuts`, the number of people whom it cut in at least one group."""
    people: int
    """The number of distinct people in all groups."""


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
