"""The privacy loss of the whole room, measured on neighbouring inputs, against the amount that it charges."""

from __future__ import annotations

from itertools import product
from statistics import fmean, pvariance
from typing import TYPE_CHECKING, Any

import pytest
from cgs import CleanRoom
from cgs.testing import FakeCleanRoom

from answers import room as rooms
from answers.people_3 import noise as gaussian

if TYPE_CHECKING:
    from pathlib import Path

REGIONS = [f"r{number}" for number in range(500)]
"""Each region repeats the experiment with its own person and its own noise. This many groups get no shares."""
TEXT = "people in claims\nby least claims.region\nby patients"
INSURED = 61
PATIENTS = 30


def described(data: str, columns: dict[str, object]) -> dict[str, object]:
    person = {"column": "id", "kind": "id"}
    return {"data": data, "budget": "privacy", "person": person, "rows": "one", "columns": columns}


def rows(people_per_region: int, each: int = 1) -> bytes:
    lines = [f"{region}-{number}\t{region}\n" for region in REGIONS for number in range(people_per_region)]
    return ("id\tregion\n" + "".join(lines) * each).encode()


def answers(
    analysis: dict[str, object], patients: int, folder: Path, questions: int, claims_each: int = 1
) -> list[Any]:
    """Returns the answers of a room to an analysis that charges rho 1."""
    tables = {
        "patients": described("ada/patients", {}),
        "claims": {**described("birch/claims", {"region": {"type": "text", "choices": REGIONS}}), "rows": "several"},
    }
    analyses = {"overlap": {**analysis, "amounts": {"privacy": "1"}, "smallestGroup": 1}}
    data = {"ada/patients": rows(patients), "birch/claims": rows(INSURED, claims_each)}
    units = {"privacy": "rho"}
    budgets = {"privacy": "20"}
    with FakeCleanRoom(data=data, budgets=budgets, budget_units=units, tables=tables, analyses=analyses) as fake:
        ids = [fake.ask("overlap") for _ in range(questions)]
        room = rooms.Room(CleanRoom(), folder)
        try:
            room.run(wait=0)
        finally:
            room.close()
        assert CleanRoom().budgets()[0].left == 20 - questions, "each answer is charged 1"
        return [fake.answers[id] for id in ids]


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rooms, "until_moment", lambda *_: 0)


def measured_rho(folder: Path, questions: int) -> float:
    """Estimates rho as the sum of d² / (2 s²) over a region's four numbers, each with its shift d and its variance s².

    This is the exact loss of Gaussian noise. The count of people whom the bound cut, which has the remaining tenth of
    the charge, is the same on both inputs.
    """
    analysis: dict[str, object] = {"language": "people_3", "text": f"{TEXT}\ncount claims up to 2"}
    inputs = [answers(analysis, patients, folder, questions, claims_each=2) for patients in (PATIENTS, PATIENTS + 1)]
    loss = 0.0
    for index, side in product(range(2), repeat=2):
        # The last two groups are those without a region.
        before, after = ([n for one in found for n in one["measures"][index]["values"][side:-2:2]] for found in inputs)
        loss += (fmean(after) - fmean(before)) ** 2 / (pvariance(before) + pvariance(after))
    return loss


def test_d58_the_rho_of_the_room_is_within_the_charge(tmp_path: Path) -> None:
    # The standard error is 0.029, so 0.17 is exceeded less than once in 10^8 runs.
    assert measured_rho(tmp_path, 10) == pytest.approx(0.9, abs=0.17)


def test_d58_half_the_gaussian_noise_exceeds_the_charge(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with_noise = gaussian.with_noise
    monkeypatch.setattr(gaussian, "with_noise", lambda numbers, scale: with_noise(numbers, scale / 2))
    # With two questions, the standard error is 0.14.
    assert measured_rho(tmp_path, 2) == pytest.approx(4 * 0.9, abs=1)
