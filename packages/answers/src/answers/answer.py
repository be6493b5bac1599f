"""The answer to a `people_1` analysis: its groups with their numbers, and the margins of error."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from .figures import MEAN_DECIMALS, encoded, mean_format
from .noise import Noise
from .notes import notes_of_people_1
from .plan import Group
from .tables import Integers

if TYPE_CHECKING:
    from collections.abc import Sequence
    from decimal import Decimal

    from .plan import Plan, Query, Sum

MOST_BYTES = 64 << 10
"""The longest `people_1` answer. Nodes and sidecars that predate `people_2` accept no more."""
PADDING_BYTES = len(',"space":""')
FIGURES = ("peopleWithin", "sumWithin", "sumBounds", "smallestShown", "windowsOpenAt")
"""The fields of an answer that `accuracy` reports."""
MEAN_FIELDS = ("mean", "meanLow", "meanHigh")


class LaplaceMechanism:
    """Turns the exact result of a `people_1` analysis into an answer."""

    def __init__(self, plan: Plan, epsilon: Decimal, smallest_group: int) -> None:
        """Calibrates the noise to the charge. Raises `TooWideError`."""
        self._plan = plan
        self._noise = Noise(plan, epsilon)
        self._accuracy = self._noise.accuracy(smallest_group)
        self._deviation_within = self._noise.deviation_within() if plan.sum else 0
        self._has_means = False
        self._notes: dict[str, Any] = {}
        widest_sum = 10 ** (18 + (plan.sum.decimals if plan.sum else 0))
        self._widest = self.answer_from([Group(group, 10**12, widest_sum) for group in plan.groups])
        self.longest = len(encoded(self._widest))
        if plan.sum:
            width = mean_format(plan.sum.least, plan.sum.most, plan.sum.decimals).width
            means = len(plan.groups) * sum(len(f',"{name}":') + width for name in MEAN_FIELDS)
            # An analysis that fits only without means must still be answered.
            self._has_means = self.longest + means + PADDING_BYTES <= MOST_BYTES
            self.longest += means if self._has_means else 0
        notes = {"notes": notes_of_people_1(plan)}
        if notes["notes"] and self.longest + len(encoded(notes)) + PADDING_BYTES <= MOST_BYTES:
            self._notes = notes
            self.longest += len(encoded(notes))

    def private_answer(self, result: Sequence[Group]) -> dict[str, Any]:
        """Returns the answer that may leave the clean room."""
        people = self._noise.hide_people([group.people for group in result])
        sums = self._noise.hide_sums([group.sum or 0 for group in result]) if self._plan.sum else []
        return self._written(people, sums)

    def answer_from(self, numbers: Sequence[Group]) -> dict[str, Any]:
        """Returns the answer with these numbers, which must either have their noise or come from synthetic rows."""
        return self._written([group.people for group in numbers], [group.sum or 0 for group in numbers])

    def accuracy(self) -> dict[str, Any]:
        """Returns the figures that all answers have in common."""
        return {name: self._widest[name] for name in FIGURES if name in self._widest} | self._notes

    def _written(self, people: list[int], sums: list[int]) -> dict[str, Any]:
        """Returns the answer with these numbers. Groups that are too small have none."""
        plan = self._plan
        accuracy = self._accuracy
        groups: list[dict[str, Any]] = [{"group": list(group)} for group in plan.groups]
        for group, count in zip(groups, plan.at_least(people), strict=True):
            if count >= accuracy.smallest_shown:
                group["people"] = count
        answer: dict[str, Any] = {"by": list(plan.by), "groups": groups, "peopleWithin": accuracy.people_within}
        if bounds := plan.sum:
            # Released clients read these fields as integers. The margin also covers the rounding of the sum.
            scale = 10**bounds.decimals
            for group, centred in zip(groups, plan.at_least(sums), strict=True):
                if "people" in group:
                    group["sum"] = (bounds.true_sum(centred, group["people"]) + scale // 2) // scale
                    group.update(self._mean(bounds, centred, group["people"]) if self._has_means else {})
            answer["sumWithin"] = -(-((accuracy.sum_within or 0) + scale // 2) // scale)
            answer["sumBounds"] = {"least": bounds.least // scale, "most": bounds.most // scale}
            if bounds.decimals:
                answer["sumDecimals"] = bounds.decimals
        if plan.steps:
            answer["windowsOpenAt"] = "first"
        return {
            **answer,
            **row_cuts(plan.query),
            "smallestShown": accuracy.smallest_shown,
            "probablyTooHighBelow": accuracy.smallest_shown + accuracy.people_within,
            **self._notes,
        }

    def _mean(self, bounds: Sum, centred: int, people: int) -> dict[str, int | float]:
        """Returns the mean of a group with its 95% interval, within the bounds of the sum."""
        form = mean_format(bounds.least, bounds.most, bounds.decimals)
        total = bounds.true_sum(centred, people)
        within = self._deviation_within
        ends = ((total, round), (total - within, math.floor), (total + within, math.ceil))
        figures = [form.figure(end * 10**MEAN_DECIMALS / people, rounding) for end, rounding in ends]
        return dict(zip(MEAN_FIELDS, figures, strict=True))


def row_cuts(query: Query) -> dict[str, Any]:
    """Returns the limits on rows that can bias an answer. They follow from the descriptions, never from the rows."""
    bounds = {}
    for value in query.values:
        column = query.described[value.table].columns[value.column]
        if isinstance(column, Integers) and column.is_clamped:
            bounds[f"{value.table}.{value.column}"] = {
                "least": column.least // column.scale,
                "most": column.most // column.scale,
            }
    # The row limit never removes a person's last row, so it does not change who is in a table.
    tables = query.described.items()
    limits = {name: table.most_rows for name, table in tables if table.has_several and query.columns_read(name)}
    return {name: cuts for name, cuts in (("rowBounds", bounds), ("rowLimits", limits)) if cuts}
