"""An evaluation of analyses in plain Python, written from the language reference. It shares no code with the engine.

An analysis is built from expressions that carry both their text and their meaning, so the oracle needs no parser. It
evaluates one person at a time, on dates, decimals and strings. Where the engine breaks a tie by its keyed hash, the
oracle tries every tied row.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, time
from decimal import Decimal
from itertools import product
from typing import Any


@dataclass(frozen=True)
class Type:
    """A column's type and range. For a computed value, the range only says where to look for interesting values."""

    least: Any = None
    most: Any = None
    decimals: int = 0
    choices: tuple[str, ...] = ()
    has_time: bool = False

    @property
    def kind(self) -> str:
        """`text`, `date` or `number`."""
        return "text" if self.choices else "date" if isinstance(self.least, date) else "number"


COUNT = Type(0, 6)
DAY = Type(date(2024, 12, 26), date(2025, 2, 3))
MOMENT = replace(DAY, has_time=True)
COLUMNS = {
    "patients": {
        "ward": Type(choices=("lungs", "not known", "a (b) or c")),
        "born": Type(date(2016, 2, 29), date(2025, 1, 31)),
        "year": Type(2019, 2025),
        "level": Type(0, 20, 1),
    },
    "stays": {"start": MOMENT, "until": DAY, "kind": Type(choices=("planned", "emergency")), "cost": Type(-5, 20, 2)},
    "drugs": {"day": MOMENT, "drug": Type(choices=("b", "a", "missing")), "dose": Type(1, 4)},
    "tests": {"day": DAY, "size": Type(-(10**15), 10**15), "due": Type(date.min, date.max), "mark": Type(-3, 3)},
    "visits": {"score": Type(-9, 12), "steps": Type(0, 70_000)},
}
ORDER = {"stays": "start", "drugs": "day", "tests": "day"}
"""The date column that orders the rows of a table. `patients` has one row per person, and `visits` has no dates."""

Row = Mapping[str, Any]
"""The values by column, with the person as `id`. A date has `COLUMN.time`, and `COLUMN.mark` for why it is missing."""
Moment = tuple[date | None, time | None]
Outcome = Counter[tuple[Any, ...]]
"""What people add to `("people",)`, `("cut", kind, line)` and `("group", labels, "people" | "count" | "sum", line)`."""


@dataclass(frozen=True)
class Expression:
    """A value, which is None if it is missing, or a condition."""

    text: str
    of: Callable[[Person, Row], Any]
    source: str | None = None
    """The table or subset whose rows it describes, or None if it describes a person."""
    type: Type = COUNT
    time: Callable[[Person, Row], Any] = lambda *_: None
    """The time of day, if the value is a date that comes from a column."""
    end: Callable[[Person, Row], Any] | None = None
    """Such a date as the end of a period, which can be open."""
    is_dropped: Callable[[Person, Row], Any] = lambda *_: False
    """Whether the value is the invalid end of one row's period."""


@dataclass(frozen=True)
class Grouping:
    """A `by` line. Its values give labels, or numbers and dates that belong to bands."""

    text: str
    values: tuple[Expression, ...]
    """A person value, or one row value for each source that the line divides."""
    starts_band: Callable[[Any], bool] = lambda _: True


@dataclass(frozen=True)
class Measure:
    """A line that counts the rows or people that have a value, and sums the values if it has bounds."""

    text: str
    value: Expression
    bounds: tuple[Decimal, Decimal] | None = None
    most_rows: int = 1
    middle: int = 0
    """The number towards which `mean each` rounds, in units of the last decimal."""


@dataclass(frozen=True)
class Window:
    """`SOURCE.COLUMN LEAST to MOST days after OTHER.OTHER_COLUMN`, or `before` if `sign` is -1."""

    source: str
    column: str
    least: int
    most: int
    sign: int
    other: str
    other_column: str

    def contains(self, own: Moment, other: Moment) -> bool:
        """Returns whether the first moment is within the window that the second moment opens."""
        (late_day, late), (early_day, early) = (own, other)[:: self.sign]
        if late_day is None or early_day is None:
            return False
        is_reversed = late_day == early_day and late is not None and early is not None and late < early
        return self.least <= (late_day - early_day).days <= self.most and not is_reversed


@dataclass
class Analysis:
    """The text of an analysis, and the meaning of its lines."""

    lines: list[str] = field(default_factory=list)
    subsets: dict[str, str] = field(default_factory=dict)
    conditions: list[Expression] = field(default_factory=list)
    """Includes the `people in` line."""
    steps: list[tuple[Window, str]] = field(default_factory=list)
    groupings: list[Grouping] = field(default_factory=list)
    most_cells: int = 1
    measures: list[Measure] = field(default_factory=list)

    @property
    def text(self) -> str:
        """The whole analysis."""
        return "\n".join(self.lines)

    def lineage(self, source: str) -> list[str]:
        """Returns a source, its parent, and so on up to its table."""
        return [source, *self.lineage(self.subsets[source])] if source in self.subsets else [source]

    def table(self, source: str) -> str:
        """Returns the table of a source."""
        return self.lineage(source)[-1]


class UndecidedTieError(Exception):
    """Interrupts an evaluation, with the tie and its rows as arguments."""


@dataclass(frozen=True)
class Person:
    """A person, or one cell of a person."""

    analysis: Analysis
    tables: Mapping[str, list[Row]]
    ties: Mapping[Hashable, Row]
    label: Callable[[int, Any], str]
    """Returns the label for a value of the `by` line with this index."""
    cell: Mapping[int, str] = field(default_factory=dict)
    """The cell's label in each `by each` line."""
    passing: dict[str, list[Row]] = field(default_factory=dict)

    @property
    def whole(self) -> Person:
        """The person whose cell this is."""
        return replace(self, cell={}) if self.cell else self

    def rows(self, source: str) -> list[Row]:
        """Returns the rows that meet the source's conditions and belong to the cell."""
        if source not in self.passing:
            parent = self.analysis.subsets.get(source)
            conditions = [condition for condition in self.analysis.conditions if condition.source == source]
            rows = self.whole.rows(parent) if parent else self.tables[source]
            rows = [row for row in rows if all(one.of(self.whole, row) for one in conditions)]
            is_single = source == "patients"
            self.passing[source] = [row] if is_single and (row := self.one_of(rows, source)) else rows
        if not self.cell:
            return self.passing[source]
        return [row for row in self.passing[source] if self.labels(source, row).items() <= self.cell.items()]

    def values(self, value: Expression) -> list[Any]:
        """Returns the values that are not missing. A row value sees the whole person."""
        found = [value.of(self.whole, row) for row in self.rows(value.source)] if value.source else [value.of(self, {})]
        return [one for one in found if one is not None]

    def moment(self, row: Row, column: str) -> Moment:
        """Returns a date with its time."""
        return row[column], row.get(f"{column}.time")

    def outermost(self, rows: Sequence[Row], column: str, pick: str) -> list[Row]:
        """Returns the rows that tie for `first` or `last`. A known date or time wins over a missing one."""
        for part in (0, 1):
            known: set[Any] = {self.moment(row, column)[part] for row in rows} - {None}
            best = (min if pick == "first" else max)(known, default=None)
            rows = [row for row in rows if self.moment(row, column)[part] == best]
        return list(rows)

    def one_of(self, rows: Sequence[Row], purpose: Hashable) -> Row | None:
        """Returns one whole row, which is always the same for the same rows and purpose."""
        distinct = {tuple(row.items()): row for row in rows}
        if len(distinct) < 2:
            return rows[0] if rows else None
        tie = purpose, frozenset(distinct)
        if tie not in self.ties:
            raise UndecidedTieError(tie, distinct.values())
        return self.ties[tie]

    def reduced(self, pick: str, value: Expression) -> Any:
        """Returns a person value. An empty `pick` stands for a table with one row per person."""
        source = value.source or ""
        order = ORDER.get(self.analysis.table(source), "")
        rows = self.rows(source)
        if pick in ("first", "last"):
            row = self.one_of(self.outermost(rows, order, pick), (source, pick))
            return row and value.of(self.whole, row)
        values = self.values(value)
        if pick in ("total", "count distinct"):
            return sum(values) if pick == "total" else len(set(values))
        rank = value.type.choices.index if value.type.choices else None
        return (max if pick == "most" else min)(values, key=rank, default=None)

    def reduced_time(self, pick: str, value: Expression) -> Any:
        """Returns the time of the date that `reduced` returns."""
        if pick in ("first", "last"):
            return self.reduced(pick, replace(value, of=value.time))
        day = self.reduced(pick, value)
        return self.reduced(pick, replace(value, of=lambda *at: value.time(*at) if value.of(*at) == day else None))

    def matches(self, window: Window, row: Row, others: Sequence[Row], pick: str = "any") -> list[Row]:
        """Returns the rows among `others` whose window contains a row."""
        if pick != "any":
            others = self.outermost(others, window.other_column, pick)
        own = self.moment(row, window.column)
        return [other for other in others if window.contains(own, self.moment(other, window.other_column))]

    def labels(self, source: str, row: Row | None) -> dict[int, str]:
        """Returns a row's label in each `by each` line that divides its source."""
        return {
            index: self.label(index, row and value.of(self.whole, row))
            for index, grouping in enumerate(self.analysis.groupings)
            for value in grouping.values
            if value.source in self.analysis.lineage(source)
        }

    def cells(self) -> Iterator[Person]:
        """Yields all cells, whether or not they meet the conditions."""
        divided = {frozenset(value.source or "" for value in by.values) for by in self.analysis.groupings}
        parts = []
        for sources in divided - {frozenset([""])}:
            labels = [self.labels(source, row) for source in sources for row in self.rows(source)]
            parts.append({tuple(one.items()) for one in labels or [self.labels(min(sources), None)]})
        for combination in product(*parts):
            yield replace(self, cell=dict(pair for part in combination for pair in part))

    def group(self) -> tuple[str | int, ...]:
        """Returns the furthest step of a funnel, if there is one, and the labels."""
        groupings = enumerate(self.analysis.groupings)
        labels = [self.cell.get(index) or self.label(index, by.values[0].of(self, {})) for index, by in groupings]
        if not self.analysis.steps:
            return tuple(labels)
        rows = self.rows(self.analysis.steps[0][0].other)
        reached = 0
        for window, pick in self.analysis.steps:
            rows = [row for row in self.rows(window.source) if self.matches(window, row, rows, pick)]
            reached += bool(rows)
        return (reached, *labels)

    def outcome(self) -> Outcome:
        """Returns what the person adds to the result, before the limit on groups drops any cells."""
        outcome: Outcome = Counter()
        conditions = [condition for condition in self.analysis.conditions if condition.source is None]
        cells = [cell for cell in self.cells() if all(condition.of(cell, {}) for condition in conditions)]
        outcome["people",] = bool(cells)
        outcome["cut", "groups", None] = len(cells) > self.analysis.most_cells
        for cell in cells:
            group = cell.group()
            outcome["group", group, "people", None] += 1
            for line, measure in enumerate(self.analysis.measures):
                values = cell.values(measure.value)
                outcome["group", group, "count", line] += min(len(values), measure.most_rows)
                outcome["cut", "rows", line] |= len(values) > measure.most_rows
                if measure.bounds:
                    clamped = [max(measure.bounds[0], min(measure.bounds[1], value)) for value in values]
                    outcome["group", group, "sum", line] += capped_sum(measure, clamped)
                    outcome["cut", "sum", line] |= clamped != values
        return outcome

    def outcomes(self) -> Iterator[Outcome]:
        """Yields the outcome for each way of breaking the ties."""
        try:
            yield self.outcome()
        except UndecidedTieError as undecided:
            tie, rows = undecided.args
            for row in rows:
                yield from replace(self, ties={**self.ties, tie: row}, passing={}).outcomes()


def capped_sum(measure: Measure, values: Sequence[Decimal]) -> Any:
    """Returns the sum of a cell's values, scaled down to the rows that can count."""
    if len(values) <= measure.most_rows:
        return sum(values)
    scale = 10**measure.value.type.decimals
    middle = measure.middle
    scaled = sum(int(value * scale) - middle for value in values) * measure.most_rows
    return Decimal(abs(scaled) // len(values) * (1 if scaled > 0 else -1) + middle * measure.most_rows) / scale


def age(day: date, born: date | Decimal) -> int | None:
    """Returns the age in completed years."""
    if not isinstance(born, date):
        born = date(int(born), 1, 1)
    years = day.year - born.year - ((day.month, day.day) < (born.month, born.day))
    return years if years >= 0 else None


def period(unit: str, day: date) -> str:
    """Returns the label of the period that contains a day."""
    year, week, _ = day.isocalendar()
    labels = {"week": f"{year:04}-W{week:02}", "quarter": f"{day.year:04}-Q{(day.month + 2) // 3}"}
    return labels.get(unit) or day.isoformat()[: {"day": 10, "month": 7, "year": 4}[unit]]
