"""The bounds that SQL cannot state, and that the analyst must therefore supply."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from fractions import Fraction

from answers.people_3.axes import MOST_CELLS
from answers.ranges import NUMBER
from answers.tables import LARGEST_MOST_ROWS, MOST_INTEGER
from answers.words import shown

from .refusal import RefusedError


@dataclass
class Bounds:
    """Records which bounds a translation needs.

    In place of a missing bound it returns the widest possible one. Such a text is only checked, and never returned.
    """

    given: Mapping[str, str]
    needed: list[dict[str, str | None]] = field(default_factory=list)

    @property
    def is_complete(self) -> bool:
        """Whether all needed bounds were given."""
        return all(bound["value"] for bound in self.needed)

    def groups(self) -> int:
        """Returns the most groups in which one person counts."""
        hint = "A person with rows in more groups counts in a random selection of them. A higher limit adds noise."
        return self._limit("groups", self._ask("groups", "groups", "Groups per person", hint), MOST_CELLS)

    def rows(self, name: str, label: str) -> int:
        """Returns the most rows that count for one person in a group."""
        hint = "A person's further rows in a group do not count. A higher limit adds noise."
        return self._limit(name, self._ask(name, "rows", f"{label}: rows per person", hint), LARGEST_MOST_ROWS)

    def range(self, name: str, label: str, decimals: int, described: str) -> str:
        """Returns `LEAST to MOST`. `described` says what the descriptions reveal about the range."""
        hint = f"Values outside count as the nearest end, and a wider range adds noise. {described}"
        text = self._ask(name, "range", label, hint.strip())
        if text is None:
            return f"-{MOST_INTEGER // 10**decimals} to {MOST_INTEGER // 10**decimals}"
        ends = [end.strip() for end in re.split(r"\.\.| to ", text)]
        if len(ends) != 2 or not all(map(NUMBER.fullmatch, ends)) or Fraction(ends[0]) >= Fraction(ends[1]):
            way_out = "Write the lower and the upper end, as in `0..20000`."
            raise RefusedError(f"The bound {shown(name)} must be a range, but is {shown(text)}.", way_out)
        return " to ".join(ends)

    def _ask(self, name: str, kind: str, label: str, hint: str) -> str | None:
        if any(bound["name"] == name for bound in self.needed):
            raise RefusedError(f"Two bounds would be named {shown(name)}.", "Give this column another alias.")
        value = self.given.get(name, "").strip() or None
        self.needed.append({"name": name, "kind": kind, "label": label, "hint": hint, "value": value})
        return value

    def _limit(self, name: str, text: str | None, largest: int) -> int:
        if text is None:
            return largest
        # A SUM of counts is a count of rows, for which the analyst may well write a range.
        found = re.fullmatch(r"(?:0\.\.)?([0-9]{1,6})", text)
        if not found or not 1 <= int(found[1]) <= largest:
            raise RefusedError(
                f"The bound {shown(name)} cannot be {shown(text)}.", f"Use a whole number from 1 to {largest}."
            )
        return int(found[1])
