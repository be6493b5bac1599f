"""Answers say where a rule of the language can mislead."""

from typing import Any

import pytest
from examples import DAY, described, request

from answers.accuracy import accuracy_of
from answers.try_out import answer_to

COVER = described("birch/cover", {"several": "start"}, start=DAY, end={**DAY, "openEnded": True})
COVERED = "with claims.day overlaps any cover.start to cover.end"


def request_with(lines: str, **parameters: Any) -> dict[str, Any]:
    asked = request(f"people in claims\n{lines}", **parameters)
    return {"tables": {**asked["tables"], "cover": COVER}, "analysis": asked["analysis"]}


def codes(response: dict[str, Any]) -> list[str]:
    assert "refused" not in response
    return [note["code"] for note in response.get("notes", [])]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (f"{COVERED}\nby last claims.day", []),
        ("by last claims.kind", ["TiesAtRandom"]),
        ("with nearest ads.campaign 1 to 7 days before claims spring", ["TiesAtRandom"]),
    ],
)
def test_d102_a_note_appears_only_where_its_rule_applies(lines: str, expected: list[str]) -> None:
    assert codes(accuracy_of(request_with(lines))) == expected


def test_approvers_see_the_notes_that_any_answer_can_have() -> None:
    asked = request_with("by $group", group={"type": "text", "choices": ["ads", "last claims.kind"]})
    answer = answer_to({**asked, "parameters": {"group": "last claims.kind"}})
    assert answer["notes"] == accuracy_of(asked)["notes"] != []
