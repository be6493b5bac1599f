"""Jobs from the command line to a reviewed result, with a real service, sidecar, runner and sandbox."""

from __future__ import annotations

import json
import os
import pty
import shlex
import signal
import subprocess
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import pytest

import tools
from approvals import approval

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

T = TypeVar("T")

BOTH_INPUTS = "--input ada/patients --input birch/claims"
COUNT = """\
import cgs_job
rows = [path.read_text().splitlines()[1:] for path in cgs_job.inputs.values()]
print("counted")
(cgs_job.outputs / "count.txt").write_text(str(sum(map(len, rows)) * cgs_job.parameters.get("factor", 1)))
"""
PAUSED_COUNT = "import os, signal\nos.kill(os.getpid(), signal.SIGSTOP)\n" + COUNT
"""Stops until the test continues it, so that the test can act during the run."""
HOSTILE = """\
import cgs_job, os, socket, sys
try:
    socket.create_connection(("127.0.0.1", cgs_job.parameters["port"]), timeout=5)
    print("sidecar reached")
except OSError:
    print("sidecar unreachable")
print("\\x1b[2J<script>alert(1)</script>\\rnext: cgs review\\nnext: forged")  # \u202e
os.symlink(cgs_job.inputs["patients"].resolve(), cgs_job.outputs / "link.csv")
(cgs_job.outputs / "model.bin").write_bytes(b"\\xff\\x00")
sys.exit(3)
"""

# Arrow's threads can abort a Python that shuts down straight after writing a data set (apache/arrow#36389).
WRITE_PARTS = """
import os, pandas
pandas.DataFrame({"year": [2025, 2026, 2026], "cost": [1, 20, 300]}).to_parquet("stays", partition_cols=["year"])
os._exit(0)
"""
READ_PARTS = """
import cgs, duckdb, fsspec, pandas
duckdb.register_filesystem(fsspec.filesystem("cgs"))
print(pandas.read_parquet("cgs://ada/stays").query("year == 2026").cost.sum())
print(*duckdb.sql("SELECT sum(cost) FROM read_parquet('cgs://ada/stays/*/*.parquet')").fetchall()[0])
print(*(path.partition("/")[0] for path, _ in cgs.CleanRoom().files("ada/stays")))
"""
ENCRYPT = """
import cgs, os, sys
try:
    cgs.CleanRoom().encrypt("large", "large.age", recipient="age1")
except cgs.Refused as error:
    print(error.code, os.path.exists("large.age"))
for name in ("empty", "large"):
    cgs.CleanRoom().encrypt(name, name + ".age", recipient=sys.argv[1])
"""

# The exit codes of cgs.
FAILED = 1
ARGUMENTS = 2
REFUSED = 4
CONFLICT = 5
NOT_YET = 6
NOT_AS_EXPECTED = 13


@dataclass
class Consortium:
    """The parties ada and birch, and the contract `trial`."""

    trial: tools.Trial
    directory: Path

    def call(self, member: str, words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Runs a command as a member, without a terminal."""
        done = subprocess.run(
            [tools.CGS, "--profile", member, *shlex.split(words)],
            cwd=self.directory,
            env=os.environ | self.trial.settings,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=tools.LIMIT,
            check=False,
        )
        assert done.returncode == code, f"{words}:\n{done.stdout}{done.stderr}"
        return done

    def confirm(self, member: str, words: str, answer: str) -> int:
        """Runs a command on a terminal, types `answer` and returns the exit code."""
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, f"{answer}\n".encode())
            return subprocess.call(
                [tools.CGS, "--profile", member, *shlex.split(words)],
                env=os.environ | self.trial.settings,
                stdin=terminal,
                stdout=subprocess.DEVNULL,
                stderr=terminal,
                timeout=tools.LIMIT,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)

    def ada(self, words: str, code: int = 0) -> str:
        """Returns standard output or, if the command must fail, standard error."""
        done = self.call("ada", words, code)
        return done.stderr if code else done.stdout

    def birch(self, words: str, code: int = 0) -> str:
        """Like `ada`."""
        done = self.call("birch", words, code)
        return done.stderr if code else done.stdout

    def accept_item(self, member: str, selection: str, code: int = 0) -> str:
        """Reviews an item and approves it by its digest. Returns all that both commands print."""
        shown = self.call(member, f"review {selection}")
        approved = self.call(member, shlex.join(approval(shown.stdout)), code)
        return shown.stdout + shown.stderr + approved.stdout + approved.stderr

    def approve(self, name: str, script: str, options: str = "--input ada/patients") -> None:
        """Proposes and approves a job that reads only ada's data. Either party can run it, and then reads it last."""
        (self.directory / f"{name}.py").write_text(script)
        self.ada(f"job propose trial {name}.py {options} --asker ada --asker birch")
        self.accept_item("ada", f"trial {name}")

    def listed(self, name: str) -> tuple[int, list[str]]:
        """Returns the runs that the newest version of a job has used, and the stages of the job's runs."""
        found = json.loads(self.ada("job list trial --output json"))
        *_, newest = (job for job in found["jobs"] if job["name"] == name)
        return newest["runsUsed"], [run["stage"] for run in found["runs"] if run["name"] == name]

    def run(self, id: str) -> dict[str, Any]:
        """Returns a run as `cgs job list` reports it."""
        runs: list[dict[str, Any]] = json.loads(self.ada("job list trial --output json"))["runs"]
        return next(run for run in runs if run["id"] == id)

    @contextmanager
    def further_runner(self, work: str, *options: str) -> Iterator[subprocess.Popen[str]]:
        """Runs another runner with its own sidecar."""
        evidence = tools.REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
        words: list[str | Path] = [tools.CGS, "--profile", "birch", "room", "run", "trial", "--jobs", "--port", "0"]
        words += ["--attestation-report", evidence, "--data-dir", self.trial.about["data"], "--work-dir", work]
        room = tools.start([*words, *options], self.directory, self.trial.settings)
        try:
            yield room
        finally:
            room.terminate()
            print(room.communicate(timeout=tools.LIMIT)[0])

    def runner(self) -> int:
        """Returns the process ID of the runner that `cgs dev` has started."""
        return find_runner(self.trial.process.pid)


@pytest.fixture(scope="module")
def parties(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consortium]:
    """Runs one service for all tests, which find no Java."""
    assert installed.python.exists()
    directory = tmp_path_factory.mktemp("jobs")
    # Under these names, the files stay raw.
    (directory / "patients.txt").write_text("name\nAnn Secret\nBo\nCy\n")
    (directory / "claims.txt").write_text("amount\n10\n20\n")
    data = ["--data", "ada/patients=patients.txt", "--data", "birch/claims=claims.txt"]
    (directory / "wards").mkdir()
    (directory / "wards/1.csv").write_text("beds\n7\n")
    data += ["--parts", "--data", "ada/wards=wards"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JAVA_HOME", str(directory / "no-java"))
        with tools.trial(["--jobs", *data], directory) as trial:
            trial.hide_governance(directory)
            yield Consortium(trial, directory)


def wait_for(find: Callable[[], T], pause: float = 0.05) -> T:
    """Returns the first true value that `find` returns."""
    deadline = time.monotonic() + tools.LIMIT
    while not (found := find()):
        assert time.monotonic() < deadline
        time.sleep(pause)
        # Most probes start a command or scan /proc, which slows down the work that the test is waiting for.
        if pause < 1:
            pause *= 1.3
    return found


def processes_below(root: int) -> list[tuple[int, str]]:
    """Returns the ID and state of each descendant of a process, parents first."""
    children: dict[int, list[tuple[int, str]]] = {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, parent = file.read_text().rpartition(")")[2].split()[:2]
            children.setdefault(int(parent), []).append((int(file.parent.name), state))
    found = list(children.get(root, []))
    index = 0
    while index < len(found):
        found += children.get(found[index][0], [])
        index += 1
    return found


def find_runner(root: int) -> int:
    """Returns the ID of the job runner that a cgs process has started."""
    commands = ((one, Path(f"/proc/{one}/cmdline").read_bytes()) for one, _ in processes_below(root))
    return next(one for one, command in commands if b"cgs_jobs" in command)


def paused_script(root: int) -> int:
    """Waits until a script below the process `root` has stopped itself, and returns the script's process ID."""
    return wait_for(lambda: [one for one, state in processes_below(root) if state == "T"])[0]


@contextmanager
def suspended(process: int) -> Iterator[None]:
    """Keeps a process from running."""
    os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(process, signal.SIGCONT)


def test_folder_is_one_input_for_jobs_and_libraries(parties: Consortium, installed: tools.Installed) -> None:
    ada = parties.ada
    directory = parties.directory
    installed.run(WRITE_PARTS, "python", directory, {})
    ada(f"data provide trial stays --to {parties.trial.about['data']}")
    said = installed.run(READ_PARTS, "python", directory, parties.trial.settings)
    assert said.splitlines() == ["320", "321", "year=2025 year=2026"]

    (directory / "stays.sql").write_text("SELECT sum(cost) AS cost FROM stays WHERE year = 2026")
    refused = ada("job propose trial stays.sql --input ada/stays", REFUSED)
    assert "--table" in refused and "'inputs/stays/**'" in refused
    (directory / "stays.sql").write_text(
        "SELECT sum(cost) AS cost FROM read_parquet('inputs/stays/**') WHERE year = 2026"
    )
    # Unlike `ada`, this finds the installed libraries, so that cgs does not download them.
    trying = ["job", "try", "stays.sql", "--raw", "--input", "ada/stays=stays", "--to", "tried-stays"]
    tools.run([tools.CGS, *trying], directory, parties.trial.settings)
    ada("job propose trial stays.sql --input ada/stays")
    parties.accept_item("ada", "trial stays")
    run = ada("job run trial stays --wait").strip()
    parties.birch(f"review trial {run} --to reviewed-stays")
    assert [file.read_text() for file in directory.glob("*-stays/**/result.csv")] == ["cost\n320\n"] * 2
    parties.birch(f"review trial {run} --reject --reason unneeded")
    ada("data remove trial stays --yes")


def test_invalid_jobs_are_refused_before_anyone_is_asked(parties: Consortium) -> None:
    (parties.directory / "large.py").write_text("#" * 65537)
    (parties.directory / "small.py").write_text(COUNT)
    assert "65536" in parties.ada("job propose trial large.py --input ada/patients", ARGUMENTS)
    assert "birch/claims" in parties.ada("job propose trial small.py --input birch/visits", REFUSED)
    assert "86400" in parties.ada("job propose trial small.py --input ada/patients --seconds 0", REFUSED)
    parties.ada("job propose trial small.py --input ada/patients --parameter factor=5..1", ARGUMENTS)
    documents = parties.ada("user-document list")
    assert "small" not in documents
    assert "large" not in documents


def test_spark_is_proposed_without_java_and_says_why_it_cannot_run(
    parties: Consortium, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    ada = parties.ada
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    for name, options, advice in (
        ("spark", "--workers 1 --memory-mib 1024", "Java 17"),
        ("vast", "--workers 128 --memory-mib 1048576", "fewer --workers"),
    ):
        parties.approve(name, "import pyspark", f"--input ada/wards --engine spark {options}")
        run = ada(f"job run trial {name}").strip()
        wait_for(lambda: "RunnersUnavailable" in ada("job list trial"), pause=0.25)
        assert advice in ada("job list trial")
        ada(f"job cancel trial {run}")
    assert "pyspark" in ada("job propose trial spark.py --input ada/wards", REFUSED)
    assert "Java 17" in ada("job try spark.py --engine spark", FAILED)
    evidence = tools.REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
    room = f"room run trial --jobs --attestation-report {evidence} --group-address"
    assert "Java 17" in ada(f"{room} 127.0.0.1:0", FAILED)
    assert "cannot listen" in ada(f"{room} 127.0.0.1:{parties.trial.settings['GOVERNANCE_PORT']}", FAILED)
    assert not list(tmp_path.glob("cgs/*python-*"))


def approve_unread(parties: Consortium, member: str, run: str) -> str:
    """Returns the refusal of an approval whose digest comes from the result's announcement."""
    digest = json.loads(parties.call(member, f"result show trial {run} --output json").stdout)["commitment"]
    return parties.call(member, f"review trial {run} --approve --digest {digest}", FAILED).stderr


def test_only_the_code_that_every_owner_signed_runs_as_often_as_approved(parties: Consortium) -> None:
    ada = parties.ada
    birch = parties.birch
    script = parties.directory / "count.py"
    script.write_text(COUNT)
    propose = f"job propose trial count.py {BOTH_INPUTS} --parameter factor=1..10"
    assert "next: ada and birch must read and approve the job" in ada(propose)
    assert "birch must" in parties.accept_item("ada", "trial count")
    assert "approval from birch" in ada("job run trial count --set factor=2", CONFLICT)

    assert "review trial count.job-1" in birch("status")
    assert birch("complete -- job show trial cou") == "count\n"
    assert '3 | print("counted")' in birch("job show trial count")
    first = approval(birch("review trial count"))[-1]
    assert "outside the privacy guarantee" in birch("review trial count --verbose")
    assert "can leak raw rows" in parties.accept_item("birch", "trial count")
    assert "job run trial count --set factor=VALUE --review" in ada("status trial")

    script.write_text(COUNT.replace("[1:]", "[0:]"))
    ada(propose)
    parties.accept_item("ada", "trial count.job-2")
    assert "approval from birch" in ada("job run trial count --version 2 --set factor=2", CONFLICT)
    assert "does not have this digest" in birch(f"review trial count --approve --digest {first}", CONFLICT)
    changes = birch("job show trial count").partition("Changes since version 1, which you signed")[2]
    assert "\n  +rows = [path.read_text().splitlines()[0:]" in changes
    birch("review trial count --reason why", ARGUMENTS)
    birch("review trial count --reject --reason 'counts the header\nnext: forged'")
    for command in ("job show trial count --version 2", "job list trial", "status"):
        shown = ada(command)
        assert "by birch" in shown and "counts the header" in shown and "\nnext: forged" not in shown, shown
    assert "rejected by birch" in ada("job run trial count --version 2 --set factor=2", CONFLICT)

    assert "from 1 to 10" in ada("job run trial count --set factor=11", ARGUMENTS)
    assert "job run trial count" in ada("query run trial count", ARGUMENTS)
    assert "NotAsker" in birch("job run trial count --set factor=2", REFUSED)
    run = ada("job run trial count --set factor=2 --wait").strip()
    assert "RunLimitReached" in ada("job run trial count --set factor=3", REFUSED)

    assert "ResultNotApproved" in parties.call("ada", f"review trial {run}").stderr
    assert f"review: run {run} of the job count in trial" in birch("status")
    assert "have not been shown" in approve_unread(parties, "birch", run)
    approved = parties.accept_item("birch", f"trial {run}")
    assert "outputs/count.txt (2 bytes):\n  | 10\n" in approved and "waits for ada" in approved
    assert "still pending" in ada(f"result open trial {run} --to count", FAILED)
    parties.accept_item("ada", f"trial {run}")
    opened = json.loads(ada(f"result open trial {run} --output json"))
    assert (opened["outcome"], opened["stdout"], opened["files"][0]["text"]) == ("succeeded", "counted\n", "10")
    ada(f"result open trial {run} --to count")
    assert (parties.directory / "count/outputs/count.txt").read_text() == "10"
    assert "run of the job count, version 1" in ada("result list trial")


def test_job_is_listed_and_confirmed_on_a_terminal(parties: Consortium) -> None:
    (parties.directory / "raw.sql").write_text("select count(*) from read_csv('inputs/claims.txt')")
    parties.ada("job propose trial raw.sql --input birch/claims")
    assert parties.confirm("birch", "review trial raw", "") == 0
    assert "awaiting approval by birch" in parties.birch("job list trial")
    assert parties.confirm("birch", "review trial raw", "approve") == 0
    assert "awaiting approval by birch" not in parties.birch("job list trial")


def test_replaced_input_releases_nothing(parties: Consortium) -> None:
    ada = parties.ada
    stored = Path(parties.trial.about["data"]) / "visits.csv.age"
    key, plain = parties.directory / "visits.key", parties.directory / "visits.csv"
    plain.write_text("day\n1\n")
    tools.write_age_key(key)
    tools.encrypt_with_age(key, plain, stored)
    ada(f"data grant trial visits --key visits.key --only {stored}")
    parties.approve("visits", COUNT, "--input ada/visits")

    # The host serves a later file, which the key opens.
    stored.unlink()
    tools.encrypt_with_age(key, plain, stored)
    swapped = json.loads(parties.call("ada", "job run trial visits --wait --output json", NOT_AS_EXPECTED).stdout)
    assert swapped["failure"] == "InputReplaced"
    assert "has no output" in ada(f"result show trial {swapped['id']}", REFUSED)

    ada(f"data grant trial visits --key visits.key --only {stored} --replace")
    assert "InputReplaced" in ada("job run trial visits", REFUSED)
    assert parties.listed("visits") == (0, ["not_started"])
    assert "the approval of trial.visits.job-1" in ada("secret delete trial visits", 1)
    ada("secret delete trial visits --yes")


def test_removed_input_closes_its_output_and_ends_the_approval(parties: Consortium) -> None:
    ada = parties.ada
    file = parties.directory / "beds.csv"
    provide = f"data provide trial beds.csv --raw --to {parties.trial.about['data']}"
    file.write_text("ward\nWRONGFILE\n")
    ada(provide)
    (parties.directory / "beds.sql").write_text("SELECT ward FROM read_csv('inputs/beds.csv', header = true)")
    ada("job propose trial beds.sql --input ada/beds --runs 2 --later-versions ada/beds --asker birch")
    parties.accept_item("ada", "trial beds")
    run = parties.birch("job run trial beds --wait").strip()
    assert run in ada("status")
    unconfirmed = ada("data remove trial beds", 1)
    assert f"the result {run} in trial, which awaits review" in unconfirmed
    assert "the approval of trial.beds.job-1" in unconfirmed
    assert "has paused beds" in parties.call("ada", f"review trial {run}").stderr
    ada("data remove trial beds --keep")
    assert "WRONGFILE" in ada(f"review trial {run}")
    assert "can never be opened again" in parties.call("ada", "data remove trial beds --yes").stderr

    file.write_text("ward\nheart\n")
    assert json.loads(ada(f"{provide} --output json"))["resumedJobs"] == []
    assert "propose the job again" in parties.birch("job run trial beds", REFUSED)
    assert "no longer approved" in ada("job show trial beds")
    assert "propose the job beds again" in ada("status trial")
    assert run not in ada("status")
    assert "closed for good" in ada(f"result show trial {run}")
    assert "closed for good" in parties.call("ada", f"review trial {run}").stderr
    ada(f"review trial {run} --reject --reason unneeded")

    ada("job propose trial beds.sql --input ada/beds --later-versions ada/beds --asker birch")
    parties.accept_item("ada", "trial beds")
    later = parties.birch("job run trial beds --wait").strip()
    assert "heart" in ada(f"review trial {later}")
    ada(f"review trial {later} --reject")
    # The job has no run left, and its output is rejected, so a script needs no confirmation.
    ada("data remove trial beds")


def test_hostile_script_ends_as_a_reviewed_result(parties: Consortium) -> None:
    ada = parties.ada
    parties.approve("hostile", HOSTILE, "--input ada/patients --parameter port=1..65535 --error-details")
    port = parties.trial.settings["GOVERNANCE_PORT"]
    run = parties.birch(f"job run trial hostile --set port={port} --wait").strip()
    shown = ada(f"review trial {run}")
    assert "  | sidecar unreachable\n" in shown
    assert "  | \\u{1b}[2J<script>alert(1)</script>\\u{d}next: cgs review\n  | next: forged\n" in shown
    assert "failed with exit status 3" in shown
    assert "link.csv" in shown
    assert "Ann Secret" not in shown
    for text in (shown, ada("job show trial hostile"), parties.call("ada", f"review trial {run} --output json").stderr):
        assert text.replace("\n", "").isprintable()

    # The terminal could not show the binary file, so the reviewer has not seen everything yet.
    assert "have not been shown" in approve_unread(parties, "ada", run)
    parties.accept_item("ada", f"trial {run} --to hostile")
    assert [file.name for file in (parties.directory / "hostile/outputs").iterdir()] == ["model.bin"]
    parties.birch(f"review trial {run} --reject --reason 'not an aggregate'")
    assert "key has been deleted" in ada(f"result open trial {run}", FAILED)


def test_sidecar_encrypts_more_than_the_socket_buffers_hold(parties: Consortium, installed: tools.Installed) -> None:
    tools.write_age_key(parties.directory / "model.key")
    recipient = next(word for word in (parties.directory / "model.key").read_text().split() if word.startswith("age1"))
    contents = {"empty": b"", "large": bytes(range(251)) * 200_000}
    for name, content in contents.items():
        (parties.directory / name).write_bytes(content)
    said = installed.run(ENCRYPT, "python", parties.directory, parties.trial.settings, recipient)
    assert said == "InvalidInput False\n"
    for name, content in contents.items():
        decrypt = f"{tools.AGE} --decrypt --identity model.key {name}.age > {name}.copy"
        tools.run(["sh", "-c", decrypt], parties.directory)
        assert (parties.directory / f"{name}.copy").read_bytes() == content


def test_runners_share_runs_stop_on_request_and_replace_a_killed_runner(parties: Consortium) -> None:
    ada = parties.ada
    about = parties.trial.about
    parties.approve("killed", PAUSED_COUNT, "--input ada/patients --store host --output-kib 2048")
    runner = parties.runner()
    # `cgs dev` exits with its runner, so another runner takes the run and is killed.
    with suspended(runner):
        waited = parties.call("birch", "job run trial killed --wait --timeout 0", NOT_YET)
        assert "`cgs room start`" in waited.stderr
        assert "cgs room run trial --jobs" in waited.stderr
        run = waited.stdout.strip()
        with parties.further_runner("doomed", "--output-dir", about["outputs"]) as room:
            paused_script(room.pid)
            os.kill(find_runner(room.pid), signal.SIGKILL)
        assert parties.listed("killed") == (1, ["running"])

        # These checks use the 90 seconds until the lease expires. Their runners cannot store the killed run's output.
        with parties.further_runner("first") as first:
            with parties.further_runner("second") as second:
                assert_two_runners_execute_six_runs_once_each(parties, [first.pid, second.pid])
            assert_withdrawal_and_cancellation_free_the_runner(parties, first.pid, parties.directory / "first")
            assert_runners_obstacle_is_shown(parties)
        assert wait_for(lambda: parties.run(run)["blocked"], 3)["code"] in {"LeaseExpired", "OutputDirMissing"}
    os.kill(paused_script(runner), signal.SIGCONT)
    wait_for(lambda: parties.listed("killed") == (1, ["in_review"]))
    assert "in review (started 2 times)" in ada("job list trial")

    [file] = Path(about["outputs"]).glob(f"{run}.*")
    assert file.name in parties.call("ada", f"review trial {run}").stderr
    (parties.directory / "cut.enc").write_bytes(file.read_bytes()[:-1])
    assert "damaged or incomplete" in ada(f"review trial {run} --file cut.enc --to killed", NOT_AS_EXPECTED)
    assert not list(parties.directory.glob("*killed*/"))
    ada(f"review trial {run} --file {file} --to killed")
    assert (parties.directory / "killed/outputs/count.txt").read_text() == "3"


def assert_two_runners_execute_six_runs_once_each(parties: Consortium, rooms: list[int]) -> None:
    parties.approve("shared", PAUSED_COUNT, "--input ada/patients --runs 6")
    runs = [parties.ada("job run trial shared").strip() for _ in range(6)]
    for _ in range(3):
        for script in [paused_script(room) for room in rooms]:
            os.kill(script, signal.SIGCONT)
    wait_for(lambda: parties.listed("shared") == (6, ["in_review"] * 6))
    executions = parties.ada("event list trial --id jobs-run --output json")
    assert [executions.count(run) for run in runs] == [1] * 6


def assert_withdrawal_and_cancellation_free_the_runner(parties: Consortium, room: int, work: Path) -> None:
    ada = parties.ada
    birch = parties.birch

    def has_input() -> bool:
        # Unlike `rglob`, this tolerates a directory that the runner is deleting.
        return any("patients.txt" in files for _, _, files in os.walk(work))

    def stop(member: str, command: str) -> str:
        script = Path(f"/proc/{paused_script(room)}")
        assert has_input()
        said = parties.call(member, command).stdout
        wait_for(lambda: not script.exists() and not has_input())
        return said

    parties.approve("withdrawn", PAUSED_COUNT)
    withdrawn = ada("job run trial withdrawn").strip()
    stop("ada", "consent withdraw trial --document trial.withdrawn.job-1")
    assert "blocked: UserDocumentRuntimeOptionDisabled" in ada("job list trial")
    for command in ("job list trial", "status trial", "status"):
        assert "Consent to the job was withdrawn by ada" in ada(command)
    assert "has no output" in ada(f"result show trial {withdrawn}", REFUSED)
    assert "CancellationNotAllowed" in birch(f"job cancel trial {withdrawn}", REFUSED)
    ada(f"job cancel trial {withdrawn}")

    # Birch owns no input, but can cancel the run that it has requested.
    parties.approve("cancelled", PAUSED_COUNT)
    cancel = f"job cancel trial {birch('job run trial cancelled')}"
    said = stop("birch", cancel)
    assert "cancelled by birch after it had started" in said
    assert birch(cancel) == said
    assert parties.listed("cancelled") == (1, ["cancelled"])

    parties.approve("later", COUNT)
    later = ada("job run trial later --wait").strip()
    assert "QuestionAnswered" in ada(f"job cancel trial {later}", CONFLICT)
    ada("consent withdraw trial --document trial.later.job-1")
    assert "UserDocumentRuntimeOptionDisabled" in parties.call("birch", f"review trial {later}").stderr


def assert_runners_obstacle_is_shown(parties: Consortium) -> None:
    parties.approve("stored", COUNT, "--input ada/patients --store host")
    words = ["--profile", "birch", "job", "run", "trial", "stored", "--wait", "--timeout", "60"]
    with tools.start([tools.CGS, *words], parties.directory, parties.trial.settings) as waiting:
        assert waiting.stdout
        run = next(line for line in waiting.stdout if line.startswith("stored-")).strip()
        assert any("the run is blocked" in line and "--output-dir" in line for line in waiting.stdout)
        parties.ada(f"job cancel trial {run}")
        assert "cancelled by ada before it started" in waiting.stdout.read()
    assert waiting.returncode == NOT_AS_EXPECTED
    assert parties.listed("stored") == (0, ["cancelled"])
