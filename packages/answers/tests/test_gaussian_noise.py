"""The noise costs at most the charge, and its margins and intervals cover the true values."""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import replace
from decimal import Decimal
from fractions import Fraction
from typing import Any

import opendp.prelude as dp
import pytest
from examples import measure, prepared

from answers.people_3 import intervals
from answers.people_3.answer import GaussianMechanism
from answers.people_3.noise import Release, with_noise
from answers.people_3.plan import Exact, Grouping

DRAWS = 10_000
LEAST_COVERAGE = 0.937
"""Six standard errors below 95%, so that each comparison fails less than once in 10^8 runs."""
MOST_COVERAGE = 0.985
"""Margins are rounded up, which can raise their coverage to 97.3%. This is seven standard errors higher."""
EVERYTHING = """people in patients and claims
by each claims.kind, up to 2
count claims up to 5
mean patients.hba1c 4 to 15
sum total claims.amount 0 to 20000"""


def opendp_measurement(release: Release) -> Any:
    dp.enable_features("contrib")
    space = dp.vector_domain(dp.atom_domain(T="i64")), dp.l2_distance(T="f64")
    return dp.m.make_gaussian(*space, scale=release.scale)


def proven_rho(release: Release) -> Fraction:
    distance = math.nextafter(math.sqrt(release.squared_sensitivity), math.inf)
    return Fraction(opendp_measurement(release).map(distance))


@pytest.mark.parametrize("rho", ["0.02", "0.001", "0.333333333", "7", "0.000001"])
@pytest.mark.parametrize(
    ("text", "percents"),
    [
        ("people in patients\nby patients.ward", [100]),
        ("people in patients\nmean patients.age 0 to 99", [100 / 3] * 3),
        ("people in claims\nsum total claims.amount 0 to 9000", [45, 45, 10]),
        ("people in claims\nmean each claims.amount 0 to 900, up to 4", [30, 30, 30, 10]),
        (EVERYTHING, [18, 18, 18, 18, 18, 10]),
    ],
)
def test_opendp_proves_that_the_shares_add_up_to_the_charge(text: str, percents: list[float], rho: str) -> None:
    noise = prepared(text, rho)[1].noise
    losses = [proven_rho(release) for release in (*noise.measures, noise.cuts) if release]
    assert sum(losses) <= Fraction(rho)
    assert [float(100 * loss / Fraction(rho)) for loss in losses] == pytest.approx(percents)


@pytest.mark.parametrize(("line", "within"), [("", 10), ("by ads", 14), ("by each claims.day each month, up to 7", 26)])
def test_a_person_cannot_change_more_groups_than_there_are(line: str, within: int) -> None:
    assert prepared(f"people in claims\n{line}")[1].accuracy()["peopleWithin"] == within


def test_100_counts_within_20_cost_less_than_epsilon_8() -> None:
    mechanism = prepared("people in patients\nby patients.ward", "0.01")[1]
    assert mechanism.accuracy()["peopleWithin"] == 20
    [release] = mechanism.noise.measures
    together = dp.c.make_zCDP_to_approxDP(dp.c.make_composition([opendp_measurement(release)] * 100))
    assert 7.7 < together.map(math.sqrt(2)).epsilon(1e-6) <= 8


def distribution(scale: float, draws: int = 1) -> dict[int, float]:
    """Returns the exact distribution of a sum of discrete Gaussian draws."""
    reach = math.ceil(8 * scale) + 1
    weights = {value: math.exp(-(value**2) / (2 * scale**2)) for value in range(-reach, reach + 1)}
    whole = sum(weights.values())
    found = {0: 1.0}
    for _ in range(draws):
        before = found
        found = {}
        for total, chance in before.items():
            for value, weight in weights.items():
                found[total + value] = found.get(total + value, 0) + chance * weight / whole
    return found


def test_the_noise_has_the_discrete_gaussian_distribution() -> None:
    count = 4 * DRAWS
    found = Counter(min(max(number - 40, -6), 6) for number in with_noise([40] * count, 2.0))

    def chi_squared(scale: float) -> float:
        expected = dict.fromkeys(range(-6, 7), 0.0)
        for value, chance in distribution(scale).items():
            expected[min(max(value, -6), 6)] += chance * count
        return sum((found[value] - number) ** 2 / number for value, number in expected.items())

    # With 12 degrees of freedom, 60 is exceeded twice in 10^8 runs.
    assert chi_squared(2.0) < 60
    assert chi_squared(2.0 / 0.93) > 60, "7% too little noise would be noticed"


@pytest.mark.parametrize("draws", [1, 2, 5])
def test_margins_and_thresholds_hold_exactly_at_every_scale(draws: int) -> None:
    for scale in [step / 50 for step in range(5, 100)] + [2.3, 3.7, 5.0, 7.07, 10.0]:
        noise = distribution(scale, draws)
        variance = intervals.variance_of(scale) * draws
        within = intervals.margin(variance)
        rare = intervals.rarely_exceeded(variance)
        assert sum(chance for value, chance in noise.items() if abs(value) > within) <= 0.05, scale
        assert sum(chance for value, chance in noise.items() if value > rare) <= 0.001, scale
        for groups in (1, 12, 365, 10_000):
            threshold = intervals.threshold(variance, 1, groups)
            assert groups * sum(chance for value, chance in noise.items() if value >= threshold) <= 0.005, scale


@pytest.mark.parametrize("rho", ["0.005", "0.02", "0.5"])
def test_an_answer_by_day_rarely_shows_any_empty_group(rho: str) -> None:
    plan, mechanism = prepared("people in claims\nby each claims.day each day, up to 30\nby each claims.kind", rho)
    threshold = mechanism.accuracy()["smallestShown"]
    noise = distribution(mechanism.noise.measures[0].scale)
    is_hidden = sum(chance for value, chance in noise.items() if value < threshold)
    assert 1 - is_hidden**plan.size <= 0.005


def repeated(text: str, rho: str, copies: int, *numbers: tuple[int, ...]) -> dict[str, Any]:
    """Answers an analysis with an extra grouping, in each of whose groups the exact result is the same."""
    plan, _ = prepared(text, rho)
    copy = Grouping("copy", "choices", tuple(map(str, range(copies))))
    if plan.steps:
        plan = replace(plan, groupings=(*plan.groupings, copy))
        measures = tuple(tuple(number for number in one for _ in range(copies)) for one in numbers)
    else:
        plan = replace(plan, groupings=(copy, *plan.groupings))
        measures = tuple(one * copies for one in numbers)
    return GaussianMechanism(plan, Decimal(rho), 10).private_answer(Exact(measures, (0,) * len(plan.cuts), 0))


def within_margin(entry: dict[str, Any], truth: float) -> float:
    return float(sum(abs(value - truth) <= entry["within"] for value in entry["values"]) / len(entry["values"]))


def within_interval(entry: dict[str, Any], truth: float, part: slice = slice(None)) -> float:
    ends = list(zip(entry["low"][part], entry["high"][part], strict=True))
    return float(sum(low <= truth <= high for low, high in ends) / len(ends))


def test_counts_sums_and_means_are_covered_in_95_of_100_draws() -> None:
    text = "people in patients\ncount claims up to 5\nmean patients.hba1c 4 to 15"
    plan, _ = prepared(text)
    # 200 of 300 people have a value, and their mean of 13.00 is far from the middle of the bounds.
    exact = {"people": 300, "rows": 700, "withValue": 200, "sum": 200 * (1300 - 950)}
    kinds = ["withValue" if index and one.kind == "people" else one.kind for index, one in enumerate(plan.measures)]
    answer = repeated(text, "0.02", DRAWS, *((exact[kind],) for kind in kinds))
    for kind, truth in {**exact, "sum": 2600}.items():
        assert LEAST_COVERAGE < within_margin(measure(answer, kind), truth) < MOST_COVERAGE, kind
    mean = measure(answer, "mean")
    assert LEAST_COVERAGE < within_interval(mean, 13) < MOST_COVERAGE
    assert all(
        4 <= low <= value <= high <= 15
        for low, value, high in zip(mean["low"], mean["values"], mean["high"], strict=True)
    )
    assert max(mean["high"]) == 15


def test_funnel_steps_and_conversions_are_covered_in_95_of_100_draws() -> None:
    answer = repeated("people in ads\nthen claims 0 to 9 days after any ads", "0.02", DRAWS, (300, 100))
    people = measure(answer, "people")
    assert LEAST_COVERAGE < within_margin({**people, "values": people["values"][:DRAWS]}, 400) < MOST_COVERAGE
    assert LEAST_COVERAGE < within_interval(measure(answer, "conversion"), 0.25, slice(DRAWS, None)) < MOST_COVERAGE


def test_shares_are_covered_in_95_of_100_draws() -> None:
    answers = (repeated("people in patients\nby claims", "0.02", 500, (100, 400)) for _ in range(DRAWS // 500))
    covered = [within_interval(measure(one, "people")["shares"], 0.2, slice(0, None, 2)) for one in answers]
    assert LEAST_COVERAGE < sum(covered) / len(covered) < MOST_COVERAGE


def test_quantiles_are_covered_in_95_of_100_draws() -> None:
    text = "people in patients\nby patients.age each 25\nquantiles 25 50"
    # Both quantiles are the last person of a band, where the noise is most likely to move them.
    quartile, median = repeated(text, "0.02", DRAWS, (100, 100, 150, 50, 0))["quantiles"]
    assert LEAST_COVERAGE < within_interval(quartile, 24) < 0.995
    assert LEAST_COVERAGE < within_interval(median, 49) < 0.995
    assert within_interval(median, 80) < 0.01, "the interval is no wider than necessary"


def test_numbers_that_pass_the_threshold_by_luck_are_marked() -> None:
    answer = repeated("people in patients", "0.02", DRAWS, (24,))
    shown = [value for value in measure(answer, "people")["values"] if value is not None]
    wrong = [value for value in shown if value - 24 > 14]
    assert len(wrong) > 0.05 * len(shown)
    assert sum(value >= answer["probablyTooHighBelow"] for value in wrong) < 0.05 * len(shown)


@pytest.mark.parametrize(("kind", "people", "each"), [("people", 38, 1), ("sum", 59, 100)])
def test_totals_cover_groups_that_pass_the_threshold_by_luck(kind: str, people: int, each: int) -> None:
    """Each of 1,000 groups has ten people too few for the measure to be shown, and each person has a total of 100."""
    text = "people in claims\nsum total claims.amount 0 to 1000"
    answer = repeated(text, "0.02", 1000, (people,), (people * (100 - 500),))
    assert (answer["smallestShown"], answer["probablyTooHighBelow"]) == (48, 69)
    shown = sum(value is not None for value in measure(answer, kind)["values"])
    total = measure(answer, kind)["total"]
    assert 0 < total["value"] - people * each * shown < total["within"]
    if kind == "sum":
        mean = measure(answer, "mean")["total"]
        assert mean["low"] < 100 < mean["value"]
