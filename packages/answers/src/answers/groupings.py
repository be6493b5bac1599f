"""Bands of numbers, which follow from the descriptions of the tables."""

from __future__ import annotations

from dataclasses import dataclass

from .ranges import number_text, scaled_number
from .tables import Integers
from .words import Line, RefusedError

BY = "For example, write `by patients.ward`."


@dataclass(frozen=True)
class Layout:
    """Bands of equal width, in scaled numbers. The first band also contains all lower numbers."""

    start: int
    each: int
    top: int | None
    """The start of the last band, if that band contains all higher numbers."""
    ranges: tuple[tuple[int | None, int | None], ...]
    """The lowest and highest number in each band, or None at an open end."""


def layout_of(line: Line, column: Integers, most: int, *, is_total: bool) -> Layout:
    """Reads `each WIDTH`, then optionally `from START` and `to TOP`, up to the end of the line."""
    # People without rows have the total 0.
    least = min(column.least, 0) if is_total else column.least
    is_open_below = is_total and column.least < 0
    end = f" to {column.most // column.scale}" if is_total else ""
    width = nice_width(least // column.scale, column.most // column.scale)
    way_out = f"For example, write `{line.said()} each {width}{end}`."

    def number(what: str) -> int:
        return scaled_number(line, line.expect(what, way_out), column.decimals)

    if line.takes("each") is None:
        raise line.refused("To group by a numeric column, you must give a band width.", way_out)
    each = number("a band width")
    origin = number("the start of the first band") if line.takes("from") else None
    top = number("the start of the last band") if line.takes("to") else None
    line.end(way_out)
    if each < 1:
        raise line.refused(f"The band width must be at least {number_text(1, column.decimals)}.", way_out)
    if is_total and top is None:
        raise line.refused("A total has no known maximum, so you must specify where the last band starts.", way_out)
    if origin is not None and not is_total and origin > column.most:
        raise line.refused(f"The first band must start at {column.most // column.scale} or lower.", way_out)
    if origin is not None and (origin > least or is_open_below):
        is_open_below = True
        start = origin - each
    else:
        start = least - (least - (origin or 0)) % each
    lowest_top = max(start, start if origin is None else origin) + 1
    if top is not None and top < lowest_top:
        raise line.refused(
            f"The last band must start at {number_text(lowest_top, column.decimals)} or higher.", way_out
        )
    if top is not None and not is_total and top > column.most:
        top = None
    last = column.most + 1 if top is None else top
    count = -((start - last) // each) + (top is not None)
    if count > most:
        raise too_many(line, count, most, "Use wider bands.")
    ranges: list[tuple[int | None, int | None]] = [(one, min(one + each, last) - 1) for one in range(start, last, each)]
    ranges[0] = (None if is_open_below else least, ranges[0][1])
    return Layout(start, each, top, tuple(ranges if top is None else [*ranges, (top, None)]))


def label(least: int | None, most: int | None, decimals: int) -> str:
    """Returns the name of a band, which can be open at one end."""
    if most is None:
        return f"{number_text(least or 0, decimals)} or more"
    if least is None:
        return f"below {number_text(most + 1, decimals)}"
    first = number_text(least, decimals)
    return first if least == most else f"{first} to {number_text(most, decimals)}"


def nice_width(least: int, most: int) -> int:
    """Returns a round width for about ten bands."""
    width = 1
    while (most - least) // width >= 10:
        width *= 10
    return width


def too_many(line: Line, count: int, most: int, way_out: str) -> RefusedError:
    """Returns the error for groups that nobody could read."""
    return line.refused(f"This would produce {count} groups, but the limit is {most}.", way_out)
