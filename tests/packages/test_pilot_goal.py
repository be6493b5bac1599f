"""Follows the pilot with every default, and checks that its owners trust nobody but the host's own account."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import tools
from organisations import HOST, Organisation, Partners, partners, running_processes
from servers import wait_until
from test_pilot import Reader

if TYPE_CHECKING:
    from collections.abc import Iterator

NOBODY = 65534
PARQUET = b"PAR1"
SLOW_JOB = "SELECT count(*) FROM patients, range(100000000000) r WHERE hash(r.range, patient) % 7 = 1"


@pytest.fixture
def pilot() -> Iterator[Partners]:
    """Yields the pilot after its first job, in directories that every account can enter."""
    with tempfile.TemporaryDirectory() as directory, partners(Path(directory)) as everybody:
        everybody.directory.chmod(0o755)
        everybody["ada"].delivers = everybody["birch"].delivers = True
        Reader(everybody).follow("## 1.", "## 6.")
        yield everybody


def as_account(account: int, *command: str | Path) -> bytes:
    done = subprocess.run(command, user=account, group=account, extra_groups=[], capture_output=True, check=False)
    return done.stdout


def listening_ports(host: Organisation) -> set[int]:
    """Returns the ports of the host's node and clean rooms."""
    sockets = set()
    for process in (Path("/proc", str(number)) for number in running_processes()):
        with suppress(OSError):
            if (process / "cwd").readlink().is_relative_to(host.home):
                sockets |= {str(file.readlink()) for file in (process / "fd").iterdir()}
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
    return {int(row[1].partition(":")[2], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def work_directory(host: Organisation) -> Path:
    """Returns the directory of the host's job runner."""
    for process in (Path("/proc", str(number)) for number in running_processes()):
        with suppress(OSError):
            if str(host.home).encode() in (process / "environ").read_bytes():
                for file in (file.readlink() for file in (process / "fd").iterdir()):
                    if file.name == "jobs-room.lock":
                        return file.parent
    raise AssertionError("the host runs no job runner")


def tables_in(directory: Path) -> list[Path]:
    return [file for file in directory.rglob("*") if file.is_file() and file.read_bytes().startswith(PARQUET)]


def check_second_account(pilot: Partners) -> None:
    host = pilot[HOST]
    urls = [f"http://127.0.0.1:{port}/data/ada/patients" for port in listening_ports(host)]
    curl = ("curl", "--silent", "--noproxy", "*", "--max-time", "60")
    [sidecar] = [url for url in urls if as_account(os.getuid(), *curl, url).startswith(PARQUET)]
    assert b"AnotherUser" in as_account(NOBODY, *curl, sidecar)
    assert b"HostNotAllowed" in as_account(os.getuid(), *curl, "--header", "Host: page.example", sidecar)

    host.run("cgs result open study spend --to opened")
    host.run("cgs service backup copy")
    host.run("cgs audit report -o report.html")
    readable = as_account(NOBODY, "find", host.home, work_directory(host), "-type", "f", "-readable").decode().split()
    assert str(host.home / "study.md") in readable
    public = re.compile(r"study\.md|\w+-invitation\.json|(ada|birch)\.pem|service/[\w.]+\.(pem|json|js|log|pid)")
    names = [file.removeprefix(f"{host.home}/") for file in readable]
    assert not " ".join(name for name in names if not public.fullmatch(name))
    assert not [file for file in readable if b"PRIVATE KEY" in Path(file).read_bytes()]


def check_requester_reads_last(pilot: Partners) -> None:
    ada, birch = pilot["ada"], pilot["birch"]
    run = birch.json("cgs job run study spend --wait")["id"]
    assert "lungs" not in birch.type("cgs review")
    assert "lungs,500" in ada.type("cgs review", lambda _: "reject")
    assert "lungs" not in birch.type("cgs review") + birch.run(f"cgs result open study {run}", code=1)


def check_kill_during_a_run(pilot: Partners) -> None:
    host, ada, birch = (pilot[name] for name in (HOST, "ada", "birch"))
    (birch.home / "slow.sql").write_text(SLOW_JOB)
    birch.type("cgs job propose study slow.sql --vote")
    ada.type("cgs review")
    run = birch.json("cgs job run study slow")["id"]
    rows = work_directory(host)
    wait_until("the run has decrypted its table", lambda: bool(tables_in(rows)), tools.LIMIT)
    pilot.cut_power()
    assert rows.is_relative_to("/dev/shm") and not tables_in(host.home)
    assert not as_account(NOBODY, "find", rows, "-type", "f", "-readable")

    # The members' next commands confirm the restart, without a step of its own.
    host.run("cgs service start")
    for member in (host, ada, birch):
        member.run("cgs status")
    birch.run(f"cgs job cancel study {run}")
    host.run("cgs room stop")
    assert not tables_in(rows)
    host.run("cgs room start")
    birch.run("cgs job run study spend --wait")
    for member in (ada, birch):
        member.type("cgs review")
    assert "lungs,500,74250" in host.run("cgs result open study spend")


def check_restore_after_a_withdrawal(pilot: Partners) -> None:
    host, ada, birch = (pilot[name] for name in (HOST, "ada", "birch"))
    read = "cgs room run study -- sh -c 'cgs data open ada/patients --to - | head -c 4'"
    backup = pilot.directory / "backup"
    host.run("cgs room stop")
    assert PARQUET.decode() in host.run(read)
    host.run("cgs service stop")
    shutil.copytree(host.home, backup)
    host.run("cgs service start")
    host.run("cgs status")
    ada.run("cgs consent withdraw study")
    host.run("cgs service stop")
    shutil.rmtree(host.home)
    backup.rename(host.home)

    host.run("cgs service start")
    for member in (host, birch, ada):
        for command in ("cgs status", "cgs member confirm-restart"):
            member.spawn(command, subprocess.DEVNULL, subprocess.DEVNULL, subprocess.DEVNULL).wait(tools.LIMIT)
    refusal = host.run(read, code=6)
    assert "has not confirmed the last service restart" in refusal and PARQUET.decode() not in refusal


def test_pilot_trusts_only_the_hosts_account(pilot: Partners) -> None:
    check_second_account(pilot)
    check_requester_reads_last(pilot)
    check_kill_during_a_run(pilot)
    check_restore_after_a_withdrawal(pilot)
