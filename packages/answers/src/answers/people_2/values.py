"""Reads values: columns, row counts, date differences and ages, and the keywords that reduce them to one per person."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from ..language import MOST_DAYS
from ..ranges import whole_number
from ..sources import PICKS, checked_pick
from ..tables import Dates, Integers
from .query import Age, Days, Field, Nearby, Picked, RowCount

if TYPE_CHECKING:
    from datetime import date

    from ..plan import Pick
    from ..tables import Column
    from ..words import Line
    from .query import Value
    from .scope import Scope

VALUE = "For example, write `patients.age` or `total claims.amount`."
DAYS = "For example, write `days from first stays.day to deaths.day`."
AGE = "Add the column with the date or year of birth, as in `age at first stays.day born patients.born`."
NEARBY = "For example, write `count ads 1 to 30 days before sales`."


@dataclass(frozen=True)
class Operand:
    """A value as a line has written it."""

    value: Value
    name: str
    column: Column
    """The type, and the range of all possible values."""
    rows: str | None = None
    """The source, if this is a row value."""
    typical: Integers | None = None
    """For a total or a count, a range on which to base bands, since the range of possible values is far too wide."""


def read_value(line: Line, scope: Scope) -> Operand:
    """Reads a row value or a person value."""
    start = line.position
    before = line.said()
    pick = read_pick(line)
    inner = line.position
    first, second = line.ahead(2)
    if (first, second) == ("days", "from"):
        operand = read_days(line, scope)
    elif (first, second) == ("age", "at"):
        operand = read_age(line, scope)
    elif first == "count":
        operand = read_count(line, scope)
    else:
        operand = read_column(line, scope, VALUE)
    operand = replace(operand, name=line.said(inner))
    return replace(picked(line, scope, operand, pick, before), name=line.said(start)) if pick else operand


def read_person_value(line: Line, scope: Scope) -> Operand:
    """Reads a value of which a person has at most one."""
    before = line.said()
    operand = read_value(line, scope)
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
    least = lowest(column)
    value = Picked(operand.rows, pick, operand.value, least, least + column.width)
    if pick != "total" or not isinstance(column, Integers):
        return Operand(value, operand.name, column)
    possible = replace(column, least=min(column.least, 0) * table.most_rows, most=max(column.most, 0) * table.most_rows)
    return Operand(value, operand.name, possible, typical=column)


def lowest(column: Column) -> int:
    """Returns the integer that represents the lowest value of a column."""
    if isinstance(column, Dates):
        return column.least.toordinal()
    return column.least if isinstance(column, Integers) else 0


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
    """Reads `count T`, or `count S A to B days before T`."""
    line.next()
    if line.ahead(5)[4] not in ("days", "day"):
        source = scope.source(line, "For example, write `count claims`.")
        possible = Integers(0, scope.table(line, source).most_rows)
        return Operand(RowCount(source), "", possible, typical=Integers(0, 9))
    other, _ = read_date(line, scope, NEARBY)
    least, most = read_window(line, NEARBY)
    if require(line, NEARBY, "before", "after") == "before":
        least, most = -most, -least
    day, _ = read_date(line, scope, NEARBY)
    possible = Integers(0, scope.table(line, other.source).most_rows)
    return Operand(Nearby(day, other, least, most), "", possible, day.source)


def read_days(line: Line, scope: Scope) -> Operand:
    """Reads `days from DATE to DATE`."""
    line.next()
    line.next()
    start = read_argument(line, scope, DAYS)
    require(line, DAYS, "to")
    end = read_argument(line, scope, DAYS)
    starts = dates_of(line, start, DAYS)
    ends = dates_of(line, end, DAYS)
    possible = Integers((ends.least - starts.most).days, (ends.most - starts.least).days)
    return Operand(Days(start.value, end.value), "", possible, common_rows(line, start, end))


def read_age(line: Line, scope: Scope) -> Operand:
    """Reads `age at DATE born BIRTH`."""
    line.next()
    line.next()
    day = read_argument(line, scope, AGE)
    require(line, AGE, "born")
    born = read_argument(line, scope, AGE)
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
    return Operand(value, "", Integers(max(least, 0), max(most, 0)), common_rows(line, day, born))


def read_argument(line: Line, scope: Scope, way_out: str) -> Operand:
    """Reads a column in a date calculation. The result is a row value only if a person can have several."""
    before = line.said()
    pick = read_pick(line)
    operand = read_column(line, scope, way_out)
    if pick is None and scope.table(line, operand.rows or "").has_several:
        return operand
    return picked(line, scope, operand, pick, before)


def dates_of(line: Line, operand: Operand, way_out: str) -> Dates:
    """Returns the range of a value that must be a date."""
    if not isinstance(operand.column, Dates):
        raise line.refused(f"{operand.name} is not a date column.", way_out)
    return operand.column


def common_rows(line: Line, one: Operand, other: Operand) -> str | None:
    """Returns the source whose rows two values belong to. Pairing the rows of two sources would take quadratic time."""
    if one.rows and other.rows and one.rows != other.rows:
        text = f"A person can have several rows in both {one.rows} and {other.rows}, so they cannot be paired."
        raise line.refused(text, f"Choose one value on either side, as in `least {one.name}`.")
    return one.rows or other.rows


def years_between(born: date, day: date) -> int:
    """Returns the completed years from one date to another."""
    return day.year - born.year - ((day.month, day.day) < (born.month, born.day))
