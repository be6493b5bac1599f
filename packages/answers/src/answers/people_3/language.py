"""Parses an analysis.

No row is involved, so every refusal comes before anything is charged. The lines can appear in any order, so they are
sorted by kind and then read in the order in which the kinds depend on each other.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING

from ..lines import FIRST, SPLIT, lines_of
from ..tables import Integers
from ..words import RefusedError, shown
from .axes import MOST_GROUPS, ByLine, read_by
from .calculations import clocks, nested_clause
from .caps import affected_values
from .conditions import read_clause, read_condition
from .hints import hint
from .labels import plain
from .plan import Cut, Grouping, Plan, Sum
from .query import (
    Aggregate,
    Compound,
    Field,
    Picked,
    Presence,
    Query,
    RowCount,
    Step,
    inputs_of,
    lineage,
    parts_of,
    reported_values,
    sources_of,
    used_values,
)
from .scope import Scope
from .show import with_show_lines
from .size import check_query
from .terms import Measures
from .values import read_date, read_value, read_window, require

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ..tables import Table
    from ..words import Line
    from .query import Condition

__all__ = ["Plan", "RefusedError", "parse"]

MOST_GROUPINGS = 8
MOST_STEPS = 8
MOST_FUNNEL_CELLS = 50
"""A funnel over divided rows is evaluated on a copy of the rows for each cell that a person can keep."""

STARTS = ("people", "with", "then", "by", "count", "sum", "mean", "quantiles")
SUBSET = "For example, write `emergencies is stays with stays.kind emergency`."
LET = "For example, write `let spend be total (sales.price times sales.quantity)`."
THEN = "For example, write `then sales 1 to 30 days after any ads`. Start at 0 to include the same day."


def parse(text: str, parameters: Mapping[str, object], tables: Mapping[str, Table]) -> Plan:
    """Reads an analysis, given its parameters' values and the accepted descriptions. Raises `RefusedError`."""
    lines = lines_of(text, parameters)
    scope = Scope(tables, read_clause)
    try:
        plan = read_plan(sorted_by_kind(lines), scope)
    except RefusedError as why:
        way_out = next((hint(line) for line in lines if line.number == why.line), None) or why.way_out
        raise RefusedError(why.line, why.text, way_out) from None
    # A parameter can choose between names.
    if scope.unused and not parameters:
        name, line = scope.unused.popitem()
        raise line.refused(f"The value {name} is not used in the analysis.", "Use it, or remove this line.")
    check_query(lines[-1], plan.query)
    return with_columns(plan)


def read_plan(lines: Mapping[str, list[Line]], scope: Scope) -> Plan:
    """Reads the lines of each kind."""
    subsets = [(line, *read_definition(line, scope)) for line in lines["is"]]
    query = read_people(lines["people"][0], scope)
    for line in lines["let"]:
        read_let(line, scope)
    for line, name, parent in subsets:
        read_subset_condition(line, scope, name, parent)
    conditions = [condition for line in lines["with"] if (condition := read_with(line, scope, query))]
    steps, groupings = read_funnel(lines["then"], scope, query, lines["people"][0].said(2))
    by_lines = read_groupings(lines["by"], scope, query, len(steps) + 1)
    groupings += distinctly_labelled([by.grouping for by in by_lines])
    query = replace(query, conditions=tuple(conditions), steps=steps, axes=tuple(by.axis for by in by_lines))
    query = replace(query, sources=scope.sources)
    most_groups = cell_limit(by_lines, query)
    calendars = [by.axis.each for by in by_lines if by.axis.each and by.is_calendar]
    measures = Measures(scope, query, most_groups, calendars)
    for line in lines["measure"]:
        measures.read(line)
    for line in lines["quantiles"][1:]:
        raise line.refused("An analysis can have only one `quantiles` line.", "List all percentages on one line.")
    quantiles = measures.read_quantiles(lines["quantiles"][0], groupings) if lines["quantiles"] else None
    cuts = [*measures.cuts.values()]
    query = replace(query, measures=tuple(measures.measures), cuts=tuple(measures.cuts))
    several = [grouping for grouping in groupings if grouping.several]
    if most_groups < math.prod(len(grouping.labels) for grouping in several):
        has_negatives = any(isinstance(one, Sum) and one.least < 0 for one in measures.measures.values())
        cuts.append(Cut("groups", ", ".join(one.heading for one in several), None, can_raise=has_negatives))
        query = replace(query, cuts=(*query.cuts, None))
    used = {
        source for value in (*used_values(query), *(axis.value for axis in query.axes)) for source in sources_of(value)
    }
    scope.check({*query.people, *query.excluded, *used})
    plan = Plan(
        described=scope.tables.read,
        groupings=tuple(groupings),
        most_groups=most_groups,
        measures=tuple(measures.measures.values()),
        cuts=tuple(cuts),
        means=tuple(measures.means),
        quantiles=quantiles,
        query=query,
        requested=tuple(measures.requested),
    )
    return with_show_lines(plan, lines["show"], lines["measure"])


def sorted_by_kind(lines: list[Line]) -> dict[str, list[Line]]:
    """Sorts lines by their first word, without reading it."""
    kinds: dict[str, list[Line]] = defaultdict(list)
    for line in lines:
        first, second = line.ahead(2)
        kind = first if first in STARTS else "is" if second == "is" else None
        if kind is None and line.peek().is_keyword("let", "show"):
            kind = first
        if kind not in ("is", "let") and not kinds["people"] and (first, second) != ("people", "in"):
            raise line.refused("The first line must specify which people to count.", FIRST)
        if kind is None:
            way_out = (
                "Start the line with `with`, `then`, `by`, `count`, `sum`, `mean`, `quantiles`, `let`, `show` "
                "or `NAME is`."
            )
            raise line.refused(f"A line cannot start with {shown(first) if first else 'quoted text'}.", way_out)
        if kind == "people" and kinds["people"]:
            raise line.refused("An analysis can have only one `people in` line.", "Combine the tables with `and`.")
        kinds["measure" if kind in ("count", "sum", "mean") else kind].append(line)
    if not kinds["people"]:
        raise lines[-1].refused("The analysis does not specify which people to count.", FIRST)
    return kinds


def read_let(line: Line, scope: Scope) -> None:
    """Reads `let NAME be VALUE`."""
    line.next()
    name = line.expect("a name", LET)
    if line.takes("be") is None:
        line.end(LET)
    size = scope.size.values
    operand = read_value(line, scope)
    line.end("`let` names a value. To name a condition, define a subset, or write `if (CONDITION) then 1 else 0`.")
    scope.name_value(line, name, operand, scope.size.values - size)


def read_definition(line: Line, scope: Scope) -> tuple[str, str]:
    """Reads `NAME is T`, and returns both names."""
    name = line.expect("a name", SUBSET)
    line.next()
    parent = scope.source(line, SUBSET)
    scope.define(line, name, parent)
    return name, parent


def read_subset_condition(line: Line, scope: Scope, name: str, parent: str) -> None:
    """Reads the rest of a subset's definition, which can refer to subsets on later lines."""
    if line.takes("with") is None:
        line.end(SUBSET)
        return
    clause = read_condition(line, scope)
    if clause.rows not in (name, parent):
        clause = nested_clause(line, scope, clause)
    condition, rows = clause.condition, clause.rows
    if rows and rows not in (name, parent):
        way_out = f"Test a column of {parent}, or move the condition to a `with` line of its own."
        raise line.refused(f"The condition does not test the rows of {parent}.", way_out)
    scope.note_comparisons(line, condition.value, name)
    scope.restrict(line, name, condition)


def read_people(line: Line, scope: Scope) -> Query:
    """Reads `people in T`, with more sources after `and`, `and not` or `or`."""
    line.next()
    line.next()
    people: list[str] = []
    excluded: list[str] = []
    links = set()
    while True:
        is_excluded = line.only_word() is None and line.takes("not") is not None
        name = scope.source(line, FIRST)
        if name in people or name in excluded:
            raise line.refused(f"{name} is listed twice.", "List each table only once, or define subsets.")
        (excluded if is_excluded else people).append(name)
        link = line.takes("and", "or")
        if link is None:
            break
        links.add(link)
    line.end("Separate table names with `and` or `or`.")
    if "or" in links and (len(links) > 1 or excluded):
        way_out = "Use only `or` here. To exclude the people in a table, add a line such as `with count claims 0`."
        raise line.refused("Mixing `or` with `and` or `not` is ambiguous.", way_out)
    if not people:
        text = "The line must list at least one table without `not`."
        raise line.refused(text, "For example, write `people in patients and not claims`.")
    return Query(people=tuple(people), needs_all="or" not in links, excluded=tuple(excluded))


def read_with(line: Line, scope: Scope, query: Query) -> Condition | None:
    """Reads a `with` line. Returns a condition on people, and adds a condition on rows to its source."""
    line.next()
    clause = read_condition(line, scope)
    condition, rows = clause.condition, clause.rows
    check_subject(line, scope, query, condition, rows)
    scope.note_comparisons(line, condition.value)
    if rows is None:
        return condition
    scope.restrict(line, rows, condition)
    return None


def check_subject(line: Line, scope: Scope, query: Query, condition: Condition, rows: str | None) -> None:
    """Refuses a condition that seems to select rows but removes people, or the reverse."""
    if rows is None:
        for part in inputs_of(condition.value):
            if isinstance(part, Picked) and part.source in query.excluded:
                text = f"This condition tests people, and nobody who is counted is in {part.source}."
                raise line.refused(text, f"Define a subset, as in `some is {part.source} with …`, and exclude it.")
        return
    is_required = (any if query.needs_all else all)(rows in lineage(scope.sources, one) for one in query.people)
    if not is_required and scope.sources[rows].parent is None and tests_people(condition):
        text = f"Part of this condition tests people, but the line would only remove rows of {rows}."
        way_out = f"Use separate `with` lines, add {rows} to `people in`, or move the condition to a subset."
        raise line.refused(text, way_out)


def tests_people(condition: Condition) -> bool:
    """Returns whether a condition, or one of the conditions that it joins, uses only person values."""
    if isinstance(condition.value, Compound):
        return any(map(tests_people, condition.value.conditions))
    return {isinstance(part, Aggregate) for part in inputs_of(condition.value)} == {True}


def distinctly_labelled(groupings: list[Grouping]) -> list[Grouping]:
    """Adds the value to labels that several groupings share."""
    labels = [grouping.label for grouping in groupings]
    return [
        replace(one, label=f"{one.label} ({plain(one.heading, with_source=True)})")
        if labels.count(one.label) > 1
        else one
        for one in groupings
    ]


def read_funnel(lines: list[Line], scope: Scope, query: Query, first: str) -> tuple[tuple[Step, ...], list[Grouping]]:
    """Reads the `then` lines, and returns the steps with their grouping. `first` is the label of the first step."""
    steps: list[Step] = []
    labels = [first]
    for line in lines:
        if len(steps) == MOST_STEPS:
            raise line.refused(f"An analysis can have at most {MOST_STEPS} `then` lines.", SPLIT)
        line.next()
        previous = (steps[-1].day.source,) if steps else query.people
        day, _ = read_date(line, scope, THEN)
        if line.ahead(1) == ["within"]:
            way_out = f"For example, write `{line.said()} 1 to 30 days after any {previous[0]}`."
            raise line.refused(
                "A step must say whether it follows the first row or any row, and from which day.", way_out
            )
        least, most = read_window(line, THEN)
        require(line, THEN, "after")
        is_after_any = require(line, THEN, "first", "any") == "any"
        after, _ = read_date(line, scope, THEN)
        line.end(THEN)
        if after.source not in previous:
            raise line.refused(f"{after.source} is not the previous step.", f"Use {' or '.join(previous)} instead.")
        if least == 0:
            scope.note_same_day(line, day.source, after.source)
        is_timed = least == 0 and bool(clocks(line, scope, day, after))
        steps.append(Step(day, after, least, most, is_after_any, is_timed))
        labels.append(f"{line.heading()} (same day {'excluded' if least else 'included'})")
    # A table can follow itself repeatedly, and each group still needs its own label.
    labels = [f"{one}, step {n + 1}" if one in labels[:n] else one for n, one in enumerate(labels)]
    return tuple(steps), [Grouping("steps", "steps", tuple(labels), lines[0].number, label="Step")] if lines else []


def read_groupings(lines: list[Line], scope: Scope, query: Query, steps: int) -> list[ByLine]:
    """Reads the `by` lines."""
    by_lines: list[ByLine] = []
    for line in lines:
        if len(by_lines) == MOST_GROUPINGS:
            raise line.refused(f"An analysis can have at most {MOST_GROUPINGS} `by` lines.", SPLIT)
        line.next()
        by = read_by(line, scope)
        for value in by.axis.members.values() or [by.axis.value]:
            scope.note_comparisons(line, value)
        name = by.grouping.heading
        is_required = name in query.people and (query.needs_all or len(query.people) == 1)
        if isinstance(by.axis.scale, Presence) and (is_required or name in query.excluded):
            text = f"{'Everyone' if is_required else 'Nobody'} who is counted is in {name}."
            raise line.refused(text, "Remove this line, or group by a different table.")
        by_lines.append(by)
    count = steps * math.prod(by.axis.size for by in by_lines)
    if count > MOST_GROUPS:
        largest = max(reversed(by_lines), key=lambda by: by.axis.size)
        text = (
            f"This would produce {count} groups, but the limit is {MOST_GROUPS}. "
            f"The largest grouping is {shown(largest.grouping.heading)}, with {largest.axis.size} groups."
        )
        raise largest.line.refused(text, "Use fewer or wider groups, or split the analysis in two.")
    return by_lines


def cell_limit(by_lines: list[ByLine], query: Query) -> int:
    """Checks the `by each` lines against each other, and returns the most groups to which one person contributes."""
    several = [by for by in by_lines if by.axis.each]
    if not several:
        return 1
    for by in several:
        members = list(by.axis.members)
        for member in members:
            for parent in lineage(query.sources, member)[1:]:
                if parent in query.leaders:
                    text = f"`by each` cannot divide both {parent} and its subset {member}."
                    raise by.line.refused(text, "Use the same table or subset in both lines.")
        for other in several:
            if other.axis.shared and other.axis.members.keys() & members and list(other.axis.members) != members:
                text = f"Line {other.line.number} divides {' and '.join(other.axis.members)} together."
                way_out = "List a value for each of them here too, in the same order, or use `by first` or `by last`."
                raise by.line.refused(text, way_out)
    limited = [by for by in several if by.most_cells]
    if not limited:
        line = several[0].line
        text = "`by each` must limit the number of groups in which one person counts."
        raise line.refused(text, f"Add a limit, as in `{line.said()}, up to 3`.")
    for by in limited:
        if by.most_cells != limited[0].most_cells:
            text = f"This limit differs from the limit on line {limited[0].line.number}."
            raise by.line.refused(text, "The limit applies to all `by each` lines together, so write it only once.")
    limit = min(limited[0].most_cells or 1, math.prod(by.axis.size for by in several))
    if query.has_divided_funnel and limit > MOST_FUNNEL_CELLS:
        text = f"In a funnel, a person can count in at most {MOST_FUNNEL_CELLS} groups."
        raise limited[0].line.refused(text, f"Write `up to {MOST_FUNNEL_CELLS}` or less.")
    return limit


def with_columns(plan: Plan) -> Plan:
    """Adds the columns that a plan reads, and the limits in the descriptions that can affect its result."""
    query = plan.query
    tables = {name: plan.described[source.table] for name, source in query.sources.items()}
    # The row limit never removes a person's last row, so it does not change who is in a table.
    columns: dict[str, set[str]] = {name: set() for name in plan.described}
    counted = set()
    for part in query.parts:
        if isinstance(part, Field):
            columns[tables[part.source].name].add(part.column)
        elif isinstance(part, RowCount):
            counted.add(tables[part.source].name)
    bounds = {}
    affected = reported_values(query)
    conditions = [*query.conditions, *query.row_conditions]
    affected += [value for one in conditions for value in affected_values(one, tables)]
    for part in (part for value in affected for part in parts_of(value)):
        if isinstance(part, Field):
            column = tables[part.source].columns[part.column]
            if isinstance(column, Integers) and column.is_clamped:
                bounds[f"{tables[part.source].name}.{part.column}"] = column
    limited = [table for name, table in plan.described.items() if columns[name] or name in counted]
    return replace(
        plan,
        columns_read={name: frozenset(read) for name, read in columns.items()},
        row_bounds=bounds,
        row_limits={table.name: table.most_rows for table in limited if table.has_several},
    )
