"""An answer lists the settings that change values, and mixes no time zones."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from examples import DAY, analysis, choices, described

from answers.accuracy import accuracy_of
from answers.approved import Approved
from answers.changes import with_settings_of
from answers.figures import encoded
from answers.tables import Table
from answers.try_out import answer_to

NUMBER = {"type": "integer", "least": 0, "most": 9}
TIME = {**DAY, "time": True}
UTC = {"timeZone": "UTC"}
CHANGES: list[tuple[dict[str, Any], dict[str, Any], str]] = [
    (TIME, UTC, "Times with a UTC offset in t.x are converted to the time zone “UTC”."),
    (TIME, {"time": False}, "Any time of day and UTC offset in t.x is dropped."),
    (TIME | UTC, {"time": False}, "Any time of day in t.x is dropped."),
    (DAY, {"openEnded": True}, "In t.x, a date in the year 9999 counts as missing, so its period is still open."),
    (DAY, {"written": "12/31/2025"}, "Values of t.x are read as its description specifies (written: “12/31/2025”)."),
    (NUMBER, {"missing": ["-99", "refused"]}, "In t.x, “-99” or “refused” counts as missing."),
    (NUMBER, {"decimals": 2}, "Values of t.x are rounded to 2 decimals."),
    (NUMBER, {"written": "1.234,5"}, "Values of t.x are rounded to whole numbers."),
    (NUMBER, {"clamp": True}, "Values of t.x outside 0 to 9 count as the nearest end."),
    (NUMBER, {"least": 1, "most": 5}, "Values of t.x outside 1 to 5 count as missing."),
    (choices("a", "b"), {"other": "b"}, "Values of t.x that its description does not list are in “b”."),
    (NUMBER, {"missing": ["”\n\ud800"]}, "In t.x, “'??” counts as missing."),
]


def analysis_of(text: str) -> dict[str, Any]:
    return analysis(text.replace("; ", "\n"))


def losses(text: str, **tables: dict[str, Any]) -> list[str]:
    """Returns the losses of the first measure, which the approval and the answer must share."""
    asked = {"tables": tables, "analysis": analysis_of(text)}
    answer = answer_to(asked)
    assert answer["losses"] == accuracy_of(asked)["losses"]
    assert encoded(answer)
    return [answer["losses"][place]["text"] for place in answer["measures"][0]["losses"]]


def table(**columns: object) -> dict[str, Any]:
    return described("ada/t", "one", **columns)


@pytest.mark.parametrize(("column", "setting", "text"), CHANGES)
def test_d170_setting_is_listed_if_its_column_is_read(column: dict[str, Any], setting: Any, text: str) -> None:
    grouped = "people in t; by t.x" + " each 1" * (column == NUMBER)
    assert text in losses(grouped, t=table(x=column | setting))
    assert text not in losses(grouped, t=table(x=column))
    assert text not in losses("people in t; by t.y each 1", t=table(x=column | setting, y=NUMBER))


def test_every_documented_setting_of_a_column_is_covered() -> None:
    page = (Path(__file__).parents[3] / "docs/reference/tables.md").read_text()
    rows = page.partition("Each column accepts the following fields:")[2].split("\n\n")[1]
    covered = {name for _, setting, _ in CHANGES for name in setting}
    assert set(re.findall(r"^\| `(\w+)`", rows, re.MULTILINE)) - covered == {"type", "from"}


def test_source_name_and_default_settings_change_nothing() -> None:
    settings = {"from": "X", "decimals": 0, "missing": [], "clamp": False, "written": None}
    explicit, plain = (losses("people in t; by t.x each 1", t=table(x=one)) for one in (NUMBER | settings, NUMBER))
    assert explicit == plain


def test_exact_condition_on_text_lists_the_words_that_are_missing() -> None:
    column = choices("EMEA", "APAC", "other") | {"other": "other"}
    assert "NULL or NA are missing" in " ".join(losses("people in t; with t.x not EMEA", t=table(x=column)))


@pytest.mark.parametrize(
    ("kind", "matching", "words"),
    [
        ("id", {}, "letter case"),
        ("id", {"case": "keep"}, None),
        ("id", {"case": "keep", "spaces": "remove", "leadingZeros": "remove"}, "spaces or leading zeros"),
        ("email", {"gmail": True}, "letter case or the dots and suffixes of Gmail addresses"),
        ("email-sha256", {"gmail": True}, None),
        ("phone", {"region": "DE"}, "their formatting or a default calling code"),
    ],
)
def test_matching_rules_are_listed(kind: str, matching: dict[str, Any], words: str | None) -> None:
    person = {"column": "id", "kind": kind, "matching": matching}
    found = [text for text in losses("people in t", t=table() | {"person": person}) if "Identifiers" in text]
    assert found == [f"Identifiers that differ only in {words} count as one person."] * bool(words)


def test_approved_analysis_lists_the_missing_codes_of_the_latest_version() -> None:
    first, wider = (Table.of("t", table(x=NUMBER | {"missing": [code]})) for code in ("8", "9"))
    approved = Approved.of(analysis_of("people in t; by t.x each 1"), {}, {"t": with_settings_of(first, wider)})
    (text,) = [loss["text"] for loss in approved.mechanism.accuracy()["losses"] if loss["code"] == "MissingCodes"]
    assert "9" in text and "8" not in text


def test_approved_analysis_at_the_size_limit_loses_only_the_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    def approve() -> Approved:
        text = 'people in t; by t.x each 1; count people as "N"; show groups by "N"'
        return Approved.of(analysis_of(text), {}, {"t": Table.of("t", table(x=NUMBER | {"missing": ["9"]}))})

    monkeypatch.setattr("answers.people_3.answer.MOST_BYTES", approve().mechanism.longest)
    codes = [one["code"] for one in approve().mechanism.accuracy()["losses"]]
    assert codes == ["Range", "RepeatedPerson", "WithoutPerson"]


def with_zones(lines: str, zone: dict[str, str]) -> dict[str, Any]:
    """Returns the figures of an analysis in which the orders are in UTC, and the calls in `zone`."""
    tables = {
        "orders": described("ada/orders", {"several": "day"}, day=TIME | UTC, due=DAY | zone, n=NUMBER),
        "calls": described("birch/calls", {"several": "day"}, day=TIME | zone, end=DAY | zone | {"openEnded": True}),
    }
    return accuracy_of({"tables": tables, "analysis": analysis_of(lines)})


@pytest.mark.parametrize(
    ("lines", "is_compared"),
    [
        ("with calls 0 to 1 days after any orders", True),
        ("with calls 1 to 7 days after first orders", True),
        ("then calls 1 to 7 days after any orders", True),
        ("with nearest orders.n 1 to 7 days before calls 3", True),
        ("with orders.day overlaps any calls.day to calls.end", True),
        ("with first calls.day above first orders.day", True),
        ("with orders.due above orders.day", True),
        ("with days from first orders.day to last calls.day 0 to 3", True),
        ("with hour of first calls.day minus hour of first orders.day 0 to 3", True),
        ("by if (count calls 1 or more) then first calls.day else first orders.day", True),
        ("by each orders.day and calls.day, up to 3", True),
        ("by first orders.day; by last calls.day", False),
        ("with (first orders.day is missing) or (first calls.day is missing)", False),
        ("with days from first calls.day to last calls.day above days from first orders.day to last orders.day", False),
        ("with first orders.n above count calls", False),
    ],
)
def test_d170_comparison_with_a_column_without_a_zone_is_refused(lines: str, is_compared: bool) -> None:
    people = "people in orders" + " and calls" * ("then calls" not in lines)
    for zone, is_mixed in (({}, is_compared), (UTC, False)):
        refusal = with_zones(f"{people}; {lines}", zone).get("refused")
        assert bool(refusal) == is_mixed
        assert not refusal or ("(no time zone)" in refusal["text"] and "orders.day (“UTC”)" in refusal["text"])
