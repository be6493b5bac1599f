"""Reads literals, operators and scalar functions. `read` evaluates an argument."""

from __future__ import annotations

import re
from collections.abc import Callable
from fractions import Fraction
from functools import reduce

from answers.people_3.axes import PERIODS
from answers.people_3.query import Period
from answers.words import shown
from sqlglot import exp

from .calculations import (
    MONTH_NAMES,
    WEEKDAY_NAMES,
    add,
    alike,
    as_fraction,
    calculate,
    date_part,
    day_part,
    divide,
    each_result,
    expect,
    fixed_number,
    floor,
    hours_between,
    looked_up,
    periods_between,
    rounded,
    span,
    truncate,
    truncated,
    untruncated,
)
from .comparisons import compare
from .logic import any_of, choice, coalesce, missing, negated
from .model import (
    DAY,
    NO,
    NULL,
    ONE,
    YES,
    ZERO,
    Constant,
    Interval,
    Parameter,
    Quotient,
    Ratio,
    Truncated,
    Value,
    decimals_of,
    extent_of,
    kind_of,
    number,
)
from .refusal import RefusedError
from .syntax import bare, unsupported
from .text_functions import text_function
from .wrappers import kept_decimals

Read = Callable[[exp.Expr], Value]

INTERVALS = {
    **{"year": (12, 0), "quarter": (3, 0), "month": (1, 0), "week": (0, 7 * DAY), "day": (0, DAY)},
    **{"hour": (0, DAY // 24), "minute": (0, 60_000_000), "second": (0, 1_000_000)},
}
PARTS: dict[str, tuple[str, tuple[Value, ...]]] = {
    **{name: (name, ()) for name in ("year", "quarter", "month", "hour")},
    **dict.fromkeys(("isodow", "dayofweekiso"), ("weekday", ())),
    "dayname": ("weekday", WEEKDAY_NAMES),
    "monthname": ("month", MONTH_NAMES),
}
"""The engine's name for each part of a date, and SQL's results if they differ from the engine's numbers."""
AMBIGUOUS_PARTS = ("dow", "dayofweek")
"""Sunday is 0 in DuckDB and PostgreSQL, 1 in BigQuery, MySQL and Spark, and 7 in Trino."""
FORMATS: dict[str, Period] = {"%Y": "year", "%Y-%m": "month", "%Y-%m-%d": "day"}
PREFIXES: dict[str, Period] = {"4": "year", "7": "month", "10": "day"}
"""The period that the first characters of a date identify, by their number."""


def scalar(node: exp.Expr, read: Read) -> Value:
    """Returns the value of a node that needs nothing but the values of its arguments."""
    for family in (literal, arithmetic, conditional, date_function, text_function):
        if value := family(node, read):
            return value
    raise unsupported(node)


def literal(node: exp.Expr, read: Read) -> Value | None:
    """Reads a constant or a cast."""
    match node:
        case exp.Null():
            return NULL
        case exp.Boolean():
            return YES if node.this else NO
        case exp.Literal(is_string=True):
            return Constant("text", text=node.this)
        case exp.Literal():
            return fixed_number(Fraction(node.this))
        case exp.Interval():
            count, unit = bare(node.this), INTERVALS.get(unit_of(node.args.get("unit")))
            if not unit or not isinstance(count, exp.Literal) or not re.fullmatch(r"-?[0-9]{1,9}", count.this):
                raise unsupported(node, "Use a whole number and one unit, as in `INTERVAL 30 DAY`.")
            return Interval(unit[0] * int(count.this), unit[1] * int(count.this))
        case exp.Cast():
            return cast(node, read(node.this))
    return None


def cast(node: exp.Cast, value: Value) -> Value:
    """Reads a cast to a date, to a number, or to the type that the value has."""
    target = node.to.this.name
    if target == "DATE":
        return day_part(value)
    if target in ("TIMESTAMP", "TIMESTAMPNTZ", "DATETIME") and not node.to.expressions:
        return expect(value, "date", "timestamp")
    if (kind_of(value), target) in (("text", "TEXT"), ("text", "VARCHAR"), ("boolean", "BOOLEAN")):
        return value
    if (kind_of(value), target) == ("number", "BOOLEAN"):
        return choice(compare("<>", value, ZERO), YES, choice(compare("=", value, ZERO), NO))
    value = as_number(value)
    is_whole = node.to.is_type(*exp.DataType.SIGNED_INTEGER_TYPES)
    decimals = 0 if is_whole else {"DOUBLE": 18, "FLOAT": 18, "DECIMAL": 3}.get(target, -1)
    if target == "DECIMAL" and node.to.expressions:
        decimals = kept_decimals(node) or 0
    if kind_of(value) not in ("number", "null") or decimals < (18 if isinstance(value, (Quotient, Ratio)) else 0):
        raise unsupported(node, "Remove the cast. Use `floor(x)` to round down, and `year(x)` for a year.")
    return value if decimals == 18 else rounded(value, decimals)


def as_number(value: Value) -> Value:
    """Converts TRUE and FALSE to 1 and 0."""
    return each_result(value, lambda one: ONE if one == YES else ZERO if one == NO else one)


def arithmetic(node: exp.Expr, read: Read) -> Value | None:
    """Reads a calculation."""
    match node:
        case exp.Add() | exp.DateAdd() | exp.Sub():
            return add(read(node.this), read(node.expression), -1 if isinstance(node, exp.Sub) else 1)
        case exp.Mul():
            return calculate("times", read(node.this), read(node.expression))
        case exp.Neg():
            return calculate("minus", ZERO, read(node.this))
        case exp.Div():
            return divide(read(node.this), read(node.expression))
        case exp.Floor():
            return floor(read(node.this))
        case exp.Ceil():
            value = expect(read(node.this), "number")
            inner, divisor = as_fraction(value)
            return calculate("minus", ZERO, floor(Quotient(calculate("minus", ZERO, inner), divisor)))
        case exp.Trunc():
            match expect(read(node.this), "number"):
                case Quotient(inner, Constant(number=unit)):
                    return truncated(inner, unit)
                case value if not isinstance(value, (Quotient, Ratio)):
                    return truncated(value, Fraction(1))
        case exp.Round():
            decimals = node.args.get("decimals") or exp.Literal.number(0)
            if not decimals.is_int or abs(int(decimals.to_py())) > 12:
                raise unsupported(node, "Round to a constant number of decimals.")
            return rounded(read(node.this), int(decimals.to_py()))
        case exp.IntDiv() | exp.Mod():
            value, divisor = expect(read(node.this), "number"), read(node.expression)
            # DuckDB's `//` divides exactly unless the type is an integer, and rounding keeps the type.
            is_rounded = isinstance(node, exp.IntDiv) and isinstance(bare(node.this), (exp.Trunc, exp.Round))
            original = read(bare(node.this).this) if is_rounded else value
            has_decimals = decimals_of(original) or isinstance(original, Quotient)
            if has_decimals or not isinstance(divisor, Constant) or not node.expression.is_int:
                raise unsupported(node, "Use `floor(x / 10)`, which also rounds negative numbers and decimals down.")
            steps = floor(divide(value, divisor)) if extent_of(value)[0] >= 0 else truncated(value, divisor.number)
            is_quotient = isinstance(node, exp.IntDiv)
            return steps if is_quotient else calculate("minus", value, calculate("times", steps, divisor))
    return None


def conditional(node: exp.Expr, read: Read) -> Value | None:
    """Reads a function that chooses among values."""
    match node:
        case exp.Coalesce():
            values = alike(*map(read, [node.this, *node.expressions]))
            return reduce(lambda rest, one: coalesce(one, rest), reversed(values))
        case exp.Nullif():
            value = read(node.this)
            return choice(negated(compare("=", value, read(node.expression))), value)
        case exp.Abs():
            value = read(node.this)
            return choice(compare("<", value, ZERO), calculate("minus", ZERO, value), value)
        case exp.Sign():
            value = read(node.this)
            below = choice(compare("<", value, ZERO), number(-1), choice(compare("=", value, ZERO), ZERO))
            return choice(compare(">", value, ZERO), ONE, below)
        case exp.Least() | exp.Greatest():
            operator = "<" if isinstance(node, exp.Least) else ">"
            values = alike(*map(read, [node.this, *node.expressions]))
            return reduce(
                lambda one, other: choice(any_of(compare(operator, one, other), missing(other)), one, other), values
            )
    return None


def date_function(node: exp.Expr, read: Read) -> Value | None:
    """Reads a function of dates."""
    match node:
        case exp.Date() if node.this:
            return day_part(read(node.this))
        case exp.TimestampTrunc() | exp.DateTrunc():
            return truncate(period_of(node), read(node.this))
        case exp.DateDiff():
            unit = unit_of(node.args.get("unit"))
            if unit not in ("hour", *PERIODS):
                text = "The unit must be 'hour', 'day', 'week', 'month', 'quarter' or 'year'."
                raise RefusedError(text, "Write `date_diff('day', a, b)`.")
            start, end = read(node.expression), read(node.this)
            return hours_between(start, end) if unit == "hour" else periods_between(period_of(node), start, end)
        case exp.TimeToStr():
            pattern = node.args["format"]
            if not pattern.is_string or pattern.name not in FORMATS:
                raise unsupported(node, "Use the format '%Y-%m', or `date_trunc('month', day)`.")
            return formatted(FORMATS[pattern.name], read(node.this))
        case exp.Substring(this=exp.Cast() as text) | exp.Left(this=exp.Cast() as text):
            period = PREFIXES.get(node.text("length") or node.text("expression"))
            is_prefix = text.to.is_type("text", "varchar") and (node.key == "left" or node.text("start") == "1")
            if period and is_prefix and kind_of(day := read(text.this)) in ("date", "timestamp"):
                return formatted(period, day)
        case exp.Extract():
            return extract(unit_of(node.this), node.expression, read)
        case exp.Anonymous() if node.name.lower() == "age":
            raise unsupported(node, "For the age in completed years, write `year(age(day, born))`.")
        case exp.Anonymous():
            return extract(unit_of(node.expressions[0]), node.expressions[1], read)
    return extract(node.key, node.this, read) if node.key in (*PARTS, *AMBIGUOUS_PARTS) else None


def formatted(period: Period, day: Value) -> Value:
    """Returns the name of a date's period."""
    return Truncated(untruncated(period, day_part(day)), period, is_text=True)


def extract(name: str, argument: exp.Expr, read: Read) -> Value:
    """Reads a part of a date, or the years of an age."""
    argument = bare(argument)
    if name == "year" and isinstance(argument, exp.Anonymous) and argument.name.lower() == "age":
        day, born = map(read, argument.expressions)
        if isinstance(day, Parameter):
            way_out = (
                "Use a fixed date, or compare the date of birth with a second parameter, as in `born <= $born_by`. "
                f"The query language also has `age at ${day.name} born TABLE.COLUMN`."
            )
            raise RefusedError(f"SQL cannot calculate an age at the parameter ${day.name}.", way_out)
        age = span("years", expect(born, "date"), day_part(day))
        if extent_of(age)[0] < 0:
            # The time of day matters only if the age is negative.
            expect(day, "date")
        return age
    if name in AMBIGUOUS_PARTS:
        call = f"isodow({argument.sql('duckdb', comments=False)})"
        way_out = (
            f"Write {shown(call)} for 1 on Monday to 7 on Sunday. Append `% 7` for 0 on Sunday to 6 on Saturday, or "
            "`% 7 + 1` for 1 on Sunday to 7 on Saturday."
        )
        raise RefusedError("Databases number the days of the week differently.", way_out)
    if name not in PARTS:
        way_out = "Use year, quarter, month, isodow or hour, or else `date_trunc` or `date_diff('day', a, b)`."
        raise RefusedError("This part of a date is not supported.", way_out)
    part, results = PARTS[name]
    value = date_part(part, read(argument))
    return looked_up(value, results) if results else value


def unit_of(node: exp.Expr | None) -> str:
    """Returns a constant unit of time in the singular."""
    return node.name.lower().removesuffix("s") if isinstance(node, (exp.Var, exp.Literal)) else ""


def period_of(node: exp.Expr) -> Period:
    """Returns the unit of `date_trunc` or `date_diff`."""
    for period in PERIODS:
        if period == unit_of(node.args.get("unit")):
            return period
    raise unsupported(node, "Use the unit 'day', 'week', 'month', 'quarter' or 'year'.")
