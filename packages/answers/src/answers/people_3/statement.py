"""The SQL of an analysis.

A person's rows are aggregated into one row for each of the person's cells, which are numbered in the column `slot`.
Only the first `Plan.most_groups` count, each in a different group, and `Cells.term` bounds what a cell adds. Every
join, window and aggregate before the last one is keyed by the person, so nobody affects another's contribution.

The statement contains no text of a party, no WHERE clause and no inner join: a row that does not count becomes NULL.
DuckDB skips a whole table once the other side of an inner join is empty, and one person can decide whether it is. The
host would see that in the CPU time.

Values are below 2^55, totals and sums are 128-bit integers, and no divisor can be zero, so no row can cause an error.
"""

# Statements contain only numbers and names that this program chooses.
# ruff: noqa: S608

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from .expressions import calculation, group_number, is_out_of_order, test
from .numbers import between
from .query import Aggregate, Constant, Converted, Detail, Nearby, Picked, RowCount, is_always_known
from .relations import Relations, Rows, passing

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from ..database import Stored
    from .plan import Plan
    from .query import Axis, Term, Value


def statement(plan: Plan, stored: Mapping[str, Stored], key: bytes) -> str:
    """Returns a statement whose rows have a group's index, its measures, and its part of the cuts and of all people.

    The row whose index is NULL has the cells that do not count. `key` chooses among cells, and among tied rows.
    """
    query = plan.query
    relations = Relations(plan, stored, key)
    cells = Cells(plan, relations)
    columns = [f"{cells.is_selected()} AS is_selected", f"{cells.place()} AS place"]
    columns += [f"{cells.term(term)} AS m{index}" for index, term in enumerate(query.measures)]
    columns += [f"{cells.term(term)} AS x{index}" for index, term in enumerate(query.cuts) if term]
    columns += [f"{cells.part(source)} AS {cells.part_column(source)}" for source in query.divided]
    unranked = f"SELECT person, {', '.join(columns)}, {cells.number()} AS cell FROM {cells.relation()}"
    source = relations.define(f"SELECT *, {slot(plan, key)} AS slot FROM ({unranked})")
    place = "place"
    if query.steps:
        source, step = with_funnel(plan, relations, cells, source)
        place = f"({step}) * {plan.size // plan.steps} + place"
    is_kept = f"is_selected AND slot <= {plan.most_groups}"
    results = [f"m{index}" for index in range(len(query.measures))]
    for index, term in enumerate(query.cuts):
        is_cut = f"x{index}" if term else f"is_selected AND slot > {plan.most_groups}"
        if query.divided:
            is_cut = f"{is_kept} AND {is_cut}" if term else is_cut
            is_cut = f"slot = 1 AND bool_or({is_cut}) OVER (PARTITION BY person)"
        results.append(f"({is_cut})::INTEGER")
    results.append("(slot = 1)::INTEGER")
    named = ", ".join(f"{result} AS y{index}" for index, result in enumerate(results))
    sums = ", ".join(f"coalesce(sum(y{index}), 0)" for index in range(len(results)))
    return (
        f"{relations.text()} SELECT target, {sums}"
        f" FROM (SELECT CASE WHEN {is_kept} THEN {place} END AS target, {named} FROM {source}) GROUP BY target"
    )


def slot(plan: Plan, key: bytes) -> str:
    """Numbers the cells of a person from 1, with the selected cells first."""
    if not plan.query.divided:
        return "1"
    # Without the hash, the limit would favour the groups that come first. Privacy does not depend on its strength.
    # `hash` shortens the person's number, since DuckDB is very slow to convert 128-bit integers to text.
    shuffled = f"md5_number(concat_ws(' ', '{key.hex()}', hash(person), cell)), " if None in plan.query.cuts else ""
    return f"row_number() OVER (PARTITION BY person ORDER BY is_selected DESC, {shuffled}cell)"


@dataclass
class Summary:
    """The aggregates of a source, for each person or for each cell of a person."""

    rows: Rows
    columns: dict[str, str] = field(default_factory=dict)
    """The column name of each aggregate."""


class Cells:
    """Builds a relation with one row for each cell of each person, and the SQL for the values of a cell.

    Without `by each`, a person has one cell. Otherwise each divided source gives the person one *part* for each
    combination of labels that occurs in its rows, and the cells are all combinations of parts. Their number cannot
    exceed the number of groups.
    """

    def __init__(self, plan: Plan, relations: Relations) -> None:
        self._query = plan.query
        self._relations = relations
        self._summaries: dict[str, Summary] = {}
        self._values: dict[Value, str] = {}
        self._calculations: list[str] = []
        self._rows: dict[str, str] = {}

    def is_selected(self) -> str:
        """Returns whether a cell satisfies `people in` and the conditions on people."""
        query = self._query
        link = " AND " if query.needs_all else " OR "
        tests = [f"({link.join(f'{self.value(RowCount(name))} > 0' for name in query.people)})"]
        tests += [f"{self.value(RowCount(name))} = 0" for name in query.excluded]
        tests += [test(condition, self.value(condition.value)) for condition in query.conditions]
        tests += [f"coalesce(has_{self.part_column(source)}, TRUE)" for source in query.divided]
        return f"coalesce({' AND '.join(tests)}, FALSE)"

    def place(self) -> str:
        """Returns the index of a cell's group among the combinations of the `by` lines."""
        return row_major([(self._label(index), axis) for index, axis in enumerate(self._query.axes)])

    def number(self) -> str:
        """Returns the index of a cell among the combinations of the `by each` lines."""
        return row_major([(self._label(index), axis) for index, axis in enumerate(self._query.axes) if axis.each])

    def term(self, term: Term) -> str:
        """Returns what a cell adds to a measure, or whether a bound has cut it."""
        least, most = term.bounds
        if term.each is None:
            value = self.value(term.value) if term.value else "1"
            if term.kind == "count":
                return f"({value} IS NOT NULL)::INTEGER"
            return centred(value, term) if term.kind == "sum" else f"({value} NOT BETWEEN {least} AND {most})"
        rows = self._summary(term.each).rows
        value = passing(self._relations.value(rows, term.value) if term.value else "1")
        if term.kind == "outside":
            return self._aggregate(term.each, f"bool_or({value} NOT BETWEEN {least} AND {most})")
        number = f"coalesce({self._aggregate(term.each, f'count({value})')}, 0)"
        if term.kind == "excess":
            return f"({number} > {term.most_values})"
        counted = f"least({number}, {term.most_values})"
        if term.kind == "count":
            return counted
        # Integer division rounds towards zero, which keeps the result within the bounds.
        return f"{self._aggregate(term.each, f'sum({centred(value, term)})')} * {counted} // greatest({number}, 1)"

    def value(self, value: Value) -> str:
        """Returns the SQL for a person value, computed from the rows of the cell."""
        if value not in self._values:
            self._values[value] = self._evaluate(value)
        return self._values[value]

    def part_column(self, divided: str) -> str:
        """Returns the name of the column with the index of a divided source's part."""
        return f"part{self._query.divided.index(divided)}"

    def part(self, divided: str) -> str:
        """Returns a cell's part in a divided source."""
        return f"coalesce({self.part_column(divided)}, {self._empty_part(divided)})"

    def rows(self, source: str) -> Rows:
        """Returns the rows of a source, with the column `part_column` if `by each` divides them."""
        if source not in self._rows:
            rows = self._relations.rows(source)
            if divided := self._query.divider(source):
                axes = [axis for axis in self._query.axes if axis.each == divided]
                member = self._query.member(source) or divided
                values = [(self._relations.value(rows, axis.members[member]), axis) for axis in axes]
                part = row_major([(group_number(axis, value), axis) for value, axis in values])
                part = f"CASE WHEN passes THEN {part} ELSE {self._empty_part(divided)} END"
                rows.name = self._relations.define(f"SELECT *, {part} AS {self.part_column(divided)} FROM {rows.name}")
            self._rows[source] = rows.name
        return Rows(self._rows[source])

    def relation(self) -> str:
        """Returns the relation of all cells. Call this after the methods that return values."""
        joined = []
        for divided in self._query.divided:
            members = [member for member, leader in self._query.leaders.items() if leader == divided]
            has_rows = f"{' + '.join(self.value(RowCount(member)) for member in members)} > 0"
            part = self.part_column(divided)
            # Rows that do not pass are in the empty part, which is a cell only if the person has no other.
            is_cell = f"{has_rows} OR NOT bool_or({has_rows}) OVER (PARTITION BY person)"
            joined.append(f"(SELECT *, {is_cell} AS has_{part} FROM {self._joined(divided, f'person, {part}')})")
        if undivided := self._joined(None, "person"):
            joined.append(f"(FROM {undivided})")
        relation = f"(FROM {full_join(joined, 'person')})"
        # Within one SELECT, DuckDB would copy a calculation into each use, which grows exponentially.
        for calculated in self._calculations:
            relation = self._relations.define(f"SELECT *, {calculated} FROM {relation}")
        return relation

    def _joined(self, divided: str | None, keys: str) -> str:
        """Joins the summaries of the sources that `divided` divides, or of the undivided sources."""
        selects = []
        for source, summary in self._summaries.items():
            if self._query.divider(source) == divided:
                columns = ", ".join(f"{aggregate} AS {name}" for aggregate, name in summary.columns.items())
                rows = summary.rows.name
                if divided:
                    # A join adds a row without a part for a person who has none here. NULL keys never match, so each
                    # source would give that person a separate cell in the same group.
                    rows = f"(SELECT * REPLACE ({self.part(divided)} AS {self.part_column(divided)}) FROM {rows})"
                selects.append(f"(SELECT {keys}, {columns} FROM {rows} GROUP BY {keys})")
        return full_join(selects, keys)

    def _evaluate(self, value: Value) -> str:
        if isinstance(value, Aggregate):
            column = self._aggregate(value.source, self._relations.aggregate(self._summary(value.source).rows, value))
            return f"coalesce({column}, 0)" if is_always_known(value) else column
        if isinstance(value, Constant | Converted):
            return calculation(value, self.value)
        column = self._relations.new_column()
        self._calculations.append(f"{calculation(value, self.value)} AS {column}")
        return column

    def _label(self, index: int) -> str:
        axis = self._query.axes[index]
        if axis.each is None:
            return group_number(axis, self.value(axis.value))
        stride = math.prod(later.size for later in self._query.axes[index + 1 :] if later.each == axis.each)
        return f"({self.part(axis.each)} // {stride} % {axis.size})"

    def _empty_part(self, divided: str) -> int:
        """Returns the part in which every label is "no value"."""
        return math.prod(axis.size for axis in self._query.axes if axis.each == divided) - 1

    def _summary(self, source: str) -> Summary:
        if source not in self._summaries:
            self._summaries[source] = Summary(self.rows(source))
        return self._summaries[source]

    def _aggregate(self, source: str, aggregate: str) -> str:
        return self._summary(source).columns.setdefault(aggregate, self._relations.new_column())


def with_funnel(plan: Plan, relations: Relations, cells: Cells, ranked: str) -> tuple[str, str]:
    """Joins the funnel to the cells. Returns the result, and the SQL for the furthest step, counted from 0."""
    query = plan.query
    keys = "person, slot" if query.has_divided_funnel else "person"

    def rows_of(source: str) -> Rows:
        rows = cells.rows(source)
        if not query.has_divided_funnel:
            return rows
        # Every row is copied for every slot, even an unused one, so the work does not depend on the person's cells.
        copies = f"(FROM {rows.name} CROSS JOIN range(1, {plan.most_groups + 1}) AS slots(slot))"
        if divided := query.divider(source):
            part = cells.part_column(divided)
            joined = full_join([copies, f"(SELECT {keys}, {part} AS wanted FROM {ranked})"], keys)
            copies = f"(SELECT * REPLACE (passes AND {part} = wanted AS passes) FROM {joined})"
        return Rows(copies, keys)

    previous = rows_of(query.steps[0].after.source)
    joined = [ranked]
    for number, step in enumerate(query.steps):
        rows = rows_of(step.day.source)
        if step.is_after_any:
            earlier = Nearby(step.day, step.after, -step.most, -step.least, -1 if step.is_timed else 0)
            in_time = f"{relations.nearby(rows, earlier, previous)} > 0"
        else:
            first = relations.joined(rows, Picked(step.after.source, "least", step.after), previous)
            in_time = f"{relations.field(step.day)} - {first} BETWEEN {step.least} AND {step.most}"
            if step.is_timed:
                time = Picked(step.after.source, "first", Detail(step.after, "time"), order=step.after)
                is_earlier = is_out_of_order(relations.joined(rows, time, previous), relations.time(step.day), 1)
                in_time += f" AND NOT ({relations.field(step.day)} = {first} AND {is_earlier})"
        previous = Rows(relations.define(f"SELECT * REPLACE (passes AND {in_time} AS passes) FROM {rows.name}"), keys)
        joined.append(f"(SELECT {keys}, bool_or(passes) AS reached{number} FROM {previous.name} GROUP BY {keys})")
    # A step has rows only if the previous step has, so the number of steps reached is the furthest step.
    furthest = " + ".join(f"coalesce(reached{number}, FALSE)::INTEGER" for number in range(len(query.steps)))
    return f"(FROM {full_join(joined, keys)})", furthest


def centred(value: str, term: Term) -> str:
    """Returns a value within its bounds, less their middle. A missing value stays NULL."""
    least, most = term.bounds
    return f"(CASE WHEN {value} IS NOT NULL THEN {between(value, least, most)} - {(least + most) // 2} END)"


def row_major(labels: Sequence[tuple[str, Axis]]) -> str:
    """Returns the index of a combination of labels."""
    index = "0"
    for label, axis in labels:
        index = f"({index} * {axis.size} + {label})"
    return index


def full_join(relations: Sequence[str], keys: str) -> str:
    """Joins relations without dropping any row."""
    return "".join([*relations[:1], *(f" FULL JOIN {relation} USING ({keys})" for relation in relations[1:])])
