"""Reads the conditions after `with`."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, get_args

from ..tables import LARGEST_MOST_ROWS, Dates, Texts
from ..words import shown
from .calculations import argument, clocks, common_rows, dates_of, nested_clause, unified
from .caps import check_sides
from .lists import choice_length, read_list, read_not
from .operand import Clause, Operand
from .query import (
    HOLDS,
    Aggregate,
    Comparator,
    Comparison,
    Compound,
    Condition,
    Days,
    Detail,
    Field,
    Meeting,
    Missing,
    Nearest,
    Overlap,
    Picked,
    is_always_known,
    parts_of,
)
from .values import (
    close,
    nearby,
    read_date,
    read_direction,
    read_value,
    read_window,
    require,
    starts_dated_source,
    starts_value,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..sources import Pick
    from ..words import Line
    from .query import Value
    from .scope import Scope

COMPARATORS: tuple[Comparator, ...] = get_args(Comparator)
WINDOW = "For example, write `with claims.kind drug` or `with sales 1 to 30 days after any ads`."
OVERLAP = "For example, write `with a.start to a.end overlaps any b.start to b.end`."


def read_condition(line: Line, scope: Scope) -> Clause:
    """Reads the rest of a line."""
    clause = read_clause(line, scope)
    line.end("Separate values with `or`, and use `to` for a range. Put a further condition on its own line.")
    return clause


def read_clause(line: Line, scope: Scope) -> Clause:
    """Reads conditions with `and` or `or` between them."""
    clauses = []
    links = set()
    while True:
        if line.ahead(1) == ["not"]:
            way_out = "Put `not` after the value, as in `claims.kind not drug`, or write `is missing`."
            raise line.refused("`not` cannot negate a whole condition.", way_out)
        if opens_condition(line):
            with scope.size.nested(line):
                line.next()
                clauses.append(read_clause(line, scope))
                close(line)
        else:
            clauses.append(read_test(line, scope))
        link = line.keyword("and", "or")
        if link is None:
            break
        links.add(link)
    if len(links) > 1:
        raise line.refused("Mixing `and` with `or` is ambiguous.", "Add parentheses, as in `((A) or (B)) and (C)`.")
    return compound(line, scope, clauses, needs_all="and" in links)


def compound(line: Line, scope: Scope, clauses: Sequence[Clause], *, needs_all: bool) -> Clause:
    """Joins conditions."""
    if len(clauses) == 1:
        return clauses[0]
    clauses = [nested_clause(line, scope, clause) for clause in clauses]
    value = Compound(needs_all, tuple(clause.condition for clause in clauses))
    return Clause(Condition(value, HOLDS), common_rows(line, clauses))


def opens_condition(line: Line) -> bool:
    """Returns whether a condition in parentheses follows. A value in parentheses is followed by its test."""
    if not line.peek().is_keyword("("):
        return False
    depth = 1
    for word in islice(line.remaining(), 1, None):
        if not depth:
            return word.is_keyword(")", "and", "or", "then")
        depth += word.is_keyword("(") - word.is_keyword(")")
    return True


def read_test(line: Line, scope: Scope) -> Clause:
    """Reads a single condition."""
    is_table = starts_dated_source(line, scope)
    if is_table:
        scope.size.add(line)
        day, dates = read_date(line, scope, WINDOW)
        operand = Operand(day, day.source, dates, day.source)
    else:
        operand = read_value(line, scope)
    if isinstance(operand.column, Dates):
        following = line.ahead(5)
        first, link, _, unit, *_ = following[following[0] == "not" :]
        if first in ("to", "overlaps"):
            return read_overlap(line, scope, operand)
        if is_table or (link == "to" and unit in ("days", "day")) or link in ("days", "day"):
            return read_window_condition(line, scope, operand)
    choices = operand.column.choices if isinstance(operand.column, Texts) else ()
    if clause := read_missing(line, scope, operand, choices):
        return clause
    is_negated = read_not(line, choices)
    if comparator := read_comparator(line, scope, choices):
        return compared(line, scope, comparator, (operand, read_value(line, scope)), is_negated=is_negated)
    return Clause(Condition(operand.value, read_list(line, scope, operand), is_negated), operand.rows)


def read_missing(line: Line, scope: Scope, operand: Operand, choices: tuple[str, ...]) -> Clause | None:
    """Reads `is missing` or `is not missing`, if one of them follows."""
    words = line.ahead(3 if line.ahead(2) == ["is", "not"] else 2)
    if (words[0], words[-1]) != ("is", "missing") or line.has_parameter_among(choices):
        return None
    if choice_length(line, choices):
        text = f"`{' '.join(words)}` could be a value of {operand.name}, or a test for a missing value."
        raise line.refused(text, "Put the value in quotation marks.")
    if isinstance(operand.value, Aggregate) and is_always_known(operand.value):
        text = f"{shown(operand.name)} is never missing, because it is 0 for a person without rows."
        raise line.refused(text, f"To find these people, write `count {operand.value.source} 0`.")
    for _ in words:
        line.next()
    operand = argument(line, scope, operand)
    value = Missing(operand.value, None if "not" in words else dropped_end(line, scope, operand.value))
    return Clause(Condition(value, HOLDS, "not" in words), operand.rows)


def dropped_end(line: Line, scope: Scope, end: Value) -> Value | None:
    """Returns whether a date was dropped, or None unless it is from one row of a column with open ends."""
    if isinstance(end, Field):
        column = scope.table(line, end.source).columns[end.column]
        return Detail(end, "dropped") if isinstance(column, Dates) and not column.hides_dropped else None
    if not isinstance(end, Picked | Nearest) or (inner := dropped_end(line, scope, end.value)) is None:
        return None
    is_one_row = isinstance(end, Nearest) or end.order or not scope.table(line, end.source).has_several
    return replace(end, value=inner) if is_one_row else None


def read_comparator(line: Line, scope: Scope, choices: tuple[str, ...]) -> Comparator | None:
    """Reads a word such as `below`, if it compares with another value instead of starting a range or a choice."""
    if line.has_parameter_among(choices) or choice_length(line, choices):
        return None
    for comparator in COMPARATORS:
        words = comparator.split()
        *found, _, operator = line.ahead(len(words) + 2)
        is_value = comparator == "equals" or operator in ("plus", "minus", "times", "divided")
        if found == words and (is_value or starts_value(line, scope, len(words))):
            for _ in words:
                line.next()
            return comparator
    return None


def compared(
    line: Line, scope: Scope, comparator: Comparator, sides: tuple[Operand, Operand], *, is_negated: bool = False
) -> Clause:
    """Compares two values."""
    (left, right), column = unified(line, scope, [argument(line, scope, side) for side in sides])
    if isinstance(column, Texts):
        if comparator != "equals":
            raise line.refused(f"`{comparator}` does not apply to text.", "Use `equals`, or list the values.")
        if len(column.choices) == sum(side.column.width + 1 for side in sides):
            text = f"{shown(left.name)} and {shown(right.name)} have no value in common."
            raise line.refused(text, "Check the spelling against the table descriptions.")
    check_sides(line, comparator, *sides)
    value = Comparison(comparator, left.value, right.value)
    return Clause(Condition(value, HOLDS, is_negated), common_rows(line, (left, right)))


def read_window_condition(line: Line, scope: Scope, day: Operand) -> Clause:
    """Reads `A to B days after any S`, and its variants."""
    is_negated = read_not(line)
    window = read_window(line, WINDOW)
    direction = read_direction(line, WINDOW)
    anchor: Value
    rows = day.rows
    [word] = line.ahead(1)
    if word not in ("first", "last", "any") and not scope.can_be_source(word):
        day, start = argument(line, scope, day), argument(line, scope, read_value(line, scope))
        dates_of(line, start, WINDOW)
        anchor, rows = start.value, common_rows(line, (day, start))
    else:
        which = require(line, WINDOW, "first", "last", "any")
        other, _ = read_date(line, scope, WINDOW)
        if which == "any":
            count = nearby(line, scope, (column_of(line, day), other), window, -direction)
            return Clause(Condition(count, ((1, LARGEST_MOST_ROWS),), is_negated), rows)
        pick: Pick = "least" if which == "first" else "most"
        anchor = Picked(other.source, pick, other)
    times = clocks(line, scope, anchor, day.value) if window[0] == 0 else ()
    days = Days(anchor, day.value, times, direction) if times else Days(anchor, day.value)
    least, most = sorted(direction * end for end in window)
    return Clause(Condition(days, ((least, most),), is_negated), rows)


def column_of(line: Line, day: Operand) -> Field:
    """Returns a date that must be a column."""
    if not isinstance(day.value, Field):
        way_out = "Define a subset of the other table, as in `near is ads with ads 0 to 30 days before DATE`"
        text = f"{shown(day.name)} is not a column, so it cannot be compared with each row of a table."
        raise line.refused(text, f"{way_out} or `… with a.start to a.end overlaps DATE`, and count its rows.")
    return day.value


def read_overlap(line: Line, scope: Scope, day: Operand) -> Clause:
    """Reads `to T.END overlaps any S.START to S.END`, and its variants."""
    start = column_of(line, day)
    end = read_end(line, scope, start)
    is_negated = read_not(line)
    require(line, OVERLAP, "overlaps")
    if line.ahead(1) != ["any"]:
        return read_single_overlap(line, scope, (start, end), is_negated=is_negated)
    require(line, OVERLAP, "any")
    other, _ = read_date(line, scope, OVERLAP)
    return Clause(Condition(Overlap(start, end, other, read_end(line, scope, other)), HOLDS, is_negated), start.source)


def read_single_overlap(line: Line, scope: Scope, period: tuple[Field, Field], *, is_negated: bool) -> Clause:
    """Reads `DATE` or `DATE to DATE` after `overlaps`."""
    columns = scope.table(line, period[0].source).columns
    own = [Operand(day, f"{day.source}.{day.column}", columns[day.column], day.source) for day in period]
    first = read_value(line, scope)
    last = read_value(line, scope) if line.takes("to") else first
    if dates_of(line, first, OVERLAP).least > dates_of(line, last, OVERLAP).most:
        raise line.refused("The period must not start after its end.", "Put the earlier date first.")
    sides = [argument(line, scope, side) for side in (*own, first, last)]
    start, end, other_start, other_end = (side.value for side in sides)
    value = Meeting(
        start, period_end(line, scope, start, end), other_start, period_end(line, scope, other_start, other_end)
    )
    # A single date is both ends of its period.
    scope.size.add(line, sum(1 for _ in parts_of(value)))
    return Clause(Condition(value, HOLDS, is_negated), common_rows(line, sides))


def period_end(line: Line, scope: Scope, start: Value, end: Value) -> Value:
    """Returns the last day of a period, which is later than all dates if it comes from an empty cell."""
    if start == end:
        return end
    if isinstance(end, Picked | Nearest):
        return replace(end, value=period_end(line, scope, start, end.value))
    if isinstance(end, Field):
        scope.note_end(line, end)
        return Detail(end, "end")
    parts = set(parts_of(end)) - set(parts_of(start))
    days = [part for part in parts if isinstance(part, Field)]
    columns = [scope.table(line, day.source).columns[day.column] for day in days]
    can_be_open = any(isinstance(column, Dates) and not column.hides_dropped for column in columns)
    if can_be_open and not any(isinstance(part, Missing) for part in parts):
        text = "A calculated end would be missing for a period that is still open."
        raise line.refused(text, "Say when such a period ends: `(if (END is missing) then DATE else …)`.")
    return end


def read_end(line: Line, scope: Scope, start: Field) -> Field:
    """Reads the last day of a period, unless the period is one column."""
    end = read_date(line, scope, OVERLAP)[0] if line.takes("to") else start
    if end.source != start.source:
        raise line.refused(f"The period starts in {start.source} but ends in {end.source}.", OVERLAP)
    if end != start:
        scope.note_end(line, end)
    return end
