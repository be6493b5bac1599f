"""Measures jobs in `cgs dev --jobs --environment ml`.

python3 bench/jobs.py target/release/cgs

latency     The time that `cgs job run --wait` takes for a script that does nothing.
withdrawal  The time from withdrawing consent to a running job until the next job's script starts.
training    The CPU time of `examples/jobs/training` as a job, and as a plain Python process.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import runpy
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from common import (
    REPOSITORY,
    TIMEOUT_SECONDS,
    Parties,
    argument_parser,
    describe_machine,
    find_child,
    read_command,
    read_stat,
    run_again,
)

RENEWAL_SECONDS = 5
TRAINING_PEOPLE = (3200, 1_000_000)

EXAMPLES = REPOSITORY / "examples/jobs"
PARTIES = ("ada", "birch")
ONE_ROW_INPUTS = [f"--input={party}/{party}_rows" for party in PARTIES]
EMPTY_SCRIPTS = {"python.py": "pass\n", "sql.sql": "SELECT 1\n"}
FILES = {
    **EMPTY_SCRIPTS,
    "rows.csv": "person,age\n1,71\n",
    "endless.py": "while True:\n    pass\n",
    "clock.py": "import time\nprint(time.time())\n",
    "variables.py": "import json, os\nprint(json.dumps(dict(os.environ)))\n",
}
WRITE_PARQUET = """
import pandas
for name in ("patients", "claims"):
    pandas.read_csv(f"{name}.csv").to_parquet(f"{name}.parquet")
"""
#: The module `cgs_job` for the training outside cgs.
PLAIN_JOB_MODULE = """
from pathlib import Path
import pandas
outputs = Path("plain")
def table(name, classic):
    return pandas.read_parquet(f"{name}.parquet")
"""


def approve(parties: Parties, name: str, source: str, options: list[str]) -> None:
    """Proposes a job, and approves it as both parties."""
    parties.cgs("birch", "job", "propose", "trial", source, "--name", name, "--environment=ml", "--runs=100", *options)
    for party in PARTIES:
        parties.approve(party, "trial", name)


def wait_for_stage(parties: Parties, run: str, stage: str) -> None:
    """Waits until `cgs job list` reports this stage."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        runs = json.loads(parties.cgs("ada", "job", "list", "trial", "--output=json"))["runs"]
        if any(listed["id"] == run and listed["stage"] == stage for listed in runs):
            return
        time.sleep(0.5)
    sys.exit(f"the run {run} has not reached the stage {stage}")


def spread(figures: list[float]) -> str:
    """Returns the table cells for the lowest, the median and the highest figure."""
    return " | ".join(f"{pick(figures):.2f}" for pick in (min, statistics.median, max))


def measure_latency(parties: Parties, runs: int) -> None:
    """Includes the command's start-up and polling, so the time is an upper bound for what the runner adds."""
    print("\n| script | fastest, s | median, s | slowest, s |\n|---|---|---|---|")
    for script, text in EMPTY_SCRIPTS.items():
        name = Path(script).stem
        approve(parties, name, script, ONE_ROW_INPUTS)
        # The first run can overlap with the runner's start-up.
        parties.run(name, "--wait")
        seconds = []
        for _ in range(runs):
            # Without a pause, every run would arrive at the same point of the runner's polling cycle.
            time.sleep(random.random())
            began = time.monotonic()
            parties.run(name, "--wait")
            seconds.append(time.monotonic() - began)
        print(f"| `{text.strip()}` | {spread(seconds)} |", flush=True)


def measure_withdrawal(parties: Parties, runs: int) -> None:
    """Times from the start of `cgs consent withdraw` to the first statement of a script that was already waiting."""
    approve(parties, "clock", "clock.py", ONE_ROW_INPUTS)
    seconds = []
    for number in range(runs):
        name = f"endless-{number}"
        approve(parties, name, "endless.py", ONE_ROW_INPUTS)
        wait_for_stage(parties, parties.run(name), "running")
        waiting = parties.run("clock")
        # The runner notices a withdrawal when it renews its lease, so spread the withdrawals over that cycle.
        time.sleep(RENEWAL_SECONDS * (number + random.random()) / runs)
        began = time.time()
        parties.cgs("ada", "consent", "withdraw", "trial", "--document", f"trial.{name}.job-1")
        wait_for_stage(parties, waiting, "in_review")
        seconds.append(float(parties.read(waiting, "stdout.txt")) - began)
    if min(seconds) < 0:
        sys.exit("the endless script ended before the withdrawal")
    print("\n| | fastest, s | median, s | slowest, s |\n|---|---|---|---|")
    print(f"| withdrawal to next script | {spread(seconds)} |", flush=True)


def cpu_seconds(*processes: Path) -> float:
    """Returns the user and system time of these processes and of their descendants that have exited."""
    return sum(int(ticks) for process in processes for ticks in read_stat(process)[11:15]) / os.sysconf("SC_CLK_TCK")


def approve_training(parties: Parties, count: int) -> None:
    """Provides two tables with `count` people, and has the training example approved for them."""
    tables = runpy.run_path(str(EXAMPLES / "tables.py"))
    people = tables["generate_people"](count, random.Random(7))
    for party, file, columns in (("ada", "patients.csv", "PATIENT_COLUMNS"), ("birch", "claims.csv", "CLAIM_COLUMNS")):
        tables["write_table"](file, tables[columns], people)
        parties.cgs(party, "data", "provide", "trial", file, "--table", "--to", os.environ["CGS_DATA_DIR"])
    options = "--main train.py --input ada/patients --input birch/claims --private-output model.json=birch:200KiB"
    approve(parties, "training", "project", options.split())


def measure_training(parties: Parties, runs: int) -> None:
    """Alternates the job with a plain process that has the same interpreter, libraries and thread counts.

    The job's time includes the runner, which supervises the script, and the sidecar, which decrypts the inputs.
    """
    approve(parties, "variables", "variables.py", ONE_ROW_INPUTS)
    variables = json.loads(parties.read(parties.run("variables", "--wait"), "stdout.txt"))
    threads = {name: value for name, value in variables.items() if name.endswith(("_THREADS", "_WAIT_POLICY"))}
    shutil.copytree(EXAMPLES / "training/project", "project")
    plain = Path("plain").absolute()
    plain.mkdir()
    (plain / "cgs_job.py").write_text(PLAIN_JOB_MODULE)
    environment = threads | {"HOME": str(plain), "PYTHONPATH": str(plain), "PATH": os.environ["PATH"]}
    runner, sidecar = (find_child(os.getppid(), argument) for argument in ("cgs_jobs", "sidecar"))
    python = read_command(runner)[0]
    benchmark = Path("/proc/self")

    def measure_pair() -> tuple[float, float]:
        before = cpu_seconds(benchmark)
        subprocess.run([python, "-B", "project/train.py"], env=environment, stdout=subprocess.DEVNULL, check=True)
        outside = cpu_seconds(benchmark) - before
        before = cpu_seconds(runner, sidecar)
        run = parties.run("training", "--wait")
        inside = cpu_seconds(runner, sidecar) - before
        if parties.read(run, "outputs/metrics.json") != (plain / "metrics.json").read_text():
            sys.exit("the job and the plain process have different metrics")
        if inside < outside / 2:
            sys.exit("the runner's CPU time does not include its script")
        return outside, inside

    print(f"\nmedian CPU time with {threads['OMP_NUM_THREADS']} threads, and the ratio of each pair of runs\n")
    print("| people | plain, s | job, s | lowest ratio | median | highest |\n|---|---|---|---|---|---|")
    for count in TRAINING_PEOPLE:
        approve_training(parties, count)
        subprocess.run([python, "-c", WRITE_PARQUET], env=environment, check=True)
        # The first pair fills the page cache, and the plain process's font cache.
        pairs = [measure_pair() for _ in range(runs + 1)][1:]
        medians = " | ".join(f"{statistics.median(seconds):.2f}" for seconds in zip(*pairs, strict=True))
        ratios = [inside / outside for outside, inside in pairs]
        print(f"| {count:,} | {medians} | {spread(ratios)} |", flush=True)


#: Each benchmark prints a table.
BENCHMARKS = {"latency": measure_latency, "withdrawal": measure_withdrawal, "training": measure_training}


def main() -> int:
    """Starts the simulated clean room with this script as its command, and returns the exit code."""
    parser = argument_parser(__doc__, "the cgs binary")
    parser.add_argument("--only", choices=BENCHMARKS, help="run one benchmark")
    parser.add_argument("--runs", type=int, default=20, choices=range(1, 41), metavar="1..40", help="runs per case")
    parser.add_argument("--inside", choices=BENCHMARKS, help=argparse.SUPPRESS)
    options = parser.parse_args()
    binary = options.binary
    if options.inside:
        print(f"\n{describe_machine()}, {options.runs} runs per case")
        BENCHMARKS[options.inside](Parties(binary), options.runs)
        return 0
    data = [f"--data={party}/{party}_rows=rows.csv" for party in PARTIES]
    dev = [binary, "dev", "--jobs", "--environment=ml", "--allow-private-outputs", *data, "--"]
    codes = []
    # Each benchmark gets a new service, so that it is not affected by the runs that another has left open.
    for benchmark in [options.only] if options.only else BENCHMARKS:
        with tempfile.TemporaryDirectory() as folder:
            for name, text in FILES.items():
                Path(folder, name).write_text(text)
            codes.append(run_again(dev, [binary, f"--runs={options.runs}", "--inside", benchmark], folder))
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
