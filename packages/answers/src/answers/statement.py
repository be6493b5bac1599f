"""The SQL of an analysis.

All rows of a person in a table become one line, these are joined to one line of `people`, and each of those falls into
one group at most. This alone bounds what one person changes, whatever the tables and the rows. Statements have numbers
and names of this program only: no text of a party or a person.

Statements have no WHERE clause and only full joins: a row or person that does not count becomes NULL instead. DuckDB
skips a whole table once the other side of an inner join is empty, and one person can decide whether it is. The host
would see that in the CPU time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .plan import Choices, Grouping, Layout, Months, Plan, Presence, Value
from .ranges import merged
from .tables import Dates, Integers

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from .database import Stored

LARGEST = (1 << 63) - 1
MOST_COMPARED_RANGES = 4
"""A condition with more ranges uses a binary search."""
STEPS = "steps"
"""Has a row for each step and person, whose `step` is NULL if the person did not reach it."""


def statement(plan: Plan, stored: Mapping[str, Stored]) -> str:
    """Returns a statement whose rows are the place of a group, the people in it, and their centred sum.

    The row whose place is NULL has the people who are left out.
    """
    people = People(plan, stored)
    place = people.furthest_step() if plan.steps else "0"
    for grouping in plan.query.groupings:
        place = f"({place}) * {len(grouping.labels)} + {people.group_number(grouping)}"
    value = people.centred_value()
    place = f"CASE WHEN {people.condition()} THEN {place} END"
    return (
        f"{people.text()} SELECT place, count(*), sum(value)"
        f" FROM (SELECT {place} AS place, {value} AS value FROM people) GROUP BY place"
    )


class People:
    """The lines of people, with a column for everything that an analysis asks about them."""

    def __init__(self, plan: Plan, stored: Mapping[str, Stored]) -> None:
        self._plan = plan
        self._query = plan.query
        self._stored = stored
        self._columns: dict[str, list[str]] = {}
        """What is said about a person, by the table that says it."""
        self._conditions: list[str] = []

    def furthest_step(self) -> str:
        """Returns how far a person came, from 0; NULL for a person who did not begin."""
        return self._column(STEPS, "max(step)")

    def group_number(self, grouping: Grouping) -> str:
        """Returns the place of a person's group within its line `by …`. Leaves out people without one."""
        if isinstance(grouping, Presence):
            return f"(CASE WHEN {self._is_in(grouping.table)} THEN 0 ELSE 1 END)"
        value = self._value(grouping.value)
        if isinstance(grouping, Choices):
            return value
        if isinstance(grouping, Months):
            # This counts the ends of months between two days.
            return f"date_diff('month', DATE '{grouping.least}', DATE '{grouping.least}' + {value}::INTEGER)"
        return band_number(grouping.layout, value)

    def centred_value(self) -> str:
        """Returns what a person adds to the sum. Leaves out people without a value."""
        bounds = self._plan.sum
        if bounds is None or self._query.summed is None:
            return "0"
        return f"{between(self._value(self._query.summed), bounds.least, bounds.most)} - {bounds.middle}"

    def condition(self) -> str:
        """Returns who is counted."""
        if self._plan.steps:
            is_member = f"{self.furthest_step()} IS NOT NULL"
        else:
            is_member = (" AND " if self._query.needs_all else " OR ").join(map(self._is_in, self._query.people))
        return " AND ".join([f"({is_member})", *self._conditions])

    def text(self) -> str:
        """Returns the beginning of the statement, which makes the lines."""
        rows = {self._stored[name].name: self._rows(name) for name in self._stored}
        lines = ""
        for source, values in self._columns.items():
            columns = "".join(f", {value} AS {source}_{place}" for place, value in enumerate(values))
            line = f"(SELECT person{columns} FROM {rows.get(source, STEPS)} GROUP BY person) AS of_{source}"
            lines += f" FULL JOIN {line} USING (person)" if lines else line
        return f"WITH {self._steps()}people AS (FROM {lines})"

    def _rows(self, table: str) -> str:
        """Returns a table with the column `passes`. A row that does not pass the filters has no values."""
        stored = self._stored[table]
        conditions = []
        for filter in self._query.filters:
            if filter.table == table:
                conditions.append(is_among(stored.column(filter.column), filter.ranges))
        marked = f"(SELECT *, {' AND '.join(conditions) or 'TRUE'} AS passes FROM {stored.name})"
        if not conditions:
            return marked
        names = map(stored.column, stored.table.columns)
        values = "".join(f", CASE WHEN passes THEN {name} END AS {name}" for name in names)
        return f"(SELECT person, passes{values} FROM {marked})"

    def _steps(self) -> str:
        """Returns the first day of each step: the first in its table that is soon enough after the step before."""
        if not self._plan.steps:
            return ""
        [first] = self._query.people
        steps = [f"step0 AS (SELECT person, min(day) AS day FROM ({self._days(first)}) GROUP BY person)"]
        for number, step in enumerate(self._query.funnel, 1):
            before = f"step{number - 1}"
            in_time = f"next.day BETWEEN {before}.day AND {before}.day + {step.within}"
            steps.append(
                f"step{number} AS (SELECT person, min(CASE WHEN {in_time} THEN next.day END) AS day"
                f" FROM ({self._days(step.table)}) AS next FULL JOIN {before} USING (person) GROUP BY person)"
            )
        reached = [
            f"SELECT person, CASE WHEN day IS NOT NULL THEN {number} END AS step FROM step{number}"
            for number in range(self._plan.steps)
        ]
        steps.append(f"{STEPS} AS ({' UNION ALL '.join(reached)})")
        return "".join(f"{step}, " for step in steps)

    def _days(self, table: str) -> str:
        """Returns the days on which people are in a table, as numbers that all tables share."""
        described = self._stored[table].table
        when = described.when or ""
        column = described.columns[when]
        first = column.least.toordinal() if isinstance(column, Dates) else 0
        day = self._stored[table].column(when)
        return f"SELECT person, {day}::BIGINT + {first} AS day FROM {self._rows(table)}"

    def _is_in(self, table: str) -> str:
        return f"coalesce({self._column(self._stored[table].name, 'bool_or(passes)')}, FALSE)"

    def _value(self, value: Value) -> str:
        """Returns the value of a person: a number as it is, and others counted from the least one or first choice.

        A person without rows has the total 0. People without another value are left out.
        """
        stored = self._stored[value.table]
        column = stored.table.columns[value.column]
        name = stored.column(value.column)
        least = column.least if isinstance(column, Integers) else 0
        if value.pick == "total":
            return f"coalesce({self._column(stored.name, f'sum({name}::BIGINT + {least})')}, 0)"
        aggregate = "min" if value.pick in ("first", "least") else "max"
        day = stored.table.day
        if value.pick in ("least", "most") or day is None or day == value.column:
            found = self._column(stored.name, f"{aggregate}({name})")
        else:
            # One number orders by day, and within a day by value. So the order of the rows does not matter.
            values = column.width + 1
            number = "BIGINT" if (stored.table.columns[day].width + 1) * values <= LARGEST else "HUGEINT"
            both = f"{stored.column(day)}::{number} * {values} + {name}"
            found = f"({self._column(stored.name, f'{aggregate}({both})')} % {values})"
        self._conditions.append(f"{found} IS NOT NULL")
        return f"({found}::BIGINT + {least})"

    def _column(self, source: str, value: str) -> str:
        """Returns the column of `people` that has this value of a person's rows."""
        values = self._columns.setdefault(source, [])
        if value not in values:
            values.append(value)
        return f"{source}_{values.index(value)}"


def band_number(bands: Layout, value: str) -> str:
    """Returns the place of a number's band."""
    last = len(bands.ranges) - 1
    end = bands.start + bands.each * (last + 1) - 1 if bands.top is None else bands.top
    number = f"({between(value, bands.start, end)} - {bands.start}) // {bands.each}"
    if bands.top is None:
        return number
    return f"(CASE WHEN {value} >= {bands.top} THEN {last} ELSE {number} END)"


def is_among(value: str, ranges: Sequence[tuple[int, int]]) -> str:
    """Returns whether a number is in one of some ranges, or NULL if the number is NULL.

    A long chain of comparisons takes DuckDB quadratic time to plan, and would multiply the work for one person.
    """
    ranges = merged(ranges)
    if len(ranges) <= MOST_COMPARED_RANGES:
        return f"({' OR '.join(f'{value} BETWEEN {least} AND {most}' for least, most in ranges)})"
    edges = [edge for least, most in ranges for edge in (least, most + 1)]
    strides = [1 << power for power in reversed(range(len(edges).bit_length()))]
    # An index beyond the list gives NULL. A number is inside a range if it has passed an odd number of edges.
    is_passed = f"('{edges}'::HUGEINT[])[passed + stride] <= {value}"
    search = f"lambda passed, stride: CASE WHEN {is_passed} THEN passed + stride ELSE passed END"
    return f"(CASE WHEN {value} IS NOT NULL THEN list_reduce({strides}, {search}, 0) % 2 = 1 END)"


def between(value: str, least: int, most: int) -> str:
    """Returns a number within bounds, which must not be NULL."""
    return f"greatest({least}, least({most}, {value}))::BIGINT"
