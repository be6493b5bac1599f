"""The Laplace mechanism of `people_1` and its margins of error, and the limits that both mechanisms share."""

from __future__ import annotations

import math
from dataclasses import dataclass
from fractions import Fraction
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from .figures import rounded_up

if TYPE_CHECKING:
    from collections.abc import Sequence
    from decimal import Decimal

    from .language import Plan

GROUPS_CHANGED = 2
"""Groups that can differ between neighbouring inputs: the person leaves one group and enters another."""
OUTSIDE = 0.05
"""Share of the numbers that are farther from the true ones than an answer says."""
TOO_SMALL = 0.001
"""Probability that a group is shown although it has fewer people than agreed."""
ANY_EMPTY = 0.005
"""Probability that an answer shows any group that has no people, however many groups it has."""
FINEST = 50
"""Steps of the accuracy's grid for the scale of the widest noise."""
SLACK = Fraction(2**40 + 1, 2**40)
"""A little more noise than needed, since OpenDP rounds the loss of privacy up."""
WIDEST = 2**56
"""Largest scale: OpenDP ends the noise at 2^63, which would show."""
FARTHEST = 10**10
"""The most that a person adds to a sum, in the column's unit. The sum of a billion people then fits into 64 bits."""


class TooWideError(ValueError):
    """The bounds of a sum are too far from zero, or too far apart for the amount that the analysis charges."""

    def __init__(self, why: str, line: int | None = None) -> None:
        super().__init__(why)
        self.line = line


@dataclass(frozen=True)
class Laplace:
    """Discrete Laplace noise: each multiple of `step` is less likely than the one before by `e^(-step/scale)`."""

    scale: float
    step: int = 1


@dataclass(frozen=True)
class Sensitivity:
    """The largest L1 distance between the results of `queries.counts` on neighbouring inputs.

    Two inputs are neighbours if they differ in anything about one person, in any of the tables (D58). On each input the
    person is in at most one group, and adds 1 to its count and at most `Sum.reach` to its centred sum, or takes that
    much away. This also holds for a funnel, whose groups contain the people who came exactly that far.
    """

    people: int
    sum: int | None

    @classmethod
    def of(cls, plan: Plan) -> Sensitivity:
        """Returns the sensitivity of an analysis."""
        return cls(GROUPS_CHANGED, GROUPS_CHANGED * max(plan.sum.reach, 1) if plan.sum else None)


class Noise:
    """The noise for the numbers of an analysis.

    The scale is the `Sensitivity` divided by epsilon, so the probability of any answer differs between neighbouring
    inputs by a factor of at most e^epsilon. With a sum, the counts and the sums each get half of epsilon.
    """

    def __init__(self, plan: Plan, epsilon: Decimal) -> None:
        if plan.sum:
            check_bounds(max(-plan.sum.least, plan.sum.most), plan.sum.decimals)
        share = Fraction(epsilon) / (2 if plan.sum else 1)
        self._plan = plan
        sensitivity = Sensitivity.of(plan)
        self._people = Laplace(scale(sensitivity.people, share))
        self._sum = None if sensitivity.sum is None else Laplace(scale(sensitivity.sum, share))

    def hide_people(self, counts: Sequence[int]) -> list[int]:
        """Returns counts with their noise."""
        return with_noise(counts, self._people.scale)

    def hide_sums(self, sums: Sequence[int]) -> list[int]:
        """Returns the sums of `queries.counts` with their noise."""
        if self._sum is None:
            raise ValueError("the analysis has no sum")
        return with_noise(sums, self._sum.scale)

    def deviation_within(self) -> int:
        """Returns the 95% margin of a noisy sum minus the true mean times the noisy count, which is 0 without noise.

        The margin is largest if the true mean is at a bound, so this margin holds for every mean.
        """
        if self._sum is None or self._plan.sum is None:
            raise ValueError("the analysis has no sum")
        reach = self._plan.sum.reach
        noises = (self._sum, Laplace(self._people.scale * reach, reach))
        return spread_of(noises * max(self._plan.steps, 1)).exceeded_by(OUTSIDE / 2)

    def accuracy(self, smallest_group: int) -> Accuracy:
        """Returns how exact the answer is. It follows from the analysis alone."""
        # The first step of a funnel adds the numbers of all steps, each with its noise.
        people = spread_of((self._people,) * max(self._plan.steps, 1))
        sum_within = None
        if self._sum is not None and self._plan.sum is not None:
            # The middle was subtracted from the value of each person, and is added for each that was counted.
            middle = abs(self._plan.sum.middle)
            added = [Laplace(self._people.scale * middle, middle)] if middle else []
            sum_within = spread_of((self._sum, *added) * max(self._plan.steps, 1)).exceeded_by(OUTSIDE / 2)
        above_empty = people.exceeded_by(ANY_EMPTY / len(self._plan.groups)) + 1
        return Accuracy(
            people_within=people.exceeded_by(OUTSIDE / 2),
            sum_within=sum_within,
            smallest_shown=max(smallest_group + people.exceeded_by(TOO_SMALL), above_empty),
        )


@dataclass(frozen=True)
class Accuracy:
    """The margins of error (95%) of an answer. They cover the noise only, and not the clamping of a sum."""

    people_within: int
    sum_within: int | None
    smallest_shown: int
    """Groups with fewer people are hidden. Of 1,000 that are smaller than agreed, less than one is shown."""


def check_bounds(farthest: int, decimals: int, line: int | None = None) -> None:
    """Raises `TooWideError` if the largest scaled contribution of a person to a sum is too far from zero."""
    if farthest > FARTHEST * 10**decimals:
        raise TooWideError(f"its bounds are outside the supported range of ±{FARTHEST} per person", line)


def scale(change: int, epsilon: Fraction) -> float:
    """Returns the scale of the noise for numbers that one person changes by `change` in all."""
    found = float(change / epsilon * SLACK)
    if found > WIDEST:
        raise TooWideError("the noise would be too large to represent")
    return found


def load_opendp() -> Any:
    """Imports OpenDP, which only the room needs, and which takes at least half a second."""
    # `opendp.prelude` would also import scikit-learn wherever that is installed, which takes several seconds.
    import opendp.domains  # noqa: PLC0415
    import opendp.measurements  # noqa: PLC0415
    import opendp.metrics  # noqa: PLC0415
    import opendp.mod  # noqa: PLC0415

    opendp.mod.enable_features("contrib")
    return opendp


def with_noise(numbers: Sequence[int], scale: float) -> list[int]:
    """Adds discrete Laplace noise to each number. OpenDP draws it exactly, from the random numbers of the system."""
    dp = load_opendp()
    space = dp.domains.vector_domain(dp.domains.atom_domain(T="i64")), dp.metrics.l1_distance(T="i64")
    # Python adds the numbers, which can be larger than those of OpenDP.
    noise = dp.measurements.make_laplace(*space, scale=scale)([0] * len(numbers))
    return [number + drawn for number, drawn in zip(numbers, noise, strict=True)]


class Spread:
    """The distribution of a sum of independent noises.

    It is exact for counts with a scale up to `FINEST`, and on a grid of that many steps for each scale otherwise.
    """

    def __init__(self, noises: Sequence[Laplace]) -> None:
        widest = max(noise.scale for noise in noises)
        self._unit = max(1.0, widest / FINEST)
        # Multiples of a large step are on the grid.
        step = max(noise.step for noise in noises)
        if step > self._unit:
            self._unit = step / math.ceil(step / self._unit)
        # Farther out, there is less than a millionth.
        half = math.ceil((16 + 4 * len(noises)) * widest / self._unit) + 1
        weights = [0.0] * half + [1.0] + [0.0] * half
        for noise in noises:
            weights = self._widened(weights, noise)
        self._upper = weights[half:]

    def _widened(self, weights: list[float], noise: Laplace) -> list[float]:
        """Adds a noise: the difference of two geometric distributions."""
        step = max(1, round(noise.step / self._unit))
        kept = math.exp(-step * self._unit / noise.scale)
        for place in range(step, len(weights)):
            weights[place] += kept * weights[place - step]
        for place in range(len(weights) - step - 1, -1, -1):
            weights[place] += kept * weights[place + step]
        return [(1 - kept) ** 2 * weight for weight in weights]

    def exceeded_by(self, share: float) -> int:
        """Returns the least number that is exceeded with at most this probability, rounded up to two digits."""
        beyond = 0.0
        place = len(self._upper) - 1
        while place > 0 and beyond + self._upper[place] <= share:
            beyond += self._upper[place]
            place -= 1
        return rounded_up(math.ceil(place * self._unit))


@lru_cache(maxsize=16)
def spread_of(noises: tuple[Laplace, ...]) -> Spread:
    """Returns a distribution, which most questions of an analysis share."""
    return Spread(noises)
