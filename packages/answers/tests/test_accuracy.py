"""The margins of error that approvers are shown are those of the answers."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import descriptions
import examples
import pytest

import answers
from answers.accuracy import accuracy_of
from answers.try_out import answer_to

TABLES = {**descriptions.DESCRIPTIONS, "visits": {**descriptions.DESCRIPTIONS["visits"], "budget": "visitors"}}


def request(text: str, **parameters: Any) -> dict[str, Any]:
    amounts = {"privacy": "0.5", "visitors": "0.25", "euros": "5", "hours": "0.001"}
    analysis = {"language": "people_3", "text": text, "amounts": amounts, "smallestGroup": 10, "parameters": parameters}
    return {"tables": TABLES, "analysis": analysis}


@pytest.mark.parametrize(
    ("text", "people_within"),
    [
        ("people in patients", 2),
        ("people in patients and visits", 3),
        ("people in patients\nthen claims 0 to 30 days after first patients.admitted", 4),
        ("people in claims\nsum total claims.amount 0 to 20000", 3),
    ],
)
def test_the_figures_are_those_of_the_answer(text: str, people_within: int) -> None:
    figures, answer = accuracy_of(request(text)), answer_to(request(text))
    assert figures["peopleWithin"] == answer["measures"][0]["within"] == people_within
    assert figures["smallestShown"] == answer["smallestShown"]


def test_a_figure_that_depends_on_the_asker_is_not_given() -> None:
    def by(*choices: str) -> object:
        group = {"type": "text", "choices": choices}
        return accuracy_of(request("people in patients\nby $group", group=group))["peopleWithin"]

    assert by("nothing", "patients.ward", "claims") == 3
    assert by("patients.ward", "visits") is None
    number = {"type": "integer", "least": 40, "most": 70}
    chosen = accuracy_of(request("people in claims\nsum total claims.amount 0 to $most", most=number))
    assert (chosen["peopleWithin"], chosen["measures"]) == (None, None)
    fixed = accuracy_of(request("people in patients\nwith patients.age $age\nsum patients.age 0 to 60", age=number))
    assert examples.measure(fixed, "sum")["bounds"] == {"least": 35, "most": 60}


WIDE = {"type": "integer", "least": 0, "most": 100_000}


@pytest.mark.parametrize(
    ("lines", "people_within"),
    [
        ("by patients.age each $a", 3),
        ("with patients.age $a", None),
        ("with patients.ward $ward", 2),
        ("by total claims.amount each 1 to $a", 3),
        ("by total claims.amount each $a to 500\nby patients.age each 1", 3),
        ("by patients.age each $a\nsum total claims.amount $a to $b", None),
        ("$by patients.age each $a", None),
        # Only a few values work, and none of them is tried.
        ("sum patients.age $a to $b\nby total claims.amount each 1 to $b\nby patients.age each 2", None),
    ],
)
def test_refused_default_values_are_no_refusal_of_the_analysis(lines: str, people_within: int | None) -> None:
    ward = {"type": "text", "choices": ["skin", "heart"]}
    asked = request(f"people in patients\n{lines}", a=WIDE, b=WIDE, ward=ward, by={"type": "text", "choices": ["by"]})
    assert "refused" in answer_to(asked)
    assert accuracy_of(asked)["peopleWithin"] == people_within


@pytest.mark.parametrize("text", ["people in nobody", "people in patients\nby patients.age each $a\nsum patients.ward"])
def test_an_analysis_that_is_refused_for_all_values_has_no_figures(text: str) -> None:
    assert accuracy_of(request(text, a=WIDE)).keys() == {"refused"}


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"language": "sql"}, "The language 'sql' is not supported."),
        ({"language": "people_1"}, "The language 'people_1' is not supported."),
        ({"language": "people_2"}, "The language 'people_2' is not supported."),
        ({"amounts": {"privacy": "0"}}, "The analysis does not charge the budget 'privacy'"),
    ],
)
def test_an_unknown_language_and_a_free_analysis_are_refused(changes: dict[str, object], text: str) -> None:
    asked = request("people in patients")
    assert accuracy_of({**asked, "analysis": asked["analysis"] | changes})["refused"]["text"].startswith(text)


def test_a_comparison_that_takes_too_long_gives_no_figures(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("answers.accuracy.MOST_SECONDS", -1)
    figures = accuracy_of(request("people in patients"))
    assert (figures["peopleWithin"], figures["smallestShown"]) == (None, None)


def test_the_command_needs_no_libraries() -> None:
    asked = examples.request("people in patients")
    # With -S, Python finds no installed packages.
    ran = subprocess.run(
        [sys.executable, "-B", "-S", "-m", "answers", "accuracy"],
        input=json.dumps(asked).encode(),
        env={"PYTHONPATH": str(Path(answers.__file__).parent.parent)},
        capture_output=True,
        check=True,
    )
    printed = json.loads(ran.stdout)
    assert (printed["peopleWithin"], printed["smallestShown"]) == (10, 26)


def test_a_refusal_can_depend_on_a_parameter_in_a_let_line() -> None:
    text = "people in claims\nlet x be count claims times $n\nlet y be x\nsum y 0 to 9"
    for start, is_refused in (("", False), ("by claims.unknown\n", True)):
        asked = request(text.replace("sum", f"{start}sum"), n={"type": "integer", "least": 0, "most": 9})
        assert ("refused" in accuracy_of(asked)) == is_refused
