"""Numbers, days and ranges in the lines of an analysis."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from .tables import MOST_INTEGER, Dates, Integers, day_of
from .words import Line, shown

NUMBER = re.compile(r"(-?[0-9]{1,16})(?:\.([0-9]{1,16}))?")


def whole_number(line: Line, text: str) -> int:
    """Returns the number that a word is."""
    if "." not in text and NUMBER.fullmatch(text) and abs(int(text)) <= MOST_INTEGER:
        return int(text)
    raise line.refused(f"{shown(text)} is not a whole number.", "Use only digits, as in 20000.")


def scaled_number(line: Line, text: str, decimals: int) -> int:
    """Returns a number in units of its last decimal, so that 6.5 with two decimals is 650."""
    if not decimals:
        return whole_number(line, text)
    match = NUMBER.fullmatch(text)
    if match is None:
        raise line.refused(f"{shown(text)} is not a number.", "Use only digits and a decimal point, as in 6.5.")
    fraction = (match[2] or "").rstrip("0")
    if len(fraction) > decimals:
        raise line.refused(f"{shown(text)} has more decimals than the column.", f"Use at most {decimals}.")
    number = int(match[1] + fraction.ljust(decimals, "0"))
    if abs(number) > MOST_INTEGER:
        largest = number_text(MOST_INTEGER, decimals)
        raise line.refused(f"{shown(text)} is too large.", f"Use a number within ±{largest}.")
    return number


def number_text(number: int, decimals: int) -> str:
    """Returns a scaled number in the column's unit, with all of its decimals."""
    whole, fraction = divmod(abs(number), 10**decimals)
    return f"{'-' if number < 0 else ''}{whole}.{fraction:0{decimals}}" if decimals else str(number)


def range_text(column: Dates | Integers) -> str:
    """Returns a column's range as its description states it."""
    if isinstance(column, Dates):
        return f"{column.least} to {column.most}"
    return f"{column.least // column.scale} to {column.most // column.scale}"


def range_of(
    line: Line, name: str, column: Dates | Integers, check: Callable[[int], None] | None = None
) -> tuple[int, int]:
    """Reads a value or a range, counted from the least value of the column. `check` sees both ends as written."""
    example = f"For example, write `{range_text(column)}`."
    least = distance(line, line.expect(f"a value for {name}", example), column)
    most = least
    if line.takes("to") is not None:
        most = distance(line, line.expect("an upper bound", example), column)
    if least > most:
        raise line.refused("The start of the range must not be greater than its end.", example)
    if check:
        check(least)
        check(most)
    if most < 0 or least > column.width:
        raise line.refused(f"{name} only has values from {range_text(column)}.", example)
    return max(least, 0), min(most, column.width)


def distance(line: Line, text: str, column: Dates | Integers) -> int:
    """Returns how far a value is above the least one of the column."""
    if isinstance(column, Integers):
        return scaled_number(line, text, column.decimals) - column.least
    day = day_of(text)
    if day is None:
        raise line.refused(f"{shown(text)} is not a valid date.", "Use the format 2025-01-31.")
    return (day - column.least).days


def merged(ranges: Iterable[tuple[int, int]]) -> tuple[tuple[int, int], ...]:
    """Sorts ranges, and merges those that touch."""
    result: list[tuple[int, int]] = []
    for least, most in sorted(ranges):
        if result and least <= result[-1][1] + 1:
            result[-1] = result[-1][0], max(result[-1][1], most)
        else:
            result.append((least, most))
    return tuple(result)
