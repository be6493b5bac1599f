"""What a script on real Spark can reach, and what the hosts of its runners can see."""

from __future__ import annotations

import json
import secrets
import shutil
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from runner_pool import Pool, runner_pool
from test_jobs import processes_below, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.usefixtures("spark_timeouts")

MARKER = f"marker{secrets.token_hex(8)}"
UNDECLARED = f"undeclared{secrets.token_hex(8)}"
ROWS = 20_000

PROBES = """
import cgs_job, json, os, signal, socket
from pyspark.sql import SparkSession

# Compression would hide the marker, even if nothing encrypted it.
spark = SparkSession.builder.config("spark.shuffle.compress", "false").getOrCreate()
spark.read.csv(cgs_job.inputs["people"], "name STRING").createTempView("people")
undeclared = cgs_job.inputs["people"].replace("people", "other")

def reach():
    found = []
    for attempt in [lambda: open(FILE), *(lambda p=p: socket.create_connection(("127.0.0.1", p)) for p in PORTS)]:
        try:
            found.append(str(attempt()))
        except OSError as error:
            found.append(type(error).__name__)
    return " ".join(found)

spark.udf.register("reach", reach)
queries = {
    "shuffle": "SELECT max(name) FROM (SELECT /*+ REPARTITION(8) */ name FROM people)",
    "udf": "SELECT reach() FROM range(1)",
    "environment": "SELECT java_method('java.lang.System', 'getenv') FROM range(1)",
    "java file": f"SELECT java_method('org.apache.spark.util.Utils', 'getPropertiesFromFile', '{FILE}') FROM range(1)",
    "transform": f"SELECT TRANSFORM(id) USING 'cat {FILE}' FROM range(1)",
    "input": f"SELECT * FROM text.`{undeclared}`",
    "file": f"SELECT * FROM text.`file:{FILE}`",
    "cast": "SELECT sum(CAST(name AS INT)) FROM people",
}
found = {"driver": reach(), "java sidecar": []}
for name, query in queries.items():
    try:
        found[name] = spark.sql(query).collect()[0][0]
    except Exception as error:
        found[name] = " ".join(line for line in str(error).splitlines() if not line.lstrip().startswith("at "))
for port in PORTS:
    try:
        spark._jvm.java.net.Socket("127.0.0.1", port)
    except Exception as error:
        found["java sidecar"].append(error.java_exception.getClass().getSimpleName())
(cgs_job.outputs / "found.json").write_text(json.dumps(found))
os.kill(os.getpid(), signal.SIGSTOP)
"""

LARGE_SHUFFLE = """
SELECT max(noise) FROM (SELECT /*+ REPARTITION(4) */ concat(uuid(), uuid(), uuid()) AS noise FROM range(5000000))
"""


@pytest.fixture(scope="module")
def pool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    """Grants two data sets to the contract. The marker then exists only in encrypted files."""
    with runner_pool(tmp_path_factory.mktemp("confinement"), "tapped") as pool:
        pool.provide("people", {f"{number}.csv": f"{MARKER}\n" * (ROWS // 4) for number in range(4)})
        pool.provide("other", {"0.csv": UNDECLARED})
        shutil.rmtree(pool.directory / "people")
        yield pool


def assert_marker_is_hidden(pool: Pool) -> None:
    """Searches the files, logs and captured packets of the runners, and the files of the service."""
    for file in pool.directory.rglob("*"):
        with suppress(FileNotFoundError):
            assert not file.is_file() or MARKER.encode() not in file.read_bytes(), file


def test_script_reaches_only_its_input_and_hosts_see_no_row(pool: Pool) -> None:
    ports = [runner.sidecar_port for runner in pool.runners]
    targets = f"PORTS = {ports}\nFILE = {str(pool.directory / 'other/0.csv')!r}"
    pool.sign("probes.py", targets + PROBES, "--input ada/people --output-kib 256")
    run = pool.request("probes")
    [leader] = pool.logging(f"executing run {run} of")

    def is_paused() -> bool:
        assert f"answered run {run}" not in leader.log(), json.dumps(pool.review(run))
        return "T" in dict(processes_below(leader.process.pid)).values()

    # The shuffle files still exist at this point.
    wait_for(is_paused, 1)
    assert_marker_is_hidden(pool)
    leader.resume_script(run)
    result = pool.review(run)
    assert_marker_is_hidden(pool)
    assert sum(file.stat().st_size for file in pool.directory.glob("runner-*/packets")) > ROWS * len(MARKER) / 4

    assert result["outcome"] == "succeeded", json.dumps(result)
    found = json.loads(result["files"][0]["text"])
    assert found["shuffle"] == MARKER
    assert MARKER in found["cast"] and MARKER in result["stderr"].partition("[worker ")[2]
    assert found["udf"] == found["driver"] == "FileNotFoundError" + 3 * " ConnectionRefusedError"
    assert found["java sidecar"] == 3 * ["ConnectException"]
    assert "USER=job" in found["environment"] and "GOVERNANCE_PORT" not in found["environment"]
    # The sandbox has no shell.
    assert "Cannot run program" in found["transform"]
    assert "PATH_NOT_FOUND" in found["input"] and "PATH_NOT_FOUND" in found["file"]
    assert "does not exist" in found["java file"]
    assert UNDECLARED not in str(result)
    assert "_other" not in pool.ada("key-release list study --output json")


def test_shuffle_that_does_not_fit_is_a_clear_outcome(pool: Pool) -> None:
    pool.sign("shuffle.sql", LARGE_SHUFFLE, "--input ada/people --workers 1 --scratch-mib 64")
    result = pool.review(pool.request("shuffle"))
    assert (result["outcome"], result["files"]) == ("scratch_limit", []), json.dumps(result)
    assert "On worker 1" in str(result["notes"]) and "Raise the scratch limit" in str(result["notes"])
