"""Plays collaborations in which each member only does what `cgs status` prints.

One owner sends its files by hand, and forgets them until its status reminds it. The others deliver theirs through the
service's machine, which loses them once. The host also reboots once.

`CGS_SEEDS=1..50` plays more of them. An even seed is for jobs, and an odd seed for queries.
"""

from __future__ import annotations

import hashlib
import os
import random
import re
import shutil
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import pytest

import tools
from organisations import CLAIMS, HOST, PATIENTS, Partners, partners
from test_rooms import wait_until

if TYPE_CHECKING:
    from pathlib import Path

FIRST, _, LAST = os.environ.get("CGS_SEEDS", "1..2").partition("..")
MEMBERS = (HOST, "ada", "birch", "cedar")
TABLES = {"ada": ("patients.csv", PATIENTS), "birch": ("claims.csv", CLAIMS), "cedar": ("refills.csv", CLAIMS)}
JOB = "SELECT ward, sum(amount) AS spent FROM patients JOIN claims USING (patient) GROUP BY ward -- {}\n"
QUERY = "people in patients and claims\nby patients.ward\n"
MAX_COMMANDS = 150
UNREACHABLE = 3


@dataclass
class Collaboration:
    partners: Partners
    purpose: str
    choices: random.Random
    #: The owner that sends its files by hand.
    sender: str
    contract: str = "study"
    owners: list[str] = field(default_factory=lambda: ["ada", "birch"])
    room_starts: int = 0
    is_hosting: bool = False
    #: The owners whose files the service's machine has lost.
    lost: set[str] = field(default_factory=set)
    #: What is still to be rejected once.
    rejections: list[str] = field(default_factory=list)
    proposed: int = 0

    def tasks(self, name: str) -> tuple[list[str], bool]:
        """Returns the commands of a member's status, and whether it says that nobody needs to act."""
        status = self.partners[name].type("cgs status --verbose")
        assert "--allow-trusted-host" not in status, "an owner at a terminal must be asked"
        commands = re.findall(r"^  (cgs .*)$", status, re.MULTILINE)
        # These only show something that has been decided.
        notices = ("cgs result open", "cgs result show", "cgs job show", "cgs user-document show")
        return [command for command in commands if not command.startswith(notices)], "nobody needs to act" in status

    def decide(self, shown: str) -> str:
        for subject in self.rejections:
            if subject in shown:
                self.rejections.remove(subject)
                return "reject"
        return "" if self.choices.random() < 0.15 else "approve"

    def has_obstacle(self) -> bool:
        """Returns whether the clean room is down, or lacks a file."""
        files = self.partners[self.sender].home.glob("*.age")
        is_sent = all((self.partners[HOST].home / file.name).exists() for file in files)
        return not self.is_hosting or not is_sent or bool(self.lost)

    def act(self, name: str, command: str) -> None:
        """Runs a command from the status, with the member's own file in the place of PATH."""
        member = self.partners[name]
        if command.startswith("cgs data provide"):
            command = command.replace("PATH", TABLES[name][0])
        elif "PATH" in command:
            self.proposed += 1
            file = member.home / (f"spend{self.proposed}" + (".sql" if self.purpose == "jobs" else ".txt"))
            file.write_text(JOB.format(self.proposed) if self.purpose == "jobs" else QUERY)
            command = command.replace("PATH", file.name)
        if self.has_obstacle():
            # The members take turns, so nobody could remove the obstacle while a command waits.
            command = command.removesuffix(" --review")
        print(f"{name}$ {command}")
        if command.startswith("cgs contract show"):
            assert "revise or discard the draft, which was rejected by" in member.run("cgs status")
            assert re.search(r'rejected by \w+ \("not as agreed"\)', member.run(command))
            self.partners.propose(self.contract, self.purpose)
        elif command.startswith("cgs data deliver"):
            self.deliver(name, command)
        else:
            member.type(command, self.decide)
        if command.startswith("cgs room"):
            self.room_starts += 1
            self.is_hosting = True
        self.wait_for_rooms()

    def deliver(self, name: str, command: str) -> None:
        said = self.partners[name].type(command)
        if name == self.sender:
            [file] = re.findall(r"^for the clean room's operator: .*/(\S+\.age)$", said, re.MULTILINE)
            self.partners.send(file, HOST)
        else:
            assert re.search(r"uploaded \S+\.age", said), said
            self.lost.remove(name)

    def play_until_settled(self) -> None:
        acted, deadline = 0, time.monotonic() + tools.LIMIT
        while acted < MAX_COMMANDS and time.monotonic() < deadline:
            name = self.choices.choice(MEMBERS)
            commands, is_settled = self.tasks(name)
            if is_settled:
                self.check_nobody_needs_to_act()
                return
            if commands:
                self.act(name, self.choices.choice(commands))
                acted, deadline = acted + 1, time.monotonic() + tools.LIMIT
            else:
                time.sleep(0.05)
        statuses = [self.partners[name].run("cgs status") for name in MEMBERS]
        raise AssertionError("the collaboration is stuck:\n" + "\n".join(statuses))

    def wait_for_rooms(self) -> None:
        """Waits until the host's supervisor has noticed the current contract, and its clean room is ready."""
        deadline = time.monotonic() + 3 * tools.LIMIT
        while self.is_hosting:
            status = self.partners[HOST].run("cgs status --verbose")
            if "not ready yet" not in status and "\n  cgs room start\n" not in status:
                return
            assert time.monotonic() < deadline, status
            time.sleep(0.2)

    def check_nobody_needs_to_act(self) -> None:
        """Compares the claim with the service's records, which do not come from the list of tasks."""
        assert not self.has_obstacle()
        ada = self.partners["ada"]
        assert ada.json(f"cgs contract show {self.contract}")["state"] == "Accepted"
        assert not [listed for listed in ada.json("cgs proposal list") if "Open" in str(listed)]
        documents = [listed["id"] for listed in ada.json("cgs user-document list")]
        for document in filter(lambda name: name.startswith(f"{self.contract}."), documents):
            assert ada.json(f"cgs user-document show {document}")["state"] != "Proposed"
        providers = {secret.split("_")[0] for secret in re.findall(r"[0-9a-f]{64}_", self.secrets())}
        assert len(providers) == len(self.owners)
        assert all(asked["state"] not in ("Asked", "Begun") for asked in ada.json(f"cgs query list {self.contract}"))
        results = ada.json(f"cgs result list {self.contract}")
        assert results and all(result["state"] != "Pending" for result in results)
        assert not [name for name in MEMBERS if self.tasks(name)[0]]

    def secrets(self) -> str:
        return self.partners["ada"].run(f"cgs secret list {self.contract} --output json")

    def approved_results(self) -> set[tuple[str, str]]:
        results = self.partners["ada"].json(f"cgs result list {self.contract}")
        return {(self.contract, result["id"]) for result in results if result["state"] == "Approved"}

    def request_result(self) -> None:
        """Takes the first step to another result. Each job is approved for only one run."""
        name = self.choices.choice(["ada", "birch"])
        if self.purpose == "jobs":
            self.act(name, f"cgs job propose {self.contract} PATH --vote")
        else:
            self.act(name, f"cgs query run {self.contract} spend{self.proposed} --again --review")

    def refresh(self) -> None:
        for name in ("ada", "birch"):
            file, rows = TABLES[name]
            (self.partners[name].home / file).write_text(rows.rpartition("p5")[0])
            self.partners[name].type(f"cgs data provide {self.contract} {file}")
        assert self.has_obstacle()
        if self.purpose == "jobs":
            self.request_result()
        else:
            # The host still has the earlier file.
            member = self.partners[self.sender]
            member.type(f"cgs query run {self.contract} spend{self.proposed} --again --review", code=13)
            assert re.search(rf"each owner's newest file|send \S+\.age to {HOST}", member.run("cgs status"))

    def lose_files(self) -> None:
        """Empties the node's store, and deletes the clean room's copies, which would hide the loss."""
        stored = list((self.partners[HOST].home / "service/files").iterdir())
        digests = [hashlib.sha256(file.read_bytes()).hexdigest() for file in stored if file.suffix == ".file"]
        self.lost = set(self.owners) - {self.sender}
        assert len(digests) == len(self.lost)
        for file in stored:
            file.unlink()
        for digest in digests:
            for copy in list(tools.DATA_HOME.glob(f"cgs/files-*/data/{digest}")):
                shutil.rmtree(copy, ignore_errors=True)
        self.request_result()

    def reboot(self) -> None:
        self.partners.cut_power()
        self.is_hosting = False
        assert "`cgs service start`" in self.partners[HOST].run("cgs status", code=UNREACHABLE)
        self.act(HOST, "cgs service start")
        for name in MEMBERS:
            self.partners[name].run("cgs status")
        self.request_result()

    def amend(self) -> None:
        self.act(HOST, f"cgs contract amend {self.contract} --add-owner cedar --vote")
        self.contract += "-2"
        self.owners.append("cedar")


@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_members_that_follow_their_status_finish(seed: int, tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found(*MEMBERS[1:])
        for name, (file, rows) in TABLES.items():
            (everybody[name].home / file).write_text(rows)
        purpose = "queries" if seed % 2 else "jobs"
        everybody.propose("study", purpose)
        choices = random.Random(seed)
        game = Collaboration(everybody, purpose, choices, sender=choices.choice(["ada", "birch"]))
        for name in TABLES:
            everybody[name].delivers = name != game.sender
        game.rejections = ["proposes the query" if seed % 2 else "of the job", "needs your review"]
        game.rejections.append("Only totals leave")
        game.play_until_settled()
        for change in choices.sample([game.refresh, game.lose_files, game.reboot, game.amend], 4):
            print(f"--- {change.__name__}")
            before = game.approved_results()
            change()
            game.play_until_settled()
            assert game.approved_results() - before
        assert not game.rejections
        # Only the reboot needs a second start.
        assert game.room_starts == 2
        wait_until(everybody[HOST], lambda hosted: list(hosted["rooms"]) == ["study-2"])
