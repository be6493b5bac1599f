"""Numbers as answers write them in JSON, and the space that they can take."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

MEAN_DECIMALS = 2
"""Decimal places that a mean has beyond those of its values."""
PLAIN_DECIMALS = 4
"""Python writes smaller fractions than 0.0001 with an exponent."""
LARGEST_FRACTION = 10**15
"""From this number on, a float has no reliable decimal places."""


@dataclass(frozen=True)
class NumberFormat:
    """The scaled range to which a figure is clamped, which bounds the length of its text."""

    least: int
    most: int
    decimals: int = 0

    @property
    def width(self) -> int:
        """The most characters that a figure can have."""
        digits = len(str(max(-self.least, self.most) // 10**self.decimals))
        return (self.least < 0) + digits + (self.decimals and self.decimals + 1)

    def figure(self, scaled: float, rounding: Callable[[float], int] = round) -> int | float:
        """Returns a scaled number within the range, in the column's unit."""
        return in_unit(min(max(rounding(scaled), self.least), self.most), self.decimals, rounding)


def in_unit(scaled: int, decimals: int, rounding: Callable[[float], int] = round) -> int | float:
    """Converts a scaled integer to the column's unit, so that 652 with two decimals becomes 6.52.

    The result never has an exponent. The sidecar would spell one differently, which would change the answer's length.
    """
    scale: int = 10**decimals
    if decimals == 0 or abs(scaled) >= LARGEST_FRACTION * scale:
        return (scaled + scale // 2) // scale
    if abs(scaled) * 10**PLAIN_DECIMALS < scale:
        return rounding(scaled * 10**PLAIN_DECIMALS / scale) / int(10**PLAIN_DECIMALS)
    return scaled / scale


def bounds_of(least: int, most: int, decimals: int) -> dict[str, int | float]:
    """Returns a scaled range as answers write it."""
    return {"least": in_unit(least, decimals), "most": in_unit(most, decimals)}


def rounded_up(number: int) -> int:
    """Rounds a margin up to two significant digits."""
    digits = int("1" + "0" * (len(str(number)) - 2))
    return -(-number // digits) * digits


def encoded(content: Any) -> bytes:
    """Returns an answer, or a part of one, as the sidecar writes it."""
    return json.dumps(content, ensure_ascii=False, separators=(",", ":")).encode()
