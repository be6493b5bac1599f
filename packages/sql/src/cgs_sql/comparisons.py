"""Turns SQL's comparisons into tests of one value against constants."""

from __future__ import annotations

import math
import operator as operators
from datetime import date
from fractions import Fraction

from answers.people_3.query import period_number
from answers.ranges import NUMBER
from answers.tables import day_of
from answers.words import shown

from .calculations import (
    alike,
    calculate,
    day_part,
    expect,
    fixed_date,
    period_start,
    periods_between,
    span,
    unshifted,
)
from .logic import all_of, any_of, either, present, step_of, within
from .model import (
    DAY,
    FALSE,
    NULL,
    TRUE,
    ZERO,
    Arithmetic,
    Band,
    Choice,
    Condition,
    Constant,
    Matches,
    Moment,
    Parameter,
    Part,
    Quotient,
    Ranges,
    Ratio,
    Truncated,
    Value,
    kind_of,
    number,
)
from .refusal import RefusedError
from .texts import check_spelling, is_listed, is_renamed, listed_choices, matching

SWAPPED = {"=": "=", "<>": "<>", "<": ">", ">": "<", "<=": ">=", ">=": "<="}
FUNCTIONS = {
    "=": operators.eq,
    "<>": operators.ne,
    "<": operators.lt,
    ">": operators.gt,
    "<=": operators.le,
    ">=": operators.ge,
}
MOST_PAIRED_CHOICES = 50


def compare(operator: str, left: Value, right: Value) -> Condition:
    """Returns whether a comparison is true, which it is not if either side is NULL."""
    if NULL in (left, right):
        return FALSE
    if isinstance(left, (Constant, Parameter)) and not isinstance(right, (Constant, Parameter)):
        return compare(SWAPPED[operator], right, left)
    if isinstance(right, Parameter):
        return compare_parameter(operator, left, right)
    left, right = alike(left, right)
    if isinstance(left, Choice):
        return either(left.condition, compare(operator, left.then, right), compare(operator, left.otherwise, right))
    if isinstance(right, Choice):
        return compare(SWAPPED[operator], right, left)
    match kind_of(left):
        case "person":
            # All tables are joined on the person, so two identifiers are equal unless one is NULL.
            return all_of(present(left), present(right)) if FUNCTIONS[operator](0, 0) else FALSE
        case "text":
            return compare_text(operator, left, right)
        case "date" | "timestamp":
            return compare_dates(operator, left, right)
    if isinstance(left, Ratio):
        # Multiplying keeps the comparison exact.
        product = calculate("times", right, left.divisor)
        above, below = (compare(sign, left.divisor, ZERO) for sign in "><")
        return any_of(
            all_of(above, compare(operator, left.value, product)), all_of(below, compare(operator, product, left.value))
        )
    if isinstance(right, Ratio):
        return compare(SWAPPED[operator], right, left)
    if isinstance(right, Constant):
        return compare_constant(operator, left, right.number)
    if isinstance(right, Quotient):
        return compare(operator, calculate("times", left, right.divisor), right.value)
    if isinstance(left, Quotient):
        return compare(SWAPPED[operator], right, left)
    return compare_constant(operator, calculate("minus", left, right), Fraction(0))


def compare_constant(operator: str, value: Value, constant: Fraction) -> Condition:
    """Compares a number or date with a constant."""
    match value:
        case Arithmetic("minus", Constant(number=first), inner):
            return compare(SWAPPED[operator], inner, number(first - constant))
        case Arithmetic("plus" | "minus" as sign, inner, Constant(number=added)):
            return compare(operator, inner, number(constant - added if sign == "plus" else constant + added))
        case Quotient(inner, divisor):
            return compare(operator, inner, calculate("times", divisor, number(constant)))
        case Band(inner, width, factor):
            equal, above = math.ceil(constant / factor) * width, (math.floor(constant / factor) + 1) * width
            return by_thresholds(operator, inner, number(equal), number(above))
        case Truncated(inner, period):
            index = period_number(period, date.fromordinal(int(constant)))
            following = fixed_date(period_start(period, index + 1))
            is_start = period_start(period, index) == constant
            return by_thresholds(operator, inner, fixed_date(constant) if is_start else following, following)
        case Part("year", inner) if constant.denominator == 1 and 1 < constant < date.max.year:
            # A range of dates also narrows the calendar of the answer.
            return compare_constant(operator, Truncated(inner, "year"), Fraction(period_start("year", int(constant))))
    step = step_of(value)
    lower = -math.inf, (math.ceil(constant / step) - 1) * step
    higher = (math.floor(constant / step) + 1) * step, math.inf
    sides: Ranges = lower, (constant, constant), higher
    return within(value, [side for sign, side in enumerate(sides, -1) if FUNCTIONS[operator](sign, 0)])


def by_thresholds(operator: str, value: Value, equal: Value, above: Value) -> Condition:
    """Compares a rounded value with a constant, which it reaches at `equal` and exceeds at `above`."""
    if operator == "=":
        return all_of(compare(">=", value, equal), compare("<", value, above))
    if operator == "<>":
        return any_of(compare("<", value, equal), compare(">=", value, above))
    return compare("<" if "<" in operator else ">=", value, equal if operator in ("<", ">=") else above)


def compare_dates(operator: str, left: Value, right: Value) -> Condition:
    """Compares dates or moments."""
    (end, added), (start, offset) = unshifted(left), unshifted(right)
    offset -= added
    if isinstance(end, Moment) and isinstance(start, Moment):
        return compare_constant(operator, span("microseconds", start.value, end.value), Fraction(offset))
    if isinstance(start, Moment):
        return compare_dates(SWAPPED[operator], right, left)
    if isinstance(end, Moment):
        check_midnight(operator)
        return compare(operator, day_part(left), right)
    if isinstance(start, Constant):
        return compare_constant(operator, end, fixed_date(start.number + offset // DAY).number)
    if isinstance(start, Truncated) and isinstance(end, Truncated) and start.period == end.period and not offset:
        return compare(operator, periods_between(start.period, start, end), ZERO)
    return compare_constant(operator, span("days", start, end), Fraction(offset // DAY))


def check_midnight(operator: str) -> None:
    """Refuses a comparison of a moment with a date whose result changes just after midnight."""
    if operator not in ("<", ">="):
        text = "This column has times, so SQL would compare it with midnight instead of the whole day."
        raise RefusedError(
            text, "Write `CAST(x AS DATE)`, or use `>=` with the first day and `<` with the day after the last."
        )


def compare_text(operator: str, left: Value, right: Value) -> Condition:
    """Compares text with a constant, or with other text choice by choice."""
    if isinstance(right, Constant):
        is_negated = operator == "<>"
        function = FUNCTIONS["=" if is_negated else operator]
        is_equality = operator in ("=", "<>")
        return matching(left, lambda text: function(text, right.text), is_negated=is_negated, is_equality=is_equality)
    choices = [Constant("text", text=text) for text in listed_choices(right)]
    if len(choices) > MOST_PAIRED_CHOICES:
        text = f"Text columns with more than {MOST_PAIRED_CHOICES} values cannot be compared with each other."
        raise RefusedError(text, "Compare both columns with the same constant.")
    pairs = (all_of(compare(operator, left, one), compare("=", right, one)) for one in choices)
    return all_of(any_of(*pairs), is_listed(left), is_listed(right))


def compare_parameter(operator: str, value: Value, parameter: Parameter) -> Condition:
    """Compares with a parameter. The engine reads its value as words, so each value must be a single constant."""
    if isinstance(value, Truncated):
        way_out = (
            f"Write `day >= ${parameter.name} AND day < $until`, with a second parameter for the start of the next "
            f"{value.period}, or group by `date_trunc('{value.period}', day)`."
        )
        raise RefusedError("A truncated date cannot be compared with a parameter.", way_out)
    if isinstance(value, Moment):
        check_midnight(operator)
        value = value.value
    kind = kind_of(expect(value, "number", "date", "text"))
    if isinstance(value, Constant) or (kind == "text" and operator not in ("=", "<>")):
        raise RefusedError("A parameter cannot be compared in this way.", f"Write `column = ${parameter.name}`.")
    for text in parameter.examples:
        if kind == "text":
            check_spelling(value, text, text.__eq__, is_equality=True)
        elif not (day_of(text) if kind == "date" else NUMBER.fullmatch(text)):
            way_out = "Change the parameter's definition, or compare it with another column."
            raise RefusedError(f"${parameter.name} can be {shown(text)}, which is not a {kind}.", way_out)
    return all_of(Matches(value, operator, parameter.name), is_listed(value) if is_renamed(value) else TRUE)
