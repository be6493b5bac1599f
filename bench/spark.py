"""Compares a Spark job on encrypted TPC-H data with plain Spark.

PYTHON bench/spark.py target/release/cgs

PYTHON must have the packages in packages/jobs/requirements-spark.txt. Java and tpchgen-cli must be on the PATH.

The job's time runs from the request until the result is in review. Plain Spark has the job's Spark settings, heap sizes
and JVM tuning options, and its master, worker daemon and launcher are not counted. All files are on a tmpfs, and each
process's CPU time is sampled every 50 ms. A later query can find chunks in the sidecars' caches.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb
import pyspark

from common import REPOSITORY, TIMEOUT_SECONDS, Parties, argument_parser, describe_machine, run_again
from spark_queries import QUERIES, as_text
from spark_usage import COUNTED, DRIVER, EXECUTORS, Usage

sys.path.append(str(REPOSITORY / "tests/support"))
from servers import Server

WORKERS = 2
PARTS = 4
MIB = 2**20

SCRIPT = Path(__file__).resolve().with_name("spark_queries.py")
OWNERS = {
    **dict.fromkeys(("customer", "orders", "nation", "region"), "ada"),
    **dict.fromkeys(("lineitem", "supplier"), "birch"),
}
#: The module `cgs_job` for plain Spark.
PLAIN_JOB_MODULE = f"""
from pathlib import Path
inputs = {{name: str(Path(name).absolute()) for name in {list(OWNERS)}}}
outputs = Path("plain")
"""
#: Like a job, plain Spark logs only errors.
PLAIN_LOGGING = """
rootLogger = error, errors
appender.errors.type = Console
appender.errors.name = errors
"""
#: Plain Spark gets all of the job's settings, except these identifiers, addresses and paths.
SANDBOX_SETTINGS = re.compile(r"spark\.(app|port|hadoop\.fs)\..*|.*\.(id|host|port|dir)")


@dataclass(frozen=True)
class Run:
    """One execution of the script."""

    usage: Usage
    start: float
    end: float
    queries: dict[str, dict[str, Any]]
    settings: dict[str, str]

    def cpu_seconds(self, *roles: str) -> tuple[float, float]:
        """Returns the CPU time of these roles in the whole run, and during the queries."""
        first, *_, last = self.queries.values()
        return (
            sum(self.usage.cpu_seconds(role, self.start, self.end) for role in roles),
            sum(self.usage.cpu_seconds(role, first["start"], last["end"]) for role in roles),
        )

    def java_options(self, role: str) -> str:
        """Returns the options that tune the JVMs of a role, apart from the heap size."""
        words = self.usage.processes(role)[0].words
        return " ".join(word for word in words if re.match(r"-X(?!mx)|-D(io\.netty|java\.net)\.", word))


def await_server(stack: contextlib.ExitStack, server: Server, ready: str) -> int:
    """Keeps a server until the stack closes, and returns its process ID once it has logged the text `ready`."""
    stack.callback(server.stop)
    server.wait_for_log(ready, TIMEOUT_SECONDS)
    return int(server.pid)


def approve_job(parties: Parties) -> None:
    """Sets up the contract `tpch` with a trusted host, the encrypted parts and the job `queries`."""
    Path("encrypted").mkdir()
    shutil.copy(SCRIPT, "queries.py")
    terms = "--party ada --party birch --reviewer ada --reviewer birch --recipient birch --allow-spark"
    inputs = " ".join(f"--input {owner}/{table}" for table, owner in OWNERS.items())
    for step in (
        f"ada contract create tpch --file empty.json {terms}",
        "ada contract propose tpch --vote",
        "birch approves tpch",
        "ada room keygen operator.key",
        "ada policy propose tpch --trusted-host operator.key.pub --operator ada --vote",
        "birch approves tpch",
        *(f"{owner} data provide tpch {table} --allow-trusted-host --to encrypted" for table, owner in OWNERS.items()),
        f"birch job propose tpch queries.py --engine spark --workers {WORKERS} {inputs}",
        "birch approves tpch queries",
        "ada approves tpch queries",
    ):
        party, verb, *rest = step.split()
        if verb == "approves":
            parties.approve(party, *rest)
        else:
            parties.cgs(party, verb, *rest)


def run_job(parties: Parties) -> Run:
    """Measures from the request until the result is in review. Each runner has its own sidecar."""
    options = "--jobs --group-address=127.0.0.1:0 --cores=1 --trusted-host-key=operator.key --data-dir=encrypted"
    command = [parties.binary, "--profile=ada", "room", "run", "tpch", *options.split()]
    # The port in this variable belongs to the sidecar of `cgs dev`.
    environment = {name: value for name, value in os.environ.items() if name != "GOVERNANCE_PORT"}
    usage = Usage()
    with contextlib.ExitStack() as stack:
        rooms = (
            Server([*command, f"--work-dir=room-{number}"], Path(f"room-{number}.log"), environment=environment)
            for number in range(WORKERS + 1)
        )
        with usage.recording([await_server(stack, room, "ready for jobs") for room in rooms]):
            start = time.time()
            run = parties.run("queries", "--wait")
            end = time.time()
    return Run(usage, start, end, **json.loads(parties.read(run, "outputs/report.json")))


def run_plain(job: Run) -> Run:
    """Runs the script on the plain files, in a standalone cluster with the job's settings and JVM options."""
    home, plain = Path(pyspark.__file__).parent, Path("plain").absolute()
    plain.mkdir()
    (plain / "cgs_job.py").write_text(PLAIN_JOB_MODULE)
    environment = os.environ | dict.fromkeys(("SPARK_CONF_DIR", "SPARK_LOCAL_DIRS", "PYTHONPATH"), str(plain))
    environment |= dict.fromkeys(("SPARK_LOCAL_IP", "SPARK_LOCAL_HOSTNAME"), "127.0.0.1")
    environment |= {"SPARK_HOME": str(home), "SPARK_MASTER_OPTS": "-Dspark.master.rest.enabled=false"}

    def daemon(name: str, *options: str) -> Server:
        command = ["bash", f"{home}/bin/spark-class", f"org.apache.spark.deploy.{name}.{name.title()}"]
        addresses = ["--host", "127.0.0.1", "--port", "0", "--webui-port", "0"]
        return Server([*command, *addresses, *options], plain / f"{name}.log", environment=environment)

    usage = Usage()
    with contextlib.ExitStack() as stack:
        await_server(stack, daemon("master"), "ALIVE")
        master = re.findall(r"spark://[\d.:]+", (plain / "master.log").read_text())[0]
        worker = daemon("worker", "--cores", str(WORKERS), "--work-dir", str(plain), master)
        roots = [await_server(stack, worker, "Successfully registered")]
        settings = {name: value for name, value in job.settings.items() if not SANDBOX_SETTINGS.fullmatch(name)} | {
            "spark.master": master,
            "spark.cores.max": str(WORKERS),
            "spark.scheduler.minRegisteredResourcesRatio": "1",
            "spark.driver.memory": job.settings["spark.executor.memory"],
            "spark.driver.extraJavaOptions": job.java_options(DRIVER),
            "spark.executor.extraJavaOptions": job.java_options(EXECUTORS),
        }
        (plain / "spark-defaults.conf").write_text("".join(f"{name} {value}\n" for name, value in settings.items()))
        (plain / "log4j2.properties").write_text(PLAIN_LOGGING)
        with usage.recording(roots):
            start = time.time()
            with subprocess.Popen([sys.executable, "queries.py"], env=environment) as script:
                roots.append(script.pid)
            end = time.time()
    if script.returncode:
        sys.exit("plain Spark failed")
    return Run(usage, start, end, **json.loads((plain / "report.json").read_text()))


def check_results(*runs: Run) -> None:
    """Exits unless every result equals DuckDB's on the plain files, and prints DuckDB's CPU time."""
    before = time.process_time()
    with duckdb.connect(config={"threads": WORKERS}) as database:
        for table in OWNERS:
            database.read_parquet(f"{table}/*.parquet").create_view(table)
        for name, text in QUERIES.items():
            rows = as_text(database.sql(text).fetchall())
            if not rows or any(run.queries[name]["rows"] != rows for run in runs):
                sys.exit(f"the result of {name} is empty or differs from DuckDB's")
    print(f"\nall results equal DuckDB's, which took {time.process_time() - before:.1f} CPU seconds")


def report_cpu_time(plain: Run, job: Run) -> None:
    """Prints the CPU time by role, and exits if the two runs had different JVM options."""
    print("\n| CPU seconds | whole run, plain | job | queries, plain | job |\n|---|---|---|---|---|")
    for name, roles in {**{role: (role,) for role in COUNTED}, "total": COUNTED}.items():
        pairs = zip(plain.cpu_seconds(*roles), job.cpu_seconds(*roles), strict=True)
        print(f"| {name} |", *(f"{seconds:.1f} |" for pair in pairs for seconds in pair))
    totals = zip(plain.cpu_seconds(*COUNTED), job.cpu_seconds(*COUNTED), strict=True)
    ratios = [inside / outside for outside, inside in totals]
    print("| ratio |", *(f"| {ratio:.2f} |" for ratio in ratios))
    print(f"\nelapsed: {plain.end - plain.start:.0f} s plain, {job.end - job.start:.0f} s as a job")
    for role in (DRIVER, EXECUTORS):
        if missing := set(job.java_options(role).split()) - set(plain.java_options(role).split()):
            sys.exit(f"the comparison is invalid, because plain Spark's {role} lacked the options {missing}")


def report_traffic(plain: Run, job: Run) -> None:
    """Prints what the sidecars read and Spark shuffled."""
    sizes = {table: sum(part.stat().st_size for part in Path(table).iterdir()) for table in OWNERS}
    print(f"\n| MiB | input | read | ratio | shuffled, plain | job |\n{'|---' * 6}|")
    for name, query in job.queries.items():
        size = sum(size for table, size in sizes.items() if table in QUERIES[name].split())
        read = job.usage.read_bytes(query["start"], query["end"])
        shuffled = (f"{run.queries[name]['shuffled'] / MIB:.0f} |" for run in (plain, job))
        print(f"| {name} | {size / MIB:.0f} | {read / MIB:.0f} | {read / size:.2f} |", *shuffled)
    read = job.usage.read_bytes(job.start, job.end)
    print(f"\nthe whole run read {read / MIB:.0f} MiB, {read / sum(sizes.values()):.2f} times the size of all inputs")


def main() -> int:
    """Generates the data, starts a service with this script as its command, and returns the exit code."""
    parser = argument_parser(__doc__, "the cgs binary")
    parser.add_argument("--scale", type=float, default=1, help="the TPC-H scale factor (default: 1)")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    binary = options.binary
    if options.inside:
        parties = Parties(binary, "tpch")
        approve_job(parties)
        job = run_job(parties)
        plain = run_plain(job)
        check_results(plain, job)
        report_cpu_time(plain, job)
        report_traffic(plain, job)
        return 0
    if not shutil.which("tpchgen-cli"):
        parser.error("tpchgen-cli is not on the PATH. Install it with `pipx install tpchgen-cli==4.0.0`")
    print(f"scale {options.scale}, {describe_machine()}", flush=True)
    # Plain Spark's shuffle files must be in memory, as the job's are.
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        generate = f"tpchgen-cli parquet --scale-factor={options.scale} --parts={PARTS} --tables={','.join(OWNERS)}"
        subprocess.run(generate.split(), cwd=folder, check=True)
        Path(folder, "empty.json").write_text("{}")
        dev = [binary, "dev", "--data=ada/empty=empty.json", "--data=birch/nothing=empty.json", "--"]
        return run_again(dev, [binary, "--inside"], folder)


if __name__ == "__main__":
    sys.exit(main())
