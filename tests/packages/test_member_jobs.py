"""Jobs through the Python SDK and the members' agents, against the real service, runner and sandbox."""

from __future__ import annotations

import json
import os
import re
import subprocess
from typing import TYPE_CHECKING

import tools

if TYPE_CHECKING:
    from pathlib import Path

FILES = {
    "patients.csv": "id,age\n1,45\n2,61\n3,70\n4,80\n",
    "claims.csv": "id,cost\n1,10\n2,20\n3,30\n",
    # A Windows editor adds a byte order mark and carriage returns.
    "overlap.sql": "\ufeffSELECT count(*) AS people\r\nFROM patients JOIN claims USING (id) WHERE age >= $youngest\r\n",
}

SETUP = """
import sys
from cgs import Member

ada, birch = Member(sys.argv[1]), Member(sys.argv[2])
"""

# Continues with the variables of the manual's example.
CHECKS = r"""
import asyncio, dataclasses, json
from cgs import AsyncMember, CgsError, JobLimits

def refusal(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except CgsError as error:
        return error.code
    raise AssertionError(f"{call.__name__} succeeded")

assert tried.files == {"result.csv": b"people\n3\n"}, tried.files
assert refusal(birch.try_job, "overlap.sql", samples, limits=JobLimits(memory_mib=1)) == "JobNotTried"
assert birch.job_output(run).files == {"result.csv": b"people\n2\n"}
assert (run.stage, sorted(run.approved_by), run.started_by) == ("released", ["ada", "birch"], "birch")
assert job.script.startswith("SELECT count(*) AS people\nFROM") and job.signed_by == ["ada"] and job.changes is None
assert birch.run_job("trial", "overlap", {"youngest": 60}, id=run.id) == run
assert refusal(birch.run_job, "trial", "overlap", {"youngest": 17}) == "ParameterNotApproved"
assert refusal(birch.run_job, "trial", "overlap", {"youngest": 18}) == "RunLimitReached"
assert refusal(birch.job_statement, run, "other.csv") == "OutputNotFound"
assert refusal(birch.propose_job, "trial", "overlap.sql", ["ada/visits"]) == "UnknownInput"

# Birch alone approves a version that reads only its own data. Ada must not see it as her baseline.
script = Path("overlap.py")
script.write_text("import cgs_job\nprint(cgs_job.parameters)\n")
assert birch.try_job(script, {}, {"age": 60, "year": "2024"}).stdout == b"{'age': 60, 'year': '2024'}\n"
own = birch.propose_job("trial", script, ["birch/claims"])
assert birch.propose_job("trial", script, ["birch/claims"]) == own
assert refusal(ada.approve_job, own) == "NotProposalApprover"
assert birch.approve_job(own).state == birch.approve_job(own).state == "approved"

script.write_text("import cgs_job\nprint(cgs_job.parameters, '')\nraise SystemExit(3)  # \u202e\n", encoding="utf-8")
options = {"parameters": {"mode": ["a,b"], "depth": range(1, 4)}, "limits": JobLimits(output_kib=512), "store": "host"}
birch.propose_job("trial", script, ["ada/patients"], **options)
third = ada.job("trial", "overlap")
assert (third.version, third.awaited, third.warnings[0].kind) == (3, ["ada"], "hidden_characters")
assert third.changes.startswith("Changes since version 1, which you signed") and "\u202e" not in str(third)
assert refusal(ada.approve_job, dataclasses.replace(third, digest=own.digest)) == "JobChanged"
assert refusal(birch.run_job, "trial", "overlap", version=3) == "JobNotApproved"
rejected = ada.reject_job(third, "line 3")
assert (rejected.state, rejected.rejected_by, rejected.rejection_reason) == ("draft", "ada", "line 3")
[summary] = ada.jobs("trial")
assert (summary.newest.version, summary.approved.version) == (3, 2)

# The rejected version is proposed again, and approved like any other user document.
assert birch.propose_job("trial", script, ["ada/patients"], **options).version == 3
assert ada.decide(ada.document("trial.overlap.job-3"), accept=True).state == "Accepted"

async def run_and_wait():
    member = AsyncMember(sys.argv[2])
    return await member.wait_for_run(await member.run_job("trial", "overlap", {"depth": 3}), timeout=100)

failed = asyncio.run(run_and_wait())
assert (failed.stage, failed.version, sorted(failed.awaited)) == ("in_review", 3, ["ada", "birch"]), failed
assert refusal(ada.wait_for_run, failed, until="release", timeout=0) == "Timeout"
assert refusal(ada.job_statement, failed, "result.csv") == "ResultNotApproved"
[archive] = Path(sys.argv[3]).iterdir()
assert refusal(ada.job_output, failed) == "ArchiveNeeded"
assert refusal(ada.job_output, failed, archive.read_bytes()[:-1]) == "ResultFileInvalid"
result = ada.result("trial", failed.id)
ada.read_answer(result)
assert refusal(ada.approve, result) == "ResultNotReviewed"
output = ada.job_output(failed, archive)
assert (output.outcome, output.exit_status, output.files) == ("failed", 3, {}), output
assert output.stdout == b"{'depth': 3, 'mode': 'a,b'} \n", output.stdout
assert "stdout.txt has spaces or tabs at the end of a line" in output.notes[0], output.notes
ada.reject(output.result, "it failed")
assert {run.id: run.stage for run in birch.job_runs("trial", "overlap")} == {run.id: "released", failed.id: "rejected"}
"""

SPARK = r"""
spark = {"engine": "spark", "workers": 8, "parameters": {"youngest": "18..90"}}
assert refusal(ada.try_job, "overlap.sql", samples, engine="spark", workers=0) == "JobNotTried"
assert refusal(ada.propose_job, "trial", "overlap.sql", list(samples), **spark) == "InvalidJob"
Path("large.sql").write_text("SELECT count(*) FROM patients WHERE age >= :youngest")
large = asyncio.run(AsyncMember(sys.argv[1]).propose_job("trial", "large.sql", ["ada/patients"], **spark))
assert "on 9 runners" in str(large) and "1800 seconds" in str(large), large
assert {"spark_traffic", "spark_sql_code"} <= {warning.kind for warning in large.warnings}
assert refusal(ada.decide, ada.document("trial.large.job-1"), accept=True) == "SparkWarningNotShown"
ada.approve_job(large)
small = ada.propose_job("trial", script, ["ada/patients"], name="large")
assert "version 1 uses spark" in small.notes[-1] and "Environment: standard" in small.notes[0], small.notes
"""

PROJECT = r"""
Path("study").mkdir()
Path("study/fit.py").write_text("import cgs_job, weights\n(cgs_job.outputs / 'model').write_text(weights.read())\n")
Path("study/weights.py").write_text("import unavailable\n")
Path("study/start.txt").write_text("0.5")
Path("study/sample.csv").write_text("Ann Secret")
Path("study/link.py").symlink_to("../patients.csv")
private = f"model=birch:1KiB:{birch.job_key('trial')}"
options = {"main": "fit.py", "include": ["start.txt"], "private_outputs": [private]}
assert refusal(ada.propose_job, "trial", "study", list(samples), **options) == "InvalidJob"
Path("study/weights.py").write_text("def read():\n    return open('start.txt').read()\n")
assert ada.try_job("study", {}, environment="standard", **options).files == {"model": b"0.5"}
project = ada.propose_job("trial", "study", list(samples), askers=["birch"], **options)
assert sorted(project.files) == ["start.txt", "weights.py"] and "link.py, sample.csv" in str(project), project.notes
assert "return open('start.txt')" in project.visible_script
options["private_outputs"] = ["model=birch:1KiB"]
assert birch.propose_job("trial", "study", list(samples), **options).digest == project.digest
ada.approve_job(project)
birch.decide(birch.document("trial.fit.job-1"), accept=True)
fitted = birch.wait_for_run(birch.run_job("trial", "fit"))
assert (fitted.next_reviewers, fitted.executions) == (["ada"], 1), fitted
output = ada.job_output(fitted)
assert (output.files, output.private_outputs) == ({}, {"model": "withheld"}), output
ada.approve(output.result)
output = birch.job_output(fitted)
assert (output.files, output.private_outputs) == ({"model": b"0.5"}, {"model": "decrypted"}), output
birch.approve(output.result)
assert birch.job_statement(fitted, "model").verified["output"]["name"] == "model"
assert refusal(ada.job_statement, fitted, "model") == "StatementUnavailable"

cell = {"cell_type": "code", "source": ["print(1)"], "outputs": [{"text": "x" * (2 << 20)}], "metadata": {}}
Path("chart.ipynb").write_text(json.dumps({"nbformat": 4, "metadata": {}, "cells": [cell]}))
Path("own.lock").write_text(f"six==1.17.0 --hash=sha256:{'0' * 64}\n")
birch.approve_job(birch.propose_job("trial", "chart.ipynb", ["birch/claims"], environment="own.lock"))
waiting = birch.job_run("trial", birch.run_job("trial", "chart").id)
assert waiting.stage == "waiting" and waiting.blocked in {"RunnerMissing", "EnvironmentMismatch"}, waiting
assert refusal(ada.cancel_run, waiting) == "CancellationNotAllowed"
cancelled = birch.wait_for_run(birch.cancel_run(waiting))
assert (cancelled.stage, cancelled.cancelled_by, cancelled.blocked) == ("cancelled", "birch", None)
"""


def assert_command_line_gives_notes(directory: Path, settings: dict[str, str]) -> None:
    def cgs(line: str, member: str = "birch") -> subprocess.CompletedProcess[str]:
        command: list[str | Path] = [tools.CGS, "--profile", member, *line.split()]
        environment = os.environ | settings
        return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)

    notes = cgs("job propose trial overlap.py --input ada/patients --parameter year=2023,2024 --parameter a=b,1").stderr
    assert "year is a list, so the script receives its value as text" in notes and "parameter a " not in notes
    assert "note:" not in cgs("job run trial overlap --version 3 --set depth=1").stderr
    notes = cgs("job run trial overlap --set depth=1").stderr
    assert "version 4 of the job overlap still awaits approval, so this request is for version 3" in notes
    run = cgs("job run trial overlap --version 2 --wait")
    assert "next: ada must review the output before birch can read it" in run.stderr


def test_job_goes_from_trial_to_statement_as_the_manual_shows(installed: tools.Installed, tmp_path: Path) -> None:
    for name, text in FILES.items():
        (tmp_path / name).write_bytes(text.encode())
    page = (tools.REPOSITORY / "docs/members/agent.md").read_text()
    section = page.partition("## Run jobs from a notebook")[2].partition("\n## ")[0]
    example = "".join(re.findall(r"^```python [^\n]*\n(.*?)^```$", section, re.MULTILINE | re.DOTALL))
    data: list[str | Path] = ["--data", "ada/patients=patients.csv", "--data", "birch/claims=claims.csv"]
    with tools.trial(["--jobs", "--allow-private-outputs", *data], tmp_path) as trial:
        agents = [member["agent"] for member in trial.about["members"]]
        program = SETUP + example + CHECKS + PROJECT + SPARK
        said = installed.run(program, "python", tmp_path, {}, *agents, trial.about["outputs"])
        verify: list[str | Path] = [tools.CGS, "--profile", "ada", "receipt", "verify", "statement.json"]
        verified = json.loads(tools.run([*verify, "--output", "json"], tmp_path, trial.settings))
        assert_command_line_gives_notes(tmp_path, trial.settings)
    assert "   2  FROM patients JOIN claims" in said
    assert "Warning: The script reads raw rows" in said
    assert "Its output awaits review by ada and birch." in said
    assert verified["jobStatement"]["output"]["name"] == "result.csv"
