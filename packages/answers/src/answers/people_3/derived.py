"""Evaluates the formulas of `show` lines, with 95% intervals.

This is post-processing. It reads only the noisy numbers of figures that the answer shows, and public variances.

Counts and sums are linear in the independent draws of noise, so a sum of them has a known variance, and a quotient of
two such sums has Fieller's interval. Any other formula combines the intervals of these parts, each of which is widened
so that all of them hold together in 95% of answers.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass, field
from operator import add, mul, sub, truediv
from statistics import NormalDist
from typing import TYPE_CHECKING

from . import intervals
from .formulas import Figure, Number, Operation, Root, Total
from .intervals import Z_95, Interval
from .plan import Sum

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from .formulas import Formula, Operator
    from .plan import Plan

Groups = frozenset[int]
Draws = tuple[int, Groups]
"""The noise of one of `Plan.measures`, added up over some groups."""

FUNCTIONS: Mapping[Operator, Callable[[float, float], float]] = {
    "plus": add,
    "minus": sub,
    "times": mul,
    "divided by": truediv,
    "higher": max,
    "lower": min,
}
LARGEST = 1e100
"""A larger intermediate result gives no figure, so that no square overflows."""


@dataclass(frozen=True)
class NoisyColumn:
    """One of `Plan.measures`, with an entry for each group. Sums are centred and scaled."""

    numbers: Sequence[int]
    is_shown: Sequence[bool]
    variances: Sequence[float]
    biases: Sequence[int]
    """How much the noise may have raised a count that is shown only because of its noise."""
    most_hidden: float = 0
    """The size that the measure, in its own unit, can have where it is hidden although the group is shown."""


@dataclass(frozen=True)
class Linear:
    """A number whose error is a weighted sum of draws of noise."""

    value: float
    weights: Mapping[Draws, float] = field(default_factory=dict)
    omitted: float = 0
    """How far the hidden figures that a total leaves out could move the number."""

    def plus(self, other: Linear, factor: float = 1) -> Linear:
        """Adds a multiple of another number."""
        weights = dict(self.weights)
        for draws, weight in other.weights.items():
            weights[draws] = weights.get(draws, 0) + factor * weight
        return Linear(self.value + factor * other.value, weights, self.omitted + abs(factor) * other.omitted)

    def times(self, factor: float) -> Linear:
        """Multiplies by a constant."""
        return Linear(0).plus(self, factor)


class Calculator:
    """Evaluates formulas for the groups of one answer."""

    def __init__(self, plan: Plan, columns: Sequence[NoisyColumn]) -> None:
        self._plan = plan
        self._columns = columns
        self._totals: dict[Total, dict[tuple[int, ...], Linear]] = {}
        # Equal sets are stored once, because comparing two copies for each group would take quadratic time.
        self._sets: dict[Groups, Groups] = {}
        self._shared: dict[tuple[Draws, Draws], float] = {}
        self._biases: dict[Draws, int] = {}

    def is_shown(self, group: int) -> bool:
        """Returns whether a group has enough people."""
        return self._columns[0].is_shown[group]

    def estimates(self, formula: Formula) -> list[Interval | None]:
        """Returns each group's figure. There is none if an input is hidden, or if a divisor could be zero."""
        deviations = -NormalDist().inv_cdf(0.025 / max(len(noisy_parts(formula)), 1))
        evaluate = self._evaluator(formula, (deviations / Z_95) ** 2)
        return [evaluate(group) if self.is_shown(group) else None for group in range(self._plan.size)]

    def _evaluator(self, formula: Formula, widening: float) -> Callable[[int], Interval | None]:
        """Returns a function of the group. `widening` multiplies every variance."""
        if is_linear(formula):
            return lambda group: self._interval(self._linear(formula, group), widening)
        if isinstance(formula, Figure):
            return lambda group: self._mean(formula.index, group, widening)
        if isinstance(formula, Root):
            inner = self._evaluator(formula.value, widening)
            return lambda group: root(inner(group))
        if not isinstance(formula, Operation):
            raise TypeError("numbers and totals are linear")
        if is_quotient(formula):
            return lambda group: self._quotient(formula, group, widening)
        left, right = (self._evaluator(side, widening) for side in (formula.left, formula.right))
        if formula.operator == "times" and formula.left == formula.right:
            return lambda group: square(left(group))
        return lambda group: combined(formula.operator, left(group), right(group))

    def _linear(self, formula: Formula, group: int) -> Linear | None:
        match formula:
            case Number(value):
                return Linear(value)
            case Figure(_, index):
                return self._measure(index, frozenset([group])) if self._columns[index].is_shown[group] else None
            case Total():
                return self._total(formula).get(self._labels(formula, group))
            case Operation(operator, left, right):
                return linear_result(operator, self._linear(left, group), self._linear(right, group))
        return None

    def _noisy(self, index: int, groups: Groups) -> Linear:
        return Linear(sum(self._columns[index].numbers[group] for group in groups), {(index, groups): 1})

    def _measure(self, index: int, groups: Groups) -> Linear:
        measure = self._plan.measures[index]
        if not isinstance(measure, Sum):
            return self._noisy(index, groups)
        scaled = self._noisy(index, groups).plus(self._noisy(measure.count, groups), measure.middle)
        return scaled.times(1 / 10**measure.decimals)

    def _labels(self, total: Total, group: int) -> tuple[int, ...]:
        return tuple(self._plan.label_index(group, grouping) for grouping in total.within)

    def _total(self, total: Total) -> dict[tuple[int, ...], Linear]:
        """Adds up the shown groups only, so that subtracting them from the total does not give a hidden group."""
        if total not in self._totals:
            index = total.figure.index
            column = self._columns[index]
            parts = defaultdict(list)
            for group in filter(self.is_shown, range(self._plan.size)):
                parts[self._labels(total, group)].append(group)
            self._totals[total] = {}
            for labels, part in parts.items():
                if shown := frozenset(group for group in part if column.is_shown[group]):
                    hidden = Linear(0, omitted=(len(part) - len(shown)) * column.most_hidden)
                    self._totals[total][labels] = self._measure(index, self._sets.setdefault(shown, shown)).plus(hidden)
        return self._totals[total]

    def _covariance(self, one: Linear, other: Linear) -> float:
        covariance = 0.0
        for first, weight in one.weights.items():
            for second, other_weight in other.weights.items():
                if first[0] == second[0]:
                    if (first, second) not in self._shared:
                        variances = self._columns[first[0]].variances
                        self._shared[first, second] = sum(variances[group] for group in first[1] & second[1])
                    covariance += weight * other_weight * self._shared[first, second]
        return covariance

    def _variance(self, number: Linear, widening: float) -> float:
        for index, groups in number.weights:
            if (index, groups) not in self._biases:
                self._biases[index, groups] = sum(self._columns[index].biases[group] for group in groups)
        bias = sum(abs(weight) * self._biases[draws] for draws, weight in number.weights.items())
        return intervals.with_bias(max(self._covariance(number, number), 0) * widening, bias + number.omitted)

    def _interval(self, number: Linear | None, widening: float) -> Interval | None:
        if number is None:
            return None
        margin = Z_95 * math.sqrt(self._variance(number, widening))
        return Interval(number.value, number.value - margin, number.value + margin)

    def _mean(self, mean: int, group: int, widening: float) -> Interval | None:
        index = self._plan.means[mean].sum
        measure = self._plan.measures[index]
        if not isinstance(measure, Sum) or not self._columns[index].is_shown[group]:
            return None
        centred, count = (self._noisy(one, frozenset([group])) for one in (index, measure.count))
        if count.value <= 0:
            return None
        variances = self._variance(centred, widening), self._variance(count, widening)
        bounds = measure.least - measure.middle, measure.most - measure.middle
        found = intervals.ratio(centred.value, count.value, variances, bounds).shifted(measure.middle)
        return Interval(*(end / 10**measure.decimals for end in (found.value, found.low, found.high)))

    def _quotient(self, formula: Operation, group: int, widening: float) -> Interval | None:
        above, below = self._linear(formula.left, group), self._linear(formula.right, group)
        if above is None or below is None:
            return None
        stretch = stretch_of(below.value, Z_95 * math.sqrt(self._variance(below, widening)))
        if stretch is None or abs(above.value) > LARGEST * abs(below.value):
            return None
        widening *= stretch**2
        variances = self._variance(above, widening), self._variance(below, widening)
        sign = math.copysign(1, below.value)
        covariance = self._covariance(above, below) * widening
        found = intervals.ratio(sign * above.value, sign * below.value, variances, (-math.inf, math.inf), covariance)
        return bounded(found)


def is_constant(formula: Formula) -> bool:
    """Returns whether a formula consists of numbers and the four basic operations."""
    if isinstance(formula, Operation) and formula.operator not in ("higher", "lower"):
        return is_constant(formula.left) and is_constant(formula.right)
    return isinstance(formula, Number)


def is_linear(formula: Formula) -> bool:
    """Returns whether a formula only adds up multiples of counts and sums."""
    match formula:
        case Operation("plus" | "minus", left, right):
            return is_linear(left) and is_linear(right)
        case Operation("times" | "divided by", left, right) if is_constant(right):
            return is_linear(left)
        case Operation("times", left, right):
            return is_constant(left) and is_linear(right)
    return isinstance(formula, Number | Total) or (isinstance(formula, Figure) and formula.kind == "measure")


def is_quotient(formula: Operation) -> bool:
    """Returns whether Fieller's interval applies."""
    return formula.operator == "divided by" and is_linear(formula.left) and is_linear(formula.right)


def noisy_parts(formula: Formula) -> set[Formula]:
    """Returns the parts of a formula that have intervals of their own."""
    if isinstance(formula, Root):
        return noisy_parts(formula.value)
    if isinstance(formula, Operation) and not is_linear(formula) and not is_quotient(formula):
        return noisy_parts(formula.left) | noisy_parts(formula.right)
    return set() if is_constant(formula) else {formula}


def linear_result(operator: Operator, left: Linear | None, right: Linear | None) -> Linear | None:
    """Applies an operator in a formula that `is_linear`."""
    if left is None or right is None or (operator == "divided by" and not right.value):
        return None
    if operator in ("plus", "minus"):
        result = left.plus(right, 1 if operator == "plus" else -1)
    elif operator == "times":
        result = right.times(left.value) if right.weights else left.times(right.value)
    else:
        result = left.times(1 / right.value)
    # The variances are below 2^120, and are multiplied by two weights and by the square of a quotient.
    return (
        result
        if all(abs(one) <= LARGEST**0.25 for one in (result.value, result.omitted, *result.weights.values()))
        else None
    )


def stretch_of(divisor: float, margin: float) -> float | None:
    """Returns the factor by which a divisor's margin must grow, or None if the divisor is too close to 0.

    A small divisor passes this test mostly when its noise is high, which the ordinary margin does not allow for.
    """
    if abs(divisor) <= 2 * margin:
        return None
    return 1.9 if abs(divisor) < 3 * margin else 1


def as_divisor(number: Interval) -> Interval | None:
    """Stretches the side of an interval that faces 0, as `stretch_of` requires."""
    near, far = (number.low, number.high) if number.value > 0 else (number.high, number.low)
    stretch = stretch_of(number.value, abs(number.value - near))
    if stretch is None:
        return None
    return Interval(number.value, *sorted((number.value + stretch * (near - number.value), far)))


def combined(operator: Operator, left: Interval | None, right: Interval | None) -> Interval | None:
    """Returns the interval that contains the result for all operands in their intervals."""
    if right is not None and operator == "divided by":
        right = as_divisor(right)
    if left is None or right is None:
        return None
    function = FUNCTIONS[operator]
    ends = [function(one, other) for one in (left.low, left.high) for other in (right.low, right.high)]
    return bounded(Interval(function(left.value, right.value), min(ends), max(ends)))


def square(number: Interval | None) -> Interval | None:
    """Multiplies a figure by itself, which is never negative."""
    if number is None:
        return None
    ends = number.low**2, number.high**2
    return bounded(Interval(number.value**2, 0 if number.low <= 0 <= number.high else min(ends), max(ends)))


def root(number: Interval | None) -> Interval | None:
    """Returns a square root. A negative part of the interval counts as 0."""
    if number is None or number.high < 0:
        return None
    return Interval(*(math.sqrt(max(end, 0)) for end in (number.value, number.low, number.high)))


def bounded(number: Interval) -> Interval | None:
    """Returns None for an interval that is too large to calculate with."""
    return number if all(abs(end) <= LARGEST for end in (number.value, number.low, number.high)) else None
