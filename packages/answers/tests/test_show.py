"""`show` lines calculate with the noisy figures, and cost nothing."""

from __future__ import annotations

import math
import time
from dataclasses import replace
from random import Random
from typing import Any, get_args

import pytest
from examples import DESCRIPTIONS, TABLES, analysis

from answers.accuracy import accuracy_of
from answers.approved import Approved
from answers.figures import encoded
from answers.people_3 import formulas
from answers.people_3.answer import GaussianMechanism
from answers.people_3.plan import Exact, Plan, Sum
from answers.words import RefusedError

MEASURES = """people in patients
by patients.ward as "Ward"
count people with patients.age 65 or more as "Old"
sum total claims.amount 0 to 1000 as "Claimed"
sum total drugs.amount 0 to 1000 as "Drugs"
drugs is claims with claims.kind drug
mean patients.age 0 to 99 as "Age"
mean ((patients.age minus 50) times (patients.age minus 50)) 0 to 2500 as "Squares"
"""
TRUTH = {"People": 3000, "Old": 900, "Claimed": 1_200_000, "Drugs": 300_000, "Age": 44, "Squares": 436}
FORMULAS = {
    '"Drugs" divided by "Claimed" times 100': 25,
    '"Claimed" minus "Drugs" times 2': 600_000,
    '("Old" minus "People") divided by (0 minus "People")': 0.7,
    '"Claimed" divided by "People"': 400,
    '"Old" divided by total "Old"': 1 / 3,
    '"Age" divided by ("Drugs" divided by "Old")': 0.132,
    '"Old" times "Claimed" plus 20': 1.08e9 + 20,
    'square root of ("Squares" minus ("Age" minus 50) times ("Age" minus 50))': 20,
    'lower of "Old" and (count of "Age" divided by 3)': 900,
    'higher of "Old" and total "Old" within "Ward"': 900,
}
ANSWERS = 500


def prepared(lines: str, rho: str = "0.05") -> tuple[Plan, GaussianMechanism]:
    approved = Approved.of(analysis(MEASURES + lines, rho), {}, TABLES)
    assert isinstance(approved.plan, Plan)
    assert isinstance(approved.mechanism, GaussianMechanism)
    return approved.plan, approved.mechanism


def exact_result(plan: Plan, sizes: tuple[float, ...] = (1, 1, 1, 0)) -> Exact:
    """Each ward has the figures of `TRUTH`, multiplied by its size."""
    totals = {one.sum: TRUTH[one.label] * TRUTH["People"] for one in plan.means if one.label in TRUTH}
    numbers = [totals.get(index, TRUTH.get(one.label, TRUTH["People"])) for index, one in enumerate(plan.measures)]
    centred = [
        number - (one.middle * numbers[one.count] if isinstance(one, Sum) else 0)
        for number, one in zip(numbers, plan.measures, strict=True)
    ]
    return Exact(tuple(tuple(round(one * size) for size in sizes) for one in centred), (0,) * len(plan.cuts), 0)


def noisy(mechanism: GaussianMechanism, exact: Exact, random: Random) -> dict[str, Any]:
    """OpenDP's sampler is too slow for thousands of answers. At these scales, it equals a rounded Gaussian."""
    pairs = zip(exact.measures, mechanism.noise.measures, strict=True)
    measures = tuple(tuple(one + round(random.gauss(0, noise.scale)) for one in numbers) for numbers, noise in pairs)
    return mechanism.answer_from(replace(exact, measures=measures))


def listed(lines: str, sizes: tuple[float, ...]) -> dict[str, Any]:
    plan, mechanism = prepared(lines)
    return dict(mechanism.answer_from(exact_result(plan, sizes))["listed"])


@pytest.mark.parametrize("formula", FORMULAS)
def test_intervals_cover_the_truth(formula: str) -> None:
    plan, mechanism = prepared(f'show {formula} as "X"')
    exact, random, truth = exact_result(plan), Random(1), FORMULAS[formula]
    assert mechanism.answer_from(exact)["measures"][-1]["values"] == [pytest.approx(truth)] * 3 + [None]
    covered = []
    for _ in range(ANSWERS):
        column = noisy(mechanism, exact, random)["measures"][-1]
        covered += [low <= truth <= high for low, high in zip(column["low"][:3], column["high"][:3], strict=True)]
    print(f"coverage {sum(covered) / len(covered):.3f}")
    assert sum(covered) >= 0.94 * len(covered)
    if formula in list(FORMULAS)[:5]:
        assert sum(covered) <= 0.97 * len(covered), "a sum or quotient has an exact interval, not merely a safe one"


def test_neighbours_lose_no_more_privacy_with_any_show_line() -> None:
    """The same numbers get the same noise, so the bound that test_sensitivity.py checks holds unchanged."""
    plain, mechanism = prepared("")
    listing = 'show groups with "Old" above 5 or "Age" not equals 3\nshow groups by "Ward" alphabetically, first 1'
    used: set[object] = set()
    for lines in [listing, *(f'show {formula} as "X"' for formula in FORMULAS)]:
        plan, own = prepared(lines)
        assert replace(plan, derived=(), listing=None, requested=plain.requested) == plain
        assert (own.noise.measures, own.noise.cuts) == (mechanism.noise.measures, mechanism.noise.cuts)
        terms = [term for one in plan.derived for term in formulas.terms_of(one.formula)]
        used |= {term.operator if isinstance(term, formulas.Operation) else type(term) for term in terms}
    assert used == {*get_args(formulas.Operator), *get_args(formulas.Formula)} - {formulas.Operation}


@pytest.mark.parametrize("formula", FORMULAS)
def test_hidden_numbers_change_nothing(formula: str) -> None:
    plan, mechanism = prepared(f'show {formula} as "X"\nshow groups with "X" at least 0\nshow groups by "X"')
    exact = exact_result(plan, (1, 2, 0, 0))
    measures = tuple((*numbers[:2], 7 if index == 0 else 10**6, 0) for index, numbers in enumerate(exact.measures))
    one, other = mechanism.answer_from(exact), mechanism.answer_from(replace(exact, measures=measures))
    assert (one["measures"][-1], one["listed"]) == (other["measures"][-1], other["listed"])
    assert one["measures"][-1]["values"][2:] == [None, None]
    assert sorted(one["listed"]["groups"]) == [0, 1]


def test_answers_stay_within_their_length() -> None:
    factors = ["0.0000000000137", "-999999999", "9999999999999999 times 9999999999999999", "0.000001"]
    lines = [f'show "Drugs" times {factor} as "X{index}"' for index, factor in enumerate(factors)]
    plan, mechanism = prepared("\n".join([*lines, 'show groups by "X0" descending']))
    random = Random(2)
    for _ in range(50):
        answer = noisy(mechanism, exact_result(plan, tuple(10 ** random.uniform(-3, 3) for _ in range(4))), random)
        assert len(encoded(answer)) <= mechanism.longest
        assert answer["measures"][-2]["values"] == [None] * 4
        assert all(math.isfinite(end) for column in answer["measures"][-4:] for end in column["low"] if end)


def test_divisor_that_could_be_zero_gives_no_figure() -> None:
    lines = 'show "Old" divided by ("Old" minus 899) as "A"\nshow "Old" divided by ("Age" minus 44) as "B"'
    plan, mechanism = prepared(f'{lines}\nshow "Old" divided by 0 as "C"')
    for column in mechanism.answer_from(exact_result(plan))["measures"][-3:]:
        assert column["values"] == column["low"] == column["high"] == [None] * 4


@pytest.mark.parametrize(
    ("lines", "sizes", "groups", "is_settled"),
    [
        ('show groups by "Claimed" descending, first 2', (1, 3, 2, 0), [1, 2], True),
        ('show groups by "Claimed" descending, first 1', (1, 3, 2.99, 0), [1], False),
        ('show groups by "Claimed" descending, first 1', (1, 3, 1.01, 0), [1], True),
        ('show groups by "Claimed", first 5 after 1', (1, 3, 2, 0), [2, 1], True),
        ('show groups by "Ward" alphabetically descending missing first', (1, 1, 1, 1), [3, 1, 0, 2], True),
        ('show groups with "Old" 1000 or more', (1, 3, 2, 0), [1, 2], True),
        ('show groups with "Old" 900 or less', (1, 3, 2, 0), [0], False),
        (
            'show groups with ("Old" below 1000 or "Old" above 2000) and "Drugs" below "Claimed"',
            (1, 3, 2, 0),
            [0, 1],
            True,
        ),
        ("show groups first 9", (0, 0, 0, 0), [], True),
    ],
)
def test_groups_are_selected_and_ordered(
    lines: str, sizes: tuple[float, ...], groups: list[int], is_settled: bool
) -> None:
    assert listed(lines, sizes) == {"groups": groups, "isSettled": is_settled, "withoutFigure": 0}


def test_list_says_how_many_groups_lack_a_figure() -> None:
    found = listed('show groups with "Old" below 1000', (1, 0.05, 2, 0))
    assert found == {"groups": [0], "isSettled": False, "withoutFigure": 1}


def test_interval_of_a_total_allows_for_figures_that_are_hidden_in_shown_groups() -> None:
    plan, mechanism = prepared('show total "Old" as "X"')
    column = mechanism.answer_from(exact_result(plan, (1, 0.05, 0.05, 0.05)))["measures"][-1]
    assert column["values"][0] == 900
    assert column["high"][0] >= 900 + 3 * 45


@pytest.mark.parametrize("figure", ['"People"', 'total "People" within "All"'])
def test_time_grows_linearly_with_the_groups(figure: str) -> None:
    text = f"""people in wide\nby wide.a\nby wide.b\nby if (count wide 1 or more) then "x" else "x" as "All"
show groups by {figure} divided by total "People", first 3"""
    approved = Approved.of(analysis(text), {}, TABLES)
    start = time.process_time()
    answer = approved.mechanism.answer_from(Exact((tuple(range(1000, 11_000)),), (), 0))
    assert time.process_time() - start < 5
    assert answer["listed"]["groups"] == [0, 1, 2]


def test_calculated_column_inherits_losses_and_keeps_its_place() -> None:
    text = f'people in patients\nshow "Claimed" divided by total "Claimed" as "Share"\n{MEASURES.split(chr(10), 1)[1]}'
    figures = accuracy_of({"tables": DESCRIPTIONS, "analysis": analysis(text)})
    columns = {one["label"]: one for one in figures["measures"]}
    share, claimed = ({figures["losses"][n]["code"] for n in columns[name]["losses"]} for name in ("Share", "Claimed"))
    assert share == {*claimed, "HiddenGroups"}
    settings = {"Spelling", "Matching"}
    assert claimed == {"Bound", "UnlistedGroup", "Range", "RowLimit", "RepeatedPerson", "WithoutPerson", *settings}
    assert (columns["Share"]["rank"], columns["Claimed"]["qualifier"]) == (0, "at most 1000 per person")
    assert "Calculates “Share” from the noisy figures" in figures["explanation"][-1]


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ('show "Nothing" as "X"', "“Old”"),
        ('show "Old" plus 1', "needs a label"),
        ('show "Old" as "Drugs"', "already in use"),
        ('show 1 plus 2 as "X"', "any measure"),
        ('show patients.age as "X"', "neither a number nor a label"),
        ('show total "Age" as "X"', "count or a sum"),
        ('show count of "Old" as "X"', "sum or a mean"),
        ("show groups", "Expected `with`"),
        ("show groups first 0", "at least 1"),
        ("show groups first 1\nshow groups first 2", "Only one line"),
        ('show groups with "Old" above 1 and "Old" below 5 or "Old" equals 9', "ambiguous"),
        ("\n".join(f'show "Old" as "X{n}"' for n in range(7)), "at most 6"),
        ("show " + "(" * 99 + '"Old"' + ")" * 99 + ' as "X"', "nested"),
        ('show "Old"' + ' plus "Old"' * 60 + ' as "A"\nshow "A" times "A" as "B"', "200 terms"),
    ],
)
def test_mistakes_are_refused(lines: str, reason: str) -> None:
    with pytest.raises(RefusedError, match=reason):
        prepared(lines)


def test_show_can_still_name_a_subset() -> None:
    assert "show" in prepared("show is claims\ncount show up to 2")[0].query.sources


@pytest.mark.parametrize("dividend", ['"People"', 'square root of ("People" times "People")'])
@pytest.mark.parametrize("deviations", [2.5, 4, 6])
def test_small_divisor_is_covered_in_the_answers_that_show_it(dividend: str, deviations: float) -> None:
    plan, mechanism = prepared("")
    old = next(index for index, one in enumerate(plan.measures) if one.label == "Old")
    divisor = round(deviations * mechanism.noise.measures[old].scale)
    plan, mechanism = prepared(f'show ({dividend}) divided by ("Old" minus {900 - divisor}) as "X"')
    exact, random = exact_result(plan, (1, 1, 1, 1)), Random(3)
    columns = [noisy(mechanism, exact, random)["measures"][-1] for _ in range(ANSWERS)]
    shown = [ends for one in columns for ends in zip(one["low"], one["high"], strict=True) if None not in ends]
    assert sum(low <= 3000 / divisor <= high for low, high in shown) >= 0.94 * len(shown) > 0
