import json
from pathlib import Path

import pytest

from cgs_jobs import local_run
from cgs_jobs.sandbox import SandboxError

SCRIPT = r"""
import cgs_job
print("\x1b[2J<b>é</b>\r\u202e\x9b")
(cgs_job.outputs / cgs_job.parameters["name"]).write_text(cgs_job.inputs["patients"].name)
"""


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch, sandbox):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(local_run, "open_sandbox", lambda: sandbox)
    Path("train.py").write_text(SCRIPT)
    Path("sample.v2.csv.gz").touch()


def try_script(name, *options):
    parameters = json.dumps({"name": name})
    return local_run.main(["train.py", "--input", "patients=sample.v2.csv.gz", "--parameters", parameters, *options])


def test_try_prints_a_harmless_log_and_replaces_only_an_earlier_run(capsys):
    assert try_script("first.txt") == 0
    printed = capsys.readouterr()
    assert printed.out == "\\x1b[2J<b>é</b>\\r\\u202e\\x9b\n"
    assert "train.py succeeded" in printed.err
    assert Path("job-output/outputs/first.txt").read_text() == "patients.csv.gz"

    assert try_script("missing/second.txt", "--json") == 1
    report = json.loads(capsys.readouterr().out)
    assert (report["outcome"], report["sandboxed"], report["directory"]) == ("failed", True, "job-output")
    assert sorted(path.name for path in Path("job-output").iterdir()) == ["run.json", "stderr.txt", "stdout.txt"]

    Path("job-output/notes.txt").touch()
    with pytest.raises(SystemExit, match="2"):
        try_script("third.txt")
    assert len(list(Path("job-output").iterdir())) == 4


def test_try_points_out_that_files_outside_the_output_directory_are_lost(capsys):
    assert try_script("../model.txt") == 0
    assert "wrote no output files. Only files in cgs_job.outputs are kept" in capsys.readouterr().err


def test_d206_try_without_a_sandbox_needs_the_option_and_applies_the_limits(capsys, monkeypatch):
    def fail():
        raise SandboxError("bwrap was not found")

    monkeypatch.setattr(local_run, "open_sandbox", fail)
    with pytest.raises(SystemExit, match="2"):
        try_script("first.txt")
    assert "sandbox is unavailable: bwrap was not found" in capsys.readouterr().err
    assert not Path("job-output").exists()
    assert try_script("first.txt", "--no-sandbox") == 0
    assert Path("job-output/outputs/first.txt").read_text() == "patients.csv.gz"
    for code, reason in (("data = b'x' * (100 << 20)", "memory"), ("open('f', 'wb').write(bytes(2 << 20))", "scratch")):
        Path("train.py").write_text(f"import time\n{code}\ntime.sleep(30)")
        assert try_script("", "--no-sandbox", "--limits", '{"memoryMiB": 64, "scratchMiB": 1}') == 1
        assert capsys.readouterr().err.endswith(f": {reason} limit\n")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--input", "claims=missing.csv"], "missing.csv is not a file"),
        (["--input", "../claims=train.py"], "expected a value such as"),
        (["--input", "patients.csv=train.py"], "patients is given twice"),
        (["--limits", '{"seconds": "1"}'], "must be a positive integer"),
        (["--limits", "[]"], "expected a JSON object"),
    ],
)
def test_try_rejects_invalid_arguments(capsys, options, message):
    with pytest.raises(SystemExit, match="2"):
        try_script("", *options)
    assert message in capsys.readouterr().err
