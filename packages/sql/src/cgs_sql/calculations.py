"""Arithmetic, and functions of dates and text."""

from __future__ import annotations

import calendar
import math
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import date
from fractions import Fraction
from typing import Literal

from answers.people_3.query import DAYS_IN, MONTHS_IN, Period, period_number
from answers.tables import MOST_INTEGER, day_of
from answers.words import shown

from .logic import choice, present, within
from .model import (
    DAY,
    NULL,
    ONE,
    RATIO_DECIMALS,
    ZERO,
    Arithmetic,
    Band,
    Choice,
    Constant,
    Interval,
    Kind,
    Moment,
    Parameter,
    Part,
    Quotient,
    Ratio,
    Shifted,
    Span,
    Truncated,
    Value,
    constants_of,
    decimals_of,
    kind_of,
    number,
    results_of,
)
from .refusal import RefusedError
from .syntax import LOOKUP

AS_DATE = "Use whole days, as in `CAST(x AS DATE)` or `date_diff('day', a, b)`."
WEEKDAY_NAMES = tuple(Constant("text", text=name) for name in calendar.day_name)
MONTH_NAMES = tuple(Constant("text", text=name) for name in calendar.month_name[1:])
FROM_SUNDAY = tuple(number(day % 7) for day in range(1, 8))


class TinyQuotientError(RefusedError):
    """A quotient whose rounding would lose more than a tenth of the dividend's last digit."""

    def __init__(self) -> None:
        super().__init__("This quotient needs too many decimals.", "Divide the final figure, as in `SUM(x) / 1e9`.")


def expect(value: Value, *kinds: Kind) -> Value:
    """Returns a value that must have one of these types. Quoted text can stand for a date."""
    if isinstance(value, Parameter):
        way_out = (
            f"Calculate on the other side, as in `x - 30 < ${value.name}`, or pass the result as a second parameter."
        )
        raise RefusedError(f"${value.name} can only be compared with a value.", way_out)
    if "date" in kinds and "text" not in kinds and isinstance(value, Constant) and value.kind == "text":
        day = day_of(re.sub(r"[ T]00:00:00\Z", "", value.text))
        if day is None:
            raise RefusedError(
                f"{shown(value.text)} is not a date.", "Write a date without a time, as in `x < '2025-02-01'`."
            )
        return fixed_date(day.toordinal())
    if kind_of(value) not in (*kinds, "null"):
        text = f"Expected a value of type {kinds[0]}, but found one of type {kind_of(value)}."
        if kind_of(value) == "person":
            way_out = "Use the person column only to join people, to group a CTE or in `COUNT(DISTINCT person)`."
            raise RefusedError(text, f"{way_out} {LOOKUP}")
        ways_out = {"timestamp": AS_DATE, "text": "Use another column, or compare it with a quoted value."}
        raise RefusedError(text, ways_out.get(kind_of(value), "Use another column, or convert it with CASE."))
    return value


def alike(*values: Value) -> list[Value]:
    """Returns values that must have the same type."""
    kinds = [kind for kind in map(kind_of, values) if kind != "null"]
    kinds = ["date", "timestamp"] if {"date", "timestamp"} & set(kinds) else kinds[:1]
    return [expect(value, *kinds) for value in values]


def each_result(value: Value, function: Callable[[Value], Value]) -> Value:
    """Applies a function to each result of a choice. NULL stays NULL."""
    if isinstance(value, Choice):
        return choice(value.condition, each_result(value.then, function), each_result(value.otherwise, function))
    return NULL if value == NULL else function(value)


def fixed_number(exact: Fraction) -> Constant:
    """Returns a constant that the query language can write."""
    if abs(exact) > MOST_INTEGER or 10**12 % exact.denominator:
        raise RefusedError("The number is too large or has too many decimals.", "Write a rounded number below 2^53.")
    return number(exact)


def fixed_date(ordinal: int | Fraction) -> Constant:
    """Returns a constant date."""
    if not 1 <= ordinal <= date.max.toordinal():
        raise RefusedError("The date is out of range.", "Use a date in the years 1 to 9999.")
    return Constant("date", Fraction(ordinal))


def calculate(operator: Literal["plus", "minus", "times"], left: Value, right: Value) -> Value:
    """Adds, subtracts or multiplies numbers."""
    if NULL in (expect(left, "number"), expect(right, "number")):
        return NULL
    if isinstance(left, Constant) and isinstance(right, Constant):
        one, other = left.number, right.number
        return fixed_number({"plus": one + other, "minus": one - other, "times": one * other}[operator])
    if isinstance(left, Constant) and operator != "minus":
        left, right = right, left
    if right == (ONE if operator == "times" else ZERO):
        return left
    if isinstance(right, Constant) and constants_of(left):
        return each_result(left, lambda result: calculate(operator, result, right))
    if operator == "times" and isinstance(left, Band) and isinstance(right, Constant) and right.number > 0:
        return replace(left, factor=left.factor * right.number)
    left, right = as_product(left), as_product(right)
    if isinstance(left, Quotient) or isinstance(right, Quotient):
        (left, below), (right, under) = as_fraction(left), as_fraction(right)
        if operator != "times":
            left, right = calculate("times", left, under), calculate("times", right, below)
        return Quotient(calculate(operator, left, right), calculate("times", below, under))
    return Arithmetic(operator, left, right)


def as_fraction(value: Value) -> tuple[Value, Value]:
    """Returns a number as a dividend and a positive divisor."""
    return (value.value, value.divisor) if isinstance(value, Quotient) else (value, ONE)


def as_product(value: Value) -> Value:
    """Turns a division by a constant such as 100 into a multiplication, if that is exact."""
    match value:
        case Quotient(inner, Constant("number", divisor)) if divisor:
            if decimals_of(inner) + decimals_of(number(1 / divisor)) <= RATIO_DECIMALS:
                return calculate("times", inner, number(1 / divisor))
    return value


def as_decimal(value: Value) -> Value:
    """Rounds a quotient that has no exact decimals. Only a value that is not compared afterwards may be rounded."""
    if not any(isinstance(one, Quotient) for one in results_of(value)):
        return value
    exact = each_result(value, as_product)
    for above, below in (as_fraction(one) for one in results_of(exact) if isinstance(one, Quotient)):
        factor = constant_factor(below)
        if factor > 1 and 10 * factor > 10 ** (RATIO_DECIMALS - decimals_of(above)):
            raise TinyQuotientError
    return each_result(exact, lambda one: Ratio(one.value, one.divisor) if isinstance(one, Quotient) else one)


def constant_factor(value: Value) -> Fraction:
    """Multiplies the constants of a product."""
    if isinstance(value, Arithmetic) and value.operator == "times":
        return constant_factor(value.left) * constant_factor(value.right)
    return value.number if isinstance(value, Constant) else Fraction(1)


def add(left: Value, right: Value, sign: int) -> Value:
    """Returns the result of `+` or `-` for numbers, dates and intervals."""
    if sign > 0 and kind_of(right) in ("date", "timestamp"):
        left, right = right, left
    if isinstance(right, Interval):
        return shift(expect(left, "date", "timestamp"), sign * right.months, sign * right.microseconds)
    if kind_of(left) not in ("date", "timestamp"):
        return calculate("plus" if sign > 0 else "minus", left, right)
    if sign < 0 and kind_of(right) != "number":
        return span("days", expect(right, "date"), expect(left, "date"))
    if not isinstance(right, Constant) or right.kind != "number" or decimals_of(right):
        raise RefusedError(
            "Only a constant number of days can be added to a date.", "Compare `date_diff('day', a, b)` instead."
        )
    return shift(expect(left, "date"), 0, sign * int(right.number) * DAY)


def divide(left: Value, right: Value) -> Value:
    """Divides a number."""
    if NULL in (expect(left, "number"), expect(right, "number")):
        return NULL
    if not isinstance(right, Constant):
        return Ratio(as_product(left), as_product(right))
    if right.number <= 0:
        raise RefusedError("A constant divisor must be positive.", "Write `-x / 2` instead of `x / -2`.")
    if isinstance(left, Constant):
        return calculate("times", left, number(1 / right.number))
    above, below = as_fraction(left)
    return Quotient(above, calculate("times", below, right))


def floor(value: Value) -> Value:
    """Rounds a number down."""
    match expect(value, "number"):
        case Constant("number", exact):
            return number(math.floor(exact))
        case Quotient(Band(inner, width, 1), Constant(number=divisor)) if divisor.denominator == 1:
            return Band(inner, width * divisor)
        case Quotient(inner, Constant(number=width)):
            return Band(inner, width)
    return NULL if value == NULL else Band(value, Fraction(1))


def shift(value: Value, months: int, microseconds: int) -> Value:
    """Adds an interval to a date or moment."""

    def shifted(one: Value) -> Value:
        if microseconds % DAY and kind_of(one) != "timestamp":
            raise RefusedError("Only whole days can be added here.", "Use whole days, as in `INTERVAL 1 DAY`.")
        if isinstance(one, Constant):
            day = date.fromordinal(int(one.number))
            month = period_number("month", day) + months
            ordinal = min(period_start("month", month) + day.day, period_start("month", month + 1)) - 1
            return fixed_date(ordinal + microseconds // DAY)
        if months:
            raise RefusedError(
                "Months and years can only be added to a fixed date.", "Use days, as in `INTERVAL 365 DAY`."
            )
        inner, earlier = unshifted(one)
        return Shifted(inner, earlier + microseconds)

    return each_result(value, shifted)


def unshifted(value: Value) -> tuple[Value, int]:
    """Separates a date from the microseconds that were added to it."""
    return (value.value, value.microseconds) if isinstance(value, Shifted) else (value, 0)


def period_start(period: Period, index: int) -> int:
    """Returns the ordinal of the first day of the period that has this `period_number`."""
    if period in DAYS_IN:
        return index * DAYS_IN[period] + 1
    year, month = divmod(index * MONTHS_IN[period], 12)
    return 0 if year < 1 else date.max.toordinal() + 1 if year > date.max.year else date(year, month + 1, 1).toordinal()


def day_part(value: Value) -> Value:
    """Removes the time of day."""

    def without_time(one: Value) -> Value:
        if isinstance(one, Shifted):
            return shift(day_part(one.value), 0, one.microseconds)
        return one.value if isinstance(one, Moment) else one

    return each_result(expect(value, "date", "timestamp"), without_time)


def truncate(period: Period, value: Value) -> Value:
    """Returns the first day of a date's period."""
    day = day_part(value)
    if period == "day" or day == NULL:
        return day
    if isinstance(day, Constant):
        return fixed_date(period_start(period, period_number(period, date.fromordinal(int(day.number)))))
    return Truncated(untruncated(period, day), period)


def untruncated(period: str, day: Value) -> Value:
    """Removes a truncation that never moves a date to another year, quarter or month, whichever `period` is."""
    nested = ["month", "quarter", "year"]
    if isinstance(day, Truncated) and day.period in nested and period in nested[nested.index(day.period) :]:
        return day.value
    return day


def span(unit: Literal["days", "years", "microseconds"], start: Value, end: Value) -> Value:
    """Returns the time from one date to another."""

    def between(first: Value, last: Value) -> Value:
        if unit == "days" and (isinstance(first, Shifted) or isinstance(last, Shifted)):
            (first, before), (last, after) = unshifted(first), unshifted(last)
            return calculate("plus", span(unit, first, last), number((after - before) // DAY))
        if unit == "days" and isinstance(first, Constant) and isinstance(last, Constant):
            return number(last.number - first.number)
        return choice(present(first), ZERO) if first == last else Span(unit, first, last)

    return each_result(start, lambda first: each_result(end, lambda last: between(first, last)))


def date_part(name: str, value: Value) -> Value:
    """Returns the year, quarter, month, weekday or hour."""

    def part(day: Value) -> Value:
        if not isinstance(day, Constant):
            return Part(name, untruncated(name, day))
        fixed = date.fromordinal(int(day.number))
        parts = {"year": fixed.year, "quarter": (fixed.month + 2) // 3, "month": fixed.month, "hour": 0}
        return number(parts.get(name, fixed.isoweekday()))

    if name == "hour" and not all(one == NULL or isinstance(one, Moment) for one in results_of(value)):
        raise RefusedError("This value has no time of day.", "Use a date column whose description keeps the time.")
    return each_result(day_part(value), part)


def periods_between(period: Period, start: Value, end: Value) -> Value:
    """Returns the result of `date_diff`, which counts the boundaries between two dates."""
    if period == "day":
        return span("days", day_part(start), day_part(end))
    if period == "week":
        return truncated(periods_between("day", start, end), Fraction(7))
    years, rest = (calculate("minus", date_part(name, end), date_part(name, start)) for name in ("year", period))
    return (
        years
        if period == "year"
        else calculate("plus", calculate("times", years, number(12 // MONTHS_IN[period])), rest)
    )


def hours_between(start: Value, end: Value) -> Value:
    """Returns the result of `date_diff('hour', …)`, which counts boundaries and so ignores the minutes."""

    def hour(value: Value) -> Value:
        return each_result(
            value, lambda one: date_part("hour", unshifted(one)[0]) if kind_of(one) == "timestamp" else ZERO
        )

    whole_days = calculate("times", periods_between("day", start, end), number(24))
    return calculate("minus", calculate("plus", whole_days, hour(end)), hour(start))


def looked_up(position: Value, results: Sequence[Value]) -> Value:
    """Returns the result at a position, counted from 1."""
    value: Value = NULL
    for index in range(len(results), 0, -1):
        value = choice(within(position, [(index, index)]), results[index - 1], value)
    return value


def truncated(value: Value, unit: Fraction) -> Value:
    """Returns how often a unit fits into a number, rounded towards zero."""
    upwards = calculate("minus", ZERO, floor(divide(calculate("minus", ZERO, value), number(unit))))
    return choice(within(value, [(-math.inf, 0)]), upwards, floor(divide(value, number(unit))))


def rounded(value: Value, decimals: int) -> Value:
    """Rounds an exact number, with halves away from zero."""
    if not isinstance(expect(value, "number"), Quotient) and decimals >= decimals_of(value):
        return value
    unit = Fraction(10) ** -decimals
    value, divisor = as_fraction(value)
    if not isinstance(divisor, Constant):
        raise RefusedError("A person's mean cannot be rounded.", "Compare it with constants, as in a CASE.")
    width = unit * divisor.number

    def magnitude(positive: Value) -> Value:
        steps = floor(divide(calculate("plus", positive, fixed_number(width / 2)), number(width)))
        # As a `Band`, a group would be labelled with the range of the shifted number.
        return Arithmetic("times", steps, fixed_number(unit))

    negative = calculate("minus", ZERO, magnitude(calculate("minus", ZERO, value)))
    return choice(within(value, [(0, math.inf)]), magnitude(value), negative)
