"""The type and range of a value that is calculated from others.

A calculation is refused unless its operands and all of its possible results are below 2^53, so no row can overflow.
"""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import date
from typing import TYPE_CHECKING

from ..tables import MOST_DECIMALS, MOST_INTEGER, Dates, Integers, Texts
from ..words import shown
from .operand import Clause, Operand, lowest
from .query import Arithmetic, Cases, Constant, Converted, Detail, Field, Nearest, Picked

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from ..tables import Column
    from ..words import Line
    from .query import DetailKind, Operator, Value
    from .scope import Scope

ZONE = re.compile(r"[A-Za-z0-9_+:/-]{1,64}")


def argument(line: Line, scope: Scope, operand: Operand) -> Operand:
    """Returns an operand of a calculation, which is a row value only if a person can have several."""
    if operand.rows is None or scope.table(line, operand.rows).has_several:
        return operand
    value = Picked(operand.rows, "least", operand.value)
    return replace(operand, value=value, rows=None)


def nested_clause(line: Line, scope: Scope, clause: Clause) -> Clause:
    """Returns a part of a larger condition or value, which tests rows only if a person can have several."""
    if clause.rows is None or scope.table(line, clause.rows).has_several:
        return clause
    return Clause(replace(clause.condition, value=Picked(clause.rows, "least", clause.condition.value)), None)


def common_rows(line: Line, parts: Iterable[Operand | Clause]) -> str | None:
    """Returns the source whose rows the parts belong to. Pairing the rows of two sources would take quadratic time."""
    of_rows = [part for part in parts if part.rows]
    for other in of_rows:
        one = of_rows[0]
        if one.rows != other.rows:
            text = f"A person can have several rows in both {one.rows} and {other.rows}, so they cannot be paired."
            if isinstance(one, Operand):
                raise line.refused(text, f"Choose one value on either side, as in `least {one.name}`.")
            raise line.refused(text, "Use separate lines, or define subsets and test `count SUBSET 1 or more`.")
    return of_rows[0].rows if of_rows else None


def dates_of(line: Line, operand: Operand, way_out: str) -> Dates:
    """Returns the range of a value that must be a date."""
    if not isinstance(operand.column, Dates):
        raise line.refused(f"{operand.name} is not a date column.", way_out)
    return operand.column


def numbers_of(line: Line, operand: Operand) -> Integers:
    """Returns the range of a value that must be a number."""
    if not isinstance(operand.column, Integers):
        way_out = "For dates, write `days from A to B` or `A plus 30 days`. To turn text into numbers, use `if`."
        raise line.refused(f"{shown(operand.name)} is not a number.", way_out)
    return number_range(line, (operand.column.least, operand.column.most), operand.column.decimals)


def number_range(line: Line, extremes: Sequence[int], decimals: int) -> Integers:
    """Returns the range that spans some scaled numbers, unless it is too large to compute with."""
    if decimals > MOST_DECIMALS:
        text = f"The result would have {decimals} decimals, but the limit is {MOST_DECIMALS}."
        raise line.refused(text, "Use numbers with fewer decimals.")
    if max(map(abs, extremes)) > MOST_INTEGER:
        text = "The calculation could overflow, because the descriptions allow values beyond 2^53."
        raise line.refused(text, "Use smaller factors, or narrow the columns' ranges in the descriptions.")
    return Integers(min(extremes), max(extremes), decimals=decimals)


def unified(line: Line, scope: Scope, operands: Sequence[Operand]) -> tuple[list[Operand], Column]:
    """Converts values so that equal integers mean the same, and returns them with a type that spans them all."""
    first = operands[0]
    for other in operands:
        if type(other.column) is not type(first.column):
            text = f"{shown(first.name)} and {shown(other.name)} have different types."
            raise line.refused(text, "Use only numbers, only dates or only text. Only text takes quotation marks.")
    if dates := [one.column for one in operands if isinstance(one.column, Dates)]:
        return list(operands), Dates(min(one.least for one in dates), max(one.most for one in dates))
    if texts := [one.column for one in operands if isinstance(one.column, Texts)]:
        column = Texts(tuple(dict.fromkeys(choice for one in texts for choice in one.choices)))
        places = {choice: place for place, choice in enumerate(column.choices)}
        converted = []
        for operand, own in zip(operands, texts, strict=True):
            scope.size.add_list(line, len(own.choices))
            value = Converted(operand.value, places=tuple(places[choice] for choice in own.choices))
            converted.append(replace(operand, value=value, column=column))
        return converted, column
    decimals = max(numbers_of(line, one).decimals for one in operands)
    converted = [rescaled(line, one, decimals) for one in operands]
    ranges = [numbers_of(line, one) for one in converted]
    return converted, number_range(line, [end for one in ranges for end in (one.least, one.most)], decimals)


def rescaled(line: Line, operand: Operand, decimals: int) -> Operand:
    """Returns a number with more decimals."""
    column = numbers_of(line, operand)
    factor = 10 ** (decimals - column.decimals)
    if factor == 1:
        return operand
    column = number_range(line, (column.least * factor, column.most * factor), decimals)
    return replace(operand, value=Converted(operand.value, factor), column=column)


def arithmetic(line: Line, operator: Operator, left: Operand, right: Operand) -> Operand:
    """Returns a sum, a difference or a product."""
    if operator != "times":
        decimals = max(numbers_of(line, one).decimals for one in (left, right))
        left, right = (rescaled(line, one, decimals) for one in (left, right))
    one, other = numbers_of(line, left), numbers_of(line, right)
    pairs = [(a, b) for a in (one.least, one.most) for b in (other.least, other.most)]
    if operator == "times":
        column = number_range(line, [a * b for a, b in pairs], one.decimals + other.decimals)
    else:
        column = number_range(line, [a + b if operator == "plus" else a - b for a, b in pairs], one.decimals)
    return Operand(Arithmetic(operator, left.value, right.value, column), "", column, common_rows(line, (left, right)))


def quotient(line: Line, left: Operand, right: Operand, decimals: int) -> Operand:
    """Returns a quotient that is rounded down to some decimals."""
    one, other = numbers_of(line, left), numbers_of(line, right)
    shift = decimals + other.decimals - one.decimals
    upper, lower = 10 ** max(shift, 0), 10 ** max(-shift, 0)
    dividends = [one.least * upper, one.most * upper]
    divisors = [b * lower for b in (other.least, -1, 1, other.most) if b and other.least <= b <= other.most]
    if not divisors:
        raise line.refused(f"{shown(right.name)} is always 0.", "Divide by another value.")
    number_range(line, dividends + divisors, 0)
    column = number_range(line, [a // b for a in dividends for b in divisors], decimals)
    value = Arithmetic("divided by", Converted(left.value, upper), Converted(right.value, lower), column)
    return Operand(value, "", column, common_rows(line, (left, right)))


def shifted(line: Line, operator: Operator, day: Operand, days: Operand) -> Operand:
    """Returns a date plus or minus a number of days."""
    start = lowest(day.column)
    ordinal = arithmetic(line, operator, replace(day, column=Integers(start, start + day.column.width)), days)
    ends = numbers_of(line, ordinal)
    if ends.decimals or ends.least < 1 or ends.most > date.max.toordinal():
        text = "The result must be a whole day within the years 1 to 9999."
        raise line.refused(text, "Use a smaller whole number of days, or compare the dates with `days from`.")
    column = Dates(date.fromordinal(ends.least), date.fromordinal(ends.most))
    return Operand(Arithmetic(operator, day.value, days.value, column), "", column, ordinal.rows)


def cases(line: Line, scope: Scope, clauses: Sequence[Clause], results: Sequence[Operand]) -> Operand:
    """Returns the result of the first clause that holds. One further result applies if none does."""
    results, column = unified(line, scope, results)
    value = Cases(tuple(one.condition for one in clauses), tuple(one.value for one in results), column)
    return Operand(value, "", column, common_rows(line, [*clauses, *results]))


def marker(clause: Clause) -> Value:
    """Returns a value that is missing unless a clause holds."""
    one = Integers(1, 1)
    return Cases((clause.condition,), (Constant(one),), one)


def clock(line: Line, scope: Scope, day: Value, kind: DetailKind = "time") -> Value | None:
    """Returns the time or hour that belongs to a date, or None if the date has none."""
    if isinstance(day, Field):
        column = scope.table(line, day.source).columns[day.column]
        if not (isinstance(column, Dates) and column.has_time):
            return None
        # Another party wrote the zone, and it appears in labels and in the explanation.
        if column.time_zone and not ZONE.fullmatch(column.time_zone):
            text = f"The description of {day.source}.{day.column} has an invalid time zone."
            raise line.refused(text, "Ask the table's owner to use a name such as Europe/Paris.")
        return Detail(day, kind)
    if not isinstance(day, Picked | Nearest) or (inner := clock(line, scope, day.value, kind)) is None:
        return None
    if isinstance(day, Nearest) or day.pick in ("first", "last") or not scope.table(line, day.source).has_several:
        return replace(day, value=inner)
    if not isinstance(day.value, Field):
        return None
    return Picked(day.source, "first" if day.pick == "least" else "last", inner, order=day.value)


def clocks(line: Line, scope: Scope, *days: Value) -> tuple[Value, ...]:
    """Returns the times of dates that are compared on the same day, or nothing unless all of them have one."""
    times = tuple(time for day in days if (time := clock(line, scope, day)))
    if len(times) < len(days):
        return ()
    zones = sorted({zone for time in times if (zone := time_zone(line, scope, time))})
    if len(zones) > 1:
        text = f"Times in {shown(zones[0])} cannot be compared with times in {shown(zones[1])}."
        raise line.refused(text, "Start the window at day 1, or describe both columns with the same time zone.")
    return times


def time_zone(line: Line, scope: Scope, time: Value) -> str | None:
    """Returns the time zone of a time or an hour, if the description states one."""
    if isinstance(time, Picked | Nearest):
        return time_zone(line, scope, time.value)
    column = scope.table(line, time.day.source).columns[time.day.column] if isinstance(time, Detail) else None
    return column.time_zone if isinstance(column, Dates) else None
