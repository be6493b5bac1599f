"""Reads the conditions after `with`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..language import listed_ranges
from ..ranges import merged
from ..tables import LARGEST_MOST_ROWS, Dates, Texts
from ..words import shown
from .query import Condition, Days, Nearby, Overlap, Picked
from .scope import KEYWORDS
from .values import lowest, read_date, read_value, read_window, require

if TYPE_CHECKING:
    from ..plan import Pick
    from ..words import Line
    from .query import Field
    from .scope import Scope

WINDOW = "For example, write `with claims.kind drug` or `with sales 1 to 30 days after any ads`."
OVERLAP = "For example, write `with a.start to a.end overlaps any b.start to b.end`."


def read_condition(line: Line, scope: Scope) -> tuple[Condition, str | None]:
    """Reads the rest of a line. Returns the condition, and the source whose rows it tests unless it tests people."""
    first, *following = line.ahead(6)
    if first and (first not in KEYWORDS or following[0].isdigit()):
        is_table = "." not in first
        if is_table or isinstance(scope.field(line, first)[1], Dates):
            if "overlaps" in following:
                return read_overlap(line, scope)
            if is_table or "days" in following or "day" in following:
                return read_window_condition(line, scope)
    operand = read_value(line, scope)
    column = operand.column
    is_negated = read_not(line, column.choices if isinstance(column, Texts) else ())
    offset = lowest(column)
    ranges = [(least + offset, most + offset) for least, most in listed_ranges(line, operand.name, column)]
    return Condition(operand.value, merged(ranges), is_negated), operand.rows


def read_not(line: Line, choices: tuple[str, ...] = ()) -> bool:
    """Reads `not`, and refuses it if it could also be the first word of a choice."""
    if line.ahead(1) != ["not"] or line.has_parameter_among(choices):
        return False
    for choice in choices:
        words = choice.split()
        if words[0] == "not" and line.ahead(len(words) + 1) in ([*words, ""], [*words, "or"]):
            way_out = "Put the value in quotation marks, with or without `not` inside them."
            raise line.refused(f"{shown(choice)} could be a value or a negation.", way_out)
    line.next()
    return True


def read_window_condition(line: Line, scope: Scope) -> tuple[Condition, str]:
    """Reads `T A to B days after any S`, and its variants."""
    day, _ = read_date(line, scope, WINDOW)
    is_negated = read_not(line)
    least, most = read_window(line, WINDOW)
    if require(line, WINDOW, "after", "before") == "before":
        least, most = -most, -least
    which = require(line, WINDOW, "first", "last", "any")
    other, dates = read_date(line, scope, WINDOW)
    line.end(WINDOW)
    if which == "any":
        return Condition(Nearby(day, other, -most, -least), ((1, LARGEST_MOST_ROWS),), is_negated), day.source
    pick: Pick = "least" if which == "first" else "most"
    anchor = Picked(other.source, pick, other, dates.least.toordinal(), dates.most.toordinal())
    return Condition(Days(anchor, day), ((least, most),), is_negated), day.source


def read_overlap(line: Line, scope: Scope) -> tuple[Condition, str]:
    """Reads `T.START to T.END overlaps any S.START to S.END`."""
    start, end = read_period(line, scope)
    is_negated = read_not(line)
    require(line, OVERLAP, "overlaps")
    require(line, OVERLAP, "any")
    other_start, other_end = read_period(line, scope)
    line.end(OVERLAP)
    return Condition(Overlap(start, end, other_start, other_end), ((1, 1),), is_negated), start.source


def read_period(line: Line, scope: Scope) -> tuple[Field, Field]:
    """Reads the first and last day of a period, which can be one column."""
    start, _ = read_date(line, scope, OVERLAP)
    end = read_date(line, scope, OVERLAP)[0] if line.takes("to") else start
    if end.source != start.source:
        raise line.refused(f"The period starts in {start.source} but ends in {end.source}.", OVERLAP)
    return start, end
