"""Divides the text of an analysis into lines, within the limits on its size."""

from __future__ import annotations

from collections.abc import Container, Mapping

from .words import PLACE, Line, RefusedError

MOST_TEXT_BYTES = 256 << 10
MOST_PARAMETER_USES = 256
"""Occurrences of `$name` in a text. Each is replaced by a value, so their number multiplies the work."""
MOST_LINES = 128
MOST_DAYS = 36_600
"""Most days between two steps: a hundred years."""

FIRST = "Start with a line such as `people in patients`."
SPLIT = "Split it into separate analyses."


def lines_of(text: str, parameters: Mapping[str, object]) -> list[Line]:
    """Divides an analysis into its non-empty lines."""
    check_size(text, parameters)
    lines = [Line.of(number, line, parameters) for number, line in enumerate(text.splitlines(), 1) if line.strip()]
    if not lines:
        raise RefusedError(1, "The analysis is empty.", FIRST)
    if len(lines) > MOST_LINES:
        raise lines[MOST_LINES].refused(f"The analysis has more than {MOST_LINES} lines.", "Remove some lines.")
    return lines


def check_size(text: str, parameters: Container[str]) -> None:
    """Raises `RefusedError` for a text that is too large. The web UI and `cgs` apply the same limits."""
    size = len(text.encode(errors="replace"))
    if size > MOST_TEXT_BYTES:
        raise RefusedError(
            1, f"The analysis is {size} bytes long, but the limit is {MOST_TEXT_BYTES}.", "Shorten the analysis."
        )
    uses = sum(name in parameters for name in PLACE.findall(text))
    if uses > MOST_PARAMETER_USES:
        why = f"The analysis uses parameters {uses} times, but the limit is {MOST_PARAMETER_USES}."
        raise RefusedError(1, why, "Use fewer parameters.")
