"""The language `people_1`: analyses in words.

    people in patients and claims
    with claims.kind drug or device
    by patients.age each 10
    sum total claims.amount 0 to 20000

A text is read word by word, against the descriptions of the tables. No row is involved, so each refusal comes before
anything is charged.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from itertools import product

from .groupings import grouping_of, too_many
from .plan import Filter, Grouping, Plan, Presence, Query, Step, Sum, Value
from .ranges import range_of, whole_number
from .sources import Sources
from .tables import Integers, Table, Texts
from .words import PLACE, Line, RefusedError, listed, shown

__all__ = ["LANGUAGE", "Plan", "RefusedError", "Sum", "parse"]

LANGUAGE = "people_1"

MOST_TEXT_BYTES = 256 << 10
MOST_PARAMETER_USES = 256
"""Occurrences of `$name` in a text. Each is replaced by a value, so their number multiplies the work."""
MOST_LINES = 64
MOST_GROUPS = 1000
MOST_GROUPINGS = 2
MOST_DAYS = 36_600
"""Most days between two steps: a hundred years."""

FIRST = "Begin with a line such as `people in patients`."
THEN = "Write for example `then sales within 30 days`."


def parse(text: str, parameters: Mapping[str, object], tables: Mapping[str, Table]) -> Plan:
    """Reads an analysis.

    `parameters` are the checked values for the places `$name`, `tables` the accepted descriptions by their names.
    Raises `RefusedError`.
    """
    check_size(text, parameters)
    lines = [Line.of(number, line, parameters) for number, line in enumerate(text.splitlines(), 1) if line.strip()]
    if not lines:
        raise RefusedError(1, "There are no words.", FIRST)
    if len(lines) > MOST_LINES:
        raise lines[MOST_LINES].refused(f"There are more than {MOST_LINES} lines.", "Leave some out.")
    reader = Reader(Sources(tables))
    reader.people_line(lines[0])
    for line in lines[1:]:
        reader.line(line)
    return reader.plan()


def check_size(text: str, parameters: Container[str]) -> None:
    """Raises `RefusedError` for a text that is too large. The web UI and `cgs` apply the same limits."""
    size = len(text.encode(errors="replace"))
    if size > MOST_TEXT_BYTES:
        raise RefusedError(1, f"The text has {size} bytes, and the limit is {MOST_TEXT_BYTES}.", "Shorten the text.")
    uses = sum(name in parameters for name in PLACE.findall(text))
    if uses > MOST_PARAMETER_USES:
        why = f"The text uses parameters {uses} times, and the limit is {MOST_PARAMETER_USES}."
        raise RefusedError(1, why, "Use fewer parameters.")


class Reader:
    """What the lines have said until now."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self._people: list[str] = []
        self._needs_all = True
        self._filters: list[tuple[Line, Filter]] = []
        self._funnel: list[Step] = []
        self._groupings: list[tuple[Line, Grouping]] = []
        self._headings: list[str] = []
        self._sum: Sum | None = None
        self._summed: Value | None = None

    def people_line(self, line: Line) -> None:
        """Reads `people in TABLE`, with more tables after `and` or `or`."""
        if line.takes("people") is None or line.takes("in") is None:
            raise line.refused("The first line does not say whom to count.", FIRST)
        links: set[str] = set()
        while True:
            table = self._sources.table(line, line.expect("the name of a table", FIRST))
            if table.name in self._people:
                raise line.refused(f"{table.name} is there twice.", "Name each table once.")
            self._people.append(table.name)
            link = line.takes("and", "or")
            if link is None:
                break
            links.add(link)
        line.end("Write `and` or `or` between the names of tables.")
        if len(links) > 1:
            raise line.refused("`and` and `or` together have no clear meaning.", "Use one of them.")
        self._needs_all = "or" not in links

    def line(self, line: Line) -> None:
        """Reads one of the other lines."""
        kinds = {"with": self._with, "then": self._then, "by": self._by, "sum": self._sum_line}
        kind = line.takes(*kinds)
        if kind is None:
            word = line.next()
            text = "`people` can begin the first line only." if word and word.text == "people" else None
            text = text or f"{shown(word.text if word else '')} begins no line."
            raise line.refused(text, "Begin the line with `with`, `then`, `by` or `sum`.")
        kinds[kind](line)

    def _with(self, line: Line) -> None:
        """Reads `with TABLE.COLUMN`, and values or ranges with `or` between them."""
        found = self._sources.column(line, line.expect("a column", "Write for example `with patients.age 60 to 99`."))
        ranges = []
        while True:
            if isinstance(found.column, Texts):
                ranges.append(choice_of(line, found.name, found.column))
            else:
                ranges.append(range_of(line, found.name, found.column))
            if line.takes("or") is None:
                break
        line.end("Write `or` between values, and `to` within a range.")
        self._filters.append((line, Filter(found.table.name, found.column_name, tuple(ranges))))

    def _then(self, line: Line) -> None:
        """Reads `then TABLE within N days`."""
        before = [*self._people, *(step.table for step in self._funnel)]
        if len(self._people) > 1:
            text = "Steps cannot begin with people of several tables."
            raise line.refused(text, "Name only the table of the first step in the line `people in …`.")
        table = self._sources.table(line, line.expect("the name of a table", THEN))
        if table.name in before:
            text = f"{table.name} is a step already."
            raise line.refused(text, "Describe its data again under another name, with the rows of this step only.")
        for name in (*self._people, table.name):
            if self._sources.table(line, name).when is None:
                text = f"The description of {name} does not say which column tells the day of a step."
                raise line.refused(text, 'Describe its rows as {"several": COLUMN}, with a column of dates.')
        if line.takes("within") is None:
            raise line.refused("The line does not say how soon the step follows.", THEN)
        days = whole_number(line, line.expect("a number of days", THEN))
        if line.takes("days", "day") is None:
            raise line.refused("The line does not end with `days`.", THEN)
        line.end(THEN)
        if not 0 <= days <= MOST_DAYS:
            raise line.refused(f"{days} days are not possible.", f"Write 0 to {MOST_DAYS}.")
        self._funnel.append(Step(table.name, days))

    def _by(self, line: Line) -> None:
        """Reads `by`, and what the groups are about."""
        if len(self._groupings) == MOST_GROUPINGS:
            raise line.refused(f"There are more than {MOST_GROUPINGS} lines with `by`.", "Ask twice.")
        grouping = grouping_of(line, self._sources, MOST_GROUPS)
        self._groupings.append((line, grouping))
        self._headings.append(line.heading())

    def _sum_line(self, line: Line) -> None:
        """Reads `sum`, the value of a person, and its bounds."""
        if self._sum is not None:
            raise line.refused("There is a second line with `sum`.", "Ask twice.")
        found = self._sources.value(line, "sum")
        column = found.column
        if not isinstance(column, Integers):
            raise line.refused(f"{found.name} has no numbers.", f"Write one of {listed(self._sources.numbers())}.")
        way_out = bounds_hint(line.said(), column, found.value)
        if (start := line.next()) is None:
            raise line.refused("The sum has no bounds.", way_out)
        least = whole_number(line, start.text)
        if line.takes("to") is None:
            raise line.refused("The sum has no upper bound.", way_out)
        most = whole_number(line, line.expect("the upper bound", way_out))
        line.end(way_out)
        if found.value.pick != "total":
            least = max(least, column.least)
            most = min(most, column.most)
        if least >= most:
            raise line.refused("Between these bounds there are no different values.", way_out)
        self._sum = Sum(least, most)
        self._summed = found.value

    def plan(self) -> Plan:
        """Returns the analysis once all lines are read."""
        for line, filter in self._filters:
            if filter.table not in self._counted():
                text = f"{filter.table} has no part in the numbers."
                names = f" {'and' if self._needs_all else 'or'} ".join([*self._people, filter.table])
                raise line.refused(text, f"Write `people in {names}`, or leave this line out.")
        for line, grouping in self._groupings:
            if isinstance(grouping, Presence) and self._is_everybody_in(grouping.table):
                text = f"All people that are counted are in {grouping.table}."
                raise line.refused(text, "Leave this line out, or name another table.")
        steps = [*self._people, *(step.table for step in self._funnel)] if self._funnel else []
        return Plan(
            tables=tuple(self._sources.read),
            by=(*(["steps"] if steps else []), *self._headings),
            groups=self._groups(steps),
            sum=self._sum,
            steps=len(steps),
            query=Query(
                people=tuple(self._people),
                needs_all=self._needs_all,
                filters=tuple(filter for _, filter in self._filters),
                funnel=tuple(self._funnel),
                groupings=tuple(grouping for _, grouping in self._groupings),
                summed=self._summed,
                described=self._sources.read,
            ),
        )

    def _groups(self, steps: list[str]) -> tuple[tuple[str, ...], ...]:
        """Returns all groups that can be, in their order."""
        labels = [tuple(steps)] if steps else []
        count = max(len(steps), 1)
        for line, grouping in self._groupings:
            count *= len(grouping.labels)
            if count > MOST_GROUPS:
                raise too_many(line, count, MOST_GROUPS, "Choose fewer or wider groups, or ask twice.")
            labels.append(grouping.labels)
        return tuple(product(*labels))

    def _is_everybody_in(self, table: str) -> bool:
        return table in self._people and (self._needs_all or len(self._people) == 1)

    def _counted(self) -> set[str]:
        """Returns the tables that decide about a number."""
        tables = {*self._people, *(step.table for step in self._funnel)}
        for _, grouping in self._groupings:
            tables.add(grouping.table if isinstance(grouping, Presence) else grouping.value.table)
        if self._summed:
            tables.add(self._summed.table)
        return tables


def bounds_hint(start: str, column: Integers, value: Value) -> str:
    """Says how to write the bounds of a sum. It proposes none for a total, since a column describes single rows."""
    cut = "A value outside the bounds is cut to the nearest bound, and the margin of error covers noise only"
    if value.pick == "total":
        return f"Write `{start} LEAST to MOST`, with bounds for the total of all rows of one person. {cut}."
    return f"Write for example `{start} {column.least} to {column.most}`. {cut}."


def choice_of(line: Line, name: str, column: Texts) -> tuple[int, int]:
    """Reads a text, and returns its place among the choices."""
    choice = line.choice(column.choices)
    if choice in column.choices:
        place = column.choices.index(choice)
        return place, place
    text = f"{name} is never {shown(choice)}." if choice else f"The line ends before a value of {name}."
    raise line.refused(text, f"Write one of {listed(list(column.choices))}.")
