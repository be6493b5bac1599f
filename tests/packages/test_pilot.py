"""Types `docs/tutorials/pilot.md`, and counts what it costs."""

from __future__ import annotations

import re
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import tools
from organisations import HOST, Partners, partners
from test_rooms import is_ready, wait_until

if TYPE_CHECKING:
    from concurrent.futures import Future
    from pathlib import Path

PAGE = (tools.REPOSITORY / "docs/tutorials/pilot.md").read_text()
#: A one-time download, a slow machine's progress, and the address of this test.
INCIDENTAL = re.compile(
    r"install|  downloading|  unpacking|waiting for a runner|the script is|warning: only this machine"
)
QUESTION = "deliver through the service's machine?"
DELIVERED = "delivered through the service's machine"


@dataclass
class Reader:
    """Follows the page section by section."""

    partners: Partners
    commands: Counter[str] = field(default_factory=Counter)
    #: The requests and invitations that were sent. No data file ever is.
    files: int = 0
    approvals: int = 0
    room_starts: int = 0
    said: list[str] = field(default_factory=list)
    waiting: Future[str] | None = None

    def follow(self, first: str, last: str) -> str:
        """Types everything from one heading up to another, and returns the output."""
        text = PAGE.partition(first)[2].partition(last)[0].replace("10.0.0.5:8080", self.partners.address)
        before = len(self.said)
        for fence, block in re.findall(r"^```([^\n]*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            match fence.split():
                case ["sh", who, "sample"]:
                    subprocess.run(["sh", "-c", block], cwd=self.partners[who].home, check=True)
                case ["sh", who]:
                    for command in block.splitlines():
                        self.commands[first] += 1
                        self.said.append(self.type(who, command))
                        print(f"{who}$ {command}\n{self.said[-1]}")
                case [_, who, file]:
                    (self.partners[who].home / file.removeprefix("file=")).write_text(block)
                case ["text"]:
                    assert block in self.said[-1]
                case _:
                    raise AssertionError(fence)
        assert not list(self.partners.directory.glob("*/*.age")), "a data file waits to be sent by hand"
        started = [process for member in self.partners.known.values() for process in member.started]
        assert not [process.args for process in started if process.poll() is None], "a terminal was left open"
        return "".join(self.said[before:])

    def approve(self, _shown: str) -> str:
        self.approvals += 1
        return "approve"

    def type(self, who: str, command: str) -> str:
        """Runs one command, after the files that it needs have arrived."""
        assert not set(command) & set(";&|$"), command
        member = self.partners[who]
        if self.waiting and who == HOST:
            self.waiting.result(tools.LIMIT)
        for file in re.findall(r"\S+\.(?:pem|json)", command):
            self.files += self.partners.send(file, who)
        if command.startswith("cgs member invite") and command.endswith("--wait"):
            self.waiting = ThreadPoolExecutor().submit(member.type, command, self.approve)
            while not self.waiting.done() and not self.partners["ada"].json("cgs review"):
                time.sleep(0.1)
            return ""
        said = member.type(command, self.approve)
        if command.startswith(("cgs room start", "cgs room run")):
            self.room_starts += 1
            # A person needs longer to write a job than the clean room needs to start.
            wait_until(member, lambda hosted: is_ready(hosted, "study"))
        return said


def has_followed_amendments(hosted: Any) -> bool:  # noqa: ANN401
    rooms = sorted(hosted["rooms"])
    return rooms == ["stats-2", "study-2"] and all(is_ready(hosted, contract) for contract in rooms)


def check_old_names(everybody: Partners) -> None:
    """The monthly commands keep their names, and the owner's choice of delivery still applies."""
    refreshed = everybody["ada"].type("cgs data provide study,stats patients.csv")
    assert "This command applies to study-2" in refreshed and "This command applies to stats-2" in refreshed
    assert refreshed.count(DELIVERED) == 2 and QUESTION not in refreshed
    asked = everybody["birch"].type("cgs query run stats wards --again --review")
    assert "This command applies to stats-2" in asked
    again = everybody["birch"].type("cgs job run study spend --review")
    assert "This command applies to study-2" in again and "before birch can read it" in again
    assert "lungs" not in again + everybody["birch"].run("cgs review")
    assert "To open an earlier one" in everybody["ada"].run("cgs result open study spend", code=1)
    for _ in range(2):
        for name in ("ada", "cedar", "birch"):
            everybody[name].type("cgs review")
    assert "this result belongs to study-2" in everybody["ada"].run("cgs result open study spend")
    assert "this result belongs to stats-2" in everybody[HOST].run("cgs result open stats wards")


def test_pilot_from_nothing_to_a_fourth_party(tmp_path: Path) -> None:
    assert len(PAGE.split()) <= 2500
    with partners(tmp_path) as everybody:
        everybody["ada"].delivers = everybody["birch"].delivers = True
        reader = Reader(everybody)
        first = reader.follow("## 1.", "## 6.")
        lines = [line for line in first.split("\n")[:-1] if not INCIDENTAL.match(line)]
        # A progress bar is overwritten, so nobody reads it.
        words = [word for line in lines for word in line.rpartition("\r")[2].split()]
        warnings = [line for line in lines if re.match("(warning|risk):", line, re.IGNORECASE)]
        print(f"{len(lines)} lines, {len(words)} words, {len(warnings)} warnings")
        assert (reader.commands["## 1."], reader.files) == (15, 4)
        assert len(lines) <= 150 and len(words) <= 1300 and len(warnings) <= 7

        # On its own, a query also needs the five commands for the requests, the service and the clean room.
        answer = reader.follow("## 6.", "## Next month")
        assert reader.commands["## 6."] + 5 == 15
        assert re.search(r"^heart +1[\d,]+ ± ", reader.said[-1], re.MULTILINE), answer
        reviews = reader.said[-2:]
        opened = everybody[HOST].type("cgs result open stats wards")
        for shown in (*(review.partition("needs your review.")[2] for review in reviews), opened):
            assert max(len(line) for line in shown.splitlines() if not INCIDENTAL.match(line)) <= 100, shown
            assert re.search(r"^  \| GROUP BY ward\n\nWard +Spent \[[\d, ]+\]\n", shown, re.MULTILINE), shown
        for review in reviews:
            others = review.partition("All figures that recipients can read:")[2]
            assert len(re.findall("±|% to ", "".join(re.findall("^heart .*", others, re.MULTILINE)))) == 5, review
            assert "Mean amount" in others
        assert "All figures" not in opened

        month = reader.follow("## Next month", "## Add a partner")
        assert reader.commands["## Next month"] == 6
        assert month.count(DELIVERED) == 2 and QUESTION not in month
        assert "lungs,800,119100" in reader.said[-1]

        reader.approvals = 0
        reader.follow("## Add a partner", "## End the pilot")
        print(f"a fourth party: {reader.commands['## Add a partner']} commands, {reader.approvals} approvals")
        assert reader.commands["## Add a partner"] <= 10 and 0 < reader.approvals <= 11
        hosted = wait_until(everybody[HOST], has_followed_amendments)
        assert reader.room_starts == 1
        assert [room["failures"] for room in hosted["rooms"].values()] == [0, 0]
        assert "lungs,800,119100" in everybody["ada"].run("cgs result open study spend")
        assert "±" in everybody[HOST].run("cgs result open stats wards")
        run = next(result["id"] for result in everybody["ada"].json("cgs result list study"))
        assert "lungs" not in everybody["cedar"].run(f"cgs result open study {run}", code=4)
        everybody[HOST].run(f"cgs job statement study {run} result.csv --file statement.json")
        everybody[HOST].run("cgs result verify statement.json")

        check_old_names(everybody)

        ending = reader.follow("## End the pilot", "As Helio, stop")
        assert "no inconsistencies found" in ending
        assert "“study” was replaced by “study-2”" in ending and "“study-2” is suspended. “birch”" in ending
        assert "ContractDisabled" in everybody["ada"].run(f"cgs result open study {run}", code=4)
        assert "stopped the clean rooms" in reader.follow("As Helio, stop", "## If something")
