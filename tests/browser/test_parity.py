"""One collaboration, played at the terminal and in Chromium, leaves the same tasks and the same ledger.

Tasks are compared by their codes. The sentences in which each front end lists them are in `snapshots`.
"""

from __future__ import annotations

import difflib
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from browser_member import BrowserMember
from collaboration import Collaboration
from effects import describe, effects, mask, public_state
from harness import scratch
from member import Member
from servers import target
from terminal_member import TerminalMember
from test_jobs import BWRAP

SNAPSHOTS = Path(__file__).with_name("snapshots")
# The fields of `cgs status` that contain sentences or commands, or that depend on the time.
WORDING = {"summary", "advice", "next", "since", "who", "command"}


@dataclass
class Record:
    """What a play has left, as lines without IDs, keys or times."""

    tasks: list[str]
    ledger: list[str]
    wording: Path


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    # The environment of the packages has the libraries of the query engine and the SQL translator.
    monkeypatch.setenv("PATH", f"{target() / 'packages/venv/bin'}:{os.environ['PATH']}:{BWRAP.parent}")
    expect.set_options(timeout=20_000)
    yield
    expect.set_options(timeout=None)


@pytest.mark.time_limit(900)
def test_both_front_ends_leave_the_same_tasks_and_ledger(browser: Browser) -> None:
    terminal = play("terminal", TerminalMember)
    web = play("browser", partial(BrowserMember, browser=browser))
    differences = [
        *compare(terminal.tasks, web.tasks, "tasks at the terminal", "tasks in the browser"),
        *compare(terminal.ledger, web.ledger, "ledger at the terminal", "ledger in the browser"),
        *compare_with_snapshot(terminal.wording),
        *compare_with_snapshot(web.wording),
    ]
    if differences:
        pytest.fail("\n".join(differences), pytrace=False)


def play(front_end: str, new_member: Callable[[Path, ExitStack], Member]) -> Record:
    directory = scratch(f"parity-{front_end}")
    names: dict[str, str] = {}
    tasks: list[tuple[str, object]] = []
    wording: list[str] = []
    previous: dict[str, object] = {}
    with ExitStack() as stack:
        collaboration = Collaboration(*(new_member(directory / name, stack) for name in ("helio", "ada", "birch")))
        for number, step in enumerate(collaboration.steps(), 1):
            wording.append(f"# {step}")
            for member in collaboration.members:
                status = member.ask("status")
                names[status["me"]["memberId"]] = member.name
                current = codes(status)
                tasks += [(f"{number:02} {step}: {member.name}", task) for task in current]
                if previous.get(member.name) != current:
                    wording += sorted(f"{member.name}: {sentence}" for sentence in member.inbox())
                previous[member.name] = current
    state = public_state(collaboration.node / "ledger")
    collaboration.check_ledger(state)
    file = directory / f"{front_end}.txt"
    file.write_text("".join(f"{mask(line, names)}\n" for line in wording))
    return Record(sorted(f"{when}: {describe(task, names)}" for when, task in tasks), effects(state, names), file)


def codes(status: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns a member's inbox and tasks without their wording, and whether anything else is open."""
    items = [{name: item[name] for name in item.keys() - WORDING} for item in status["inbox"] + status["tasks"]]
    return [*items, {name: status[name] for name in ("settled", "pendingWithdrawals", "awaitedCountersignatures")}]


def compare(old: list[str], new: list[str], old_title: str, new_title: str) -> list[str]:
    return list(difflib.unified_diff(old, new, old_title, new_title, n=0, lineterm=""))


def compare_with_snapshot(wording: Path) -> list[str]:
    snapshot = SNAPSHOTS / wording.name
    old, new = (file.read_text().splitlines() for file in (snapshot, wording))
    return compare(old, new, str(snapshot), f"{wording}, which replaces the snapshot if the change is intended")
