"""The margins of error that approvers are shown are those of the answers."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import model
import pytest

import answers
from answers.accuracy import FIGURES, accuracy_of
from answers.try_out import answer_to

TABLES = {**model.DESCRIPTIONS, "visits": {**model.DESCRIPTIONS["visits"], "budget": "visitors"}}


def request(text: str, **parameters: Any) -> dict[str, Any]:
    amounts = {"privacy": "0.5", "visitors": "0.25", "euros": "5", "hours": "0.001"}
    analysis = {"language": "people_1", "text": text, "amounts": amounts, "smallestGroup": 10, "parameters": parameters}
    return {"tables": TABLES, "analysis": analysis}


@pytest.mark.parametrize(
    ("text", "people_within"),
    [
        ("people in patients", 12),
        ("people in patients and visits", 24),
        ("people in patients\nthen claims within 30 days", 16),
        ("people in claims\nsum total claims.amount 0 to 20000", 24),
    ],
)
def test_the_figures_are_those_of_the_answer(text: str, people_within: int) -> None:
    figures = accuracy_of(request(text))
    assert figures == {name: value for name, value in answer_to(request(text)).items() if name in FIGURES}
    assert figures["peopleWithin"] == people_within


def test_a_figure_that_depends_on_the_asker_is_not_given() -> None:
    def by(*choices: str) -> object:
        group = {"type": "text", "choices": choices}
        return accuracy_of(request("people in patients\nby $group", group=group))["peopleWithin"]

    assert by("nothing", "patients.ward", "claims") == 12
    assert by("patients.ward", "visits") is None
    number = {"type": "integer", "least": 40, "most": 70}
    chosen = accuracy_of(request("people in claims\nsum total claims.amount 0 to $most", most=number))
    assert (chosen["peopleWithin"], chosen["sumWithin"], chosen["sumBounds"]) == (24, None, None)
    fixed = accuracy_of(request("people in patients\nwith patients.age $age\nsum patients.age 0 to 60", age=number))
    assert fixed["sumBounds"] == {"least": 35, "most": 60}


def test_an_analysis_that_the_room_refuses_has_no_figures() -> None:
    assert accuracy_of(request("people in nobody")).keys() == {"refused"}


def test_the_command_needs_no_libraries() -> None:
    # With -S, Python finds no installed packages.
    ran = subprocess.run(
        [sys.executable, "-B", "-S", "-m", "answers", "accuracy"],
        input=json.dumps(request("people in patients")).encode(),
        env={"PYTHONPATH": str(Path(answers.__file__).parent.parent)},
        capture_output=True,
        check=True,
    )
    assert json.loads(ran.stdout) == {"peopleWithin": 12, "smallestShown": 35}
