"""The content and length of answers, and the figures that `accuracy` reports for them."""

from __future__ import annotations

import json
import os
from pathlib import Path
from random import Random
from typing import Any

import pytest
from examples import DESCRIPTIONS, TABLES, analysis, load, measure, prepared, request

from answers.accuracy import accuracy_of
from answers.approved import Approved
from answers.database import Database
from answers.figures import encoded
from answers.people_3.plan import Exact
from answers.people_3.queries import exact
from answers.try_out import answer_to

SAMPLES = {
    "count": "people in patients and claims",
    "groups": "people in patients\nby patients.ward\nby claims",
    "sum": "people in patients and claims\nby patients.ward\nmean total claims.amount 0 to 2000",
    "decimals": "people in patients\nby patients.ward\nmean patients.hba1c 4 to 15",
    "several": "people in claims\nby each claims.kind, up to 2\ncount claims up to 2",
    "months": "people in claims\nby first claims.day",
    "funnel": "people in ads\nthen claims 1 to 30 days after any ads\nby first ads.campaign",
    "quantiles": "people in patients\nby patients.ward\nby patients.age each 10\nquantiles 25 50 75",
}
"""The clients' tests read the files in `answers/`. Run this test with `UPDATE_SAMPLES=1` to write them again."""
NO_NOISE = "1000000000000"


@pytest.mark.parametrize("name", SAMPLES)
def test_sample_files_are_what_the_engine_writes(name: str) -> None:
    asked = request(SAMPLES[name])
    answer = answer_to(asked)
    figures = accuracy_of(asked)
    folder = Path(__file__).with_name("answers")
    for file, content in ((folder / f"{name}.json", answer), (folder / f"{name}.accuracy.json", figures)):
        if os.environ.get("UPDATE_SAMPLES"):
            fields = (f"{json.dumps(field)}: {json.dumps(value)}" for field, value in content.items())
            file.write_text("{" + ",\n ".join(fields) + "}\n")
        assert json.loads(file.read_text()) == content
    assert figures["peopleWithin"] == answer["measures"][0]["within"]
    assert figures["smallestShown"] == answer["smallestShown"]
    for field in ("by", "measures", "cuts"):
        for promised, given in zip(figures[field], answer[field], strict=True):
            assert promised.items() <= given.items()
            assert promised.get("within") == given.get("within")


def test_a_marginal_group_has_no_sum_or_mean() -> None:
    _, mechanism = prepared("people in patients\nby claims\nsum total claims.amount 0 to 100")
    enough = mechanism.accuracy()["probablyTooHighBelow"]
    people, total, mean = mechanism.answer_from(Exact(((enough - 1, enough), (0, 0)), (0,), 0))["measures"]
    assert people["values"] == [enough - 1, enough]
    assert (total["values"], mean["values"]) == ([None, 50 * enough], [None, 50])


def test_requested_measures_have_their_rank_label_and_unit() -> None:
    asked = request('people in claims\nmean total claims.amount 0 to 9 as "Cost" in "EUR"\ncount people')
    people, total, mean = accuracy_of(asked)["measures"]
    assert (mean["rank"], mean["label"], mean["unit"]) == (0, "Cost", "EUR")
    assert (people["rank"], total.get("rank")) == (1, None)


def test_totals_and_shares_leave_out_hidden_groups() -> None:
    _, mechanism = prepared("people in patients\nby patients.ward\nmean total claims.amount 0 to 100", NO_NOISE)
    answers = [
        mechanism.answer_from(Exact(((300, 100, hidden, 0), (3000, -1000, 40 * hidden, 0)), (200,), 400 + hidden))
        for hidden in (0, 1)
    ]
    people, total, mean = answers[1]["measures"]
    assert answers[0]["measures"] == answers[1]["measures"]
    assert (people["values"], people["total"]) == ([300, 100, None, None], {"value": 400, "within": 0})
    assert people["shares"]["values"] == [0.75, 0.25, None, None]
    assert (total["values"], total["total"]["value"]) == ([18_000, 4000, None, None], 22_000)
    assert (mean["values"], mean["total"]["value"]) == ([60, 40, None, None], 55)
    assert [answer["cuts"][0]["share"] for answer in answers] == [0.5, 0.5]


@pytest.mark.parametrize(
    ("lines", "totals", "shares"),
    [
        ("by patients.ward\ncount claims up to 3", [True, True], [True, True]),
        ("by each claims.kind, up to 3\ncount claims up to 3", [False, True], [False, True]),
        ("by each claims.kind, up to 3\ncount ads up to 3", [False, False], [False, False]),
        ("by each claims.kind, up to 3\nby ads", [False], [True]),
        ("then ads 0 to 9 days after any claims", [False, False], [False, False]),
        ("by patients.ward\nsum total claims.amount -5 to 5", [True, True, True], [True, False, False]),
    ],
)
def test_overlapping_groups_have_no_total(lines: str, totals: list[bool], shares: list[bool]) -> None:
    plan, mechanism = prepared(f"people in claims\n{lines}")
    answer = mechanism.answer_from(Exact(((500,) * plan.size,) * len(plan.measures), (0,) * len(plan.cuts), 0))
    assert ["total" in entry for entry in answer["measures"]] == totals
    assert ["shares" in entry for entry in answer["measures"]] == shares


@pytest.mark.parametrize("bound", [5000, 60_000])
def test_a_skewed_total_is_right_or_says_that_it_was_cut(bound: int, tmp_path: Path) -> None:
    source = Random(1)
    claims = [[source.randrange(5000) for _ in range(source.randint(1, 12))] for _ in range(2000)]
    plan, mechanism = prepared(f"people in claims\nsum total claims.amount 0 to {bound}")
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        load(database, "claims", [(who, "2025-01-01", "drug", one) for who, own in enumerate(claims) for one in own])
        result = exact(database, plan)
    total = measure(mechanism.private_answer(result), "sum")
    [cut] = mechanism.private_answer(result)["cuts"]
    above = sum(sum(own) > bound for own in claims)
    # Three margins are six standard deviations, which the noise exceeds twice in 10^9 draws.
    is_right = abs(total["values"][0] - sum(map(sum, claims))) < 3 * total["within"]
    assert is_right == (above == 0)
    assert mechanism.answer_from(result)["cuts"][0]["isClear"] == (above > 0)
    if above:
        assert total["isCut"] and total["isAtLeast"] and cut["isClear"]
        assert abs(cut["people"] - above) < 3 * cut["within"]
        assert cut["share"] == pytest.approx(above / 2000, abs=0.1)


def test_d164_a_marginal_count_of_cut_people_has_no_share() -> None:
    _, mechanism = prepared("people in claims\nsum total claims.amount 0 to 900")
    cuts = [mechanism.answer_from(Exact(((2000,), (0,)), (people,), 2000))["cuts"][0] for people in range(200)]
    shown, with_share = (next(cut for cut in cuts if cut[field] is not None) for field in ("people", "share"))
    assert with_share["people"] == shown["people"] + shown["within"] > shown["people"]


def test_a_cut_that_can_raise_a_sum_does_not_say_at_least() -> None:
    _, mechanism = prepared("people in claims\nsum total claims.amount 100 to 900")
    total = measure(mechanism.answer_from(Exact(((2000,), (0,)), (800,), 2000)), "sum")
    assert (total["isCut"], total["isAtLeast"]) == (True, False)


@pytest.mark.parametrize(
    ("line", "clear", "expected"),
    [
        ("mean total claims.amount 0 to 60", ["sum"], True),
        ("mean total claims.amount 0 to 60", [], False),
        ("mean total claims.amount 10 to 60", ["sum"], False),
        ("mean each claims.amount 0 to 60, up to 2", ["sum"], True),
        ("mean each claims.amount 0 to 60, up to 2", ["sum", "rows"], False),
    ],
)
def test_a_mean_is_at_least_if_only_its_upper_bound_cuts(line: str, clear: list[str], expected: bool) -> None:
    plan, mechanism = prepared(f"people in claims\n{line}")
    cuts = tuple(800 if cut.kind in clear else 0 for cut in plan.cuts)
    answer = mechanism.answer_from(Exact(((2000,),) * len(plan.measures), cuts, 2000))
    assert measure(answer, "mean")["isAtLeast"] == expected


@pytest.mark.parametrize(
    "text",
    [
        *SAMPLES.values(),
        "people in wide\nby wide.a\nby wide.b",
        "people in wide\nby wide.dose each 0.25\nmean wide.dose -0.5 to 0.00005\nquantiles 1 50",
    ],
)
def test_all_answers_to_an_analysis_have_one_length(text: str) -> None:
    approved = Approved.of(analysis(text), {}, TABLES)
    plan, mechanism = prepared(text)
    source = Random(text)
    contents: list[dict[str, Any]] = [{"failure": "The query timed out."}]
    for least, most in ((0, 0), (-50, 200), (50, 60), (-(10**9), 10**9), (10**30, 10**31)):
        numbers = [tuple(source.randint(least, most) for _ in range(plan.size)) for _ in plan.measures]
        contents.append(mechanism.answer_from(Exact(tuple(numbers), (most,) * len(plan.cuts), 3 * most)))
    texts = [encoded(approved.filled_up(content)) for content in contents]
    assert set(map(len, texts)) == {approved.length}
    assert encoded(approved.filled_up(contents[0])) != texts[0], "an answer could be guessed from its digest"


def test_tiny_numbers_are_measured_as_the_sidecar_spells_them() -> None:
    content = ['"1e-05', 0.0001, -0.00005, 0.0000125, 0.00000125, 0.00000001]
    assert encoded(content) == b'["\\"1e-05",0.0001,-0.00005,0.0000125,1.25e-6,1e-8]'


def test_10000_groups_fit_unless_they_have_too_many_measures() -> None:
    text = "people in wide\nby wide.a\nby wide.b"
    assert accuracy_of(request(text))["groups"] == 10_000
    refused = accuracy_of(request(f"{text}\nmean wide.dose -1 to 1"))["refused"]
    assert (refused["line"], refused["wayOut"]) == (2, "Use fewer groups.")
    assert refused["text"].endswith("but the limit is 512 KiB.")


def test_bounds_that_are_too_wide_are_refused_with_their_line() -> None:
    refused = accuracy_of(request("people in claims\nby ads\nmean total claims.amount 0 to 10000000001"))["refused"]
    assert (refused["line"], "outside the supported range" in refused["text"]) == (3, True)


NUMBER = {"type": "integer", "least": 1, "most": 3}


@pytest.mark.parametrize(
    ("lines", "within", "groups"),
    [
        ("with patients.age $n", 10, 1),
        ("with wide.a $region\nwith wide.b $product", 10, 1),
        ("by patients.age each $n", 14, None),
        ("by $group", 14, None),
        ("with claims.day 2025-01-01 to $day\nby first claims.day", 14, None),
        ("by each claims.kind, up to $n", None, None),
        ("count claims up to $n", None, None),
        ("$line", None, 1),
    ],
)
def test_accuracy_omits_the_figures_that_the_asker_can_change(lines: str, within: object, groups: object) -> None:
    columns = DESCRIPTIONS["wide"]["columns"]
    parameters = {
        "n": NUMBER,
        "region": columns["a"],
        "product": columns["b"],
        "day": DESCRIPTIONS["claims"]["columns"]["day"],
        "group": {"type": "text", "choices": ["patients.ward", "ads"]},
        "line": {"type": "text", "choices": ["count claims up to 3", "with patients.age 5"]},
    }
    figures = accuracy_of(request(f"people in patients and claims and wide\n{lines}", "0.02", **parameters))
    assert (figures["peopleWithin"], figures["groups"]) == (within, groups)
    assert figures["explanation"]


@pytest.mark.parametrize("kinds", [("phone", "phone-sha256"), ("email-sha256", "email")])
def test_synthetic_tables_overlap_with_every_kind_of_key(kinds: tuple[str, str]) -> None:
    asked = request("people in patients and claims")
    tables = {
        name: {**DESCRIPTIONS[name], "person": {"column": "id", "kind": kind}}
        for name, kind in zip(("patients", "claims"), kinds, strict=True)
    }
    recorded = json.loads((Path(__file__).with_name("answers") / "count.json").read_text())
    answer = answer_to({**asked, "tables": tables})
    # Only the loss that describes the key differs.
    others = [[loss for loss in one.pop("losses") if loss["code"] != "Matching"] for one in (answer, recorded)]
    assert (answer, others[0]) == (recorded, others[1])
