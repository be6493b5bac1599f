"""`cgs room start` runs the clean rooms that a machine hosts, and `cgs status` reports on them."""

from __future__ import annotations

import json
import os
import shutil
import signal
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import tools
from organisations import CLAIMS, HOST, PATIENTS, Organisation, Partners, partners

if TYPE_CHECKING:
    from collections.abc import Callable

OWNERS = ("ada", "birch")


def wait_until(host: Organisation, is_met: Callable[[Any], object]) -> Any:  # noqa: ANN401
    """Returns the hosted clean rooms of the host's status, once they meet a condition."""
    deadline = time.monotonic() + 3 * tools.LIMIT
    while not is_met(hosted := host.json("cgs status")["hostedRooms"]):
        assert time.monotonic() < deadline, hosted
        time.sleep(0.2)
    return hosted


def is_ready(hosted: Any, contract: str) -> bool:  # noqa: ANN401
    room = hosted["rooms"].get(contract)
    return bool(room) and room["retryAt"] is None and "ready for" in Path(room["log"]).read_text()


def has_failed(hosted: Any, error: str) -> bool:  # noqa: ANN401
    return error in (hosted["rooms"]["study"]["lastError"] or "")


def agree(everybody: Partners, contract: str) -> None:
    for name in OWNERS:
        everybody[name].type(f"cgs review {contract}")


def test_d187_rooms_follow_contracts_restart_and_spend_no_key(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*OWNERS)
        host, ada = everybody[HOST], everybody["ada"]
        assert host.json("cgs room stop") == {"stopped": False}
        assert "is not a directory" in host.run("cgs room start --data-dir absent", code=2)
        assert host.json("cgs status")["hostedRooms"] is None
        assert "hosts no contract yet" in host.run("cgs room start --work-dir work")
        assert not host.json("cgs room start")["started"]
        assert "already started" in host.run("cgs room start --foreground", code=1)

        everybody.propose("study", "queries")
        agree(everybody, "study")
        for name, file, rows in [("ada", "patients.csv", PATIENTS), ("birch", "claims.csv", CLAIMS)]:
            (everybody[name].home / file).write_text(rows)
            everybody[name].type(f"cgs data provide study {file}")
        wait_until(host, lambda hosted: is_ready(hosted, "study"))
        assert "clean room study: running since" in host.run("cgs status study")

        shutil.rmtree(host.home / "work")
        wait_until(host, lambda hosted: has_failed(hosted, "was deleted") and is_ready(hosted, "study"))
        assert "last error" in host.run("cgs status")
        released = ada.run("cgs key-release list study")
        assert "consent execution" in released and "secret" not in released, released
        assert "start the clean room" not in ada.run("cgs status")

        # As after a reboot, nothing has removed the PID file.
        [pid_file] = host.home.glob(".config/cgs/.rooms/*/supervisor.pid")
        os.kill(int(pid_file.read_text()), signal.SIGKILL)
        wait_until(host, lambda hosted: not hosted["running"])
        status = host.run("cgs status")
        assert f"\n  cgs room start --work-dir {host.home.resolve() / 'work'}" in status
        assert "cgs room start\n" not in status
        ada.type("cgs consent withdraw study")
        host.run("cgs room start --work-dir work")
        wait_until(host, lambda hosted: has_failed(hosted, "consent") and hosted["rooms"]["study"]["failures"] > 1)
        ada.type("cgs consent give study")
        host.run("cgs room start")
        wait_until(host, lambda hosted: is_ready(hosted, "study"))

        (host.home / "new.md").write_text("Only rounded totals leave the clean room.\n")
        host.type("cgs contract amend study --file new.md --vote")
        agree(everybody, "study-2")
        wait_until(host, lambda hosted: list(hosted["rooms"]) == ["study-2"] and is_ready(hosted, "study-2"))

        assert host.json("cgs room stop") == {"stopped": True}
        assert host.json("cgs status")["hostedRooms"] is None


def test_d187_only_the_host_of_a_contract_that_it_voted_for_runs_it(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*OWNERS)
        host, ada = everybody[HOST], everybody["ada"]
        # This proposal creates the operator key, and is never accepted.
        everybody.propose("study", "queries")
        [key] = host.home.glob(".config/cgs/.keys/*_operator.key")
        tools.run(["openssl", "pkey", "-in", key, "-pubout", "-out", "helio.pub"], ada.home)
        (ada.home / "text.md").write_text("Helio is no party to this contract.\n")
        options = "--for queries --owner ada --trusted-host helio.pub --operator helio"
        ada.type(f"cgs contract propose other --file text.md {options} --vote")
        assert ada.json("cgs contract show other")["state"] == "Accepted"
        hosted = host.json("cgs room start")["hostedRooms"]
        assert (hosted["rooms"], hosted["skipped"]) == ({}, ["other"])


def test_d207_host_runs_only_under_a_policy_that_it_voted_for(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*OWNERS)
        host, ada = everybody[HOST], everybody["ada"]
        everybody.propose("study", "queries")
        agree(everybody, "study")
        # The host votes for a replacement to which it is no party, so Ada alone decides on its policy.
        (ada.home / "text.md").write_text("Helio is no party to this contract.\n")
        roles = "--party ada --reviewer ada --recipient ada --budget 'privacy of people: rho 1; protects ada'"
        ada.run(f"cgs contract create study-2 --file text.md --replaces study {roles} --for queries")
        ada.type("cgs contract propose study-2 --vote")
        for name in (HOST, "birch"):
            everybody[name].type("cgs review study-2")
        # Only the policy lacks the host's vote.
        assert [vote["vote"] for vote in ada.json("cgs contract show study-2")["finalVotes"]] == [True] * 3
        (ada.home / "policy.json").write_text(json.dumps(ada.json("cgs policy show study")["policy"]))
        ada.type("cgs policy propose study-2 --file policy.json --kind trusted-host --vote")
        assert ada.json("cgs policy show study-2")["policy"]
        hosted = host.json("cgs room start")["hostedRooms"]
        assert (hosted["rooms"], hosted["skipped"]) == ({}, ["study", "study-2"])
        status = host.run("cgs status")
        assert "study-2: not running, because you have not voted for its policy" in status
        assert "room run" not in status


def test_d207_running_clean_room_stops_when_its_policy_changes_without_the_host(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*OWNERS)
        host, ada = everybody[HOST], everybody["ada"]
        everybody.propose("study", "queries")
        agree(everybody, "study")
        (ada.home / "text.md").write_text("Helio is no party to this contract.\n")
        roles = "--party ada --reviewer ada --recipient ada --budget 'privacy of people: rho 1; protects ada'"
        ada.run(f"cgs contract create study-2 --file text.md --replaces study {roles} --for queries")
        ada.type("cgs contract propose study-2 --vote")
        for name in (HOST, "birch"):
            everybody[name].type("cgs review study-2")
        (ada.home / "policy.json").write_text(json.dumps(ada.json("cgs policy show study")["policy"]))
        made = ada.json("cgs policy propose study-2 --file policy.json --kind trusted-host")
        host.approve(made["proposal"]["proposalId"])
        ada.type("cgs review study-2")
        host.run("cgs room start")
        wait_until(host, lambda hosted: is_ready(hosted, "study-2"))

        ada.run("cgs room keygen other.key")
        ada.type("cgs policy propose study-2 --trusted-host other.key.pub --operator ada --vote")
        wait_until(host, lambda hosted: not hosted["rooms"])
        assert "study-2: not running, because you have not voted for its policy" in host.run("cgs status")


def test_d205_rows_stay_in_memory_and_are_swept_after_a_crash(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*OWNERS)
        host = everybody[HOST]
        everybody.propose("study", "queries")
        agree(everybody, "study")
        assert "is on a disk" in host.run(f"cgs data open ada/patients --to {tools.REPOSITORY}/rows", code=1)
        script = "echo rows > $CGS_WORK_DIR/table; echo $CGS_WORK_DIR > where; kill -KILL $PPID"
        host.run(f"cgs room run study -- sh -c '{script}'", code=-signal.SIGKILL)
        rows = Path((host.home / "where").read_text().strip())
        assert rows.is_relative_to("/dev/shm")

        # cgs 0.4 kept its work directories on the disk.
        old = tools.DATA_HOME / "cgs" / f"room-{tmp_path.name}"
        (old / "jobs-room/run").mkdir(parents=True)
        (old / "jobs-room/run/patients.table.parquet").write_text("rows")
        (old / "jobs-room.lock").touch()
        host.run("cgs room start")
        assert not rows.exists()
        assert not (old / "jobs-room/run").exists()
        shutil.rmtree(old)
