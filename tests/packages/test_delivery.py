"""Encrypted files reach a trusted host's clean room through the service's machine, or are somebody's task."""

from __future__ import annotations

import os
import pty
import select
import shutil
import signal
import time
from pathlib import Path
from typing import TYPE_CHECKING

import tools
from organisations import CLAIMS, HOST, PATIENTS, Organisation, Partners, partners

if TYPE_CHECKING:
    from collections.abc import Callable

JOB = "SELECT count(*) + 1000 AS total FROM patients\n"
QUESTION = "deliver through the service's machine? Its host can keep copies of deleted files"


def eventually(is_met: Callable[[], object]) -> None:
    deadline = time.monotonic() + tools.LIMIT
    while not is_met():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def agree(everybody: Partners) -> tuple[Organisation, Organisation, Organisation]:
    """Returns the host and the two owners of an accepted contract for jobs."""
    everybody.found("ada", "birch")
    everybody.propose("study", "jobs")
    for name, file, rows in [("ada", "patients.csv", PATIENTS), ("birch", "claims.csv", CLAIMS)]:
        everybody[name].type("cgs review study")
        (everybody[name].home / file).write_text(rows)
    return everybody[HOST], everybody["ada"], everybody["birch"]


def total(ada: Organisation, birch: Organisation) -> str:
    """Runs the job, and returns its reviewed output."""
    birch.type("cgs job run study count --review", lambda _: "")
    for reviewer in (ada, birch, ada):
        reviewer.type("cgs review")
    return ada.run("cgs result open study count")


def test_d186_files_and_outputs_go_through_the_service(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        host, ada, birch = agree(everybody)
        ada.delivers = True
        assert QUESTION in ada.type("cgs data provide study patients.csv")
        birch.run("cgs data provide study claims.csv --allow-trusted-host --deliver")
        assert not list(tmp_path.glob("*/*.age"))
        (birch.home / "count.sql").write_text(JOB)
        birch.type("cgs job propose study count.sql --runs 3 --later-versions ada/patients --store host --vote")
        ada.type("cgs review")
        room, _ = host.start("cgs room run study", "ready for")
        assert "1600" in total(ada, birch)

        # The owner is asked only once, and the running clean room replaces its copy.
        [first] = (ada.home / ".config").rglob("patients.*.age")
        copies = Path(host.environment.get("XDG_DATA_HOME") or Path.home() / ".local/share") / "cgs"
        assert list(copies.glob(f"files-*/data/*/{first.name}"))
        (ada.home / "patients.csv").write_text(PATIENTS + "p600,heart\n")
        assert QUESTION not in ada.type("cgs data provide study patients.csv")
        assert "1601" in total(ada, birch)
        eventually(lambda: not list(copies.glob(f"files-*/data/*/{first.name}")))

        room.terminate()
        room.wait(tools.LIMIT)
        [store] = (folder for folder in (host.home / "service").rglob("files") if folder.is_dir())
        for entry in store.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        assert "to the service's machine\n  cgs data deliver study\n" in ada.run("cgs status")
        assert len(ada.json("cgs data deliver study")["uploaded"]) == 1
        assert "cgs data deliver" not in ada.run("cgs status")
        shutil.rmtree(next((birch.home / ".config").rglob("outbox")))
        assert "Provide the data again" in birch.run("cgs data deliver study", code=1)

        # --to applies to one version, and --no-deliver to all later ones.
        for option, is_delivered in [("--to .", False), ("", True), ("--no-deliver", False), ("", False)]:
            provided = birch.json(f"cgs data provide study claims.csv --allow-trusted-host {option}")
            assert provided["delivered"] == is_delivered


def test_stopped_command_provides_nothing_and_remembers_no_answer(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        _, ada, _ = agree(everybody)
        for stop in (signal.SIGINT, signal.SIGTERM):
            keyboard, terminal = pty.openpty()
            process = ada.spawn("cgs data provide study patients.csv", stdin=terminal, stdout=terminal, stderr=terminal)
            said = b""
            while not said.endswith(b"[y/N] "):
                assert select.select([keyboard], [], [], tools.LIMIT)[0], said
                said += os.read(keyboard, 65536)
            process.send_signal(stop)
            assert process.wait(tools.LIMIT) == 130
            os.close(terminal)
            os.close(keyboard)
        assert ada.json("cgs data list study") == []

        ada.run("cgs secret put study patients --value taken")
        assert QUESTION in ada.type("cgs data provide study patients.csv", code=5)
        assert QUESTION in ada.type("cgs data provide study patients.csv --replace")
        assert QUESTION not in ada.type("cgs data provide study patients.csv")


def test_d186_unsent_file_is_a_task_until_the_clean_room_has_it(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        host, ada, birch = agree(everybody)
        (ada.home / "scans").mkdir()
        (ada.home / "scans/first.txt").write_text("scan")
        assert "--deliver needs" in ada.run("cgs data provide study scans --allow-trusted-host --deliver", code=1)
        provided = ada.json("cgs data provide study patients.csv --allow-trusted-host")
        file = provided["object"]
        assert not provided["delivered"]
        assert (ada.home / file).exists()

        room, log = host.start("cgs room run study", "ready for")
        eventually(lambda: f"for ada to send {file} to {HOST}" in host.run("cgs status"))
        assert f"send {file} to {HOST}\n  cgs data deliver study\n" in ada.run("cgs status")
        said = ada.run("cgs data deliver study")
        assert file in said
        assert "the service's machine cannot take patients" in said
        everybody.send("*.age", HOST)
        eventually(lambda: file not in ada.run("cgs status"))

        # Without `cgs room start`, the operator follows an amendment by hand.
        host.run("cgs contract amend study --until 2099-01-01 --vote")
        for owner in (ada, birch):
            owner.type("cgs review study-2")
        assert room.wait(tools.LIMIT) == 0
        assert "cgs room run study-2" in log.read_text()
