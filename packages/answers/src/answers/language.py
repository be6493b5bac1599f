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
from .ranges import range_of, range_text, whole_number
from .sources import Sources
from .tables import Column, Integers, Table, Texts
from .words import PLACE, Line, RefusedError, listed, shown

__all__ = ["LANGUAGE", "Plan", "RefusedError", "Sum", "parse"]

LANGUAGE = "people_1"

MOST_TEXT_BYTES = 256 << 10
MOST_PARAMETER_USES = 256
"""Occurrences of `$name` in a text. Each is replaced by a value, so their number multiplies the work."""
MOST_LINES = 64
MOST_LINES_3 = 128
MOST_GROUPS = 1000
MOST_GROUPINGS = 2
MOST_DAYS = 36_600
"""Most days between two steps: a hundred years."""

FIRST = "Start with a line such as `people in patients`."
THEN = "For example, write `then sales within 30 days`."
SPLIT = "Split it into separate analyses."


def parse(text: str, parameters: Mapping[str, object], tables: Mapping[str, Table]) -> Plan:
    """Reads an analysis.

    `parameters` are the checked values for the places `$name`, `tables` the accepted descriptions by their names.
    Raises `RefusedError`.
    """
    lines = lines_of(text, parameters)
    reader = Reader(Sources(tables))
    reader.people_line(lines[0])
    for line in lines[1:]:
        reader.line(line)
    return reader.plan()


def lines_of(
    text: str, parameters: Mapping[str, object], *, has_commas: bool = False, is_extended: bool = False
) -> list[Line]:
    """Divides an analysis into its non-empty lines. With `has_commas`, a comma can follow a parameter."""
    check_size(text, parameters)
    numbered = enumerate(text.splitlines(), 1)
    lines = [
        Line.of(number, line, parameters, has_commas=has_commas, is_extended=is_extended)
        for number, line in numbered
        if line.strip()
    ]
    if not lines:
        raise RefusedError(1, "The analysis is empty.", FIRST)
    most = MOST_LINES_3 if is_extended else MOST_LINES
    if len(lines) > most:
        raise lines[most].refused(f"The analysis has more than {most} lines.", "Remove some lines.")
    return lines


def check_size(text: str, parameters: Container[str]) -> None:
    """Raises `RefusedError` for a text that is too large. The web UI and `cgs` apply the same limits."""
    size = len(text.encode(errors="replace"))
    if size > MOST_TEXT_BYTES:
        raise RefusedError(
            1, f"The analysis is {size} bytes long, but the limit is {MOST_TEXT_BYTES}.", "Shorten the analysis."
        )
    uses = sum(name in parameters for name in PLACE.findall(text))
    if uses > MOST_PARAMETER_USES:
        why = f"The analysis uses parameters {uses} times, but the limit is {MOST_PARAMETER_USES}."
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
            raise line.refused("The first line must specify which people to count.", FIRST)
        links: set[str] = set()
        while True:
            table = self._sources.table(line, line.expect("a table name", FIRST))
            if table.name in self._people:
                raise line.refused(f"{table.name} is listed twice.", "List each table only once.")
            self._people.append(table.name)
            link = line.takes("and", "or")
            if link is None:
                break
            links.add(link)
        line.end("Separate table names with `and` or `or`.")
        if len(links) > 1:
            raise line.refused("Mixing `and` with `or` is ambiguous.", "Use only one of them.")
        self._needs_all = "or" not in links

    def line(self, line: Line) -> None:
        """Reads one of the other lines."""
        kinds = {"with": self._with, "then": self._then, "by": self._by, "sum": self._sum_line}
        kind = line.takes(*kinds)
        if kind is None:
            word = line.next()
            text = "Only the first line can start with `people`." if word and word.text == "people" else None
            text = text or f"A line cannot start with {shown(word.text if word else '')}."
            raise line.refused(text, "Start the line with `with`, `then`, `by` or `sum`.")
        kinds[kind](line)

    def _with(self, line: Line) -> None:
        """Reads `with TABLE.COLUMN`, and values or ranges with `or` between them."""
        found = self._sources.column(line, line.expect("a column", "For example, write `with patients.age 60 to 99`."))
        ranges = listed_ranges(line, found.name, found.column)
        self._filters.append((line, Filter(found.table.name, found.column_name, tuple(ranges))))

    def _then(self, line: Line) -> None:
        """Reads `then TABLE within N days`."""
        before = [*self._people, *(step.table for step in self._funnel)]
        if len(self._people) > 1:
            text = "A funnel must start from a single table."
            raise line.refused(text, "List only the first step's table in the `people in …` line.")
        table = self._sources.table(line, line.expect("a table name", THEN))
        if table.name in before:
            text = f"{table.name} is already a step in this funnel."
            raise line.refused(text, "Publish the rows for this step as a separate table with a different name.")
        for name in (*self._people, table.name):
            if self._sources.table(line, name).when is None:
                text = f"The description of {name} does not specify a date column for funnel steps."
                raise line.refused(text, 'Set its `rows` to {"several": COLUMN}, where COLUMN is a date column.')
        if line.takes("within") is None:
            raise line.refused("The step is missing a time limit.", THEN)
        days = whole_number(line, line.expect("a number of days", THEN))
        if line.takes("days", "day") is None:
            raise line.refused("The line must end with `days`.", THEN)
        line.end(THEN)
        if not 0 <= days <= MOST_DAYS:
            raise line.refused(f"A limit of {days} days is out of range.", f"Use a number from 0 to {MOST_DAYS}.")
        self._funnel.append(Step(table.name, days))

    def _by(self, line: Line) -> None:
        """Reads `by`, and what the groups are about."""
        if len(self._groupings) == MOST_GROUPINGS:
            raise line.refused(f"An analysis can have at most {MOST_GROUPINGS} `by` lines.", SPLIT)
        grouping = grouping_of(line, self._sources, MOST_GROUPS)
        self._groupings.append((line, grouping))
        self._headings.append(line.heading())

    def _sum_line(self, line: Line) -> None:
        """Reads `sum`, the value of a person, and its bounds."""
        if self._sum is not None:
            raise line.refused("An analysis can have only one `sum` line.", SPLIT)
        found = self._sources.value(line, "sum")
        column = found.column
        if not isinstance(column, Integers):
            raise line.refused(
                f"{found.name} is not a numeric column.", f"Use one of {listed(self._sources.numbers())}."
            )
        way_out = bounds_hint(line.said(), column, is_total=found.value.pick == "total")
        if (start := line.next()) is None:
            raise line.refused("The sum needs a lower and an upper bound.", way_out)
        # The answer reports the bounds as integers, so they cannot have decimals.
        least = whole_number(line, start.text) * column.scale
        if line.takes("to") is None:
            raise line.refused("The sum needs an upper bound.", way_out)
        most = whole_number(line, line.expect("an upper bound", way_out)) * column.scale
        line.end(way_out)
        if found.value.pick != "total":
            least = max(least, column.least)
            most = min(most, column.most)
        if least >= most:
            raise line.refused("The bounds must allow at least two different values.", way_out)
        self._sum = Sum(least, most, column.decimals)
        self._summed = found.value

    def plan(self) -> Plan:
        """Returns the analysis once all lines are read."""
        for line, filter in self._filters:
            if filter.table not in self._counted():
                text = f"{filter.table} is not used elsewhere in the analysis, so this filter has no effect."
                names = f" {'and' if self._needs_all else 'or'} ".join([*self._people, filter.table])
                raise line.refused(text, f"Write `people in {names}`, or remove this line.")
        for line, grouping in self._groupings:
            if isinstance(grouping, Presence) and self._is_everybody_in(grouping.table):
                text = f"Everyone who is counted is already in {grouping.table}."
                raise line.refused(text, "Remove this line, or group by a different table.")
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
                raise too_many(line, count, MOST_GROUPS, "Use fewer or wider groups, or split the analysis in two.")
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


def bounds_hint(start: str, column: Integers, *, is_total: bool) -> str:
    """Says how to write the bounds of a sum. It proposes none for a total, since a column describes single rows."""
    cut = "Values outside the bounds are capped at the nearest bound, and the margin of error covers only the noise"
    if is_total:
        return f"Write `{start} LEAST to MOST`, where the bounds apply to each person's total across all rows. {cut}."
    return f"For example, write `{start} {range_text(column)}`. {cut}."


def listed_ranges(line: Line, name: str, column: Column) -> list[tuple[int, int]]:
    """Reads values or ranges with `or` between them, up to the end of the line. They count from the lowest value."""
    ranges = []
    while True:
        ranges.append(choice_of(line, name, column) if isinstance(column, Texts) else range_of(line, name, column))
        if line.takes("or") is None:
            break
    line.end("Separate values with `or`, and use `to` for a range.")
    return ranges


def choice_of(line: Line, name: str, column: Texts) -> tuple[int, int]:
    """Reads a text, and returns its place among the choices."""
    choice = line.choice(column.choices)
    if choice in column.choices:
        place = column.choices.index(choice)
        return place, place
    text = (
        f"{shown(choice)} is not a value of {name}."
        if choice
        else f"Expected a value for {name} at the end of the line."
    )
    raise line.refused(text, f"Use one of {listed(list(column.choices))}.")
