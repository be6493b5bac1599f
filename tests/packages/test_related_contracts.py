"""One table in a contract for jobs and a contract for queries."""

from __future__ import annotations

import json
import os
import pty
from typing import TYPE_CHECKING

import pytest

import tools
from organisations import PATIENTS, Organisation, partners

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

ELSEWHERE = "each of which needs its own withdrawal: "


@pytest.fixture
def ada(tmp_path: Path) -> Iterator[Organisation]:
    """An owner that has provided `patients` to `study`, for jobs, and to `stats`, for queries."""
    with partners(tmp_path) as everybody:
        everybody.found("ada", "birch")
        everybody.propose("study", "jobs")
        everybody.propose("stats", "queries")
        for name in ("birch", "ada"):
            everybody[name].type("cgs review")
        owner = everybody["ada"]
        (owner.home / "patients.csv").write_text(PATIENTS)
        owner.run("cgs data provide study patients.csv --allow-trusted-host --share-columns")
        owner.run("cgs data provide stats patients.csv --allow-trusted-host --person patient --publish-values")
        yield owner


def encrypted(owner: Organisation) -> set[Path]:
    return set(owner.home.rglob("*.age"))


def test_d190_one_command_refreshes_both_contracts(ada: Organisation) -> None:
    said = ada.run("cgs data provide study,stats patients.csv --output json")
    jobs, queries = (json.loads(line) for line in said.splitlines() if line.startswith("{") and "secretId" in line)
    assert (jobs["contractId"], jobs["table"]["for"], jobs["table"]["sharesColumns"]) == ("study", "jobs", True)
    assert (queries["contractId"], queries["table"]["for"]) == ("stats", "queries")
    assert jobs["allowsTrustedHost"]
    assert queries["allowsTrustedHost"]

    # A mistake in the command changes no contract.
    before = encrypted(ada)
    said = ada.run("cgs data provide study,stats patients.csv --share-columns", code=2)
    assert "is for queries. Provide the data to stats by itself, without --column" in said
    assert "only once" in ada.run("cgs data provide study,stats /dev/null", code=2)
    assert encrypted(ada) == before

    ada.run("cgs data remove stats patients")
    before = encrypted(ada)
    said = ada.run("cgs data provide study,stats patients.csv", code=1)
    assert "provided ada/patients to study" in said
    assert "To continue, repeat the command for stats\n" in said
    assert [file.name.split(".")[1] for file in encrypted(ada) - before] == ["study"]


def test_d190_withdrawal_lists_the_contracts_that_keep_the_data(ada: Organisation) -> None:
    assert f"{ELSEWHERE}study (patients).\n" in ada.run("cgs consent withdraw stats")
    assert ELSEWHERE not in ada.run("cgs consent withdraw study")
    ada.run("cgs consent give stats")
    assert f"{ELSEWHERE}stats (patients).\n" in ada.run("cgs data remove study patients")
    ada.run("cgs consent give study")
    assert ELSEWHERE not in ada.run("cgs consent withdraw stats")


def test_d190_dated_file_is_offered_as_a_refresh(ada: Organisation) -> None:
    for month in ("02", "03"):
        (ada.home / f"patients-2027-{month}.csv").write_text(PATIENTS)
    said = ada.type("cgs data provide study,stats patients-2027-02.csv")
    assert "provided ada/patients to study" in said
    assert "provided ada/patients to stats" in said

    command = "cgs data provide study patients-2027-03.csv --allow-trusted-host"
    assert "pass --name patients. To add another, pass --name patients-2027-03" in ada.run(command, code=2)
    assert "provided ada/patients-2027-03 to study" in ada.run(f"{command} --name patients-2027-03")


def test_d211_declining_a_removal_lifts_only_its_own_pause(ada: Organisation) -> None:
    def state() -> str:
        return str(ada.json("cgs table list stats")[0]["state"])

    def decline() -> None:
        keyboard, terminal = pty.openpty()
        process = ada.spawn("cgs data remove stats patients", stdin=terminal, stdout=terminal, stderr=terminal)
        os.write(keyboard, b"n\n")
        assert process.wait(tools.LIMIT) == 0
        os.close(terminal)
        os.close(keyboard)

    decline()
    assert state() == "available"
    ada.run("cgs consent withdraw stats --document stats.patients")
    decline()
    assert state() == "paused"
    assert "patients is paused" in ada.type("cgs data remove stats patients")
    assert state() == "withdrawn"
