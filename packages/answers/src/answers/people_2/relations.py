"""The SQL for rows: sources with their conditions, and row values.

A row that does not meet a condition stays, and its column `passes` is not true. Rows of two sources are never joined
with each other. They are either joined with one aggregated row for the person, or sorted together under a window
function, so the work for a person with n rows is O(n log n).
"""

# Statements contain only numbers and names that this program chooses.
# ruff: noqa: S608

from __future__ import annotations

from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING

from ..statement import LARGEST, band_number, is_among
from .query import DAYS_IN, MONTHS_IN, Age, Days, Edges, Field, Nearby, Overlap, Periods, Picked, Presence
from .values import lowest

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from ..database import Stored
    from .plan import Plan
    from .query import Axis, Condition, Value


@dataclass
class Rows:
    """The rows of a source. Evaluating a value can add a column, and then changes `name`."""

    name: str
    keys: str = "person"
    """The columns that identify whose rows they are."""


class Relations:
    """Collects the common table expressions of a statement."""

    def __init__(self, plan: Plan, stored: Mapping[str, Stored]) -> None:
        self._plan = plan
        self._stored = stored
        self._definitions: list[str] = []
        self._numbers = count()
        self._sources: dict[str, str] = {}

    def text(self) -> str:
        """Returns the beginning of the statement."""
        return f"WITH {', '.join(self._definitions)}"

    def define(self, select: str) -> str:
        """Adds a relation, and returns its name."""
        name = f"r{len(self._definitions)}"
        self._definitions.append(f"{name} AS ({select})")
        return name

    def new_column(self) -> str:
        """Returns an unused column name."""
        return f"v{next(self._numbers)}"

    def rows(self, name: str) -> Rows:
        """Returns the rows of a source, with the columns `person` and `passes` and the columns that the plan reads."""
        if name not in self._sources:
            source = self._plan.query.sources[name]
            stored = self._stored[source.table]
            columns = "".join(f", {stored.column(one)}" for one in sorted(self._plan.columns_read[source.table]))
            if source.parent:
                rows = self.rows(source.parent)
            else:
                rows = Rows(f"(SELECT person, TRUE AS passes{columns} FROM {stored.name})")
            tests = [test(condition, self.value(rows, condition.value)) for condition in source.conditions]
            if tests:
                passes = " AND ".join(["passes", *tests])
                rows.name = self.define(f"SELECT person, {passes} AS passes{columns} FROM {rows.name}")
            self._sources[name] = rows.name
        return Rows(self._sources[name])

    def value(self, rows: Rows, value: Value) -> str:
        """Returns the SQL for a row value, whether or not the row passes."""
        if isinstance(value, Field):
            return self.field(value)
        if isinstance(value, Nearby):
            return self.nearby(rows, value, self.rows(value.other.source))
        if isinstance(value, Overlap):
            return self._overlap(rows, value)
        if isinstance(value, Picked):
            return self.joined(rows, value, self.rows(value.source))
        calculated = calculation(value, lambda part: self.value(rows, part))
        column = self.new_column()
        rows.name = f"(SELECT *, {calculated} AS {column} FROM {rows.name})"
        return column

    def field(self, field: Field) -> str:
        """Returns the SQL for a column's value. The database stores the distance from the lowest value."""
        stored = self._table(field.source)
        return f"({stored.column(field.column)}::BIGINT + {lowest(stored.table.columns[field.column])})"

    def aggregate(self, rows: Rows, picked: Picked) -> str:
        """Returns the aggregate that reduces the passing rows to one value. It is NULL if no row has a value."""
        value = passing(self.value(rows, picked.value))
        function = {"total": "sum", "first": "min", "least": "min", "last": "max", "most": "max"}[picked.pick]
        stored = self._table(picked.source)
        day = stored.table.day
        if picked.pick not in ("first", "last") or day is None:
            return f"{function}({value})"
        # One number orders by day, and within a day by value, so the order of the rows does not matter.
        width = picked.most - picked.least + 1
        kind = "BIGINT" if (stored.table.columns[day].width + 1) * width <= LARGEST else "HUGEINT"
        both = f"{stored.column(day)}::{kind} * {width} + ({value} - {picked.least})"
        return f"(({function}({both}) % {width})::BIGINT + {picked.least})"

    def joined(self, rows: Rows, picked: Picked, others: Rows) -> str:
        """Adds one value of the person's rows in `others` to each of `rows`, and returns its column."""
        aggregate = self.aggregate(others, picked)
        column = self.new_column()
        one = f"SELECT {rows.keys}, {aggregate} AS {column} FROM {others.name} GROUP BY {rows.keys}"
        rows.name = f"(FROM {rows.name} FULL JOIN ({one}) USING ({rows.keys}))"
        return column

    def nearby(self, rows: Rows, nearby: Nearby, others: Rows) -> str:
        """Adds the number of passing rows of `others` within a window to each of `rows`, and returns its column."""
        frame = f"{offset(nearby.least)} AND {offset(nearby.most)}"
        other = self.field(nearby.other)
        result = f"CASE WHEN moment IS NOT NULL THEN count(other) OVER ({window(rows, frame)}) END"
        return self._interleaved(rows, self.field(nearby.day), others, (other, passing(other)), result)

    def _overlap(self, rows: Rows, overlap: Overlap) -> str:
        """Compares a row's start with the latest end among the other periods that start by the row's end."""
        start = self.field(overlap.start)
        latest = f"max(other) OVER ({window(rows, 'UNBOUNDED PRECEDING AND CURRENT ROW')})"
        result = f"CASE WHEN moment + {start} IS NOT NULL THEN coalesce({latest} >= {start}, FALSE)::INTEGER END"
        other = self.field(overlap.other_start), passing(self.field(overlap.other_end))
        return self._interleaved(rows, self.field(overlap.end), self.rows(overlap.other_start.source), other, result)

    def _interleaved(self, rows: Rows, moment: str, others: Rows, other: tuple[str, str], result: str) -> str:
        """Sorts two relations together by `moment`, and adds a window function of `other` to the first.

        `other` has the SQL for the moment and the value in `others`. The filter only separates the relations again, so
        the number of rows that it keeps depends on no value.
        """
        column = self.new_column()
        own = f"SELECT *, {moment} AS moment, TRUE AS is_own FROM {rows.name}"
        added = f"SELECT {rows.keys}, {other[0]} AS moment, {other[1]} AS other, FALSE AS is_own FROM {others.name}"
        rows.name = self.define(
            f"SELECT * EXCLUDE (moment, other, is_own), {result} AS {column}"
            f" FROM ({own} UNION ALL BY NAME {added}) QUALIFY is_own"
        )
        return column

    def _table(self, source: str) -> Stored:
        return self._stored[self._plan.query.sources[source].table]


def passing(value: str) -> str:
    """Returns a value that is NULL in the rows that do not pass."""
    return f"(CASE WHEN passes THEN {value} END)"


def window(rows: Rows, frame: str) -> str:
    """Returns a window over a person's rows by date."""
    return f"PARTITION BY {rows.keys} ORDER BY moment NULLS LAST RANGE BETWEEN {frame}"


def offset(days: int) -> str:
    """Returns one end of a window frame."""
    return f"{-days} PRECEDING" if days < 0 else f"{days} FOLLOWING"


def test(condition: Condition, value: str) -> str:
    """Returns whether a value meets a condition, or NULL if the value is missing."""
    is_listed = is_among(value, condition.ranges)
    return f"(NOT {is_listed})" if condition.is_negated else is_listed


def calculation(value: Value, evaluate: Callable[[Value], str]) -> str:
    """Returns the SQL for a date difference or an age, with `evaluate` providing the SQL for its arguments."""
    if isinstance(value, Days):
        return f"({evaluate(value.end)} - {evaluate(value.start)})"
    if not isinstance(value, Age):
        raise TypeError(f"{type(value).__name__} is not a calculation")
    day = as_date(evaluate(value.day))
    born = evaluate(value.born)
    if value.is_year:
        age = f"(year({day}) - {born})"
    else:
        birth = as_date(born)
        is_before_birthday = f"month({day}) * 32 + day({day}) < month({birth}) * 32 + day({birth})"
        age = f"(year({day}) - year({birth}) - ({is_before_birthday})::INTEGER)"
    return f"(CASE WHEN {age} >= 0 THEN {age} END)"


def as_date(ordinal: str) -> str:
    """Returns the date with an ordinal, which the descriptions keep within the years 1 to 9999."""
    return f"(DATE '0001-01-01' + ({ordinal} - 1)::INTEGER)"


def group_number(axis: Axis, value: str) -> str:
    """Returns the index of a value's label."""
    scale = axis.scale
    if scale is None:
        number = value
    elif isinstance(scale, Presence):
        number = f"({value} = 0)::INTEGER"
    elif isinstance(scale, Edges):
        number = " + ".join(["0", *(f"({value} >= {edge})::INTEGER" for edge in scale.edges)])
    elif not isinstance(scale, Periods):
        number = band_number(scale, value)
    elif scale.period in DAYS_IN:
        number = f"({value} - 1) // {DAYS_IN[scale.period]} - {scale.first}"
    else:
        day = as_date(value)
        number = f"(year({day}) * 12 + month({day}) - 1) // {MONTHS_IN[scale.period]} - {scale.first}"
    return f"(CASE WHEN {value} IS NULL THEN {axis.size - 1} ELSE {number} END)"
