"""The noise has the distribution that differential privacy requires, and numbers are as exact as answers say."""

from __future__ import annotations

import math
import random
from collections import Counter
from decimal import Decimal
from fractions import Fraction
from typing import Any

import opendp.prelude as dp
import pytest

from answers.answer import LaplaceMechanism
from answers.language import Plan, Sum
from answers.noise import Laplace, Noise, Spread, TooWideError, scale, with_noise
from answers.plan import Group

DRAWS = 200_000
FALSE_ALARM = 1e-6


def plan(sum: Sum | None = None, steps: int = 0) -> Plan:
    """Returns what an analysis of one group asks."""
    return Plan(("patients",), (), ((),), sum, steps)


def likelihood(found: Counter[int], total: int, width: float) -> float:
    """Returns how often numbers with discrete Laplace noise are at least as far from its distribution, by chi-squared.

    Numbers of which less than 50 are expected are one cell.
    """
    kept = math.exp(-1 / width)
    last = int(width * math.log(total / 50 / (1 + kept)))
    cells = range(-last, last + 1)
    expected = {cell: (1 - kept) / (1 + kept) * kept ** abs(cell) * total for cell in cells}
    far = total - sum(expected.values())
    distance = sum((found[cell] - expected[cell]) ** 2 / expected[cell] for cell in cells)
    distance += (total - sum(found[cell] for cell in cells) - far) ** 2 / far
    # The cells are odd in number, and one more. So the degrees of freedom are even, and the series ends.
    half = distance / 2
    return math.exp(-half) * sum(half**term / math.factorial(term) for term in range(last + 1))


def test_noise_has_its_exact_distribution() -> None:
    found = Counter(with_noise([40] * DRAWS, 2.0))
    centred = Counter({number - 40: count for number, count in found.items()})
    assert likelihood(centred, DRAWS, 2.0) > FALSE_ALARM
    # 5 % less noise than there should be is noticed.
    assert likelihood(centred, DRAWS, 2.0 / 0.95) < FALSE_ALARM


@pytest.mark.parametrize("epsilon", ["0.5", "0.1", "0.333333333", "3", "0.000001"])
def test_opendp_proves_the_amount(epsilon: str) -> None:
    dp.enable_features("contrib")
    space = dp.vector_domain(dp.atom_domain(T="i64")), dp.l1_distance(T="i64")
    for change in (1, 10_000):
        noise: Any = dp.m.make_laplace(*space, scale=scale(change, Fraction(epsilon)))
        proven = noise.map(change)
        assert Fraction(proven) <= Fraction(epsilon)
        assert proven > 0.999999 * float(epsilon), "no more noise than needed"


def test_a_count_is_as_exact_as_the_answer_says() -> None:
    for share, with_sum in (("1", None), ("2", Sum(0, 100))):
        accuracy = Noise(plan(with_sum), Decimal(share)).accuracy(10)
        assert accuracy.people_within == 6
        assert accuracy.smallest_shown == 22
        kept = math.exp(-0.5)
        beyond = [2 * kept ** (bound + 1) / (1 + kept) for bound in (5, 6)]
        assert beyond[1] <= 0.05 < beyond[0]
        # A group of nine people is shown if the noise is 13 or more.
        too_small = [kept**least / (1 + kept) for least in (12, 13)]
        assert too_small[1] < 0.001 < too_small[0]


@pytest.mark.parametrize(
    ("bounds", "steps"), [(Sum(0, 20_000), 0), (Sum(1_000, 1_010), 0), (Sum(-50, 50), 0), (Sum(0, 20_000), 3)]
)
def test_a_sum_is_as_exact_as_the_answer_says(bounds: Sum, steps: int) -> None:
    noise = Noise(plan(bounds, steps), Decimal(1))
    within = noise.accuracy(10).sum_within
    assert within is not None
    # The same numbers in each run.
    source = random.Random(7)

    def drawn(width: float) -> int:
        first, second = (int(-width * math.log(1 - source.random())) for _ in range(2))
        return first - second

    count = 40_000
    terms = range(max(steps, 1))
    far = sum(
        abs(sum(drawn(2 * bounds.reach / 0.5) + bounds.middle * drawn(2 / 0.5) for _ in terms)) > within
        for _ in range(count)
    )
    assert 0.04 < far / count < 0.052


@pytest.mark.parametrize("age", [80, 109])
def test_a_mean_is_within_the_bounds_and_covered_by_its_interval(age: int) -> None:
    count = 4000
    many = Plan(("patients",), (), ((),) * 200, Sum(0, 110), 0)
    mechanism = LaplaceMechanism(many, Decimal("0.5"), 10)
    answers = (mechanism.private_answer([Group((), 120, 120 * (age - 55))] * 200) for _ in range(count // 200))
    groups = [group for answer in answers for group in answer["groups"] if "people" in group]
    assert all(0 <= group["meanLow"] <= group["mean"] <= group["meanHigh"] <= 110 for group in groups)
    # This is six standard errors below 95%.
    assert sum(group["meanLow"] <= age <= group["meanHigh"] for group in groups) > 0.929 * count


def test_wide_noise_is_measured_on_a_grid() -> None:
    exact = Spread([Laplace(50.0)]).exceeded_by(0.025)
    wide = Spread([Laplace(50e9)]).exceeded_by(0.025)
    assert exact == 150
    assert wide == 150 * 10**9


def test_noise_that_no_number_can_have_is_refused() -> None:
    with pytest.raises(TooWideError):
        Noise(plan(Sum(0, 2**53 - 1)), Decimal("0.001"))
