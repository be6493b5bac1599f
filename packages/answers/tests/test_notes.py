"""Answers say where a rule of their language can mislead."""

from typing import Any

import pytest
from examples import DAY, described, request

from answers.accuracy import accuracy_of
from answers.try_out import answer_to

COVER = described("birch/cover", {"several": "start"}, start=DAY, end={**DAY, "openEnded": True})
COVERED = "with claims.day overlaps any cover.start to cover.end"


def request_in(language: str, lines: str, **parameters: Any) -> dict[str, Any]:
    asked = request(f"people in claims\n{lines}", **parameters)
    return {"tables": {**asked["tables"], "cover": COVER}, "analysis": {**asked["analysis"], "language": language}}


def codes(response: dict[str, Any]) -> list[str]:
    assert "refused" not in response
    return [note["code"] for note in response.get("notes", [])]


@pytest.mark.parametrize(
    ("language", "lines", "expected"),
    [
        ("people_1", "by last claims.kind", ["TiesByValue"]),
        ("people_1", "by last claims.day", []),
        ("people_2", "with first claims.kind drug", ["TiesByValue"]),
        ("people_2", "by first claims.day\nby most claims.kind\nby patients.ward", []),
        ("people_2", COVERED, ["OpenPeriodsIgnored"]),
        ("people_2", "with claims.day overlaps any cover.start", []),
        ("people_2", "by each ads.day, up to 6\nsum total claims.amount 0 to 9", ["RepeatedInEachPeriod"]),
        ("people_2", "by each claims.day, up to 6\ncount claims up to 9", []),
        ("people_3", f"{COVERED}\nby last claims.day", []),
        ("people_3", "by last claims.kind", ["TiesAtRandom"]),
        ("people_3", "with nearest ads.campaign 1 to 7 days before claims spring", ["TiesAtRandom"]),
    ],
)
def test_d102_a_note_appears_only_where_its_rule_applies(language: str, lines: str, expected: list[str]) -> None:
    assert codes(accuracy_of(request_in(language, lines))) == expected


@pytest.mark.parametrize("language", ["people_1", "people_2"])
def test_approvers_see_the_notes_that_any_answer_can_have(language: str) -> None:
    asked = request_in(language, "by $group", group={"type": "text", "choices": ["ads", "last claims.kind"]})
    answer = answer_to({**asked, "parameters": {"group": "last claims.kind"}})
    assert answer["notes"] == accuracy_of(asked)["notes"] != []


@pytest.mark.parametrize(
    ("language", "line", "is_noted"),
    [
        ("people_1", "then ads within 7 days", True),
        ("people_2", "then ads 0 to 7 days after any claims", True),
        ("people_2", "with claims 0 to 7 days after any ads", True),
        ("people_2", "with claims 0 to 7 days before last ads", True),
        ("people_2", "with claims 1 to 7 days after any ads", False),
        ("people_2", "with claims 0 to 7 days after any cover", False),
    ],
)
def test_a_note_appears_where_times_would_decide(language: str, line: str, is_noted: bool) -> None:
    asked = request_in(language, line)
    for name in ("claims", "ads"):
        asked["tables"][name] = described(f"birch/{name}", {"several": "day"}, day={**DAY, "time": True})
    assert codes(accuracy_of(asked)) == ["TimesIgnored"] * is_noted
