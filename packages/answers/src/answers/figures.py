"""Numbers as answers write them in JSON, and the space that they can take."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

MEAN_DECIMALS = 2
"""Decimal places that a mean has beyond those of its values."""
MOST_MEAN_DECIMALS = 8
LARGEST_FRACTION = 10**15
"""From this number on, a float has no reliable decimal places."""
STRING_OR_TINY_NUMBER = re.compile(r'"(?:[^"\\]|\\.)*"|([0-9])(?:\.([0-9]+))?e-0([5-9])')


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
        return in_unit(min(max(rounding(scaled), self.least), self.most), self.decimals)


def mean_format(least: int, most: int, decimals: int, steps: int) -> NumberFormat:
    """Returns the range and the decimals of the means of a sum with these scaled bounds.

    Further decimals are added until they divide the range into at least `steps` parts.
    """
    extra = MEAN_DECIMALS
    while (most - least) * 10**extra < steps and decimals + extra < MOST_MEAN_DECIMALS:
        extra += 1
    factor = 10**extra
    return NumberFormat(least * factor, most * factor, decimals + extra)


def in_unit(scaled: int, decimals: int) -> int | float:
    """Converts a scaled integer to the column's unit, so that 652 with two decimals becomes 6.52."""
    scale: int = 10**decimals
    if decimals == 0 or abs(scaled) >= LARGEST_FRACTION * scale:
        return (scaled + scale // 2) // scale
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
    text = json.dumps(content, ensure_ascii=False, separators=(",", ":"))
    return (STRING_OR_TINY_NUMBER.sub(respelled, text) if "e-0" in text else text).encode()


def respelled(match: re.Match[str]) -> str:
    """Spells a number below 0.0001 as the sidecar does: Python's `2e-05` is `0.00002`, and its `2e-06` is `2e-6`."""
    first, rest, exponent = match.groups()
    if exponent is None:
        return match[0]
    return f"0.0000{first}{rest or ''}" if exponent == "5" else match[0].replace("e-0", "e-")
