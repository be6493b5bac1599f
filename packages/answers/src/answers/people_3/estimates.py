"""The columns of an answer, computed from the noisy numbers alone."""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

from ..figures import LARGEST_FRACTION, NumberFormat, bounds_of, encoded, in_unit, mean_format
from . import intervals
from .derived import Calculator, NoisyColumn
from .intervals import Interval
from .labels import capitalised
from .plan import Count, Sum

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from .formulas import Derived
    from .listing import Listed
    from .noise import Noise
    from .plan import Exact, Mean, Plan, Quantiles

MOST_PEOPLE = 10**9 - 1
"""The largest number of people that an answer has room for."""
MOST_GROUPS_WITH_SHARES = 1000
"""Shares take three numbers for each group, which would crowd out the measures of a larger answer."""
SHARE = NumberFormat(0, 10**4, 4)
NULL_WIDTH = len("null")
DERIVED_DECIMALS = 8
DERIVED_DIGITS = 12
"""The significant digits of a calculated figure, few enough that every JSON library writes them in the same way."""
DERIVED_WIDTH = len("-1000000000000000.0")


class Writer:
    """Writes the figures that depend on the noisy numbers, and counts how much longer they could have been."""

    def __init__(self) -> None:
        self.spare = 0

    def figure(self, scaled: float | None, form: NumberFormat, rounding: Callable[[float], int] = round) -> Any:
        """Returns a number, or None for one that is hidden."""
        found = None if scaled is None else form.figure(scaled, rounding)
        self.spare += max(form.width, NULL_WIDTH) - (NULL_WIDTH if found is None else len(repr(found)))
        return found

    def one_of(self, value: Any, width: int) -> Any:
        """Returns a value whose alternatives have at most `width` bytes."""
        self.spare += max(width, NULL_WIDTH) - len(encoded(value))
        return value

    def calculated(self, found: Sequence[Interval | None]) -> dict[str, list[Any]]:
        """Returns figures whose range is unknown, with their intervals. Those beyond ±10^15 are hidden."""

        def written(number: float, rounding: Callable[[float], int]) -> int | float:
            scaled = rounding(number * 10**DERIVED_DECIMALS)
            step = 10 ** max(len(str(abs(scaled))) - DERIVED_DIGITS, 0)
            return in_unit(rounding(scaled / step) * step, DERIVED_DECIMALS)

        found = [one if one and max(-one.low, one.high) < LARGEST_FRACTION else None for one in found]
        ends: dict[str, list[int | float | None]] = {
            "values": [written(one.value, round) if one else None for one in found],
            "low": [written(one.low, math.floor) if one else None for one in found],
            "high": [written(one.high, math.ceil) if one else None for one in found],
        }
        return {name: [self.one_of(end, DERIVED_WIDTH) for end in numbers] for name, numbers in ends.items()}

    def listed(self, listed: Listed, groups: int) -> dict[str, Any]:
        """Returns a list of at most `groups` groups."""
        width = len(encoded(list(range(groups))))
        return {
            "groups": self.one_of(listed.groups, width),
            "isSettled": self.flag(listed.is_settled),
            "withoutFigure": self.figure(listed.without_figure, NumberFormat(0, groups)),
        }

    def flag(self, value: bool) -> Any:
        """Returns a Boolean."""
        return self.one_of(value, len("false"))

    def estimates(self, found: Sequence[Interval | None], form: NumberFormat, factor: int) -> dict[str, list[Any]]:
        """Returns estimates and their intervals, multiplied by `factor`. The intervals are rounded outwards."""
        return {
            "values": [self.figure(one.value * factor if one else None, form) for one in found],
            "low": [self.figure(one.low * factor if one else None, form, math.floor) for one in found],
            "high": [self.figure(one.high * factor if one else None, form, math.ceil) for one in found],
        }


@dataclass(frozen=True)
class Column:
    """The noisy numbers of a measure. In a funnel, each step includes the later steps."""

    values: list[int]
    variance: float
    """The variance of one draw of noise. A group of a funnel has one draw for its step and for each later step."""
    is_shown: list[bool]
    form: NumberFormat


class Measures:
    """The measures of one answer, and the estimates that follow from them."""

    def __init__(self, plan: Plan, noise: Noise, smallest_group: int, noisy: Exact, writer: Writer) -> None:
        self._plan = plan
        self._smallest_group = smallest_group
        self._writer = writer
        self._steps = max(plan.steps, 1)
        self._step_size = plan.size // self._steps
        self._released = [plan.at_least(numbers) for numbers in noisy.measures]
        self._variances = [intervals.variance_of(release.scale) for release in noise.measures]
        self._has_people = self._is_large(0)
        self._columns = [self._column(index) for index in range(len(plan.measures))]
        self._is_marginal = [self._marginal_groups(index) for index in range(len(plan.measures))]

    def smallest_shown(self, index: int = 0) -> int:
        """Returns the noisy count below which a group is hidden."""
        return intervals.threshold(self._variances[index] * self._steps, self._smallest_group, self._plan.size)

    def probably_too_high_below(self, index: int = 0) -> int:
        """Returns the count from which a group would almost certainly have been shown without its noise."""
        return self.smallest_shown(index) + intervals.margin(self._variances[index] * self._steps)

    def within(self, index: int = 0) -> int:
        """Returns the scaled margin of a measure. In a funnel, it is the first step's, which is the largest."""
        return intervals.margin(self._columns[index].variance * self._steps)

    def measure(self, index: int) -> dict[str, Any]:
        """Returns a count or a sum, with its total and its shares where these are meaningful."""
        measure = self._plan.measures[index]
        column = self._columns[index]
        decimals = column.form.decimals
        kind = "withValue" if index > 0 and measure.kind == "people" else measure.kind
        heading = f"Sum of {measure.heading}" if kind == "sum" else capitalised(measure.heading)
        entry: dict[str, Any] = {"kind": kind, "heading": heading, "decimals": decimals}
        if measure.kind != "people":
            entry["bounds"] = self.bounds(index)
        pairs = zip(column.values, column.is_shown, strict=True)
        entry["values"] = [self._writer.figure(value if is_shown else None, column.form) for value, is_shown in pairs]
        entry["within"] = in_unit(self.within(index), decimals)
        if self._has_total(index):
            entry["total"] = self._total(index)
        if kind != "withValue" and self._has_shares(index):
            entry["shares"] = self._shares(index)
        return entry

    def bounds(self, index: int) -> dict[str, int | float]:
        """Returns the bounds of a sum's values, or of the rows that a person adds to a count."""
        measure = self._plan.measures[index]
        if isinstance(measure, Sum):
            return bounds_of(measure.least, measure.most, measure.decimals)
        return bounds_of(0, measure.most, 0)

    def mean(self, mean: Mean) -> dict[str, Any]:
        """Returns a sum divided by its count."""
        measure = self._plan.measures[mean.sum]
        if not isinstance(measure, Sum):
            raise TypeError("a mean must refer to a sum")
        bounds = (measure.least - measure.middle, measure.most - measure.middle)

        def over(groups: list[int]) -> Interval | None:
            if not groups:
                return None
            centred, count = (sum(self._released[one][group] for group in groups) for one in (mean.sum, measure.count))
            draws = sum(map(self._draws, groups))
            bias = self._selection_bias(measure.count, self._marginal_among(mean.sum, groups))
            of_count = intervals.with_bias(self._variances[measure.count] * draws, bias)
            variances = (self._variances[mean.sum] * draws, of_count)
            return intervals.ratio(centred, count, variances, bounds).shifted(measure.middle)

        is_shown = self._columns[mean.sum].is_shown
        # A mean from 0 to 1 is a rate, which needs the precision of a share.
        form = mean_format(measure.least, measure.most, measure.decimals, SHARE.most)
        factor = 10 ** (form.decimals - measure.decimals)
        found = [over([group] if shown else []) for group, shown in enumerate(is_shown)]
        heading = (
            f"Mean of {mean.heading} per {'row' if self._plan.measures[measure.count].kind == 'rows' else 'person'}"
        )
        entry: dict[str, Any] = {"kind": "mean", "heading": heading, "decimals": form.decimals}
        entry |= self._writer.estimates(found, form, factor)
        if self._has_total(mean.sum):
            total = self._writer.estimates([over(shown_among(range(len(is_shown)), is_shown))], form, factor)
            entry["total"] = {"value": total["values"][0], "low": total["low"][0], "high": total["high"][0]}
        return entry

    @cached_property
    def calculator(self) -> Calculator:
        """Evaluates the formulas of `show` lines."""
        groups = range(self._plan.size)
        columns = []
        for index, measure in enumerate(self._plan.measures):
            variances = [self._variances[index] * self._draws(group) for group in groups]
            # The noise of a sum, or of a count of rows, does not decide whether it is shown.
            biases = [self._selection_bias(index, one and measure.kind == "people") for one in self._is_marginal[index]]
            is_shown = self._columns[index].is_shown
            columns.append(NoisyColumn(self._released[index], is_shown, variances, biases, self._most_hidden(index)))
        return Calculator(self._plan, columns)

    def _most_hidden(self, index: int) -> float:
        """Returns a size above which a measure would almost certainly have been shown. It uses no hidden number."""
        measure = self._plan.measures[index]
        if not isinstance(measure, Sum):
            return self.probably_too_high_below(index)
        values = max(self.probably_too_high_below(measure.count), self.probably_too_high_below() + self.within())
        return float(values * max(-measure.least, measure.most) / 10**measure.decimals)

    def derived(self, column: Derived) -> dict[str, Any]:
        """Returns a column that a `show` line calculates. It has the form of a mean."""
        entry = {"kind": "derived", "heading": column.heading, "decimals": DERIVED_DECIMALS}
        return entry | self._writer.calculated(self.calculator.estimates(column.formula))

    def conversion(self) -> dict[str, Any]:
        """Returns the share of a funnel's first step that reached each step."""
        people = self._columns[0]
        found: list[Interval | None] = []
        for group, value in enumerate(people.values):
            first = group % self._step_size
            variances = (people.variance * self._draws(group), people.variance * self._steps)
            is_shown = people.is_shown[group] and people.is_shown[first]
            found.append(intervals.share(value, people.values[first], *variances) if is_shown else None)
        entry = {"kind": "conversion", "heading": "Share of the first step", "decimals": SHARE.decimals}
        return entry | self._writer.estimates(found, SHARE, SHARE.most)

    def quantile(self, quantiles: Quantiles, percent: int) -> dict[str, Any]:
        """Returns the band that contains a quantile, for each combination of the other groupings.

        Hidden bands count towards the quantile, so that they do not bias it. The result is a whole band, because a
        position within the band would reveal how many people are hidden.
        """
        grouping = self._plan.groupings[-1]
        edges = [edge for band in grouping.bands for edge in band if edge is not None]
        form = NumberFormat(min(edges, default=0), max(edges, default=0), grouping.decimals)
        width = max(len(encoded(label)) for label in grouping.labels)
        heading = f"{quantile_name(percent)} of {grouping.heading}{' per row' if quantiles.count else ''}"
        entry: dict[str, Any] = {"heading": heading, "share": percent / 100}
        entry |= {"decimals": grouping.decimals, "values": [], "low": [], "high": []}
        for line in self._lines():
            groups = line[: len(grouping.bands)]
            label = low = high = None
            if self._has_enough_people(groups):
                histogram = [self._released[quantiles.count][group] for group in groups]
                variance = self._variances[quantiles.count] * self._draws(line[0])
                band, first, last = intervals.quantile_bands(histogram, variance, percent / 100)
                label = grouping.labels[band]
                low = grouping.bands[first][0]
                high = grouping.bands[last][1]
            entry["values"].append(self._writer.one_of(label, width))
            entry["low"].append(self._writer.figure(low, form))
            entry["high"].append(self._writer.figure(high, form))
        return entry

    def _column(self, index: int) -> Column:
        measure = self._plan.measures[index]
        values = self._released[index]
        variance = self._variances[index]
        if isinstance(measure, Count):
            is_shown = self._is_shown_with(index) if measure.kind == "people" else self._has_people
            return Column(values, variance, is_shown, NumberFormat(0, measure.most * MOST_PEOPLE))
        # Each value was centred, so the middle is added back for each value that was counted.
        counts = self._released[measure.count]
        sums = [centred + measure.middle * count for centred, count in zip(values, counts, strict=True)]
        most_values = measure.most_values * MOST_PEOPLE
        form = NumberFormat(min(measure.least, 0) * most_values, max(measure.most, 0) * most_values, measure.decimals)
        variance += measure.middle**2 * self._variances[measure.count]
        # The sum of a group that may be shown only by luck would be mostly noise.
        enough = self.probably_too_high_below()
        groups = zip(self._is_shown_with(measure.count), self._released[0], strict=True)
        return Column(sums, variance, [is_shown and people >= enough for is_shown, people in groups], form)

    def _is_large(self, index: int) -> list[bool]:
        threshold = self.smallest_shown(index)
        return [count >= threshold for count in self._released[index]]

    def _is_shown_with(self, count: int) -> list[bool]:
        """Returns the groups in which both the people and another count pass their thresholds."""
        return [one and other for one, other in zip(self._has_people, self._is_large(count), strict=True)]

    def _marginal_groups(self, index: int) -> list[bool]:
        """Returns the groups in which a measure's count is so small that its noise decides whether it is shown."""
        measure = self._plan.measures[index]
        count = measure.count if isinstance(measure, Sum) else index
        limit = self.probably_too_high_below(count)
        if isinstance(measure, Sum) and count == 0:
            # The threshold of people for a sum is one margin higher.
            limit += self.within()
        return [value < limit for value in self._released[count]]

    def _marginal_among(self, index: int, groups: Iterable[int]) -> int:
        return sum(self._is_marginal[index][group] for group in groups)

    def _selection_bias(self, count: int, marginal: int) -> int:
        """Returns how much the noise may have raised a count in some marginal groups that are shown.

        Such groups are shown because their noise is positive, so their errors add up instead of cancelling out.
        """
        return marginal * (self.smallest_shown(count) - self._smallest_group)

    def _sum_variance(self, index: int, draws: int, marginal: int) -> float:
        """Returns the variance of a measure's sum over shown groups, widened for those that are marginal."""
        measure = self._plan.measures[index]
        if isinstance(measure, Sum):
            bias = abs(measure.middle) * self._selection_bias(measure.count, marginal)
        else:
            # Whether a count of rows is shown does not depend on its own noise.
            bias = self._selection_bias(index, marginal) if measure.kind == "people" else 0
        return intervals.with_bias(self._columns[index].variance * draws, bias)

    def _has_enough_people(self, groups: range) -> bool:
        """Returns whether some groups together clearly have the agreed minimum of different people."""
        if shown_among(groups, self._has_people):
            return True
        repeats = self._plan.most_groups if self._plan.groupings[-1].several else 1
        variance = self._variances[0] * sum(map(self._draws, groups))
        histograms = self._plan.size // len(self._plan.groupings[-1].labels)
        threshold = intervals.threshold(variance, self._smallest_group * repeats, histograms)
        return sum(self._released[0][group] for group in groups) >= threshold

    def _draws(self, group: int) -> int:
        """Returns how many draws of noise are added up in a group."""
        return self._steps - group // self._step_size

    def _lines(self) -> list[range]:
        """Returns the groups of each combination of all groupings but the last."""
        length = len(self._plan.groupings[-1].labels)
        return [range(start, start + length) for start in range(0, self._plan.size, length)]

    def _has_total(self, index: int) -> bool:
        plan = self._plan
        return bool(plan.groupings) and not plan.steps and (plan.most_groups == 1 or plan.measures[index].is_split)

    def _has_shares(self, index: int) -> bool:
        plan = self._plan
        if not plan.groupings or plan.size > MOST_GROUPS_WITH_SHARES or self._columns[index].form.least < 0:
            return False
        last = plan.groupings[-1]
        return last.kind != "steps" and (not last.several or plan.most_groups == 1 or plan.measures[index].is_split)

    def _total(self, index: int) -> dict[str, Any]:
        """Adds up the shown groups only, so that subtracting them from the total does not give a hidden group."""
        column = self._columns[index]
        size = self._plan.size
        groups = shown_among(range(size), column.is_shown)
        widest = NumberFormat(0, intervals.margin(self._sum_variance(index, size, size)), column.form.decimals)
        value = sum(column.values[group] for group in groups) if groups else None
        within = intervals.margin(self._sum_variance(index, len(groups), self._marginal_among(index, groups)))
        return {
            "value": self._writer.figure(value, column.form),
            "within": self._writer.figure(within, widest),
        }

    def _shares(self, index: int) -> dict[str, Any]:
        """Returns each shown group's share of the shown groups that differ from it only in the last grouping."""
        column = self._columns[index]
        found: list[Interval | None] = [None] * self._plan.size
        for line in self._lines():
            groups = shown_among(line, column.is_shown)
            whole = sum(column.values[group] for group in groups)
            draws = self._draws(line[0])
            of_whole = self._sum_variance(index, draws * len(groups), self._marginal_among(index, groups))
            # A single group would have a share of exactly 100%, however many people are hidden.
            for group in groups if len(groups) > 1 else ():
                of_part = self._sum_variance(index, draws, self._marginal_among(index, [group]))
                found[group] = intervals.share(column.values[group], whole, of_part, of_whole)
        others = " and ".join("each step" if one.kind == "steps" else one.heading for one in self._plan.groupings[:-1])
        heading = f"Share within {others}" if others else "Share"
        return {"heading": heading, **self._writer.estimates(found, SHARE, SHARE.most)}


def shown_among(groups: Iterable[int], is_shown: list[bool]) -> list[int]:
    """Returns the groups that are shown."""
    return [group for group in groups if is_shown[group]]


def quantile_name(percent: int) -> str:
    """Returns a name such as `Median` or `25th percentile`."""
    if percent == 50:
        return "Median"
    suffixes = {} if percent in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}
    return f"{percent}{suffixes.get(percent % 10, 'th')} percentile"
