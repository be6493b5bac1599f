"""Outputs for one party (D66), with three owners and a real service, sidecar, runner and sandbox."""

from __future__ import annotations

import json
import os
import signal
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

import tools
from approvals import approval
from test_jobs import CONFLICT, FAILED, NOT_AS_EXPECTED, REFUSED, Consortium, paused_script, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

OWNERS = ("ada", "birch", "cedar")
INPUTS = " ".join(f"--input {owner}/{owner}" for owner in OWNERS)
TERMS = " ".join(f"--party {owner} --reviewer {owner}" for owner in OWNERS)
TERMS += " --recipient ada --recipient birch --first-reviewer ada"
POLICY = {
    "x-ms-sevsnpvm-hostdata": ["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"],
    "x-ms-sevsnpvm-is-debuggable": [False],
}
TRAIN = """\
import cgs_job, os, signal
from fitting import fit
mode = cgs_job.parameters.get("mode")
if mode == "paused":
    os.kill(os.getpid(), signal.SIGSTOP)
(cgs_job.outputs / "metrics.txt").write_text("0.9")
(cgs_job.outputs / "model.txt").write_text(fit(cgs_job.inputs) * (100 if mode == "large" else 1))
"""
FITTING = "def fit(inputs):\n    return ''.join(path.read_text() for path in sorted(inputs.values()))\n"
MODEL = "".join(f"secret row of {owner}\n" for owner in OWNERS)


@dataclass
class Study(Consortium):
    """The contract `study`, in which birch reviews last."""

    room: int = 0
    """The process ID of `cgs room run`."""

    def accept(self, proposing: str) -> None:
        """Has ada make a proposal, and all parties accept it."""
        self.ada(f"{proposing} --vote")
        for member in OWNERS[1:]:
            [id] = (item["id"] for item in self.inbox(member) if item["kind"] == "proposal")
            self.accept_item(member, id)

    def inbox(self, member: str) -> list[dict[str, str]]:
        """Returns the items that wait for a member."""
        return list(json.loads(self.call(member, "status --output json").stdout)["inbox"])

    def sign(self, name: str, options: str, author: str = "birch") -> None:
        """Proposes the project as a job, and has every owner approve it."""
        self.call(author, propose(name, options))
        for owner in OWNERS:
            self.accept_item(owner, f"study {name}")

    def assert_hidden(self, member: str, words: str, name: str) -> str:
        """Unpacks an output into the directory `name`, checks that it has no model, and approves a review."""
        shown = self.call(member, f"{words} --to {name}").stdout
        if words.startswith("review"):
            self.call(member, " ".join(approval(shown)))
        files = {file.name: file.read_text() for file in (self.directory / name).rglob("*.*")}
        assert sorted(files) == ["metrics.txt", "run.json", "stderr.txt", "stdout.txt"]
        assert "secret row" not in shown + "".join(files.values())
        return shown


def propose(name: str, options: str, contract: str = "study") -> str:
    """Returns the command that proposes the project. `options` starts with the model's recipient and size."""
    return f"job propose {contract} project --main train.py --name {name} {INPUTS} --private-output model.txt={options}"


@pytest.fixture(scope="module")
def study(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Study]:
    """Runs one service and one runner for all tests."""
    assert installed.python.exists()
    directory = tmp_path_factory.mktemp("private")
    for name in ("project", "data", "outputs"):
        (directory / name).mkdir()
    (directory / "project/train.py").write_text(TRAIN)
    (directory / "project/fitting.py").write_text(FITTING)
    (directory / "study.md").write_text("Birch receives a model.\n")
    (directory / "policy.json").write_text(json.dumps(POLICY))
    with tools.trial([f"--secret={owner}/unused=0" for owner in OWNERS], directory) as trial:
        study = Study(trial, directory)
        study.ada(f"contract create study --file study.md {TERMS} --allow-private-outputs")
        study.accept("contract propose study --policy policy.json")
        for owner in OWNERS:
            (directory / f"{owner}.txt").write_text(f"secret row of {owner}\n")
            study.call(owner, f"data provide study {owner}.txt --to data")
        evidence = tools.REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
        words: list[str | Path] = [tools.CGS, "--profile", "ada", "room", "run", "study", "--jobs", "--port", "0"]
        words += ["--attestation-report", evidence, "--data-dir", "data"]
        room = tools.start([*words, "--work-dir", "work", "--output-dir", "outputs"], directory, trial.settings)
        study.room = room.pid
        try:
            yield study
        finally:
            room.terminate()
            room.communicate(timeout=tools.LIMIT)


def test_private_output_needs_the_term_a_last_reviewer_and_a_fitting_store(study: Study) -> None:
    assert "private outputs" in study.birch("contract show study")
    study.ada(f"contract create plain --file study.md {TERMS}")
    study.accept("contract propose plain")
    assert "--allow-private-outputs" in study.birch(propose("refused", "birch:1KiB", "plain"), REFUSED)
    assert "first reviewer" in study.ada(propose("refused", "ada:1KiB"), REFUSED)
    assert "first reviewer" in study.birch(propose("refused", "ada:1KiB"), REFUSED)
    assert "a recipient of the contract" in study.call("cedar", propose("refused", "cedar:1KiB"), REFUSED).stderr
    assert "cgs job key study" in study.ada(propose("refused", "birch:1KiB"), REFUSED)
    assert "--store host" in study.birch(propose("refused", "birch:1MiB"), REFUSED)
    assert "refused" not in study.ada("user-document list")


def test_recipient_cannot_sign_a_job_with_another_key(study: Study) -> None:
    swapped = propose("swapped", f"birch:1KiB:{study.ada('job key study').strip()}")
    assert "OutputKeyMismatch" in study.birch(swapped, CONFLICT)
    study.ada(swapped)
    assert "OutputKeyMismatch" in study.accept_item("birch", "study swapped", CONFLICT)
    study.birch("review study swapped --reject")


def test_only_the_recipient_gets_the_model_after_all_others_approve(study: Study) -> None:
    birch = study.birch
    study.sign("train", "birch:1KiB")
    wait_for(lambda: "job run study train" in birch("status study"))
    birch("consent withdraw study --document study.train.job-1")
    assert "birch withdrew consent" in study.ada("job run study train", REFUSED)
    assert "job propose study" in birch("status study")
    birch("consent give study --document study.train.job-1")
    run = birch("job run study train --wait").strip()
    review = f"review study {run}"
    for reviewer, when in (("cedar", "once you and 1 more reviewer approve"), ("ada", "as soon as you approve")):
        access = "birch can read the shared files, the log and their own private outputs"
        assert f"{access} {when}, even if they then reject" in study.call(reviewer, review).stderr
        assert "ResultNotApproved" in study.call("birch", review).stderr
        shown = study.assert_hidden(reviewer, review, reviewer)
        assert "You cannot read the private output model.txt" in shown
    birch(f"{review} --to undecided")
    assert (study.directory / "undecided/outputs/model.txt").read_text() == MODEL
    study.accept_item("birch", f"study {run} --to decided")
    birch(f"result open study {run} --to received")
    assert (study.directory / "received/outputs/model.txt").read_text() == MODEL
    study.assert_hidden("ada", f"result open study {run}", "released")

    export = f"job statement study {run} model.txt --file statement.json"
    assert "only its recipient" in study.ada(export, FAILED)
    assert "DID NOT READ" not in study.ada(export.replace("model", "metrics"))
    birch(export)
    verify = "receipt verify statement.json --output-file received/outputs/model.txt --script"
    assert "DID NOT READ" in birch(f"{verify} project")
    assert "Pass the project's directory" in birch(f"{verify} project/train.py", NOT_AS_EXPECTED)
    (study.directory / "project/fitting.py").write_text(FITTING + "# changed\n")
    assert "fitting.py" in birch(f"{verify} project", NOT_AS_EXPECTED)


def test_recipient_with_the_stored_archive_needs_the_approvals_and_its_previous_key(study: Study) -> None:
    birch = study.birch
    key = birch("job key study").strip()
    study.sign("stored", f"birch:2MiB:{key} --store host --runs 2", author="ada")
    runs = [birch("job run study stored --wait").strip() for _ in range(2)]
    archives = {run: next(study.directory.glob(f"outputs/{run}.*")) for run in runs}
    rejected, approved = (f"study {run} {archives[run]}" for run in runs)
    first, second = (f"study {run} --file {archives[run]}" for run in runs)

    for words in ("status study", f"result show study {runs[0]}"):
        assert f"review study {runs[0]}" in study.ada(words)
    assert f"review study {runs[0]} --file {runs[0]}." in study.call("ada", f"review study {runs[0]}").stderr
    study.assert_hidden("cedar", f"review {first}", "first")
    assert "ResultNotApproved" in study.call("birch", f"review {first} --to nothing").stderr
    study.ada(f"review study {runs[0]} --reject --reason overfitted --message regularise")
    for member in OWNERS:
        shown = study.call(member, f"result show study {runs[0]}")
        assert ("overfitted" in shown.stdout) == (member != "birch")
        assert "regularise" in shown.stdout
        assert "Only ada and cedar can read the reason" in shown.stderr
        told = [item["id"] for item in study.inbox(member) if item["kind"] == "resultRejection"]
        assert (runs[0] in told) == (member == "birch")
    assert any(runs[0] in row and "Rejected" in row for row in birch("query list study").splitlines())
    assert "key has been deleted" in birch(f"result open {rejected} --to nothing", FAILED)
    assert not (study.directory / "nothing").exists()

    for owner in ("ada", "cedar", "birch"):
        study.accept_item(owner, f"{second} --to second-{owner}")
    birch("member renew")
    assert birch("job key study").strip() != key
    birch(f"result open {approved} --to renewed")
    assert (study.directory / "renewed/outputs/model.txt").read_text() == MODEL


def test_oversized_model_is_left_out(study: Study) -> None:
    study.sign("large", "birch:1KiB --parameter mode=large,small")
    run = study.birch("job run study large --set mode=large --wait").strip()
    for member in ("ada", "cedar", "birch"):
        shown = study.assert_hidden(member, f"review study {run}", f"large-{member}")
        assert "exceeds its 1 KiB" in shown


def test_recipient_that_becomes_a_first_reviewer_during_the_run_gets_nothing(study: Study) -> None:
    """Changes the terms for good, so this test must be the last."""
    study.sign("paused", "birch:1KiB --parameter mode=paused,small")
    run = study.birch("job run study paused --set mode=paused").strip()
    script = paused_script(study.room)
    study.accept("contract amend study --first-reviewer birch")
    with suppress(ProcessLookupError):
        os.kill(script, signal.SIGCONT)
    # The runner handles one run at a time, so it has finished with the first run once it has answered another.
    study.ada("job propose study project/fitting.py --input ada/ada")
    study.accept_item("ada", "study fitting")
    study.ada("job run study fitting --wait")
    assert "has no output" in study.birch(f"result show study {run}", REFUSED)
