"""A pool of job runners on a trusted host."""

import json
import subprocess
import time
from pathlib import Path

import pytest

from programs import approve, query, shell, wait_for
from runs import counted_runs, events

KUBECTL = "kubectl --namespace cgs-jobs"
SCRIPT = """import time, cgs_job
time.sleep(cgs_job.parameters["seconds"])
print(sum(map(int, cgs_job.inputs["numbers"].read_text().split())))
"""
LIMITS = "--memory-mib 128 --scratch-mib 16"


@pytest.fixture(scope="module", autouse=True)
def job(pool: None) -> None:  # noqa: ARG001
    """Approves the job `total`."""
    Path("total.py").write_text(SCRIPT)
    shell(f"""
        seq 100 > numbers.txt
        cgs data provide study numbers.txt --allow-trusted-host
        mv numbers.*.age inputs
        cgs job propose study total.py --input ada/numbers --parameter seconds=0..60 --runs 100 {LIMITS}
    """)
    approve("study total")


def runners() -> list[str]:
    return shell(f"{KUBECTL} get pods --output name").split()


def scale(count: int) -> None:
    shell(f"{KUBECTL} scale deployment/runners --replicas {count}; {KUBECTL} rollout status deployment/runners")
    wait_for("the other runners to exit", lambda: len(runners()) == count)


def start_run(seconds: int) -> str:
    return shell(f"cgs job run study total --set seconds={seconds}").strip()


def runner_of(run: str) -> str:
    """Returns the pod that executes a run."""

    def find() -> list[str]:
        return [pod for pod in runners() if f"executing run {run}" in shell(f"{KUBECTL} logs {pod}")]

    [pod] = wait_for("the execution", find)
    return pod


def assert_answered(run: str, *, executions: int = 1) -> None:
    wait_for("the result", lambda: shell(f"cgs review study {run} --to {run}"))
    assert Path(run, "stdout.txt").read_text() == "5050\n"
    assert len(events("jobs-run", run)) == executions


def test_two_runners_share_the_runs() -> None:
    scale(2)
    runs = [start_run(5) for _ in range(4)]
    for run in runs:
        assert_answered(run)
    assert set(map(runner_of, runs)) == set(runners())
    approve(f"study {runs[0]}")
    shell(f"cgs result open study {runs[0]} --to opened")
    assert Path("opened/stdout.txt").read_text() == "5050\n"


@pytest.mark.parametrize("node", ["cgs-node", "cgs-second-node", "cgs-third-node"])
def test_new_runner_starts_while_a_node_is_down(node: str) -> None:
    scale(0)
    nodes = "kubectl --namespace cgs"
    shell(f"{nodes} scale statefulset/{node} --replicas 0; {nodes} wait --for delete pod/{node}-0 --timeout 2m")
    try:
        scale(1)
        assert_answered(start_run(0))
    finally:
        shell(f"{nodes} scale statefulset/{node} --replicas 1; {nodes} rollout status statefulset/{node}")


def test_run_and_its_waiting_command_outlast_a_restart_of_all_nodes() -> None:
    scale(1)
    command = ["cgs", "job", "run", "study", "total", "--set", "seconds=20", "--wait", "--timeout", "240"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
        assert waiting.stdout
        run = waiting.stdout.readline().strip()
        runner_of(run)
        shell("kubectl --namespace cgs delete pods --all; kubectl --namespace cgs rollout status statefulset")
        _, notes = waiting.communicate()
    assert waiting.returncode == 0, notes
    assert_answered(run)


def test_evicted_runner_finishes_its_run_and_is_replaced() -> None:
    scale(1)
    # The default grace period is 30 seconds.
    run = start_run(40)
    pod = runner_of(run)
    name = pod.removeprefix("pod/")
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
    shell(f"kubectl create --raw /api/v1/namespaces/cgs-jobs/pods/{name}/eviction --filename -", eviction)
    assert_answered(run)
    wait_for("the runner to exit", lambda: pod not in runners())
    assert_answered(start_run(0))


def test_killed_runners_run_moves_on_and_counts_once() -> None:
    scale(2)
    before = counted_runs("total")
    run = start_run(20)
    shell(f"{KUBECTL} delete {runner_of(run)} --now")
    assert_answered(run, executions=2)
    assert counted_runs("total") == before + 1


def test_runner_that_is_not_admitted_is_not_ready_and_stops_promptly() -> None:
    scale(0)
    shell(f"{KUBECTL} set env deployment/runners --containers cgs-sidecar ccrgovApiPathPrefix=app/contracts/other")
    try:
        shell(f"{KUBECTL} scale deployment/runners --replicas 1")
        wait_for("the refusal", lambda: "not ready yet" in shell(f"{KUBECTL} logs deployment/runners"))
        with pytest.raises(AssertionError, match="timed out"):
            shell(f"{KUBECTL} rollout status deployment/runners --timeout 10s")
        started = time.monotonic()
        scale(0)
        assert time.monotonic() - started < 30
    finally:
        shell("kubectl apply --kustomize clean-room/jobs-trusted-host")


def test_input_that_exceeds_the_memory_waits_for_a_larger_runner() -> None:
    scale(1)
    shell(f"""
        truncate --size 600M large.bin
        cgs data provide study large.bin --allow-trusted-host
        mv large.*.age inputs
        cgs job propose study total.py --name large --input ada/numbers --input ada/large \\
            --parameter seconds=0..1 {LIMITS}
    """)
    approve("study large")
    run = shell("cgs job run study large --set seconds=0").strip()
    [waiting] = wait_for("the reason", lambda: events("jobs-waiting", run))
    assert (waiting["code"], counted_runs("large")) == ("SpaceMissing", 0)
    assert_answered(start_run(0))
    [pod] = query(f"{KUBECTL} get pods")["items"]
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
    shell(f"{KUBECTL} set resources deployment/runners --containers runner --limits memory=1Gi")
    assert_answered(run)
