"""Continues the collaborations that released versions have stored, with their profiles, files, jobs and results."""

from __future__ import annotations

import json
import os
import re
import shutil
import ssl
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

import tools
from organisations import HOST, Organisation, partners
from ports import free_port
from servers import Server

if TYPE_CHECKING:
    from collections.abc import Iterator

ARCHIVES = tools.REPOSITORY / "tests/data/released/collaborations"
HOUR = 60 * 60
#: The outputs that the recorded version gave.
RECORDINGS = ("answers.json", "stored.json")
#: Fields that are not stored: the clock, a summary's wording, hints, whether the constitution is today's
#: default, and the budgets that a job would bypass.
COMPUTED = re.compile(r"/(termsStatus/time|facts/\d+/text|next/\d+|shipped)$|job show .*/budgets$")


def unpack(name: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Unpacks an archive, moves it to a free port, and sets the commands' clock to an hour after its recording."""
    subprocess.run(["tar", "xJf", ARCHIVES / f"{name}.tar.xz", "-C", directory], check=True)
    [root] = directory.iterdir()
    [configuration] = root.rglob("node.json")
    node = json.loads(configuration.read_text())
    moves = {f"/tmp/{root.name}": str(root)}
    for interface in (*node["network"]["rpc_interfaces"].values(), *filter(None, [node.get("admin")])):
        moves[interface["bind_address"]] = f"127.0.0.1:{free_port()}"
    for file in (file for file in root.rglob("*.json") if file.name not in RECORDINGS):
        file.write_text(re.sub("|".join(map(re.escape, moves)), lambda old: moves[old[0]], file.read_text()))
    # Another process may have the recorded number by now.
    for file in root.rglob("*.pid"):
        file.unlink()
    dates = ["openssl", "x509", "-noout", "-startdate", "-in", str(configuration.with_name("service_cert.pem"))]
    created = ssl.cert_time_to_seconds(subprocess.check_output(dates, text=True).strip().removeprefix("notBefore="))
    # libfaketime breaks `time.sleep` in Python workloads, so only a program in this directory finds the library.
    shutil.copy(os.environ["CGS_FAKETIME"], directory / "clock.so")
    monkeypatch.setattr(tools, "CGS", Path(shutil.copy(tools.CGS, directory)))
    monkeypatch.setenv("LD_PRELOAD", "$ORIGIN/clock.so")
    monkeypatch.setenv("FAKETIME", f"{created + HOUR - time.time():+.0f}")
    monkeypatch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    return root


@contextmanager
def running(root: Path, profiles: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Organisation]:
    """Runs the node of an archive whose members share one machine."""
    monkeypatch.setenv("CGS_PROFILE_DIR", str(root / profiles))
    machine = Organisation(root, {})
    [configuration] = root.rglob("node.json")
    command = [str(tools.CGS), "node", "--config", "node.json"]
    with Server(command, root / "upgraded.log", configuration.parent, machine.environment) as node:
        node.wait_for_log("switching to the next format level", tools.LIMIT)
        yield machine


def differences(stored: Any, now: Any, path: str) -> list[str]:  # noqa: ANN401
    """Lists the stored values that are missing or have changed. An object can have gained fields."""
    if isinstance(stored, dict) and isinstance(now, dict):
        return [line for key in stored for line in differences(stored[key], now.get(key), f"{path}/{key}")]
    if isinstance(stored, list) and isinstance(now, list) and len(stored) == len(now):
        return [
            line for at, pair in enumerate(zip(stored, now, strict=True)) for line in differences(*pair, f"{path}/{at}")
        ]
    return [] if stored == now or COMPUTED.search(path) else [f"{path}: {stored!r} is now {now!r}"]


#: Today's names of the commands whose outputs the archives record.
RENAMED = {"release list": "key-release list", "question list": "query list", "invitation": "user invitation"}


def check_outputs(machine: Organisation, outputs: dict[str, Any]) -> None:
    found = []
    for line, stored in outputs.items():
        profile, command = line.split(": ")
        for earlier, current in RENAMED.items():
            command = re.sub(f"^{earlier}", current, command)
        now = machine.json(f"cgs {'status' if command == 'inbox' else command} --profile {profile}")
        if command == "inbox":
            now = now["inbox"]
        # The log starts with the restart and the upgrade.
        found += differences(stored, now[-len(stored) :] if command.startswith("log") else now, line)
    assert outputs and not found, "\n".join(found)


def test_demo_of_0_2_answers_as_before(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = unpack("demo-2401cc3", tmp_path, monkeypatch)
    recorded = json.loads((root / "answers.json").read_text())
    outputs = {line: json.loads(text) for line, (code, text) in recorded.items() if code == 0}
    with running(root, "profiles", monkeypatch) as machine:
        for profile in ("helio", "ada-hospital", "birch"):
            machine.run(f"cgs member confirm-restart --profile {profile}")
        check_outputs(machine, outputs)


#: The content of each archive's two results, in the order of `cgs result list`.
FIGURES = {
    "jobs-2401cc3": ["heart,2000.*youngest=61", "heart,2000.*youngest=60"],
    "queries-2401cc3": ["heart +193\nlungs +203", "heart +200\nlungs +201"],
    "queries-a5c58eb": ["heart +200\nlungs +199", "heart +200\nlungs +200"],
}


@pytest.mark.parametrize("name", FIGURES)
def test_stored_results_open_and_finish_their_review(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = unpack(name, tmp_path, monkeypatch)
    stored = json.loads((root / "stored.json").read_text())
    with running(root, "config/cgs", monkeypatch) as machine:
        for profile in ("birch", "ada"):
            machine.run(f"cgs member confirm-restart --profile {profile}")
        check_outputs(machine, stored["outputs"])
        for profile in ("birch", "ada", "birch"):
            machine.type(f"cgs review --profile {profile}")
        results = machine.json("cgs result list study --profile ada")
        assert [result["state"] for result in results] == ["Approved"] * 2
        for result, figures in zip(results, FIGURES[name], strict=True):
            assert re.search(figures, machine.run(f"cgs result open study {result['id']} --profile ada"), re.DOTALL)
        assert "no inconsistencies found" in machine.run("cgs audit report --profile ada -o report.html")


def test_pilot_of_0_4_continues(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = unpack("pilot-37a44d1", tmp_path, monkeypatch)
    with partners(root) as everybody:
        everybody.known = {home.name: Organisation(home, {}) for home in root.iterdir()}
        everybody[HOST].run("cgs service start")
        host, ada, birch = (everybody[name] for name in (HOST, "ada", "birch"))
        # The service cannot know yet whether a profile is its member's only one.
        for member in (host, ada, birch):
            assert "cgs member confirm-restart" in member.run("cgs status")
            member.run("cgs member confirm-restart")
        assert "heart,1000,150000" in host.run("cgs result open study spend-f02af76e")
        assert "±" in host.run("cgs result open stats wards-85a7cb7f57c0")

        # Birch has approved these two, which waited for Ada.
        ada.type("cgs review")
        assert "lungs,500,74250" in host.run("cgs result open study spend-e43d7a65")
        assert "±" in host.run("cgs result open stats wards-85a7cb7f57c0-2")

        # The approved job and query read Birch's delivered files, and a refresh of Ada's.
        host.run("cgs room start")
        with (ada.home / "patients.csv").open("a") as file:
            file.writelines(f"p{number},lungs\n" for number in range(3001, 3301))
        assert ada.type("cgs data provide study,stats patients.csv").count("delivered through") == 2
        birch.run("cgs job run study spend --wait")
        birch.type("cgs query run stats wards --again --review")
        for member in (ada, birch):
            member.type("cgs review")
        assert "lungs,800,119100" in host.run("cgs result open study spend")
        assert [result["state"] for result in host.json("cgs result list stats")] == ["Approved"] * 3
        assert "no inconsistencies found" in birch.run("cgs audit report -o report.html")
