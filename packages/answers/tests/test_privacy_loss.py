"""The privacy loss of the whole room, measured on neighbouring inputs, against the amount that it charges."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import pytest
from cgs import CleanRoom
from cgs.testing import FakeCleanRoom

from answers import noise
from answers import room as rooms

if TYPE_CHECKING:
    from pathlib import Path

REGIONS = [f"r{number}" for number in range(400)]
"""Each region repeats the experiment with its own person and its own noise."""
QUESTIONS = 12
INSURED = 61
PATIENTS = 30
TOLERANCE = 0.3
"""More than five standard errors of each estimate (0.04 and 0.055), so that less than one run in a million fails."""


def described(data: str, columns: dict[str, object]) -> dict[str, object]:
    person = {"column": "id", "kind": "id"}
    return {"data": data, "budget": "privacy", "person": person, "rows": "one", "columns": columns}


def rows(people_per_region: int) -> bytes:
    lines = [f"{region}-{number}\t{region}\n" for region in REGIONS for number in range(people_per_region)]
    return ("id\tregion\n" + "".join(lines)).encode()


def events(patients: int, folder: Path) -> int:
    """Counts how often both numbers of a region suggest that one more insured person is a patient."""
    tables = {
        "patients": described("ada/patients", {}),
        "claims": described("birch/claims", {"region": {"type": "text", "choices": REGIONS}}),
    }
    text = "people in claims\nby claims.region\nby patients"
    analysis = {"language": "people_1", "text": text, "amounts": {"privacy": "1"}, "smallestGroup": 1}
    data = {"ada/patients": rows(patients), "birch/claims": rows(INSURED)}
    with FakeCleanRoom(data=data, budgets={"privacy": "20"}, tables=tables, analyses={"overlap": analysis}) as fake:
        ids = [fake.ask("overlap") for _ in range(QUESTIONS)]
        room = rooms.Room(CleanRoom(), folder)
        try:
            room.run(wait=0)
        finally:
            room.close()
        assert CleanRoom().budgets()[0].left == 20 - QUESTIONS, "each answer is charged epsilon = 1"
        numbers = [group.get("people", 0) for id in ids for group in fake.answers[id]["groups"]]
    pairs = zip(numbers[::2], numbers[1::2], strict=True)
    return sum(inside > PATIENTS and outside < INSURED - PATIENTS for inside, outside in pairs)


def measured_loss(folder: Path) -> float:
    return math.log(events(PATIENTS + 1, folder) / events(PATIENTS, folder))


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rooms, "until_moment", lambda *_: 0)


def test_d58_the_privacy_loss_equals_the_charge(tmp_path: Path) -> None:
    assert measured_loss(tmp_path) == pytest.approx(1, abs=TOLERANCE)


def test_d58_half_the_noise_doubles_the_privacy_loss(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with_noise = noise.with_noise
    monkeypatch.setattr(noise, "with_noise", lambda numbers, scale: with_noise(numbers, scale / 2))
    assert measured_loss(tmp_path) == pytest.approx(2, abs=TOLERANCE)
