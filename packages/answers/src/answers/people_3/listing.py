"""Selects and orders the groups of an answer by their noisy figures. Hidden groups never take part."""

from __future__ import annotations

import math
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from ..ranges import NUMBER
from .formulas import Threshold, thresholds_in

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .derived import Calculator
    from .formulas import Junction, Listing, SortKey
    from .intervals import Interval
    from .plan import Plan

SIGNS = {"below": (-1,), "at most": (-1, 0), "equals": (0,), "not equals": (-1, 1), "at least": (0, 1), "above": (1,)}
DIGITS = 12
"""Figures that agree in this many digits are equal, whatever the order of the floating-point operations was."""


@dataclass(frozen=True)
class Listed:
    """The groups to list, in order."""

    groups: list[int]
    is_settled: bool
    """Whether every figure within its interval would give the same list."""
    without_figure: int
    """The number of shown groups in which a figure that the list needs is hidden."""


class Lister:
    """Applies the `show groups` lines of a plan to one answer."""

    def __init__(self, plan: Plan, listing: Listing, calculator: Calculator) -> None:
        self._plan = plan
        self._listing = listing
        self._shown = [group for group in range(plan.size) if calculator.is_shown(group)]
        self._figures: Mapping[Any, list[Interval | None]] = {
            formula: calculator.estimates(formula) for formula in set(listing.formulas)
        }

    def listed(self) -> Listed:
        """Returns the groups that meet the conditions, in order, up to the limit."""
        listing = self._listing
        groups = self.passing()
        for key in reversed(listing.keys):
            values = {group: self.sort_value(key, group) for group in groups}
            known = [group for group in groups if values[group] is not None]
            known.sort(key=values.__getitem__, reverse=key.is_descending)
            missing = [group for group in groups if values[group] is None]
            groups = missing + known if key.is_missing_first else known + missing
        end = len(groups) if listing.first is None else listing.skipped + listing.first
        is_settled = self._is_selection_settled() and self._is_order_settled(groups, end)
        without_figure = sum(any(one[group] is None for one in self._figures.values()) for group in self._shown)
        return Listed(groups[listing.skipped : end], is_settled, without_figure)

    def passing(self) -> list[int]:
        """Returns the groups that meet the conditions."""
        holding = self._holding(self._listing.condition)
        return [group for group in self._shown if group in holding]

    def sort_value(self, key: SortKey, group: int) -> Any:
        """Returns the value by which a key orders a group, or None if it is missing."""
        if not isinstance(key.by, int):
            figure = self._figures[key.by][group]
            return None if figure is None else rounded(figure.value)
        grouping = self._plan.groupings[key.by]
        index = self._plan.label_index(group, key.by)
        if grouping.has_missing and index == len(grouping.labels) - 1:
            return None
        label = grouping.labels[index]
        if key.collation == "numerically":
            return float(label) if NUMBER.fullmatch(label) else math.inf
        return label if key.collation else index

    def _holding(self, condition: Threshold | Junction) -> set[int]:
        if isinstance(condition, Threshold):
            left, right = self._figures[condition.left], self._figures[condition.right]
            return {group for group in self._shown if sign_of(left[group], right[group]) in SIGNS[condition.comparator]}
        parts = map(self._holding, condition.parts)
        return set(self._shown).intersection(*parts) if condition.needs_all else set().union(*parts)

    def _is_selection_settled(self) -> bool:
        for threshold in thresholds_in(self._listing.condition):
            left, right = self._figures[threshold.left], self._figures[threshold.right]
            if any(can_swap(left[group], right[group]) for group in self._shown):
                return False
        return True

    def _is_order_settled(self, groups: list[int], end: int) -> bool:
        """Compares each listed group with the next, and the last with all that the limit has excluded."""
        for number, key in enumerate(self._listing.keys):
            if not isinstance(key.by, int):
                figures = self._figures[key.by]
                earlier = self._listing.keys[:number]
                pairs = [*pairwise(groups[:end]), *((groups[end - 1], other) for other in groups[end:])]
                return not any(
                    can_swap(figures[one], figures[other])
                    for one, other in pairs
                    if all(self.sort_value(by, one) == self.sort_value(by, other) for by in earlier)
                )
        return True


def rounded(value: float) -> float:
    """Removes the error of floating point."""
    return float(f"{value:.{DIGITS}g}")


def sign_of(left: Interval | None, right: Interval | None) -> int | None:
    """Returns -1, 0 or 1 as the first figure is lower, equal or higher, and None if either is hidden."""
    if left is None or right is None:
        return None
    one, other = rounded(left.value), rounded(right.value)
    return (one > other) - (one < other)


def can_swap(one: Interval | None, other: Interval | None) -> bool:
    """Returns whether either of two figures could be the higher one. A hidden figure could be anything."""
    return one is None or other is None or (one.low <= other.high and other.low <= one.high)
