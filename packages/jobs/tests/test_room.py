"""The runner's loop, with the real sandbox and the SDK's fake clean room."""

import json
import logging
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest
from cgs import CleanRoom, Question, Unavailable
from cgs.transport import Endpoint
from fake_study import COPY, HOST, OWNER, ROWS
from job_documents import ADA, NAME

from cgs_jobs import __main__ as program
from cgs_jobs import room as runner
from cgs_jobs.model import OutputFile
from cgs_jobs.sandbox import SandboxError
from cgs_jobs.workspace import is_in_memory


def after_execution(monkeypatch, action):
    """Has `action` happen once, between the end of the next script and the delivery of its output."""
    execute = runner.execute

    def interrupted(*arguments, **options):
        monkeypatch.setattr(runner, "execute", execute)
        record = execute(*arguments, **options)
        action()
        return record

    monkeypatch.setattr(runner, "execute", interrupted)


def die(*_arguments, **_options):
    raise SystemExit


@pytest.mark.parametrize("store", [None, HOST])
def test_answer_commits_to_the_job_its_inputs_and_its_output(setup, store):
    analysis = setup.approve(store=store)
    run = setup.fake.ask(NAME)
    setup.serve()
    files = setup.archive(run)
    manifest = setup.manifest(run)
    versions = {name: one["version"] for name, one in analysis["job"]["inputs"].items()}
    assert files["outputs/copy"] == ROWS
    assert manifest["job"] == setup.fake.member("ada").questions("trial")[0].digest
    assert (manifest["inputs"], manifest["outcome"]) == (versions, "succeeded")
    assert manifest["files"] == [OutputFile(**file).leaf for file in json.loads(files["run.json"])["files"]]
    assert setup.fake.releases == ["ada/patients", "birch/claims"]
    assert setup.events("inputs") == [versions]
    assert [path for path in setup.directory.rglob("*") if path.parent != setup.directory] == []


def test_owner_store_gets_the_encrypted_archive_at_the_approved_location(setup, monkeypatch):
    uploads = []

    def store_output(_room, data, location, file, *, name):
        uploads.append((data, location, name))
        (setup.outputs / "object").write_bytes(file.read_bytes())
        return "object"

    # The fake has no owner's storage.
    monkeypatch.setattr(CleanRoom, "store_output", store_output)
    setup.approve(store=OWNER)
    run = setup.fake.ask(NAME)
    setup.serve()
    assert uploads == [(f"{ADA}_patients", OWNER["location"], run)]
    assert setup.archive(run)["outputs/copy"] == ROWS


def change_one_byte(setup, _run):
    setup.contract.analyses[NAME]["text"] = COPY.replace("copy", "cop1")


def drop_one_approval(setup, _run):
    setup.contract.approvers[NAME] = [ADA]


def exceed_the_range(setup, run):
    setup.fake._questions.asked[run].run.about["parameters"]["age"] = 11


def replace_an_input(setup, _run):
    setup.replace_patients(b"other rows")


def remove_an_input(setup, _run):
    del setup.contract.data[f"{ADA}_patients"]


@pytest.mark.parametrize(
    ("change", "code", "releases"),
    [
        (change_one_byte, "AnalysisNotUnderstood", []),
        (drop_one_approval, "ConsentMissing", []),
        (exceed_the_range, "AnalysisNotUnderstood", []),
        # The sidecar needs the grant to tell which version it covers.
        (replace_an_input, "InputReplaced", ["ada/patients"]),
        (remove_an_input, "DataMissing", []),
    ],
)
def test_unapproved_run_fails_without_being_counted(setup, change, code, releases):
    setup.approve(parameters={"age": {"type": "integer", "least": 1, "most": 10}})
    run = setup.fake.ask(NAME, {"age": 10})
    change(setup, run)
    setup.serve()
    assert setup.fake.failures == {run: code}
    assert (setup.fake.releases, setup.contract.charges, setup.fake.answers) == (releases, [], {})


@pytest.mark.parametrize(
    ("script", "is_refused"),
    [
        ('SELECT count(*) FROM "Patients"', True),
        ("CREATE VIEW patients AS FROM 'inputs/patients.csv'; FROM patients", False),
        ("SELECT 1 AS patients -- FROM patients", False),
    ],
)
def test_sql_that_needs_the_view_of_a_raw_file_is_not_counted(setup, script: str, is_refused: bool) -> None:
    setup.approve(script)["job"]["kind"] = "sql"
    run = setup.fake.ask(NAME)
    setup.serve()
    assert setup.fake.failures == ({run: "AnalysisNotUnderstood"} if is_refused else {})
    assert bool(setup.contract.charges) != is_refused


def test_manifest_lists_the_later_version_that_was_read(setup):
    setup.approve()["job"]["inputs"]["patients"]["laterVersions"] = True
    setup.replace_patients(b"later rows")
    run = setup.fake.ask(NAME)
    setup.serve()
    assert setup.archive(run)["outputs/copy"] == b"later rows"
    assert setup.manifest(run)["inputs"]["patients"] == setup.fake.data_version("ada/patients")


def test_log_and_requests_do_not_depend_on_the_script(setup, monkeypatch, caplog, capfd):
    script = (
        "import cgs_job as job, sys\n"
        "for number in range(job.parameters['files']):\n"
        "    print(job.inputs['patients'].read_text(), file=sys.stderr)\n"
        "    (job.outputs / str(number)).write_text('x')\n"
        "sys.exit(job.parameters['files'])\n"
    )
    setup.approve(script, store=HOST, parameters={"files": {"type": "integer", "least": 0, "most": 9}})
    requests = []
    send = Endpoint._once

    def recorded(endpoint, request, *others):
        requests.append((request.method, request.target, len(request.content or b"")))
        return send(endpoint, request, *others)

    monkeypatch.setattr(Endpoint, "_once", recorded)
    caplog.set_level(logging.DEBUG)
    seen = []
    for run, files, outcome in [("run-a", 0, "succeeded"), ("run-b", 9, "failed"), ("run-c", 0, "runner_error")]:
        if outcome == "runner_error":
            after_execution(monkeypatch, lambda: {}[ROWS])
        setup.fake.ask(NAME, {"files": files}, id=run)
        requests.clear()
        caplog.clear()
        setup.serve()
        observed = f"{requests} {caplog.messages} {capfd.readouterr()}"
        seen.append(re.sub(r"run-[abc]|(open|requestId)=[\w-]+", "", observed))
        assert setup.manifest(run)["outcome"] == outcome
        assert len(setup.archive(run)) == 3 + files
    assert "/answer" in seen[0]
    assert seen[1:] == [seen[0]] * 2
    assert len({file.stat().st_size for file in setup.outputs.iterdir()}) == 1


@pytest.mark.parametrize("store", [None, HOST])
def test_withdrawal_during_the_run_releases_nothing_until_consent_returns(setup, monkeypatch, store):
    setup.approve(store=store)
    run = setup.fake.ask(NAME)
    after_execution(monkeypatch, lambda: setup.contract.withdrawn.append("birch"))
    for _ in range(runner.MAX_ATTEMPTS + 1):
        setup.serve()
    assert (setup.fake.answers, list(setup.outputs.iterdir())) == ({}, [])
    setup.contract.withdrawn.clear()
    setup.serve()
    assert setup.archive(run)["outputs/copy"] == ROWS
    assert len(setup.contract.charges) == 1


def test_second_attempt_is_not_counted_and_keeps_the_first_archive(setup, monkeypatch):
    setup.approve(store=HOST)
    run = setup.fake.ask(NAME)
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(Question, "answer", die)
        setup.serve()
    [first] = setup.outputs.iterdir()
    content = first.read_bytes()
    setup.serve()
    assert setup.archive(run)["outputs/copy"] == ROWS
    assert first.read_bytes() == content
    assert (len(setup.contract.charges), setup.events("run")) == (1, [run, run])


def test_run_that_keeps_killing_the_runner_ends_as_a_result(setup, monkeypatch):
    setup.approve()
    run = setup.fake.ask(NAME)
    monkeypatch.setattr(runner, "execute", die)
    for _ in range(runner.MAX_ATTEMPTS):
        with pytest.raises(SystemExit):
            setup.serve()
    setup.serve()
    assert setup.manifest(run)["outcome"] == "runner_error"
    assert json.loads(setup.archive(run)["run.json"])["notes"] == [runner.ABANDONED]
    assert len(setup.contract.charges) == 1


def test_output_survives_an_outage_without_a_second_execution(setup, monkeypatch):
    answer = Question.answer

    def unavailable(*_arguments):
        monkeypatch.setattr(Question, "answer", answer)
        raise Unavailable("ServiceUnreachable", "The service is down")

    monkeypatch.setattr(Question, "answer", unavailable)
    monkeypatch.setattr(runner, "FIRST_PAUSE", 0)
    setup.approve()
    run = setup.fake.ask(NAME)
    setup.serve()
    assert (setup.manifest(run)["outcome"], setup.events("run")) == ("succeeded", [run])


@pytest.mark.parametrize(("owner", "name"), [(CleanRoom, "open"), (Question, "begin")])
def test_run_keeps_its_lease_while_it_waits_for_a_countersignature(setup, monkeypatch, owner, name):
    send = getattr(owner, name)

    def withheld(*_arguments, **_options):
        monkeypatch.setattr(owner, name, send)
        raise Unavailable("AwaitingOwner", "The request waits")

    monkeypatch.setattr(owner, name, withheld)
    monkeypatch.setattr(Question, "release", lambda *_: pytest.fail("the lease was released"))
    setup.approve()
    run = setup.fake.ask(NAME)
    setup.serve()
    assert (setup.manifest(run)["outcome"], setup.events("run")) == ("succeeded", [run])


def test_run_waits_uncounted_for_an_output_directory_and_for_space(setup):
    # No test machine has an exbibyte free.
    setup.approve(store=HOST)["job"]["limits"]["outputKiB"] = 1 << 50
    setup.fake.ask(NAME)
    setup.serve(has_output_dir=False)
    setup.serve()
    assert setup.events("code") == ["OutputDirMissing", "SpaceMissing"]
    assert (setup.contract.charges, setup.fake.failures) == ([], {})


def test_run_waits_uncounted_until_its_inputs_and_limits_fit_into_memory(setup):
    setup.replace_patients(bytes(8 << 20))
    setup.approve("pass")["job"]["limits"] |= {"memoryMiB": 100, "scratchMiB": 50, "outputKiB": 128}
    run = setup.fake.ask(NAME)
    needed = ((8 + 100 + 50 + 256) << 20) + (128 << 10)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        setup.serve(directory=Path(directory), memory_limit=needed - 1)
        assert (setup.events("code"), setup.contract.charges, setup.fake.failures) == (["SpaceMissing"], [], {})
        setup.serve(directory=Path(directory), memory_limit=needed + (1 << 20))
    assert setup.manifest(run)["outcome"] == "succeeded"


def test_runner_refuses_to_start_if_the_self_test_fails(setup, monkeypatch, caplog):
    def fail():
        raise SandboxError("no user namespaces")

    monkeypatch.setattr(program, "open_sandbox", fail)
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.chdir(setup.directory.parent)
    assert program.serve(None) == 1
    assert "no user namespaces" in caplog.text
    assert setup.fake.events == []


def test_only_a_tmpfs_counts_as_memory():
    assert is_in_memory(Path("/dev/shm"))  # noqa: S108
    assert not is_in_memory(Path("/proc"))


def test_ten_times_the_input_needs_no_more_runner_memory(setup):
    leftover = setup.directory / "run/earlier/patients.csv"
    leftover.parent.mkdir(parents=True)
    leftover.write_bytes(ROWS)
    script = "import cgs_job as job\nprint(job.inputs['patients'].stat().st_size)\n"
    peaks = []
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen([sys.executable, "-m", "cgs_jobs"], cwd=setup.directory.parent, env=environment) as process:
        try:
            for size in (6 << 20, 60 << 20):
                setup.replace_patients(bytes(size))
                setup.approve(script)
                run = setup.fake.ask(NAME)
                deadline = time.monotonic() + 120
                while run not in setup.fake.answers:
                    assert process.poll() is None and time.monotonic() < deadline
                    time.sleep(0.02)
                assert int(setup.archive(run)["stdout.txt"]) == size
                status = Path(f"/proc/{process.pid}/status").read_text()
                peaks.append(int(re.search(r"VmHWM:\s*(\d+) kB", status)[1]) << 10)
        finally:
            process.send_signal(signal.SIGTERM)
    assert peaks[1] - peaks[0] < 4 << 20
    assert process.returncode == 0
    assert list((setup.directory / "run").iterdir()) == []
