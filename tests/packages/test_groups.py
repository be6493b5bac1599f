"""Groups of runners with a real service, sidecars and sandboxes. The echo engine takes the place of Spark."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import tools
from runner_pool import RELEASE_LIMIT, Pool, runner_pool
from test_jobs import REFUSED, suspended, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.spark

SUM = """\
import cgs_job, contextlib, os, signal

def task(member, parts):
    mode = cgs_job.parameters.get("mode")
    if mode == "paused":
        os.kill(os.getpid(), signal.SIGSTOP)
    if mode == "greedy" and member == 2:
        print("Ann", "Secret")
        with open("shuffle", "wb") as file:
            file.write(bytes(65 << 20))
        signal.pause()
    total = 0
    for read in parts:
        with contextlib.suppress(Exception):
            total += int(read())
    return total
"""
FEW = "--input ada/few --scratch-mib 64 --parameter mode=plain,paused,greedy"
FEW_SUMS = [1, 20, 300]


@pytest.fixture(scope="module")
def pool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    """Runs one service for all tests, and audits its ledger afterwards."""
    with runner_pool(tmp_path_factory.mktemp("groups"), "echo") as pool:
        pool.provide("few", {f"{number}.txt": str(number) for number in FEW_SUMS})
        yield pool
        for runner in pool.runners:
            runner.kill()
            assert "Internal error" not in runner.log() and "Traceback" not in runner.log()
        pool.audit()


def start(pool: Pool, name: str, mode: str) -> str:
    """Requests the only run of a new job."""
    pool.sign(f"{name}.py", SUM, FEW)
    return pool.request(f"{name} --set mode={mode}")


def sums(pool: Pool, run: str) -> list[int]:
    """Returns each member's sum."""
    result = pool.review(run)
    assert result["outcome"] == "succeeded", str(result)
    return [int(file["text"]) for file in result["files"]]


def obstacle(pool: Pool, run: str) -> dict[str, str]:
    """Waits until a leader has told the parties why it gave up an attempt, and returns what it said."""
    pool.logging(f"run {run} is waiting")
    events = "event list study --id jobs-waiting"
    return dict(wait_for(lambda: [event["data"] for event in pool.query(events) if event["data"]["run"] == run])[0])


def releases(pool: Pool, name: str) -> list[str]:
    """Returns the digest of the evidence in each recorded release of a data set's key."""
    return [one["evidenceDigest"] for one in pool.query("key-release list study") if one["item"].endswith(f"_{name}")]


def test_two_jobs_that_each_need_the_whole_pool_both_finish(pool: Pool) -> None:
    for name, text in [("single", "4000"), ("void", "")]:
        # `cgs data provide` refuses an empty file.
        key, plain = pool.directory / f"{name}.key", pool.directory / f"{name}.txt"
        plain.write_text(text)
        tools.write_age_key(key)
        tools.encrypt_with_age(key, plain, pool.directory / f"data/{name}.txt.age")
        pool.ada(f"data grant study {name} --key {name}.key --only data/{name}.txt.age --allow-trusted-host")
    pool.sign("left.py", SUM, "--input ada/few")
    pool.sign("right.py", SUM, "--input ada/single --input ada/void")
    first, second, third = (suspended(runner.process.pid) for runner in pool.runners)
    with first, second, third:
        runs = [pool.request(name) for name in ("left", "right")]
    assert [sums(pool, run) for run in runs] == [FEW_SUMS, [4000, 0, 0]]
    executions = pool.ada("event list study --id jobs-run --output json")
    assert [executions.count(run) for run in runs] == [1, 1]


def test_run_waits_for_enough_runners_and_counts_one_release_for_1000_parts(pool: Pool) -> None:
    pool.provide("counted", {f"{number:03}.txt": str(number) for number in range(1000)})
    pool.sign("large.py", SUM, "--input ada/counted")
    pool.runners[0].kill()
    run = pool.request("large")
    reported = obstacle(pool, run)
    assert reported["code"] == "WorkersMissing"
    assert "needs 3 runners" in reported["message"] and "only 2 joined" in reported["message"]
    wait_for(lambda: reported["message"] in pool.ada("job list study"), 1)
    assert (pool.run(run)["runsUsed"], releases(pool, "counted")) == (0, [])

    pool.runners[0].start()
    assert sums(pool, run) == [sum(range(member, 1000, 3)) for member in range(3)]
    assert pool.run(run)["runsUsed"] == 1
    recorded = releases(pool, "counted")
    assert len(recorded) == len(set(recorded)) == 3
    assert pool.query("contract show study")["termsStatus"]["left"] == [RELEASE_LIMIT - 1]


def test_killed_worker_gives_one_result_and_one_counted_run(pool: Pool) -> None:
    run = start(pool, "killed", "paused")
    scripts = [Path(f"/proc/{runner.paused_script(run)}") for runner in pool.runners]
    [worker] = pool.logging(f"executing run {run} as worker 2")
    worker.kill()
    assert obstacle(pool, run)["code"] == "WorkerLost"
    wait_for(lambda: not any(script.exists() for script in scripts))
    assert "has no output" in pool.ada(f"result show study {run}", REFUSED)

    worker.start()
    for runner in pool.runners:
        runner.resume_script(run)
    pool.logging(f"answered run {run}")
    assert "in review (started 2 times)" in pool.ada("job list study")
    assert sums(pool, run) == FEW_SUMS
    assert pool.run(run)["runsUsed"] == 1


def test_missing_swapped_or_stale_part_gives_no_output_although_the_script_skips_it(pool: Pool) -> None:
    [leaders] = pool.provide("fragile", {"a.txt": "1"})
    stale = pool.provide("fragile", {"b.txt": "2"}).pop().read_bytes()
    [large] = pool.provide("fragile", {"c.txt": "4".ljust(3 << 20)})
    options = "--input ada/fragile --later-versions ada/fragile --parameter mode=plain,paused --runs 5"
    pool.sign("fragile.py", SUM, options)
    [workers] = pool.provide("fragile", {"b.txt": "3"})
    # This damage is found only after the start of the part has been delivered.
    altered = large.read_bytes()[:-32] + bytes(32)
    for part, replacement in [(workers, None), (leaders, workers.read_bytes()), (workers, stale), (large, altered)]:
        run = pool.request("fragile --set mode=paused")
        # A sidecar checks for missing parts when it opens an input, so the host acts after that.
        scripts = [runner.paused_script(run) for runner in pool.runners]
        original = part.rename(pool.directory / "original")
        if replacement:
            part.write_bytes(replacement)
        for script in scripts:
            with suppress(ProcessLookupError):
                os.kill(script, signal.SIGCONT)
        assert obstacle(pool, run)["code"] == "InputUnreadable"
        assert "has no output" in pool.ada(f"result show study {run}", REFUSED)
        pool.ada(f"job cancel study {run}")
        original.replace(part)

    assert sums(pool, pool.request("fragile --set mode=plain")) == [1, 3, 4]


def test_withdrawal_stops_all_members_even_if_the_leader_does_not_react(pool: Pool) -> None:
    run = start(pool, "withdrawn", "paused")
    scripts = [Path(f"/proc/{runner.paused_script(run)}") for runner in pool.runners]
    [leader] = pool.logging(f"executing run {run} of")
    with suspended(leader.process.pid):
        pool.ada("consent withdraw study --document study.withdrawn.job-1")
        wait_for(lambda: [script.exists() for script in scripts] == [runner is leader for runner in pool.runners])
    wait_for(lambda: not any(script.exists() for script in scripts))
    pool.logging(f"not working on run {run}: UserDocumentRuntimeOptionDisabled")
    assert "Consent to the job was withdrawn by ada" in pool.ada("job list study")
    assert "has no output" in pool.ada(f"result show study {run}", REFUSED)
    pool.ada(f"job cancel study {run}")


def test_limit_on_a_worker_is_the_private_outcome_of_the_run(pool: Pool) -> None:
    run = start(pool, "hungry", "greedy")
    result = pool.review(run, 13)
    assert (result["outcome"], result["files"]) == ("scratch_limit", [])
    assert "On worker 2" in str(result["notes"])
    assert "[worker 2]\nAnn Secret" in result["stderr"]

    wait_for(lambda: len(pool.logging(f"finished working on run {run}")) == 2)
    assert run not in pool.ada("event list study --id jobs-waiting --output json")
    for file in [*pool.directory.glob("runner-*/*.log"), *pool.node.glob("ledger/*")]:
        for private in (b"Ann Secret", b"scratch_limit", b"exceeded its"):
            assert private not in file.read_bytes(), file
