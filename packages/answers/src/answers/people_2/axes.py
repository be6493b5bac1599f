"""Reads `by` lines."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import date
from typing import TYPE_CHECKING, get_args

from ..groupings import BY, label, layout_of, too_many
from ..tables import Dates, Integers, Texts
from .plan import Grouping
from .query import DAYS_IN, MONTHS_IN, Axis, Edges, Field, Period, Periods, Picked, Presence, RowCount, period_number
from .terms import read_limit
from .values import read_person_value, read_row_value, require

if TYPE_CHECKING:
    from ..plan import Layout
    from ..words import Line
    from .scope import Scope
    from .values import Operand

MOST_GROUPS = 10_000
MOST_CELLS = 1000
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


def read_by(line: Line, scope: Scope) -> ByLine:
    """Reads the words after `by`. The conditions on rows must be complete, since they narrow the range of dates."""
    line.drop_commas()
    only = line.only_word()
    if only is not None and "." not in only:
        source = scope.source(line, BY)
        grouping = Grouping(source, "presence", (f"in {source}", f"not in {source}"), line.number)
        return ByLine(line, grouping, Axis(RowCount(source), Presence(), 2))
    most_cells = read_limit(line, MOST_CELLS)
    each = None
    if line.takes("each"):
        operand, each = read_row_value(line, scope)
    elif most_cells is not None:
        raise line.refused("`up to` applies only to `by each`.", "Write `by each …`, or remove `up to`.")
    else:
        operand = read_person_value(line, scope)
    scale: Layout | Edges | Periods | None = None
    if isinstance(operand.column, Texts):
        line.end("Text columns are grouped automatically, so remove the rest of the line.")
        grouping = Grouping(operand.name, "choices", operand.column.choices)
    elif isinstance(operand.column, Dates):
        grouping, scale = read_periods(line, operand.name, narrowed(scope, operand, operand.column))
    else:
        grouping, scale = read_bands(line, operand, operand.column)
    if operand.typical is None:
        missing = NO_VALUE
        while missing in grouping.labels:
            missing = f"({missing})"
        grouping = replace(grouping, labels=(*grouping.labels, missing))
    grouping = replace(grouping, line=line.number, several=each is not None)
    return ByLine(line, grouping, Axis(operand.value, scale, len(grouping.labels), each), most_cells)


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
        scale = layout_of(line, operand.typical or column, MOST_GROUPS, is_total=is_total, allows_from=True)
        bands = scale.ranges
        labels = tuple(label(*band, column.decimals) for band in bands)
    return Grouping(operand.name, "bands", labels, bands=bands, decimals=column.decimals), scale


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
