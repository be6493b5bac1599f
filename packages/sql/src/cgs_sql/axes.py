"""Chooses the `by` line for a group, and relates SQL's values to the answer's labels."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import date
from fractions import Fraction
from typing import Any

from answers.people_3.axes import period_label
from answers.people_3.query import period_number

from .calculations import FROM_SUNDAY, MONTH_NAMES, WEEKDAY_NAMES, each_result, looked_up
from .logic import coalesce, negated, step_of
from .model import (
    Band,
    Choice,
    Constant,
    Count,
    Limit,
    Parameter,
    Part,
    Pick,
    Truncated,
    Value,
    Within,
    constants_of,
    extent_of,
    kind_of,
    number,
)
from .phrases import numeral, unwritable
from .refusal import RefusedError

ALPHABETICALLY = " alphabetically"
TOTAL_BANDS = 1000
"""The bands of a total before the open one, which must not be reached with fewer than ten rows."""
CAPPED = "Name the bands with CASE, or set the last band, as in `LEAST(floor(total / 100) * 100, 1000)`."


@dataclass(frozen=True)
class Axis:
    """A `by` line."""

    value: Value
    scale: str = ""
    """The words after the value."""
    label: Callable[[Any], str | Fraction] = str
    """Converts a value in SQL's result to its label, or to the start of its band."""
    collation: str | None = ""
    """The word with which `show groups by` orders the labels as SQL orders the values, or None if there is none."""


def axis_of(value: Value) -> Axis:
    """Returns the `by` line that has one group for each result of a value."""
    if isinstance(value, (Constant, Parameter)):
        raise RefusedError("This group is the same for everybody who is counted.", "Remove it.")
    if found := calendar_axis(value):
        return found
    match kind_of(value):
        case "text":
            return Axis(value, collation=ALPHABETICALLY)
        case "boolean":
            return Axis(value, label=lambda key: str(key).lower(), collation=ALPHABETICALLY)
        case "number" if constants_of(value):
            names: dict[Value, Value] = {one: Constant("text", text=numeral(one.number)) for one in constants_of(value)}
            return Axis(each_result(value, names.__getitem__), "", lambda key: numeral(exactly(key)), " numerically")
        case "number":
            return capped_axis(value) or band_axis(value)
    raise unwritable(value)


def calendar_axis(value: Value) -> Axis | None:
    """Returns the axis for a date, a period, or a part of a date that has names."""
    match value:
        case Truncated(inner, period, True):
            return Axis(inner, f" each {period}")
        case Truncated(inner, period):
            return Axis(
                inner,
                f" each {period}",
                lambda key: period_label(period, period_number(period, date.fromordinal(key.toordinal()))),
            )
        case Part("year", inner):
            return Axis(inner, " each year", lambda key: f"{int(key):04}")
        case Part("month" | "weekday" as name):
            return Axis(value, label=lambda key: (MONTH_NAMES if name == "month" else WEEKDAY_NAMES)[int(key) - 1].text)
        case Choice(Within(Part("month" | "weekday" as name) as part)):
            if value == looked_up(part, MONTH_NAMES if name == "month" else WEEKDAY_NAMES):
                return Axis(part, collation=ALPHABETICALLY)
            if name == "weekday" and value == looked_up(part, FROM_SUNDAY):
                return Axis(part, label=lambda key: WEEKDAY_NAMES[int(key) - 1].text, collation=None)
    return calendar_axis(Truncated(value, "day")) if kind_of(value) == "date" else None


def band_of(value: Value) -> Band:
    """Returns a number as bands whose width is a multiple of its last decimal."""
    if not isinstance(value, Band):
        return Band(value, step_of(value), step_of(value))
    if value.width % step_of(value.value):
        return Band(replace(value, factor=Fraction(1)), Fraction(1), value.factor)
    return value


def band_axis(value: Value, top: Limit | None = None) -> Axis:
    """Returns bands of equal width, of which the last can be open."""
    band = band_of(value)
    inner = band.value
    if isinstance(inner, Pick) and inner.how in ("total", "sum"):
        least, most = extent_of(inner.value)
        if top is None and 10 * most <= TOTAL_BANDS * band.width:
            top = TOTAL_BANDS * band.width
        if top is None or least < 0:
            way_out = "Name the bands with CASE." if least < 0 else CAPPED
            raise RefusedError("A person's total has too wide a range for equal bands.", way_out)
    if isinstance(inner, Count) and top is None:
        top = max(extent_of(inner)[1] // band.width, 1) * band.width
    scale = f" each {numeral(band.width)}" + ("" if top is None else f" to {numeral(top)}")
    return Axis(inner, scale, lambda key: exactly(key) / band.factor * band.width)


def capped_axis(value: Value) -> Axis | None:
    """Recognises `LEAST(x, 5)` and the equivalent CASE."""
    if isinstance(value, Choice) and isinstance(value.then, Constant):
        value = Choice(negated(value.condition), value.otherwise, value.then)
    match value:
        case Choice(Within(tested, [(least, most)], or_missing), then, Constant("number", cap)) if least == -math.inf:
            band = band_of(then)
            top = cap / band.factor * band.width
            is_cap = tested == band.value and not top % band.width and top <= most + step_of(tested) <= top + band.width
            if is_cap and top > 0:
                return replace(band_axis(then, top), value=tested if or_missing else coalesce(tested, number(top)))
    return None


def exactly(key: object) -> Fraction:
    """Returns a number from DuckDB without the error of floating point."""
    return round(Fraction(str(key)), 9)
