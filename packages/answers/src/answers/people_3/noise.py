"""The Gaussian mechanism: sensitivities, shares of rho, and OpenDP's noise.

Two inputs are neighbours if they differ in anything about one person, in any of the tables. Discrete Gaussian noise of
scale s on integers whose L2 sensitivity is d satisfies d² / (2 s²)-zCDP, and the rho of several releases adds up.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from fractions import Fraction
from typing import TYPE_CHECKING, Any

from .plan import Exact, Sum

if TYPE_CHECKING:
    from collections.abc import Sequence
    from decimal import Decimal

    from .plan import Measure, Plan

SLACK = Fraction(2**40 + 1, 2**40)
"""A little more noise than needed, since OpenDP rounds the loss of privacy up."""
WIDEST = 2**56
"""Largest scale: OpenDP ends the noise at 2^63, which would show."""
FARTHEST = 10**10
"""The most that a person adds to a sum, in the column's unit. The sum of a billion people then fits into 64 bits."""
CUTS_SHARE = Fraction(1, 10)
"""The share of rho for the counts of people whom a bound has cut. The measures share the rest equally."""


class TooWideError(ValueError):
    """The bounds of a sum are too far from zero, or too far apart for the amount that the analysis charges."""

    def __init__(self, why: str, line: int | None = None) -> None:
        super().__init__(why)
        self.line = line


@dataclass(frozen=True)
class Release:
    """A list of integers that receives noise."""

    squared_sensitivity: int
    """The square of the largest L2 distance between the lists of two neighbouring inputs."""
    rho: Fraction

    @property
    def scale(self) -> float:
        """The scale of the noise, which is its standard deviation unless it is well below 1."""
        return math.sqrt(self.squared_sensitivity / (2 * self.rho)) * float(SLACK)


class Noise:
    """The noise for the result of an analysis. Its scales follow from the plan and the charge, never from the rows."""

    def __init__(self, plan: Plan, rho: Decimal) -> None:
        """Divides the charge among the releases. Raises `TooWideError`."""
        for_cuts = Fraction(rho) * CUTS_SHARE if plan.cuts else Fraction(0)
        for_each = (Fraction(rho) - for_cuts) / len(plan.measures)
        self.measures = tuple(
            Release(squared_sensitivity(one, plan.most_groups, plan.size), for_each) for one in plan.measures
        )
        # One person changes each cut's count, and the number of people that their shares refer to, by at most 1.
        self.cuts = Release(len(plan.cuts) + 1, for_cuts) if plan.cuts else None
        for measure, release in zip(plan.measures, self.measures, strict=True):
            if isinstance(measure, Sum):
                farthest = max(-measure.least, measure.most) * measure.most_values
                check_bounds(farthest, measure.decimals, measure.line)
            if release.scale > WIDEST:
                raise TooWideError("the noise would be too large to represent", measure.line)

    def added_to(self, exact: Exact) -> Exact:
        """Returns a result with independent noise on every number. Nothing else may leave the clean room."""
        pairs = zip(exact.measures, self.measures, strict=True)
        measures = tuple(tuple(with_noise(numbers, release.scale)) for numbers, release in pairs)
        if self.cuts is None:
            # No share of the charge pays for the number of people, so it is discarded.
            return Exact(measures, (), 0)
        people, *cuts = with_noise([exact.people, *exact.cuts], self.cuts.scale)
        return Exact(measures, tuple(cuts), people)


def squared_sensitivity(measure: Measure, most_groups: int, groups: int) -> int:
    """Returns the squared L2 sensitivity of a measure, if a person contributes to at most `most_groups` of `groups`.

    A group that has the person on both inputs changes by at most the width of the contribution's range. A group that
    the person leaves or enters changes by at most the largest contribution, and each input has `most_groups` places for
    the two kinds together. In a funnel, a person counts only at the furthest step, so the same bound applies.
    """
    least, most = measure.contribution
    return max(
        shared * (most - least) ** 2 + min(2 * (most_groups - shared), groups - shared) * max(-least, most) ** 2
        for shared in range(min(most_groups, groups) + 1)
    )


def with_noise(numbers: Sequence[int], scale: float) -> list[int]:
    """Adds discrete Gaussian noise to each number. OpenDP samples it exactly, from a cryptographic generator."""
    dp = load_opendp()
    space = dp.domains.vector_domain(dp.domains.atom_domain(T="i64")), dp.metrics.l2_distance(T="f64")
    # Python adds the noise, so that a large sum can neither overflow nor change the time that OpenDP takes.
    noise = dp.measurements.make_gaussian(*space, scale=scale)([0] * len(numbers))
    return [number + drawn for number, drawn in zip(numbers, noise, strict=True)]


def check_bounds(farthest: int, decimals: int, line: int | None = None) -> None:
    """Raises `TooWideError` if the largest scaled contribution of a person to a sum is too far from zero."""
    if farthest > FARTHEST * 10**decimals:
        raise TooWideError(f"its bounds are outside the supported range of ±{FARTHEST} per person", line)


def load_opendp() -> Any:
    """Imports OpenDP, which only the room needs, and which takes at least half a second."""
    # `opendp.prelude` would also import scikit-learn wherever that is installed, which takes several seconds.
    import opendp.domains  # noqa: PLC0415
    import opendp.measurements  # noqa: PLC0415
    import opendp.metrics  # noqa: PLC0415
    import opendp.mod  # noqa: PLC0415

    opendp.mod.enable_features("contrib")
    return opendp
