"""Margins and 95% intervals for numbers with discrete Gaussian noise.

Everything here is post-processing: it reads noisy numbers and public scales, so it costs no privacy budget.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from itertools import accumulate
from statistics import NormalDist
from typing import TYPE_CHECKING

from ..figures import rounded_up

if TYPE_CHECKING:
    from collections.abc import Sequence

ANY_EMPTY = 0.005
"""Probability that an answer shows any group that has no people, however many groups it has."""
Z_95 = 1.959964
"""A standard normal variable is farther from zero than this with a probability of 5%."""
Z_RARE = 3.090233
"""A standard normal variable exceeds this with a probability of 0.1%."""


@dataclass(frozen=True)
class Interval:
    """An estimate with its 95% confidence interval."""

    value: float
    low: float
    high: float

    def shifted(self, by: float) -> Interval:
        """Returns the interval of the estimate plus a constant."""
        return Interval(self.value + by, self.low + by, self.high + by)


def variance_of(scale: float) -> float:
    """Returns the variance of a normal distribution that can replace discrete Gaussian noise in intervals.

    Adding 0.26 to the scale widens a margin by half a unit, which is the usual continuity correction. For very small
    scales, the factor 1.39 is tighter: it turns `Z_95` into the sub-Gaussian tail bound, sqrt(2 ln 40).
    """
    return min(scale + 0.26, 1.39 * scale) ** 2


def margin(variance: float) -> int:
    """Returns the 95% margin of error of an integer, rounded up to two significant digits."""
    return rounded_up(math.floor(Z_95 * math.sqrt(variance)))


def with_bias(variance: float, bias: float) -> float:
    """Returns a variance whose margin is wider by `bias`."""
    return (math.sqrt(variance) + bias / Z_95) ** 2 if bias else variance


def rarely_exceeded(variance: float) -> int:
    """Returns a number that integer noise exceeds with a probability of at most 0.1%."""
    return rounded_up(math.floor(Z_RARE * math.sqrt(variance)))


def threshold(variance: float, smallest: int, groups: int) -> int:
    """Returns the noisy count from which a group is shown.

    A group with fewer than `smallest` people reaches it with a probability of at most 0.1%. If all `groups` are empty,
    the probability that any of them reaches it is at most `ANY_EMPTY`, by the union bound.
    """
    deviations = -NormalDist().inv_cdf(ANY_EMPTY / groups)
    return max(smallest + rarely_exceeded(variance), math.floor(deviations * math.sqrt(variance)) + 1)


def ratio(
    above: float,
    below: float,
    variances: tuple[float, float],
    bounds: tuple[float, float],
    covariance: float = 0.0,
) -> Interval:
    """Returns `above / below` with Fieller's interval, within bounds that the true ratio is known to respect.

    The interval contains each r for which `above - r * below` is within its margin of zero. Unlike an interval from
    the delta method, it keeps its coverage when the denominator is small compared with its noise.
    """
    least, most = bounds
    if below <= 0:
        return Interval((least + most) / 2, least, most)
    value = above / below
    low = least
    high = most
    square = Z_95**2
    curvature = below**2 - square * variances[1]
    if curvature > 0:
        # Solving for the distance from the estimate avoids subtracting two large, nearly equal products.
        slope = square * (value * variances[1] - covariance)
        spread = square * max(variances[0] - 2 * value * covariance + value**2 * variances[1], 0)
        root = math.sqrt(slope**2 + curvature * spread)
        low = value + (slope - root) / curvature
        high = value + (slope + root) / curvature
    return Interval(*(min(max(number, least), most) for number in (value, low, high)))


def share(part: int, whole: int, part_variance: float, whole_variance: float) -> Interval:
    """Returns the share that a sum of noisy numbers has in a larger sum that includes those numbers."""
    return ratio(part, whole, (part_variance, whole_variance), (0, 1), covariance=part_variance)


def quantile_bands(histogram: Sequence[int], variance: float, level: float) -> tuple[int, int, int]:
    """Returns the positions of the band that contains a quantile, and of the first and last band of its interval.

    The quantile is in the first band at whose end the cumulative count reaches `level` of the total. Each end of the
    interval tests that condition at the true band, with an error probability of 2.5%.
    """
    total = sum(histogram)
    last = len(histogram) - 1
    possibly_reached = []
    reached = []
    possibly_short = []
    for band, count in enumerate(accumulate(histogram[:last])):
        excess = count - level * total
        noise = Z_95 * math.sqrt(variance * ((1 - level) ** 2 * (band + 1) + level**2 * (last - band)))
        if excess >= -noise:
            possibly_reached.append(band)
        if excess >= 0:
            reached.append(band)
        if excess < noise:
            possibly_short.append(band + 1)
    return min(reached, default=last), min(possibly_reached, default=last), max(possibly_short, default=0)
