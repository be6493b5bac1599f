"""A pool of Spark runners on a trusted host, beside the contract's other runners."""

import json
from contextlib import suppress
from pathlib import Path

import pytest

import readme
from programs import approve, query, shell, wait_for
from runs import counted_runs, events

KUBECTL = "kubectl --namespace cgs-spark"
#: Each task after the shuffle runs this program, by which the test recognises a worker in the middle of the run.
PAUSE = "import time; time.sleep(30)"
SCRIPT = f"""import subprocess, sys, cgs_job
from pyspark.sql import SparkSession

def add(rows):
    subprocess.run([sys.executable, "-c", {PAUSE!r}], check=True)
    yield sum(row.amount for row in rows)

amounts = SparkSession.builder.getOrCreate().read.csv(cgs_job.inputs["amounts"], "amount LONG")
print(amounts.repartition(2).rdd.mapPartitions(add).sum())
"""


@pytest.fixture(scope="module", autouse=True)
def spark_pool(pool: None) -> None:  # noqa: ARG001
    """Starts three runners, which must fit beside the nodes on machines with two CPUs."""
    readme.edit("clean-room/spark-settings/deployment.yaml", {'cpu: "2"': "cpu: 800m", "8Gi": "4Gi"})
    shell("kubectl --namespace cgs-jobs set resources deployment/runners --requests cpu=10m")
    shell("".join(readme.commands("Run a pool of Spark runners")))


def pods() -> dict[str, str]:
    """Returns the pool's pod names by UID."""
    return {pod["metadata"]["uid"]: pod["metadata"]["name"] for pod in query(f"{KUBECTL} get pods")["items"]}


def pods_with_a_task() -> list[str]:
    cgroups = ""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if PAUSE.encode() in (process / "cmdline").read_bytes().split(b"\0"):
                cgroups += (process / "cgroup").read_text()
    return [name for uid, name in pods().items() if uid in cgroups] if cgroups else []


def test_run_survives_the_deletion_of_a_worker_and_counts_once() -> None:
    Path("shuffled.py").write_text(SCRIPT)
    shell("""
        mkdir amounts
        seq 1 500 > amounts/low.csv
        seq 501 1000 > amounts/high.csv
        cgs data provide study amounts --allow-trusted-host --to inputs
        cgs job propose study shuffled.py --input ada/amounts --engine spark --workers 2 --runs 2
    """)
    approve("study shuffled")
    run = shell("cgs job run study shuffled").strip()
    worker = wait_for("a task", pods_with_a_task)[0]
    shell(f"{KUBECTL} delete pod {worker} --now")
    wait_for("the second execution", lambda: len(events("jobs-run", run)) > 1)
    wait_for("the result", lambda: shell(f"cgs review study {run} --to {run}"))

    assert json.loads(Path(run, "run.json").read_text())["outcome"] == "succeeded", Path(run, "stderr.txt").read_text()
    approve(f"study {run}")
    shell(f"cgs result open study {run} --to shuffled")
    assert Path("shuffled/stdout.txt").read_text() == "500500\n"
    assert [result["id"] for result in query("cgs result list study") if result["id"].startswith("shuffled")] == [run]
    assert (len(events("jobs-run", run)), counted_runs("shuffled")) == (2, 1)
    statuses = [pod["status"]["containerStatuses"][0] for pod in query(f"{KUBECTL} get pods")["items"]]
    assert [status["restartCount"] for status in statuses] == [0, 0, 0]
