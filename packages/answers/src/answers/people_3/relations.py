"""The SQL for rows: sources with their conditions, and row values.

A row that does not meet a condition stays, and its column `passes` is not true. Rows of two sources are never joined
with each other. They are either joined with one aggregated row for the person, or sorted together under a window
function, so the work for a person with n rows is O(n log n).
"""

# Statements contain only numbers and names that this program chooses.
# ruff: noqa: S608

from __future__ import annotations

from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from itertools import count
from typing import TYPE_CHECKING

from ..tables import Dates
from .expressions import calculation, test
from .operand import lowest
from .query import (
    Aggregate,
    Constant,
    Converted,
    Detail,
    Field,
    Nearby,
    Nearest,
    Overlap,
    Picked,
    RowCount,
    dependencies,
    is_always_known,
)
from .ties import DAYS, TIMES, needs_tie, rank, shuffled_tables, thinned_tables, with_tie

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ..database import Stored
    from .plan import Plan
    from .query import Value

ONLY_ROW = "(CASE WHEN passes THEN tie ELSE -1 END)"
"""A number that is highest for the row that counts, in a table that should have one row per person."""


@dataclass
class Rows:
    """The rows of a source. Evaluating a value can add a column, and then changes `name`."""

    name: str
    keys: str = "person"
    """The columns that identify whose rows they are."""
    values: dict[Value, str] = field(default_factory=dict)
    """The SQL for the values that have been evaluated."""


class Relations:
    """Collects the common table expressions of a statement."""

    def __init__(self, plan: Plan, stored: Mapping[str, Stored], key: bytes) -> None:
        self._plan = plan
        self._stored = stored
        self._definitions: list[str] = []
        self._numbers = count()
        self._sources: dict[str, str] = {}
        self._shuffled = shuffled_tables(plan)
        self._thinned = thinned_tables(plan)
        graph = {name: dependencies(source) for name, source in plan.query.sources.items()}
        for name in TopologicalSorter(graph).static_order():
            self._sources[name] = self._source(name, key)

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
        return Rows(self._sources[name])

    def _source(self, name: str, key: bytes) -> str:
        source = self._plan.query.sources[name]
        stored = self._stored[source.table]
        read = self._columns(stored)
        has_tie = source.table in self._shuffled or not stored.table.has_several
        if source.parent:
            rows = self.rows(source.parent)
        else:
            columns = "".join(f", {value} AS {column}" for column, value in read.items())
            rows = Rows(f"(SELECT person, TRUE AS passes{columns} FROM {stored.name})")
            if has_tie:
                rows.name = self.define(f"FROM {with_tie(rows.name, list(read), stored.table, key)}")
        columns = "".join(f", {column}" for column in read) + (", tie" if has_tie else "")
        if tests := [test(condition, self.value(rows, condition.value)) for condition in source.conditions]:
            passes = " AND ".join(["passes", *tests])
            rows.name = self.define(f"SELECT person, {passes} AS passes{columns} FROM {rows.name}")
        if source.table in self._thinned and not source.parent:
            is_chosen = f"row_number() OVER (PARTITION BY person ORDER BY {ONLY_ROW} DESC) = 1"
            rows.name = self.define(f"SELECT person, passes AND {is_chosen} AS passes{columns} FROM {rows.name}")
        return rows.name

    def _columns(self, stored: Stored) -> dict[str, str]:
        """Returns the SQL for the columns that the plan reads, and for the details of their dates."""
        columns = {}
        for name in sorted(self._plan.columns_read[stored.table.name]):
            column = stored.column(name)
            columns[column] = column
            described = stored.table.columns[name]
            if isinstance(described, Dates):
                # A period that ends after the column's range lasts at least through that range.
                day = f"CASE WHEN {stored.is_late(name)} THEN {described.width} ELSE {column}::BIGINT END"
                columns[f"end_{column}"] = f"if({stored.is_empty(name)}, {DAYS}, {day} + {lowest(described)})"
                columns[f"time_{column}"] = stored.time(name)
                columns[f"hour_{column}"] = stored.hour(name)
        return columns

    def value(self, rows: Rows, value: Value) -> str:
        """Returns the SQL for a row value, whether or not the row passes."""
        if value not in rows.values:
            rows.values[value] = self._evaluate(rows, value)
        return rows.values[value]

    def _evaluate(self, rows: Rows, value: Value) -> str:
        match value:
            case Field():
                result = self.field(value)
            case Detail():
                result = self.detail(value)
            case Nearby():
                result = self.nearby(rows, value, self.rows(value.other.source))
            case Nearest():
                result = self._nearest(rows, value)
            case Overlap():
                result = self._overlap(rows, value)
            case Picked() | RowCount():
                result = self.joined(rows, value, self.rows(value.source))
            case _:
                result = calculation(value, lambda part: self.value(rows, part))
                if not isinstance(value, Constant | Converted):
                    column = self.new_column()
                    rows.name = self.define(f"SELECT *, {result} AS {column} FROM {rows.name}")
                    result = column
        return result

    def detail(self, detail: Detail) -> str:
        """Returns the SQL for a detail of a date."""
        column = self._table(detail.day.source).column(detail.day.column)
        if detail.kind == "dropped":
            return f"(end_{column} IS NULL)::BIGINT"
        return f"{detail.kind}_{column}::BIGINT"

    def time(self, day: Field) -> str:
        """Returns the SQL for a date's time, which is NULL if it is unknown."""
        return self.detail(Detail(day, "time"))

    def field(self, field: Field) -> str:
        """Returns the SQL for a column's value. The database stores the distance from the lowest value."""
        stored = self._table(field.source)
        return f"({stored.column(field.column)}::BIGINT + {lowest(stored.table.columns[field.column])})"

    def aggregate(self, rows: Rows, picked: Aggregate) -> str:
        """Returns the aggregate that reduces the passing rows to one value. It is NULL if no row has a value."""
        if isinstance(picked, RowCount):
            return f"count({passing('1')})"
        value = passing(self.value(rows, picked.value))
        if picked.pick == "distinct":
            return f"count(DISTINCT {value})"
        if order := self._row_order(picked):
            return f"arg_max_null({value}, {order})"
        function = {"total": "sum", "first": "min", "least": "min", "last": "max", "most": "max"}[picked.pick]
        return f"{function}({value})"

    def _row_order(self, picked: Picked) -> str | None:
        """Returns a number that is highest for the row whose value is taken, or None if the value itself decides."""
        if not self._table(picked.source).table.has_several:
            return ONLY_ROW
        if picked.order is None or picked.order == picked.value:
            return None
        tie = "tie" if needs_tie(picked) else "0"
        return rank(self.field(picked.order), self.time(picked.order), tie, is_last=picked.pick == "last")

    def joined(self, rows: Rows, picked: Aggregate, others: Rows) -> str:
        """Adds one value of the person's rows in `others` to each of `rows`, and returns its column."""
        aggregate = self.aggregate(others, picked)
        column = self.new_column()
        one = f"SELECT {rows.keys}, {aggregate} AS {column} FROM {others.name} GROUP BY {rows.keys}"
        rows.name = f"(FROM {rows.name} FULL JOIN ({one}) USING ({rows.keys}))"
        return f"coalesce({column}, 0)" if is_always_known(picked) else column

    def nearby(self, rows: Rows, nearby: Nearby, others: Rows) -> str:
        """Adds the number of passing rows of `others` within a window to each of `rows`, and returns its column."""
        frame = f"{offset(nearby.least)} AND {offset(nearby.most)}"
        other = self.field(nearby.other)
        own = {"moment": self.field(nearby.day)}
        added = {"moment": other, "other": passing(other)}
        number = f"count(other) OVER ({window(rows, frame)})"
        if nearby.direction:
            own["clock"], added["clock"] = self._clocks(nearby)
            wrong_side = "ORDER BY clock RANGE BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING"
            number += f" - count(other) OVER (PARTITION BY {rows.keys}, moment {wrong_side})"
        return self._interleaved(rows, own, others, added, f"CASE WHEN moment IS NOT NULL THEN {number} END")

    def _clocks(self, value: Nearby | Nearest) -> tuple[str, str]:
        """Returns numbers for both sides. The other row's is higher only if its known time is on the wrong side."""
        own, other = (f"{-value.direction} * {self.time(day)}" for day in (value.day, value.other))
        return f"coalesce({own}, {TIMES})", f"coalesce({other}, {-TIMES})"

    def _nearest(self, rows: Rows, nearest: Nearest) -> str:
        """Takes the last row up to the near end of the window, if it is within the far end. `after` reverses time."""
        others = self.rows(nearest.other.source)
        day = self.field(nearest.other)
        sign = -nearest.direction
        own_clock, clock = self._clocks(nearest)
        own = {
            "moment": f"{sign} * {self.field(nearest.day)} - {nearest.least}",
            "clock": str(TIMES) if nearest.least else own_clock,
        }
        added = {
            "moment": f"{sign} * {day}",
            "clock": clock,
            "other": passing(f"{sign} * {day}"),
            "taken": self.value(others, nearest.value),
            "standing": rank(day, self.time(nearest.other), "tie", is_last=sign > 0),
        }
        so_far = f"OVER (PARTITION BY {rows.keys} ORDER BY moment NULLS LAST, clock)"
        is_near = f"moment - max(other) {so_far} <= {nearest.most - nearest.least}"
        result = f"CASE WHEN {is_near} THEN arg_max_null(taken, coalesce(standing, -1)) {so_far} END"
        return self._interleaved(rows, own, others, added, result)

    def _overlap(self, rows: Rows, overlap: Overlap) -> str:
        """Compares a row's start with the latest end among the other periods that start by the row's end."""
        start = self.field(overlap.start)
        latest = f"max(other) OVER ({window(rows, 'UNBOUNDED PRECEDING AND CURRENT ROW')})"
        result = f"CASE WHEN moment + {start} IS NOT NULL THEN coalesce({latest} >= {start}, FALSE)::INTEGER END"
        own = {"moment": self._end(overlap.start, overlap.end)}
        added = {
            "moment": self.field(overlap.other_start),
            "other": passing(self._end(overlap.other_start, overlap.other_end)),
        }
        return self._interleaved(rows, own, self.rows(overlap.other_start.source), added, result)

    def _end(self, start: Field, end: Field) -> str:
        return self.detail(Detail(end, "end")) if start != end else self.field(end)

    def _interleaved(
        self, rows: Rows, own: Mapping[str, str], others: Rows, added: Mapping[str, str], result: str
    ) -> str:
        """Sorts two relations together, and adds the window function `result` to the first.

        `own` and `added` have the SQL for the columns that the function reads in each relation. The filter only
        separates the relations again, so the number of rows that it keeps depends on no value.
        """
        column = self.new_column()
        first, second = (", ".join(f"{value} AS {name}" for name, value in side.items()) for side in (own, added))
        rows.name = self.define(
            f"SELECT * EXCLUDE ({', '.join(added)}, is_own), {result} AS {column}"
            f" FROM (SELECT *, {first}, TRUE AS is_own FROM {rows.name}"
            f" UNION ALL BY NAME SELECT {rows.keys}, {second}, FALSE AS is_own FROM {others.name}) QUALIFY is_own"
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
