"""The answer to an analysis, in the format that docs/formats/queries.md defines."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from ..figures import NumberFormat, bounds_of, encoded
from . import intervals
from .estimates import MOST_PEOPLE, SHARE, Measures, Writer
from .explanation import counted
from .formulas import Figure
from .listing import Lister
from .losses import Losses, in_order
from .noise import Noise
from .notes import notes_of
from .plan import LANGUAGE, Exact, Sum

if TYPE_CHECKING:
    from collections.abc import Callable
    from decimal import Decimal

    from .formulas import Derived, Formula
    from .plan import Cut, Grouping, Mean, Measure, Plan

NONCE_BYTES = 16
PADDING_BYTES = len(',"space":""') + 2 * NONCE_BYTES
MOST_BYTES = 512 << 10
PEOPLE = NumberFormat(0, MOST_PEOPLE)
STATIC_FIELDS = {
    "by": ("heading", "label", "unit", "kind", "several", "qualifier"),
    "measures": ("kind", "heading", "label", "unit", "rank", "decimals", "within", "bounds", "qualifier", "losses"),
    "cuts": ("kind", "of", "bounds", "within"),
}
"""The fields in an answer's lists that follow from the analysis alone."""


class Caveats:
    """Writes the losses of a plan. An answer lists each loss once, and its columns refer to their places."""

    def __init__(self, plan: Plan, *, has_settings: bool = True) -> None:
        self._plan = plan
        self._losses: Losses | None = (losses := Losses(plan, has_settings=has_settings))
        formulas: list[Formula] = [Figure("measure", index) for index in range(len(plan.measures))]
        formulas += [*(one.formula for one in plan.derived), *(plan.listing.formulas if plan.listing else ())]
        self._all = in_order(loss for formula in formulas for loss in losses.of(formula))

    @property
    def entries(self) -> list[dict[str, Any]]:
        """The field `losses` of the answer."""
        return [{"code": loss.code, "of": list(loss.of), "text": loss.text} for loss in self._all]

    def omit(self) -> None:
        """Leaves the losses out of the answer."""
        self._losses = None
        self._all = []

    def of(self, formula: Formula) -> dict[str, Any]:
        """Returns the fields for one column."""
        if self._losses is None:
            return {}
        qualifier = self._losses.qualifier(formula)
        places = [self._all.index(loss) for loss in self._losses.of(formula)]
        return {"losses": places} | ({"qualifier": qualifier} if qualifier else {})

    def of_grouping(self, grouping: Grouping) -> dict[str, Any]:
        """Returns the bound on a person's groups, for the heading of a grouping to which it applies."""
        is_bounded = self._losses and grouping.several and any(cut.kind == "groups" for cut in self._plan.cuts)
        return {"qualifier": f"at most {counted(self._plan.most_groups, 'group')} per person"} if is_bounded else {}


class GaussianMechanism:
    """Turns the exact result of an analysis into an answer."""

    def __init__(self, plan: Plan, rho: Decimal, smallest_group: int) -> None:
        """Calibrates the noise to the charge. Raises `TooWideError`."""
        self.noise = Noise(plan, rho)
        self._plan = plan
        self._smallest_group = smallest_group
        self._caveats = Caveats(plan)
        self._empty, self.longest = self._empty_answer()
        if self.longest + PADDING_BYTES > MOST_BYTES:
            # An analysis that was approved before answers listed the settings must still be answered.
            self._caveats = Caveats(plan, has_settings=False)
            self._empty, self.longest = self._empty_answer()
        if self.longest + PADDING_BYTES > MOST_BYTES and not (plan.derived or plan.listing):
            # An approved analysis that fits only without its losses must still be answered.
            self._caveats.omit()
            self._empty, self.longest = self._empty_answer()

    def private_answer(self, result: Exact) -> dict[str, Any]:
        """Returns the answer that may leave the clean room."""
        return self.answer_from(self.noise.added_to(result))

    def answer_from(self, numbers: Exact) -> dict[str, Any]:
        """Returns the answer with these numbers, which must either have their noise or come from synthetic rows."""
        return self._written(numbers, Writer())

    def accuracy(self) -> dict[str, Any]:
        """Returns the parts that all answers have in common."""
        answer = self._empty
        lists = {
            name: [{field: entry[field] for field in fields if field in entry} for entry in answer[name]]
            for name, fields in STATIC_FIELDS.items()
        }
        return {
            **{name: value for name, value in answer.items() if name not in ("quantiles", "listed")},
            **lists,
            "tables": list(self._plan.tables),
            "groups": self._plan.size,
            "peopleWithin": answer["measures"][0]["within"],
        }

    def _empty_answer(self) -> tuple[dict[str, Any], int]:
        """Returns the answer about nobody, and the length of the longest answer."""
        plan = self._plan
        writer = Writer()
        answer = self._written(Exact(((0,) * plan.size,) * len(plan.measures), (0,) * len(plan.cuts), 0), writer)
        return answer, len(encoded(answer)) + writer.spare

    def _caption(
        self, column: Grouping | Measure | Mean | Derived, request: tuple[str, int] | None = None
    ) -> dict[str, Any]:
        """Returns the label and unit of a column, and its rank if the analysis has requested it."""
        requested = list(dict.fromkeys(self._plan.requested)) or [("measure", 0)]
        rank = next((rank for rank, one in enumerate(requested) if one == request), None)
        fields = {"label": column.label or None, "unit": column.unit, "rank": rank}
        return {name: value for name, value in fields.items() if value is not None}

    def _written(self, numbers: Exact, writer: Writer) -> dict[str, Any]:
        plan = self._plan
        measures = Measures(plan, self.noise, self._smallest_group, numbers, writer)
        cuts = [self._cut(index, numbers, measures, writer) for index in range(len(plan.cuts))]
        clear = [cut for cut, entry in zip(plan.cuts, cuts, strict=True) if entry["isClear"]]

        def cut_flag(*indexes: int) -> dict[str, Any]:
            return {"isCut": writer.flag(any(affects(cut, plan, index) for cut in clear for index in indexes))}

        entries = []
        for index, measure in enumerate(plan.measures):
            at_least = {"isAtLeast": writer.flag(is_at_least(clear, plan, index))}
            caption = self._caption(measure, ("measure", index)) | self._caveats.of(Figure("measure", index))
            entries.append(measures.measure(index) | caption | cut_flag(index) | at_least)
            if index == 0 and plan.steps:
                entries.append(measures.conversion() | self._caveats.of(Figure("measure", 0)) | cut_flag(index))
            for number, mean in enumerate(plan.means):
                if mean.sum == index:
                    at_least = {"isAtLeast": writer.flag(is_mean_at_least(clear, plan, index))}
                    caption = self._caption(mean, ("mean", number)) | self._caveats.of(Figure("mean", number))
                    entries.append(measures.mean(mean) | caption | cut_flag(index) | at_least)
        for number, derived in enumerate(plan.derived):
            caption = self._caption(derived, ("derived", number)) | self._caveats.of(derived.formula)
            entries.append(measures.derived(derived) | caption | cut_flag(*plan.inputs_of(derived.formula)))
        quantiles = []
        if asked := plan.quantiles:
            caveats = self._caveats.of(Figure("measure", asked.count))
            quantiles = [measures.quantile(asked, one) | caveats | cut_flag(asked.count) for one in asked.percents]
        optional = {
            "listed": plan.listing
            and writer.listed(Lister(plan, plan.listing, measures.calculator).listed(), plan.size),
            "losses": self._caveats.entries,
            "rowBounds": {name: bounds_of(one.least, one.most, one.decimals) for name, one in plan.row_bounds.items()},
            "rowLimits": dict(plan.row_limits),
            "notes": notes_of(plan),
        }
        return {
            "language": LANGUAGE,
            "by": [
                {"heading": one.heading, "kind": one.kind, "labels": list(one.labels), "several": one.several}
                | self._caption(one)
                | self._caveats.of_grouping(one)
                for one in plan.groupings
            ],
            "measures": entries,
            "quantiles": quantiles,
            "cuts": cuts,
            "smallestShown": measures.smallest_shown(),
            "probablyTooHighBelow": measures.probably_too_high_below(),
            **{name: field for name, field in optional.items() if field},
        }

    def _cut(self, index: int, numbers: Exact, measures: Measures, writer: Writer) -> dict[str, Any]:
        """Returns how many people a bound has cut. Like a group, the count is hidden if it is too small."""
        cut = self._plan.cuts[index]
        people = numbers.cuts[index]
        variance = intervals.variance_of(self.noise.cuts.scale if self.noise.cuts else 0)
        chance = intervals.rarely_exceeded(variance)
        is_shown = people >= self._smallest_group + chance
        # Just above the threshold, a count is shown mainly when noise has raised it, so no interval holds (D164).
        has_share = people >= self._smallest_group + chance + intervals.margin(variance)
        share = intervals.ratio(people, numbers.people, (variance, variance), (0, 1))

        def rough(number: float, rounding: Callable[[float], int]) -> Any:
            # With more than two digits, the count and its share would give the total including the hidden groups.
            step = 100 if number >= 0.1 else 10 if number >= 0.01 else 1
            return writer.figure(rounding(number * SHARE.most / step) * step if has_share else None, SHARE)

        return {
            "kind": cut.kind,
            "of": cut.of,
            "bounds": bounds_of(0, self._plan.most_groups, 0) if cut.measure is None else measures.bounds(cut.measure),
            "within": intervals.margin(variance),
            "isClear": writer.flag(people > chance),
            "people": writer.figure(people if is_shown else None, PEOPLE),
            "share": rough(share.value, round),
            "shareLow": rough(share.low, math.floor),
            "shareHigh": rough(share.high, math.ceil),
        }


def affects(cut: Cut, plan: Plan, index: int) -> bool:
    """Returns whether a cut can change a measure. A sum also loses the values that its count loses."""
    measure = plan.measures[index]
    return cut.measure in (None, index) or (isinstance(measure, Sum) and cut.measure == measure.count)


def is_at_least(clear: list[Cut], plan: Plan, index: int) -> bool:
    """Returns whether a measure was clearly cut, and only in ways that lower it."""
    measure = plan.measures[index]
    is_signed = isinstance(measure, Sum) and measure.least < 0
    cuts = [cut for cut in clear if affects(cut, plan, index)]
    # Dropping rows or groups raises a sum if their values are negative.
    return bool(cuts) and not any(cut.can_raise if cut.kind == "sum" else is_signed for cut in cuts)


def is_mean_at_least(clear: list[Cut], plan: Plan, index: int) -> bool:
    """Returns whether the mean of a sum can only have been lowered. Dropping rows or groups can also raise it."""
    return is_at_least(clear, plan, index) and all(cut.kind == "sum" for cut in clear if affects(cut, plan, index))
