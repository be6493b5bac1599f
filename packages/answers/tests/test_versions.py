"""Later versions of a table's description, and the analyses that pin them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from cgs import CleanRoom, Consent
from cgs.testing import FakeCleanRoom
from examples import DAY

from answers import room as rooms
from answers.accuracy import accuracy_of
from answers.agreed import digest
from answers.changes import outdated_queries
from answers.people_3.language import parse
from answers.room import Room
from answers.tables import Table

FIRST: dict[str, Any] = {
    "data": "ada/patients",
    "budget": "privacy",
    "person": {"column": "person", "kind": "id"},
    "rows": "one",
    "columns": {"ward": {"type": "text", "choices": ["heart", "other"], "other": "other"}},
}
WIDER: dict[str, Any] = {
    **FIRST,
    "columns": {
        "ward": {"type": "text", "choices": ["heart", "other", "lungs"], "other": "other"},
        "age": {"type": "integer", "least": 0, "most": 110},
    },
}
AGE: dict[str, Any] = WIDER["columns"]["age"]
WARD: dict[str, Any] = FIRST["columns"]["ward"]
WARDS = ["heart"] * 400 + ["lungs"] * 300 + ["other"] * 200
ROWS = ("person\tward\tage\n" + "".join(f"{number}\t{ward}\t50\n" for number, ward in enumerate(WARDS))).encode()


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Releases answers without the usual delay."""
    monkeypatch.setattr(rooms, "FIRST_MOMENT", 0.01)


def analysis(text: str, amount: str) -> dict[str, Any]:
    """Returns an analysis that charges `amount`."""
    return {"language": "people_3", "text": text, "amounts": {"privacy": amount}}


def contract(second: dict[str, Any], pinned: dict[str, Any]) -> FakeCleanRoom:
    """Returns a clean room with two versions of a table, an analysis without a pin and an analysis with one."""
    wards = analysis("people in patients\nby patients.ward", "10")
    return FakeCleanRoom(
        data={"ada/patients": ROWS, "birch/claims": ROWS},
        budgets={"privacy": "40"},
        budget_units={"privacy": "rho"},
        tables={"patients": FIRST, "patients.v2": second},
        analyses={"old": wards, "new": {**wards, "tables": {"patients": digest(pinned)}}},
    )


def run(folder: Path) -> None:
    """Answers all open questions."""
    room = Room(CleanRoom(), folder)
    try:
        room.run(wait=0)
    finally:
        room.close()


def rounded_counts(answer: dict[str, Any]) -> dict[str, int]:
    """Returns the people in each group that is shown, to the nearest hundred."""
    groups = zip(answer["by"][0]["labels"], answer["measures"][0]["values"], strict=True)
    return {label: round(people, -2) for label, people in groups if people is not None}


def test_digests_match_the_vectors_of_the_rust_clients() -> None:
    vectors = json.loads(Path(__file__).with_name("digests.json").read_text())
    assert vectors
    assert [digest(vector["table"]) for vector in vectors] == [vector["digest"] for vector in vectors]


def test_each_analysis_keeps_its_groups_on_the_wider_file(tmp_path: Path) -> None:
    with contract(WIDER, pinned=WIDER) as fake:
        ids = [fake.ask("old"), fake.ask("new")]
        run(tmp_path)
        # The noise reaches 50 with a probability below 10^-100.
        old, new = (rounded_counts(fake.answers[id]) for id in ids)
        assert old == {"heart": 400, "other": 500}
        assert new == {"heart": 400, "other": 200, "lungs": 300}
        assert [event["table"] for event in fake.events if "file" in event] == ["patients"]


@pytest.mark.parametrize(
    ("second", "pinned"),
    [
        (WIDER, {**WIDER, "mostRows": 5}),
        *((change, change) for change in [{**WIDER, "data": "birch/claims"}, {**WIDER, "budget": "another"}]),
    ],
)
def test_pin_must_match_a_version_of_the_same_table(
    second: dict[str, Any], pinned: dict[str, Any], tmp_path: Path
) -> None:
    with contract(second, pinned) as fake:
        id = fake.ask("new")
        run(tmp_path)
        assert fake.failures == {id: "TableNotAccepted"}


def test_withdrawing_the_table_stops_its_wider_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def consent(_: CleanRoom, *, document: str = "") -> Consent:
        return Consent(not document.endswith(".patients"), "withdrawn")

    with contract(WIDER, pinned=WIDER) as fake:
        id = fake.ask("new")
        monkeypatch.setattr(CleanRoom, "consent", consent)
        run(tmp_path)
        assert fake.failures == {id: "ConsentMissing"}


def test_d246_only_an_analysis_that_a_change_affects_fails_and_is_not_charged(tmp_path: Path) -> None:
    first = {**WIDER, "columns": {"fee": AGE, "age": {**AGE, "most": 40}, "ward": WIDER["columns"]["ward"]}}
    texts = {"ages": "sum patients.age 0 to 40", "fees": "with patients.fee 1", "wards": "by patients.ward"}
    with FakeCleanRoom(
        data={"ada/patients": ROWS},
        budgets={"privacy": "40"},
        budget_units={"privacy": "rho"},
        tables={"patients": first, "patients.v2": WIDER},
        analyses={name: analysis(f"people in patients\n{text}", "10") for name, text in texts.items()},
    ) as fake:
        ages, fees, wards = map(fake.ask, texts)
        run(tmp_path)
        assert fake.failures == {ages: "InputReplaced", fees: "InputReplaced"}
        assert rounded_counts(fake.answers[wards]) == {"heart": 400, "other": 200, "lungs": 300}


@pytest.mark.parametrize(
    ("line", "pinned", "latest", "change"),
    [
        ("by t.x each 1", AGE, {"most": 120}, "now ranges from 0 to 120"),
        ("with t.x 18 to 65", AGE, {"most": 120}, None),
        ("with t.x 65 or more", AGE, {"most": 120}, "now ranges from 0 to 120"),
        ("with t.x 65 or more", AGE | {"clamp": True}, {"most": 120}, None),
        ("with t.x 18 to 65", AGE, {"most": 50}, "is described differently"),
        ("with t.x 18 to 65", AGE, {"decimals": 1}, "is described differently"),
        ("with t.x 18 to 65", AGE, {"missing": ["-9"], "from": "Age"}, None),
        ("by t.x", DAY, {"most": "2030-12-31"}, f"now ranges from {DAY['least']} to 2030-12-31"),
        ("by t.x", DAY, {"timeZone": "UTC"}, "is described differently"),
        ("by t.x", DAY, {"time": True}, None),
        ("by t.x", WARD, {"choices": ["heart", "other", "ear"]}, None),
        ("with t.x other", WARD, {"choices": ["heart", "other", "ear"]}, "has new values"),
        ("with t.x heart", WARD, {"choices": ["other"]}, "is described differently"),
        ("by t.x", {"type": "text", "choices": ["a"]}, {"choices": ["a", "b"]}, "has new values"),
        ("count people", AGE, {"most": 5}, None),
    ],
)
def test_d246_change_stops_a_query_only_if_it_can_alter_a_figure(
    line: str, pinned: dict[str, Any], latest: dict[str, Any], change: str | None
) -> None:
    tables = ({"t": FIRST | {"columns": {"x": column}}} for column in (pinned, pinned | latest))
    query = dict(zip(("tables", "latest"), tables, strict=True)) | {"analysis": analysis(f"people in t\n{line}", "1")}
    assert "refused" not in accuracy_of(query)
    assert outdated_queries({"queries": [query]}) == {"changes": [[f"t.x {change}"] if change else []]}


def test_d246_query_needs_the_column_that_orders_the_rows() -> None:
    pinned = FIRST | {"rows": {"several": "day"}, "columns": {"day": DAY, "x": AGE}}
    latest = FIRST | {"rows": "several", "columns": {"x": AGE}}
    query = {"tables": {"t": pinned}, "latest": {"t": latest}}
    query["analysis"] = analysis("people in t\nsum total t.x 0 to 500", "1")
    assert outdated_queries({"queries": [query]}) == {"changes": [["t.day has been removed"]]}


@pytest.mark.parametrize(
    ("least", "clamp", "labels"),
    [
        (0, True, ["0", "1", "2 or more"]),
        (-1, True, ["-1 or less", "0", "1", "2 or more"]),
        (0, False, ["0", "1", "2"]),
    ],
)
def test_capped_group_says_so(least: int, clamp: bool, labels: list[str]) -> None:
    column = {"type": "integer", "least": least, "most": 2, "clamp": clamp}
    plan = parse("people in t\nby t.x each 1", {}, {"t": Table.of("t", FIRST | {"columns": {"x": column}})})
    assert list(plan.groupings[0].labels) == [*labels, "no value"]
