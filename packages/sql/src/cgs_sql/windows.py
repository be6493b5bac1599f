"""Recognises the comparisons between two rows that the engine can evaluate: date windows and overlapping periods."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from datetime import date

from answers.lines import MOST_DAYS
from answers.tables import Dates

from .logic import SOME, all_of, any_of, implies, mirrored, missing, narrowed, present, within
from .model import (
    EVERYTHING,
    FALSE,
    TRUE,
    AnyOf,
    Cell,
    Condition,
    Limit,
    Overlap,
    Pick,
    Row,
    Rows,
    Span,
    Value,
    Window,
    Within,
    column_of,
    extent_of,
)
from .refusal import RefusedError

FAR_FUTURE = date(2099, 1, 1).toordinal()
"""From this date on, a constant in `COALESCE(end, …)` stands for "no end", unless the column can reach it."""
ORDERED = "Write `b.time >= a.time AND date_diff('day', a.time, b.time) <= 7`, or compare `CAST(x AS DATE)`."


@dataclass(frozen=True)
class Distance:
    """A requirement that the date `other` of the row that is sought is `least` to `most` units after `own`."""

    span: Span
    other: Cell
    least: Limit
    most: Limit
    open_end: Value | None = None
    """The later date, if the requirement also holds where that date is missing."""

    @property
    def own(self) -> Value:
        """The date with which the row is compared."""
        return self.span.start


def unpairable() -> RefusedError:
    """Returns the refusal of any other comparison between rows."""
    return RefusedError(
        "Rows of two tables can be compared only by a window of days or by overlapping periods.",
        "Write `b.day BETWEEN a.day + 1 AND a.day + 30` or `b.start <= a.stop AND b.stop >= a.start`, "
        "or reduce one table to a row per person with GROUP BY person.",
    )


def distance_of(condition: Condition, row: Row) -> Distance | None:
    """Returns the distance that a condition requires of a row, if that is all it does."""
    if isinstance(condition, AnyOf):
        return open_distance(condition, row)
    if not isinstance(condition, Within):
        return None
    for test in (condition, mirrored(condition)):
        match test:
            case Within(Span("days" | "microseconds", own, Cell() as other) as span, [(least, most)], False):
                if other.row == row and row not in own.free:
                    return Distance(span, other, least, most)
    return None


def open_distance(condition: AnyOf, row: Row) -> Distance | None:
    """Recognises `start <= end OR end IS NULL`, and the same with a late constant in COALESCE."""
    for test, rest in (condition.parts, condition.parts[::-1]) if len(condition.parts) == 2 else ():
        if found := distance_of(test, row):
            start, end = (found.own, found.other) if found.most == math.inf else (found.other, found.own)
            is_early = within(start, [(-math.inf, max(FAR_FUTURE, extent_of(start)[1]))])
            if implies(rest, missing(end)) and implies(all_of(missing(end), is_early), rest):
                return replace(found, open_end=end)
    return None


def any_row(rows: Rows, distances: list[Distance]) -> Condition | None:
    """Returns whether one of the rows has all of these distances, or None if the engine cannot tell."""
    if rows.condition == FALSE:
        return FALSE
    first = distances[0]
    if len(distances) == 1 and not first.open_end and math.inf in (-first.least, first.most):
        extreme = Pick("most" if first.most == math.inf else "least", rows, Cell(rows.row, first.other.column))
        return mirrored(Within(Span(first.span.unit, first.own, extreme), ((first.least, first.most),)))
    if (windows := windows_of(rows, distances)) is not None:
        return any_of(*(within(window, SOME) for window in windows))
    return overlap_of(rows, distances)


def has_time(value: Value) -> bool:
    """Returns whether a date comes from a column that has times."""
    column = column_of(value)
    return isinstance(column, Dates) and column.has_time


def windows_of(rows: Rows, distances: list[Distance]) -> list[Window] | None:
    """Returns the windows before and after a date that together contain the rows at these distances."""
    own, other = distances[0].own, distances[0].other
    if not isinstance(own, Cell) or any(one.open_end or (one.own, one.other) != (own, other) for one in distances):
        return None
    least, most = next(((one.least, one.most) for one in distances if one.span.unit == "days"), EVERYTHING[0])
    sides = [True, False]
    for one in distances:
        if one.span.unit == "microseconds":
            if (one.least, one.most) not in ((-math.inf, 0), (0, math.inf)):
                raise RefusedError(
                    "Times of day can be compared only with `>=` or `<=`, and windows count whole days.", ORDERED
                )
            sides = [one.most == 0]
    if not (has_time(own) and has_time(other)) and least >= 0:
        sides = [False]
    widest = max(extent_of(own)[1] - extent_of(other)[0], extent_of(other)[1] - extent_of(own)[0])
    windows: list[Window] = []
    for is_before in sides:
        near, far = (-most, -least) if is_before else (least, most)
        near = max(near, 1 if windows and not (has_time(own) and has_time(other)) else 0)
        if min(far, widest) > MOST_DAYS:
            raise RefusedError(f"A window can have at most {MOST_DAYS} days.", "Limit it on both sides with BETWEEN.")
        if near <= far:
            windows.append(Window(own, rows, other.column, int(near), int(min(far, MOST_DAYS)), is_before))
    return windows


def overlap_of(rows: Rows, distances: list[Distance]) -> Condition | None:
    """Recognises `other.start <= own.end AND other.end >= own.start`."""
    found = {(one.least, one.most): one for one in distances if one.span.unit == "days" and isinstance(one.own, Cell)}
    starts, ends = found.get((-math.inf, 0)), found.get((0, math.inf))
    if len(distances) != 2 or not starts or not ends or starts.own.free != ends.own.free:
        return None
    if (starts.open_end and starts.own == ends.own) or (ends.open_end and starts.other == ends.other):
        return None
    # The engine takes a missing end as open, whereas SQL does so only if the condition says it.
    if not ends.open_end and starts.other != ends.other:
        rows = narrowed(rows, present(Cell(rows.row, ends.other.column)))
    if rows.condition == FALSE:
        return FALSE
    overlap = Overlap(ends.own, starts.own, rows, (starts.other.column, ends.other.column))
    return all_of(TRUE if starts.open_end else present(starts.own), within(overlap, SOME))
