"""The SQL that clamps a number, and finds its band or its range."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..ranges import merged

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..groupings import Layout

MOST_COMPARED_RANGES = 4
"""A condition with more ranges uses a binary search."""


def band_number(bands: Layout, value: str) -> str:
    """Returns the place of a number's band."""
    last = len(bands.ranges) - 1
    end = bands.start + bands.each * (last + 1) - 1 if bands.top is None else bands.top
    number = f"({between(value, bands.start, end)} - {bands.start}) // {bands.each}"
    if bands.top is None:
        return number
    return f"(CASE WHEN {value} >= {bands.top} THEN {last} ELSE {number} END)"


def is_among(value: str, ranges: Sequence[tuple[int, int]]) -> str:
    """Returns whether a number is in one of some ranges, or NULL if the number is NULL.

    A long chain of comparisons takes DuckDB quadratic time to plan, and would multiply the work for one person.
    """
    ranges = merged(ranges)
    if len(ranges) <= MOST_COMPARED_RANGES:
        return f"({' OR '.join(f'{value} BETWEEN {least} AND {most}' for least, most in ranges)})"
    edges = [edge for least, most in ranges for edge in (least, most + 1)]
    strides = [1 << power for power in reversed(range(len(edges).bit_length()))]
    # An index beyond the list gives NULL. A number is inside a range if it has passed an odd number of edges.
    is_passed = f"('{edges}'::HUGEINT[])[passed + stride] <= {value}"
    search = f"lambda passed, stride: CASE WHEN {is_passed} THEN passed + stride ELSE passed END"
    return f"(CASE WHEN {value} IS NOT NULL THEN list_reduce({strides}, {search}, 0) % 2 = 1 END)"


def between(value: str, least: int, most: int) -> str:
    """Returns a number within bounds, which must not be NULL."""
    return f"greatest({least}, least({most}, {value}))::BIGINT"
