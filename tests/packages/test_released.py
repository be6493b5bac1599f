"""The released API of the SDKs, and programs that were written for earlier releases, unchanged."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import pytest

import tools

sys.path.insert(0, str(tools.REPOSITORY / "tests/compat"))
import sdk_api

if TYPE_CHECKING:
    from pathlib import Path

# As users wrote it for the release e77b2ae: its names, its errors, and its ways around what it could not do.
PROGRAM = """
import csv, io, sys, time
from cgs import AsyncCleanRoom, CgsError, CleanRoom, DataIncomplete, Member, Refused, Unavailable

room = CleanRoom(wait=30)
with room.open("ada/patients") as data:
    rows = list(csv.DictReader(io.TextIOWrapper(data)))
assert [row["age"] for row in rows] == ["71", "64"], rows
assert io.BytesIO(room.read("ada/patients", file="patients.age")).read(6) == b"person"
assert [path for path, file in room.files("ada/folder")] == ["a"]
assert repr(room.secret("ada/password")) == "<secret>" and room.secret("ada/password") == "hunter2"
assert room.token("sts.amazonaws.com").count(".") == 2
assert room.consent() and room.consent().reason is None
id = room.store_secret("next", "kept")
assert room.secret(id) == "kept"
assert isinstance(room.event({"patients": len(rows)}, id="run", scope="test"), str)

charged = room.charge({"privacy": "0.5"}, purpose="a look", request="job-1")
assert (str(charged.left["privacy"]), charged.warnings, charged.is_repeated) == ("1.500", [], False)
assert room.charge({"privacy": "0.5"}, purpose="a look", request="job-1").is_repeated
assert str(room.budgets()[0].left) == "1.500"
try:
    room.charge({"privacy": "9"})
except Refused as error:
    assert error.code == "BudgetExhausted" and error.status == 403 and "privacy" in error.message
try:
    room.secret("ada/unknown")
except CgsError as error:
    assert error.code == "SecretNotFound" and error.advice

result = room.submit(b"weights", name="weights", to="weights.enc", summary="a model")
assert result.state == "Pending" and room.result(result.id).state == "Pending"

ada = Member()
assert ada.name == "ada" and ada.contracts() == ["trial"]
contract = ada.change(ada.draft("study", {"purpose": "readmissions"}), {"purpose": "other"})
proposal = ada.propose(contract)
assert ada.vote(ada.contract("study"), accept=True).state == "Accepted"
assert [event.data for event in ada.events("trial", id="run", scope="test")] == [{"patients": 2}]
assert [str(spent.amounts["privacy"]) for spent in ada.spending("trial")] == ["0.500"]
print("done")
"""


def test_a_program_for_an_earlier_release_runs_unchanged(installed: tools.Installed, tmp_path: Path) -> None:
    (tmp_path / "patients.csv").write_text("person,age\n1,71\n2,64\n")
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder/a").write_text("a")
    brought = ["--data", "ada/patients=patients.csv", "--data", "ada/folder=folder", "--secret", "ada/password=hunter2"]
    with tools.trial([*brought, "--budget", "privacy: 2"], tmp_path) as trial:
        assert tools.run([installed.python, "-c", PROGRAM], tmp_path, trial.settings) == "done\n"


@pytest.mark.parametrize("language", sdk_api.LANGUAGES)
def test_sdk_keeps_its_released_api(language: str) -> None:
    released = (sdk_api.BASELINE / f"{language}.txt").read_text()
    changes = sdk_api.breaking_changes(released, sdk_api.listing(language, tools.REPOSITORY))
    assert not changes, "\n".join(["tests/compat/README.md explains these breaking changes:", *changes])


SAMPLE_SDKS = {
    "python": (
        "python/src/cgs/__init__.py",
        """
__all__ = ["Room"]
class Room:
    def renamed(self) -> None: ...
    def retyped(self, id: str) -> None: ...
    def extended(self, id: str) -> None: ...
    def widened(self, id: str) -> None: ...
""",
        """
__all__ = ["Room"]
class Room:
    def other(self, id: str) -> None: ...
    def retyped(self, id: int) -> None: ...
    def extended(self, id: str, *, scope: str) -> None: ...
    def widened(self, id: str | int = "", scope: str = "") -> None: ...
""",
    ),
    "typescript": (
        "typescript/src/index.ts",
        """
export class Room {
  renamed(): void {}
  retyped(id: string): void {}
  extended(options: { id: string }): void {}
  widened(id: string): void {}
}
""",
        """
export class Room {
  other(id: string): void {}
  retyped(id: number): void {}
  extended(options: { id: string; scope: string }): void {}
  widened(name?: string | number, scope?: string): void {}
}
""",
    ),
}
EMPTY_MODULES = {
    "python/src/cgs/testing.py": "__all__ = []",
    "python/src/cgs/filesystem.py": "class CleanRoomFileSystem: ...",
    "jobs/src/cgs_jobs/inside/cgs_job.py": "__all__ = []",
    "typescript/src/testing/index.ts": "export {};",
}


@pytest.mark.parametrize("language", sdk_api.LANGUAGES)
def test_api_check_reports_breaking_changes_and_allows_additions(language: str, tmp_path: Path) -> None:
    file, *versions = SAMPLE_SDKS[language]
    listings = []
    for source in versions:
        for name, text in (EMPTY_MODULES | {file: source}).items():
            path = tmp_path / "packages" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        listings.append(sdk_api.listing(language, tmp_path))
    changes = sdk_api.breaking_changes(*listings)
    assert {re.findall(r"Room\.(\w+)", change)[0] for change in changes} == {"renamed", "retyped", "extended"}
