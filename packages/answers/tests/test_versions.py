"""Wider versions of a table's description, and the analyses that pin them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from cgs import CleanRoom, Consent
from cgs.testing import FakeCleanRoom
from examples import measure

from answers import room as rooms
from answers.agreed import digest
from answers.room import Room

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
WARDS = ["heart"] * 400 + ["lungs"] * 300 + ["other"] * 200
ROWS = ("person\tward\tage\n" + "".join(f"{number}\t{ward}\t50\n" for number, ward in enumerate(WARDS))).encode()


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Releases answers without the usual delay."""
    monkeypatch.setattr(rooms, "FIRST_MOMENT", 0.01)


def contract(second: dict[str, Any], pinned: dict[str, Any]) -> FakeCleanRoom:
    """Returns a clean room with two versions of a table, an analysis without a pin and an analysis with one."""
    analysis = {"language": "people_3", "text": "people in patients\nby patients.ward", "amounts": {"privacy": "10"}}
    return FakeCleanRoom(
        data={"ada/patients": ROWS, "birch/claims": ROWS},
        budgets={"privacy": "40"},
        budget_units={"privacy": "rho"},
        tables={"patients": FIRST, "patients.v2": second},
        analyses={"old": analysis, "new": {**analysis, "tables": {"patients": digest(pinned)}}},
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


def test_numbers_beyond_the_pinned_range_are_clamped_and_reported(tmp_path: Path) -> None:
    narrow = {**WIDER, "columns": {"age": {"type": "integer", "least": 0, "most": 40}}}
    analysis = {
        "language": "people_3",
        "text": "people in patients\nsum patients.age 0 to 40",
        "amounts": {"privacy": "40"},
    }
    tables = {"patients": narrow, "patients.v2": WIDER}
    with FakeCleanRoom(
        data={"ada/patients": ROWS},
        budgets={"privacy": "40"},
        budget_units={"privacy": "rho"},
        tables=tables,
        analyses={"old": analysis},
    ) as fake:
        id = fake.ask("old")
        run(tmp_path)
        assert round(measure(fake.answers[id], "sum")["values"][0], -3) == 900 * 40
        assert fake.answers[id]["rowBounds"] == {"patients.age": {"least": 0, "most": 40}}
