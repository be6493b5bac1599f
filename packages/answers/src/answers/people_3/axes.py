"""Reads `by` lines."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import date
from itertools import pairwise
from typing import TYPE_CHECKING, get_args

from ..groupings import BY, Layout, label, layout_of, too_many
from ..ranges import distance, number_text
from ..tables import Dates, Integers, Texts
from .calculations import time_zone, unified
from .caps import check_edge
from .labels import capitalised, plain, read_caption
from .operand import lowest
from .plan import Grouping
from .query import (
    DAYS_IN,
    MONTHS_IN,
    Axis,
    Cases,
    DatePart,
    Detail,
    Edges,
    Field,
    Nearest,
    Period,
    Periods,
    Picked,
    Presence,
    RowCount,
    is_always_known,
    period_number,
)
from .terms import read_limit
from .values import read_person_value, read_row_value, require

if TYPE_CHECKING:
    from ..words import Line
    from .operand import Operand
    from .query import Value
    from .scope import Scope

MOST_GROUPS = 10_000
MOST_CELLS = 1000
MOST_EDGES = 100
PART_NAMES = {
    "month": "January February March April May June July August September October November December",
    "weekday": "Monday Tuesday Wednesday Thursday Friday Saturday Sunday",
}
NO_VALUE = "no value"
PERIODS: tuple[Period, ...] = get_args(Period)
PERIOD = "Write `each day`, `each week`, `each month`, `each quarter` or `each year`."


@dataclass(frozen=True)
class ByLine:
    """A `by` line that has been read."""

    line: Line
    grouping: Grouping
    axis: Axis
    most_cells: int | None = None
    """The number after `up to`."""
    is_calendar: bool = False
    """Whether the groups are dates, or parts of dates."""


def read_by(line: Line, scope: Scope) -> ByLine:
    """Reads the words after `by`. The conditions on rows must be complete, since they narrow the range of dates."""
    caption = read_caption(line)
    line.drop_commas()
    only = line.only_word()
    if only is not None and "." not in only and only not in scope.names:
        source = scope.source(line, BY)
        grouping = Grouping(source, "presence", (f"in {source}", f"not in {source}"), label=f"in {plain(source)}")
        by = ByLine(line, grouping, Axis(RowCount(source), Presence(), 2))
    else:
        by = read_by_value(line, scope)
    name = caption.label or capitalised(by.grouping.label)
    return replace(by, grouping=replace(by.grouping, line=line.number, label=name, unit=caption.unit))


def read_by_value(line: Line, scope: Scope) -> ByLine:
    """Reads a `by` line with a value, or a `by each` line with a value for each source that it divides."""
    most_cells = read_limit(line, MOST_CELLS)
    if line.takes("each"):
        operands = [read_row_value(line, scope)[0]]
        while line.keyword("and"):
            operands.append(read_row_value(line, scope)[0])
    elif most_cells is not None:
        raise line.refused("`up to` applies only to `by each`.", "Write `by each …`, or remove `up to`.")
    else:
        operands = [read_person_value(line, scope)]
    parts = {date_part(one.value) for one in operands}
    if len(parts) > 1 or len({one.rows for one in operands}) < len(operands):
        text = "`and` must join values of the same kind from different tables."
        raise line.refused(text, "To group by two values, write two `by each` lines.")
    part = parts.pop()
    operands = [
        replace(one, column=narrowed(scope, one, one.column)) if isinstance(one.column, Dates) else one
        for one in operands
    ]
    first = operand = operands[0]
    if len(operands) > 1:
        operands, column = unified(line, scope, operands)
        operand = replace(operands[0], column=column, name=" and ".join(one.name for one in operands))
    grouping, scale = read_scale(line, operand, part)
    if operand.rows or not is_always_known(operand.value):
        missing = NO_VALUE
        while missing in grouping.labels:
            missing = f"({missing})"
        grouping = replace(grouping, labels=(*grouping.labels, missing), has_missing=True)
    name = "class" if isinstance(first.value, Cases) and " " in first.name else plain(first.name)
    if isinstance(scale, Periods):
        name = plain(f"{scale.period} of {first.name}")
    zones = {zone for one in operands if (zone := time_zone(line, scope, one.value))}
    if zones:
        name += f" ({', '.join(sorted(zones))})"
    grouping = replace(grouping, several=operand.rows is not None, label=name)
    shared = tuple((one.rows, one.value) for one in operands[1:] if one.rows)
    axis = Axis(operand.value, scale, len(grouping.labels), operand.rows, shared)
    return ByLine(line, grouping, axis, most_cells, part is not None or isinstance(operand.column, Dates))


def date_part(value: Value) -> str | None:
    """Returns which part of a date a value is, such as `month`."""
    if isinstance(value, Picked | Nearest) and not is_always_known(value):
        return date_part(value.value)
    return value.part if isinstance(value, DatePart) else value.kind if isinstance(value, Detail) else None


def read_scale(line: Line, operand: Operand, part: str | None) -> tuple[Grouping, Layout | Edges | Periods | None]:
    """Reads how values are assigned to groups."""
    column = operand.column
    if isinstance(column, Texts):
        line.end("Text columns are grouped automatically, so remove the rest of the line.")
        return Grouping(operand.name, "choices", column.choices), None
    if line.takes("at"):
        grouping, listed = read_edges(line, operand.name, column)
        for edge in listed.edges:
            check_edge(line, operand, "at least", edge)
        return grouping, listed
    if isinstance(column, Dates):
        return read_periods(line, operand.name, column)
    if part is None or any(line.remaining()):
        return read_bands(line, operand, column)
    bands = tuple((number, number) for number in range(column.least, column.most + 1))
    scale = Layout(column.least, 1, None, bands)
    if part in PART_NAMES:
        return Grouping(operand.name, "choices", tuple(PART_NAMES[part].split())), scale
    return Grouping(operand.name, "bands", tuple(label(*band, 0) for band in bands), bands=bands), scale


def read_edges(line: Line, heading: str, column: Dates | Integers) -> tuple[Grouping, Edges]:
    """Reads the numbers or dates after `at`, each of which starts a group."""
    way_out = f"List up to {MOST_EDGES} values in ascending order, as in `by patients.age at 18 45 65`."
    edges: list[int] = []
    while not edges or any(line.remaining()):
        edges.append(lowest(column) + distance(line, line.expect("the start of a band", way_out), column))
    if len(edges) > MOST_EDGES or edges != sorted(set(edges)):
        raise line.refused("The bands are out of order, or there are too many.", way_out)
    scale = Edges(tuple(edges), is_listed=True)
    inner = [(start, end - 1) for start, end in pairwise(edges)]
    if isinstance(column, Dates):
        day = date.fromordinal
        spans = (f"{day(start)} to {day(end)}" for start, end in inner)
        return Grouping(heading, "choices", (f"before {day(edges[0])}", *spans, f"{day(edges[-1])} or later")), scale
    bands = ((None, edges[0] - 1), *inner, (edges[-1], None))
    labels = tuple(label(least, most, column.decimals) for least, most in bands)
    return Grouping(heading, "bands", labels, bands=bands, decimals=column.decimals), scale


def read_bands(line: Line, operand: Operand, column: Integers) -> tuple[Grouping, Layout | Edges]:
    """Reads `each WIDTH …` or `in powers of two`."""
    scale: Layout | Edges
    if line.takes("in"):
        way_out = f"Write `{line.said()} powers of two`."
        for word in ("powers", "of", "two"):
            require(line, way_out, word)
        line.end(way_out)
        edges = [column.scale << power for power in range(max(column.most // column.scale, 0).bit_length())]
        scale = Edges(tuple(edges))
        above = [(edge, min(2 * edge - 1, column.most)) for edge in edges]
        bands: tuple[tuple[int | None, int | None], ...] = ((None if column.least < 0 else 0, column.scale - 1), *above)
        labels = ("below 1", *(label(*band, column.decimals) for band in above))
    else:
        is_total = operand.typical is not None
        scale = layout_of(line, operand.typical or column, MOST_GROUPS, is_total=is_total)
        bands = scale.ranges
        labels = tuple(label(*band, column.decimals) for band in bands)
    if column.is_clamped and operand.typical is None:
        labels = tuple(capped_label(band, column) or text for band, text in zip(bands, labels, strict=True))
    return Grouping(operand.name, "bands", labels, bands=bands, decimals=column.decimals), scale


def capped_label(band: tuple[int | None, int | None], column: Integers) -> str | None:
    """Returns the label of a band that also contains the values which the owner has capped to it."""
    least, most = band
    # Most columns that start at 0 never had a negative value.
    has_lower = least is None or (column.least != 0 and least <= column.least)
    has_higher = most is None or most >= column.most
    if has_lower and has_higher:
        return "any value"
    if has_lower and least is not None and most is not None:
        return f"{number_text(most, column.decimals)} or less"
    return label(least, None, column.decimals) if has_higher else None


def narrowed(scope: Scope, operand: Operand, column: Dates) -> Dates:
    """Returns the range of dates that the conditions on a column leave."""
    field = operand.value.value if isinstance(operand.value, Picked) else operand.value
    least = column.least.toordinal()
    most = column.most.toordinal()
    if isinstance(field, Field):
        for name, condition in scope.column_conditions(field.source):
            if name == field.column and not condition.is_negated:
                least = max(least, condition.ranges[0][0])
                most = min(most, condition.ranges[-1][1])
    least = min(least, column.most.toordinal())
    return Dates(date.fromordinal(least), date.fromordinal(max(least, most)))


def read_periods(line: Line, heading: str, column: Dates) -> tuple[Grouping, Periods]:
    """Reads an optional `each PERIOD`."""
    word = require(line, PERIOD, *PERIODS) if line.takes("each") else "month"
    line.end(PERIOD)
    period = PERIODS[PERIODS.index(word)]
    numbers = range(period_number(period, column.least), period_number(period, column.most) + 1)
    if len(numbers) > MOST_GROUPS:
        raise too_many(line, len(numbers), MOST_GROUPS, "Use longer periods, or narrow the dates with a `with` line.")
    labels = tuple(period_label(period, number) for number in numbers)
    return Grouping(heading, "dates", labels), Periods(period, numbers.start)


def period_label(period: Period, number: int) -> str:
    """Returns the name of the period that has this `period_number`."""
    if period in DAYS_IN:
        day = date.fromordinal(number * DAYS_IN[period] + 1)
        year, week, _ = day.isocalendar()
        return day.isoformat() if period == "day" else f"{year:04}-W{week:02}"
    year, month = divmod(number * MONTHS_IN[period], 12)
    return f"{year:04}" + {"month": f"-{month + 1:02}", "quarter": f"-Q{month // 3 + 1}", "year": ""}[period]
