"""The SQL for calculations, conditions and groups, which is the same for row values and person values."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .numbers import band_number, is_among
from .operand import lowest
from .query import (
    DAYS_IN,
    MONTHS_IN,
    Age,
    Arithmetic,
    Cases,
    Comparison,
    Compound,
    Constant,
    Converted,
    DatePart,
    Days,
    Edges,
    Meeting,
    Missing,
    Periods,
    Presence,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from .query import Axis, Condition, Value

SIGNS = {
    "plus": "+",
    "minus": "-",
    "times": "*",
    "below": "<",
    "above": ">",
    "at least": ">=",
    "at most": "<=",
    "equals": "=",
}
DATE_FUNCTIONS = {"year": "year", "quarter": "quarter", "month": "month", "weekday": "isodow"}


def test(condition: Condition, value: str) -> str:
    """Returns whether a value meets a condition, or NULL if the value is missing."""
    is_listed = is_among(value, condition.ranges)
    return f"(NOT {is_listed})" if condition.is_negated else is_listed


def calculation(value: Value, evaluate: Callable[[Value], str]) -> str:
    """Returns the SQL for a calculation. `evaluate` provides short SQL for each argument, which can be repeated."""
    match value:
        case Constant():
            result = str(lowest(value.column))
        case Converted(places=()):
            result = f"{evaluate(value.value)} * {value.factor}"
        case Converted():
            result = f"('{list(value.places)}'::BIGINT[])[{evaluate(value.value)} + 1]"
        case Days():
            result = f"{evaluate(value.end)} - {evaluate(value.start)}"
            if value.times:
                is_reversed = is_out_of_order(evaluate(value.times[0]), evaluate(value.times[1]), value.direction)
                result = f"CASE WHEN {result} = 0 AND {is_reversed} THEN {-value.direction} ELSE {result} END"
        case Age():
            result = age(evaluate(value.day), evaluate(value.born), is_year=value.is_year)
        case DatePart():
            result = f"{DATE_FUNCTIONS[value.part]}({as_date(evaluate(value.day))})"
        case Arithmetic(operator="divided by"):
            left, right = evaluate(value.left), f"nullif({evaluate(value.right)}, 0)"
            # DuckDB rounds towards zero.
            result = f"{left} // {right} - (sign({left} % {right}) * sign({right}) < 0)::INTEGER"
        case Arithmetic() | Comparison():
            result = f"{evaluate(value.left)} {SIGNS[value.operator]} {evaluate(value.right)}"
        case Cases():
            tests = [*(test(one, evaluate(one.value)) for one in value.conditions), "TRUE"]
            branches = (f"WHEN {one} THEN {evaluate(then)}" for one, then in zip(tests, value.results, strict=False))
            result = f"CASE {' '.join(branches)} END"
        case _:
            result = truth(value, evaluate)
    return f"({result})::BIGINT"


def truth(value: Value, evaluate: Callable[[Value], str]) -> str:
    """Returns the SQL for a value that is true or false."""
    match value:
        case Meeting():
            starts_in_time = f"({evaluate(value.start)} <= {evaluate(value.other_end)})::INTEGER"
            result = f"{starts_in_time} * ({evaluate(value.end)} >= {evaluate(value.other_start)})::INTEGER"
        case Missing():
            result = f"{evaluate(value.value)} IS NULL"
            if value.dropped:
                result += f" AND coalesce({evaluate(value.dropped)}, 0) = 0"
        case Compound():
            link = " AND " if value.needs_all else " OR "
            result = link.join(test(one, evaluate(one.value)) for one in value.conditions)
        case _:
            raise TypeError(f"{type(value).__name__} is not a calculation")
    return result


def is_out_of_order(start: str, end: str, direction: int) -> str:
    """Returns whether two times of one day are both known, and contradict the direction of a window."""
    return f"coalesce({end} {'<' if direction > 0 else '>'} {start}, FALSE)"


def age(ordinal: str, born: str, *, is_year: bool) -> str:
    """Returns the completed years of life on a date, or NULL before the birth."""
    day = as_date(ordinal)
    if is_year:
        years = f"(year({day}) - {born})"
    else:
        birth = as_date(born)
        is_before_birthday = f"month({day}) * 32 + day({day}) < month({birth}) * 32 + day({birth})"
        years = f"(year({day}) - year({birth}) - ({is_before_birthday})::INTEGER)"
    return f"CASE WHEN {years} >= 0 THEN {years} END"


def as_date(ordinal: str) -> str:
    """Returns the date with an ordinal, which the descriptions keep within the years 1 to 9999."""
    return f"(DATE '0001-01-01' + ({ordinal} - 1)::INTEGER)"


def group_number(axis: Axis, value: str) -> str:
    """Returns the index of a value's label."""
    scale = axis.scale
    if scale is None:
        number = value
    elif isinstance(scale, Presence):
        number = f"({value} = 0)::INTEGER"
    elif isinstance(scale, Edges):
        number = " + ".join(["0", *(f"({value} >= {edge})::INTEGER" for edge in scale.edges)])
    elif not isinstance(scale, Periods):
        number = band_number(scale, value)
    elif scale.period in DAYS_IN:
        number = f"({value} - 1) // {DAYS_IN[scale.period]} - {scale.first}"
    else:
        day = as_date(value)
        number = f"(year({day}) * 12 + month({day}) - 1) // {MONTHS_IN[scale.period]} - {scale.first}"
    return f"(CASE WHEN {value} IS NULL THEN {axis.size - 1} ELSE {number} END)"
