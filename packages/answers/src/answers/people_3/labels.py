"""The readable names of groupings and measures."""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ..tables import MOST_CHOICE_CHARACTERS, NAME, is_clean

if TYPE_CHECKING:
    from ..words import Line

REORDERING = frozenset({"LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI"})
"""The bidirectional classes of the characters that reorder the text around them."""
NAMED = re.compile(rf'"([^"]*)"|({NAME.pattern})\.({NAME.pattern})')
PHRASES = (
    (r"\bcount distinct ", "number of different values of "),
    (r"(^|\(|by |plus |minus |times |with )count ", r"\1number of "),
    (r"^least ", "lowest "),
    (r"^most ", "highest "),
    (r"^(age at .*) born \S+$", r"\1"),
    (r"^(\w+) of (\S+\.)?(day|date|time)$", r"\1"),
    (r"^(total )?\(([^()]*)\)$", r"\1\2"),
)
MOST_DERIVED = 80


@dataclass(frozen=True)
class Caption:
    """The label and the unit that a line gives to its result."""

    label: str | None = None
    unit: str | None = None


def read_caption(line: Line) -> Caption:
    """Reads `as "LABEL" in "UNIT"` from the end of a line. Both parts are optional."""
    unit = line.takes_quoted_ending("in")
    label = line.takes_quoted_ending("as")
    return Caption(*(None if text is None else checked_text(line, text) for text in (label, unit)))


def checked_text(line: Line, text: str) -> str:
    """Returns a text that an answer can show."""
    if not is_clean(text) or any(unicodedata.bidirectional(sign) in REORDERING for sign in text):
        way_out = f"Use 1 to {MOST_CHOICE_CHARACTERS} characters, without control characters or outer spaces."
        raise line.refused("The quoted text cannot be shown in an answer.", way_out)
    return text


def plain(name: str, *, with_source: bool = False) -> str:
    """Puts a value or condition into words. `with_source` adds the table, if all columns are from the same one."""
    sources = {match[2] for match in NAMED.finditer(name) if match[2]}
    is_mixed = len(sources) > 1
    for pattern, replacement in PHRASES:
        name = re.sub(pattern, replacement, name[: 4 * MOST_DERIVED])
    words = NAMED.sub(lambda match: match[1] or (f"{match[3]} in {match[2]}" if is_mixed else match[3] or ""), name)
    if with_source and len(sources) == 1:
        words += f" in {sources.pop()}"
    words = words.replace("_", " ").strip() or name
    return words if len(words) <= MOST_DERIVED else f"{words[:MOST_DERIVED]}…"


def is_formula(words: str) -> bool:
    """Returns whether the result of `plain` still reads like code."""
    return re.search(r"[(…]|\bif .* then ", words) is not None


def capitalised(words: str) -> str:
    """Starts a label with a capital letter."""
    return words[:1].upper() + words[1:]
