"""Reads values: columns, counts and calculations, and the keywords that reduce them to one per person."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ..lines import MOST_DAYS
from ..ranges import NUMBER, scaled_number, whole_number
from ..sources import PICKS, checked_pick
from ..tables import DAY, MOST_DECIMALS, NAME, Dates, Integers, Texts, day_of
from ..words import shown
from .calculations import (
    argument,
    arithmetic,
    cases,
    clock,
    clocks,
    common_rows,
    dates_of,
    nested_clause,
    number_range,
    quotient,
    shifted,
)
from .labels import checked_text
from .operand import Operand
from .query import Age, Arithmetic, Constant, DatePart, Days, Field, Nearby, Nearest, Picked, RowCount
from .size import check_depth

if TYPE_CHECKING:
    from datetime import date

    from ..sources import Pick
    from ..tables import Column
    from ..words import Line
    from .query import Operator
    from .scope import Scope

VALUE = "For example, write `patients.age` or `total claims.amount`."
DAYS = "For example, write `days from first stays.day to deaths.day`."
AGE = "Add the column with the date or year of birth, as in `age at first stays.day born patients.born`."
NEARBY = "For example, write `count ads 1 to 30 days before sales`."
NEAREST = "For example, write `nearest ads.campaign 0 to 30 days before sales`."
IF = 'For example, write `if (patients.age below 18) then "child" else "adult"`.'
QUOTIENT = "Say how to round the quotient down, as in `total sales.price divided by count sales to 2 decimals`."
SHIFT = "Write `DATE plus 30 days` for a later date, or `days from DATE to DATE` for a difference."
PART_RANGES = {"quarter": Integers(1, 4), "month": Integers(1, 12), "weekday": Integers(1, 7), "hour": Integers(0, 23)}
PARTS = ("year", *PART_RANGES)


def read_value(line: Line, scope: Scope) -> Operand:
    """Reads a row value or a person value."""
    start = line.position
    left = read_product(line, scope)
    while word := line.keyword("plus", "minus"):
        operator: Operator = "plus" if word == "plus" else "minus"
        left, right = operands(line, scope, left, read_product(line, scope))
        if isinstance(left.column, Dates):
            require(line, SHIFT, "days", "day")
            left = named(line, start, shifted(line, operator, left, right))
        else:
            left = named(line, start, arithmetic(line, operator, left, right))
    return left


def read_product(line: Line, scope: Scope) -> Operand:
    """Reads operands with `times` or `divided by` between them."""
    start = line.position
    left = read_operand(line, scope)
    while word := line.keyword("times", "divided"):
        if word == "divided":
            require(line, QUOTIENT, "by")
        left, right = operands(line, scope, left, read_operand(line, scope))
        if word == "times":
            left = named(line, start, arithmetic(line, "times", left, right))
            continue
        require(line, QUOTIENT, "to")
        decimals = int(require(line, QUOTIENT, *map(str, range(MOST_DECIMALS + 1))))
        require(line, QUOTIENT, "decimals", "decimal")
        left = named(line, start, quotient(line, left, right, decimals))
    return left


def operands(line: Line, scope: Scope, left: Operand, right: Operand) -> tuple[Operand, Operand]:
    """Prepares both sides of an operator. Refuses `total A times B`, which reads like the total of a product."""
    pick, _, rest = left.name.partition(" ")
    if pick in PICKS and isinstance(left.value, Picked) and left.value.source == right.rows:
        way_out = f"Add parentheses: `{pick} ({rest} … {right.name})`, or `({left.name}) … {right.name}`."
        raise line.refused(f"It is unclear whether `{pick}` also applies to {right.name}.", way_out)
    return argument(line, scope, left), argument(line, scope, right)


def named(line: Line, start: int, operand: Operand) -> Operand:
    """Completes a value whose words began at the position `start`."""
    check_depth(line, operand.value)
    return replace(operand, name=line.said(start))


def read_operand(line: Line, scope: Scope) -> Operand:
    """Reads a value up to the next operator, including a keyword such as `first`."""
    start = line.position
    before = line.said() if line.ahead(1)[0] in PICKS else ""
    pick = read_pick(line)
    inner = line.position
    first, second = line.ahead(2)
    with scope.size.nested(line):
        if (first, second) == ("days", "from"):
            operand = read_days(line, scope)
        elif (first, second) == ("age", "at") and not has_edges(line, scope):
            operand = read_age(line, scope)
        elif first == "count":
            operand = read_count(line, scope)
        else:
            operand = read_extension(line, scope) or read_column(line, scope, VALUE)
    operand = named(line, inner, operand)
    return named(line, start, picked(line, scope, operand, pick, before)) if pick else operand


def has_edges(line: Line, scope: Scope) -> bool:
    """Returns whether the line continues like `age at 18 65`, where `age` is a `let` name."""
    name, _, edge = line.ahead(3)
    return name in scope.names and NUMBER.fullmatch(edge) is not None


def starts_value(line: Line, scope: Scope, skipped: int = 0) -> bool:
    """Returns whether a value other than a constant follows, after some words."""
    first, second = line.ahead(skipped + 2)[skipped:]
    source, _, column = first.partition(".")
    return (
        first in ("(", "if", "count", "nearest", *PICKS, *scope.names)
        or (first, second) in (("days", "from"), ("age", "at"), *((part, "of") for part in PARTS))
        or bool(NAME.fullmatch(source) and NAME.fullmatch(column))
    )


def starts_dated_source(line: Line, scope: Scope, skipped: int = 0) -> bool:
    """Returns whether a source follows after some words, and stands for its date in a window or a period."""
    first, *following = line.ahead(skipped + 4)[skipped:]
    second, third, *_ = following[following[0] == "not" :]
    is_window = second.isdigit() and third in ("to", "days", "day")
    return scope.can_be_source(first) and (is_window or second in ("to", "overlaps"))


def read_extension(line: Line, scope: Scope) -> Operand | None:
    """Reads a value that only `people_3` has, if one follows."""
    first, second = line.ahead(2)
    if line.keyword("("):
        operand = read_value(line, scope)
        close(line)
        return operand
    if line.keyword("if"):
        return read_cases(line, scope)
    if first in PARTS and second == "of":
        return read_part(line, scope)
    if line.takes("nearest"):
        return read_nearest(line, scope)
    if line.takes(*scope.names):
        return scope.named_value(line, first)
    return read_constant(line)


def close(line: Line) -> None:
    """Reads a closing parenthesis."""
    if line.keyword(")") is None:
        way_out = "Close each parenthesis. Put text that contains a parenthesis in quotation marks."
        raise line.refused(f"Expected `)` after {shown(line.said(line.position - 1))}.", way_out)


def read_constant(line: Line) -> Operand | None:
    """Reads a number, a date or a quoted text, if one follows."""
    word = line.peek()
    column: Column
    if word.is_quoted:
        column = Texts((checked_text(line, word.text),))
    elif match := NUMBER.fullmatch(word.text):
        decimals = len(match[2] or "")
        column = number_range(line, [scaled_number(line, word.text, decimals)], decimals)
    elif day := day_of(word.text):
        column = Dates(day, day)
    elif DAY.fullmatch(word.text):
        raise line.refused(f"{shown(word.text)} is not a valid date.", "Use the format 2025-01-31.")
    else:
        return None
    line.next()
    return Operand(Constant(column), "", column)


def read_cases(line: Line, scope: Scope) -> Operand:
    """Reads the words after `if`."""
    clauses = []
    results = []
    while True:
        clauses.append(nested_clause(line, scope, scope.read_clause(line, scope)))
        if line.keyword("then") is None:
            raise line.refused("Expected `then` after the condition.", IF)
        if line.keyword("if"):
            raise line.refused("An `if` directly after `then` is ambiguous.", "Put the inner `if` in parentheses.")
        results.append(read_value(line, scope))
        if line.keyword("else") is None:
            break
        if line.keyword("if") is None:
            results.append(read_value(line, scope))
            break
    return cases(line, scope, clauses, [argument(line, scope, result) for result in results])


def read_part(line: Line, scope: Scope) -> Operand:
    """Reads `year of DATE` and the like."""
    part = require(line, "", *PARTS)
    line.next()
    way_out = f"For example, write `{part} of first sales.day`."
    day = read_argument(line, scope)
    dates = dates_of(line, day, way_out)
    value = clock(line, scope, day.value, "hour") if part == "hour" else DatePart(part, day.value)
    if value is None:
        raise line.refused(f"{day.name} has no time of day.", 'Use a column that is described with "time": true.')
    return Operand(value, "", PART_RANGES.get(part) or Integers(dates.least.year, dates.most.year), day.rows)


def read_nearest(line: Line, scope: Scope) -> Operand:
    """Reads the words after `nearest`."""
    operand = read_operand(line, scope)
    if operand.rows is None:
        raise line.refused(f"A person has only one value of {operand.name}, so `nearest` does not apply.", NEAREST)
    way_out = f"Write `nearest {operand.name} dated {operand.rows}.COLUMN …`."
    other = Field(operand.rows, scope.table(line, operand.rows).when or "")
    if line.takes("dated"):
        other, _ = read_date(line, scope, way_out)
        if other.source != operand.rows:
            raise line.refused(f"The date must be a column of {operand.rows}.", way_out)
    elif not other.column or (isinstance(operand.column, Dates) and operand.value != other):
        raise line.refused(f"It is unclear which date of {operand.rows} must be in the window.", way_out)
    least, most = read_window(line, NEAREST)
    direction = read_direction(line, NEAREST)
    day, _ = read_date(line, scope, NEAREST)
    if least == 0:
        clocks(line, scope, day, other)
    return Operand(Nearest(day, other, least, most, direction, operand.value), "", operand.column, day.source)


def read_direction(line: Line, way_out: str) -> int:
    """Reads `after` as 1, or `before` as -1."""
    return 1 if require(line, way_out, "before", "after") == "after" else -1


def nearby(line: Line, scope: Scope, days: tuple[Field, Field], window: tuple[int, int], direction: int) -> Nearby:
    """Returns the number of rows whose date, the second of `days`, is in a window before or after the first."""
    least, most = sorted(direction * end for end in window)
    is_timed = window[0] == 0 and clocks(line, scope, *days)
    return Nearby(*days, least, most, direction if is_timed else 0)


def read_person_value(line: Line, scope: Scope) -> Operand:
    """Reads a value of which a person has at most one."""
    before = line.said()
    operand = read_value(line, scope)
    if operand.rows and isinstance(operand.value, Arithmetic) and " " in operand.name:
        # The refusal proposes a keyword, which must apply to the whole calculation.
        operand = replace(operand, name=f"({operand.name})")
    return picked(line, scope, operand, None, before) if operand.rows else operand


def read_row_value(line: Line, scope: Scope) -> tuple[Operand, str]:
    """Reads the value after `each`, and returns it with its source."""
    before = line.said().removesuffix(" each")
    operand = read_value(line, scope)
    if operand.rows is None or not scope.table(line, operand.rows).has_several:
        text = f"A person has only one value of {operand.name}, so `each` does not apply."
        raise line.refused(text, f"Write `{before} {operand.name}`, without `up to`.")
    return operand, operand.rows


def read_pick(line: Line) -> Pick | None:
    """Reads a keyword such as `first`, without expanding a parameter that does not start with one."""
    return next((pick for pick in PICKS if line.ahead(1) == [pick] and line.takes(pick)), None)


def picked(line: Line, scope: Scope, operand: Operand, pick: Pick | None, before: str) -> Operand:
    """Reduces a row value to a person value. `before` is the part of the line before the keyword."""
    if operand.rows is None:
        text = f"A person has only one value of {operand.name}, so `{pick}` does not apply."
        raise line.refused(text, f"Remove `{pick}`.")
    table = scope.table(line, operand.rows)
    column = operand.column
    pick = checked_pick(line, before, pick, operand.name, table=table, column=column)
    order = Field(operand.rows, table.day) if table.day and pick in ("first", "last") else None
    value = Picked(operand.rows, pick, operand.value, order)
    if pick != "total" or not isinstance(column, Integers):
        return Operand(value, operand.name, column)
    possible = replace(column, least=min(column.least, 0) * table.most_rows, most=max(column.most, 0) * table.most_rows)
    return Operand(value, operand.name, possible, typical=column)


def read_column(line: Line, scope: Scope, way_out: str) -> Operand:
    """Reads `TABLE.COLUMN`."""
    word = line.expect("a column", way_out)
    field, column = scope.field(line, word)
    return Operand(field, word, column, field.source)


def read_date(line: Line, scope: Scope, way_out: str) -> tuple[Field, Dates]:
    """Reads a date column, or a source that stands for its usual date column."""
    word = line.expect("a table or date column", way_out)
    if "." not in word:
        when = scope.table(line, word).when
        if when is None:
            text = f"The description of {word} does not specify a date column to order each person's rows by."
            raise line.refused(text, f"Specify the date column, as in `{word}.COLUMN`.")
        word = f"{word}.{when}"
    field, column = scope.field(line, word)
    if not isinstance(column, Dates):
        raise line.refused(f"{word} is not a date column.", way_out)
    return field, column


def read_window(line: Line, way_out: str) -> tuple[int, int]:
    """Reads `A to B days`."""
    least = whole_number(line, line.expect("a number of days", way_out))
    require(line, way_out, "to")
    most = whole_number(line, line.expect("a number of days", way_out))
    require(line, way_out, "days", "day")
    if not 0 <= least <= most <= MOST_DAYS:
        text = f"The window of {least} to {most} days is out of range."
        raise line.refused(text, f"Use numbers from 0 to {MOST_DAYS}, with the smaller number first.")
    return least, most


def require(line: Line, way_out: str, *words: str) -> str:
    """Reads a word that must be one of `words`."""
    word = line.takes(*words)
    if word is None:
        expected = " or ".join(f"`{word}`" for word in words)
        raise line.refused(f"Expected {expected} after `{line.said(line.position - 1)}`.", way_out)
    return word


def read_count(line: Line, scope: Scope) -> Operand:
    """Reads `count T`, `count distinct VALUE` or `count S A to B days before T`."""
    line.next()
    first, _, link, _, unit = line.ahead(5)
    if first == "distinct" and (starts_value(line, scope, 1) or first not in scope.sources):
        line.next()
        return read_distinct(line, scope)
    if unit not in ("days", "day") or link != "to":
        source = scope.source(line, "For example, write `count claims`.")
        possible = Integers(0, scope.most_rows(line, source))
        return Operand(RowCount(source), "", possible, typical=Integers(0, 9))
    other, _ = read_date(line, scope, NEARBY)
    window = read_window(line, NEARBY)
    direction = read_direction(line, NEARBY)
    day, _ = read_date(line, scope, NEARBY)
    possible = Integers(0, scope.table(line, other.source).most_rows)
    return Operand(nearby(line, scope, (day, other), window, direction), "", possible, day.source)


def read_distinct(line: Line, scope: Scope) -> Operand:
    """Reads the value after `count distinct`."""
    operand = read_operand(line, scope)
    if operand.rows is None or not scope.table(line, operand.rows).has_several:
        text = f"A person has only one value of {operand.name}, and `count distinct` counts within one person."
        raise line.refused(text, f"To see which values occur, write `by {operand.name}`.")
    most = min(scope.table(line, operand.rows).most_rows, operand.column.width + 1)
    return Operand(Picked(operand.rows, "distinct", operand.value), "", Integers(0, most))


def read_days(line: Line, scope: Scope) -> Operand:
    """Reads `days from DATE to DATE`."""
    line.next()
    line.next()
    start = read_argument(line, scope)
    require(line, DAYS, "to")
    end = read_argument(line, scope)
    starts = dates_of(line, start, DAYS)
    ends = dates_of(line, end, DAYS)
    possible = Integers((ends.least - starts.most).days, (ends.most - starts.least).days)
    return Operand(Days(start.value, end.value), "", possible, common_rows(line, (start, end)))


def read_age(line: Line, scope: Scope) -> Operand:
    """Reads `age at DATE born BIRTH`."""
    line.next()
    line.next()
    day = read_argument(line, scope)
    require(line, AGE, "born")
    born = read_argument(line, scope)
    days = dates_of(line, day, AGE)
    births = born.column
    if isinstance(births, Dates):
        least = years_between(births.most, days.least)
        most = years_between(births.least, days.most)
    elif isinstance(births, Integers) and not births.decimals and born.typical is None:
        least = days.least.year - births.most
        most = days.most.year - births.least
    else:
        raise line.refused(f"{born.name} is neither a date nor a year.", AGE)
    value = Age(day.value, born.value, is_year=isinstance(births, Integers))
    return Operand(value, "", Integers(max(least, 0), max(most, 0)), common_rows(line, (day, born)))


def read_argument(line: Line, scope: Scope) -> Operand:
    """Reads an argument of a date calculation. The result is a row value only if a person can have several."""
    return argument(line, scope, read_operand(line, scope))


def years_between(born: date, day: date) -> int:
    """Returns the completed years from one date to another."""
    return day.year - born.year - ((day.month, day.day) < (born.month, born.day))
