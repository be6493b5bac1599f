"""A program that was written for an earlier release, unchanged."""

from __future__ import annotations

from pathlib import Path

import tools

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
        [encrypted] = Path(trial.about["data"]).rglob("patients.*age")
        (encrypted.parent / "patients.age").write_bytes(encrypted.read_bytes())
        assert tools.run([installed.python, "-c", PROGRAM], tmp_path, trial.settings) == "done\n"
