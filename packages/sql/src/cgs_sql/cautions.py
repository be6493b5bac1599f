"""Notes about SQL that is translated exactly, but that the table descriptions or another dialect make misleading."""

from __future__ import annotations

import math
import operator as operators
from datetime import date

from sqlglot import exp

from .dialect import FOREIGN, written
from .functions import unit_of
from .logic import missing
from .model import (
    EVERYTHING,
    FALSE,
    AllOf,
    AnyOf,
    Arithmetic,
    Condition,
    Limit,
    Part,
    Quotient,
    Span,
    Value,
    Within,
    decimals_of,
    extent_of,
    kind_of,
)
from .texts import listed_choices

NEVER = "is never true for the values that the table descriptions allow."
PART_LIMITS = {"quarter": (1, 4), "month": (1, 12), "weekday": (1, 7), "hour": (0, 23)}
FUNCTIONS = {"plus": operators.add, "minus": operators.sub, "times": operators.mul}


def other_meaning(node: exp.Expr, arguments: list[Value]) -> str | None:
    """Says what a call does here, if another database has the same spelling and can give a different result."""
    name = written(node).partition("(")[0].strip().lower()
    unit = unit_of(node.args.get("unit"))
    match node:
        case exp.DateDiff() if unit == "year":
            return "subtracts calendar years. For completed years, use `year(age(day, born))`."
        case exp.DateDiff() if unit == "week":
            return "counts completed weeks. Snowflake and SQL Server count the week boundaries."
        case exp.DateDiff() if unit != "day" or "timestamp" in map(kind_of, arguments):
            return f"counts the {unit} boundaries between its arguments. Trino and Athena count completed {unit}s."
        case exp.DateTrunc() | exp.TimestampTrunc() if unit == "week" and node.meta.get(FOREIGN):
            return "starts the week on Monday. SQL Server starts it on Sunday by default."
        case exp.Least() | exp.Greatest() | exp.Concat() if any(missing(one) != FALSE for one in arguments):
            return "skips an argument that is NULL. BigQuery, MySQL and Snowflake return NULL."
        case exp.ArgMin() | exp.ArgMax() if name.endswith("_by"):
            return "skips the rows whose value is NULL. Snowflake, Spark and Trino can return NULL."
        case exp.Cast() if node.to.is_type(*exp.DataType.SIGNED_INTEGER_TYPES) and is_fractional(arguments[0]):
            return "rounds halves away from zero. Spark and SQL Server drop the decimals, as `trunc(x)` does."
        case exp.Length() if not all(map(str.isascii, listed_choices(arguments[0]))):
            return "counts characters. MySQL counts bytes."
        case exp.Substring() if node.text("start") == "0":
            return "starts before the first character. Databases differ in that, so start at 1."
        case exp.RegexpExtract() if node.text("group") in ("", "0") and "(" in node.text("expression"):
            return "returns the whole match. Without a group number, BigQuery and Spark return the first group."
        case exp.RegexpLike() if name not in ("regexp_matches", "regexp_contains"):
            return "matches any part of the text. Snowflake matches the whole text."
        case exp.RegexpFullMatch() if "~" in written(node):
            return "matches the whole text. PostgreSQL matches any part of it."
    return None


def is_fractional(value: Value) -> bool:
    """Returns whether a number can have decimals."""
    return kind_of(value) == "number" and (isinstance(value, Quotient) or decimals_of(value) > 0)


def is_impossible(condition: Condition) -> bool:
    """Returns whether the descriptions evidently rule out a condition."""
    match condition:
        case AllOf(parts):
            return any(map(is_impossible, parts))
        case AnyOf(parts):
            return all(map(is_impossible, parts))
        case Within(value, ranges, False):
            low, high = limits_of(value)
            return all(most < low or least > high for least, most in ranges)
    return False


def limits_of(value: Value) -> tuple[Limit, Limit]:
    """Extends `extent_of` to calculations. Nothing is simplified with these limits, which an owner can widen."""
    match value:
        case Part(name) if name in PART_LIMITS:
            return PART_LIMITS[name]
        case Part("year", day) if all(map(math.isfinite, extent_of(day))):
            earliest, latest = (date.fromordinal(int(end)) for end in extent_of(day))
            return earliest.year, latest.year
        case Span("days", start, end):
            return limits_of(Arithmetic("minus", end, start))
        case Span("years", start, end):
            least, most = limits_of(Span("days", start, end))
            return min(least / 365, least / 366 - 1), max(most / 365, 0)
        case Arithmetic(operator, left, right):
            first, second = limits_of(left), limits_of(right)
            ends = [FUNCTIONS[operator](one, other) for one in first for other in second]
            return (min(ends), max(ends)) if all(abs(end) < math.inf for end in ends) else EVERYTHING[0]
    return extent_of(value)
