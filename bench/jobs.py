"""Measures the time from `cgs job run` to a result that is ready for review, for a script that does nothing.

python3 bench/jobs.py target/release/cgs

Starts `cgs dev --jobs` with two parties, and times `cgs job run --wait`. The time includes that command's start-up and
its own polling, so it is an upper bound for what the runner adds. Exits with code 1 if a run misses the goal.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

GOAL_SECONDS = 2.0
PARTIES = ("ada", "birch")
SCRIPTS = {"python.py": "pass\n", "sql.sql": "SELECT 1\n"}


def cgs(binary: str, party: str, *words: str) -> None:
    """Runs a command as one party, and exits with its output if it fails."""
    command = [binary, "--profile", party, *words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"cgs {' '.join(words)} failed:\n{done.stdout}{done.stderr}")


def measure(binary: str, script: str, runs: int) -> list[float]:
    """Has a script approved, and returns the seconds that each run took."""
    name = Path(script).stem
    inputs = [word for party in PARTIES for word in ("--input", f"{party}/{party}_rows")]
    cgs(binary, "ada", "job", "propose", "trial", script, *inputs, "--runs", str(runs + 1))
    for party in PARTIES:
        cgs(binary, party, "job", "approve", "trial", name, "--unread")
    # The first run can overlap with the runner's start-up.
    cgs(binary, "ada", "job", "run", "trial", name, "--wait")
    seconds = []
    for _ in range(runs):
        # Without a pause, every run would arrive at the same point of the runner's polling cycle.
        time.sleep(random.random())
        began = time.monotonic()
        cgs(binary, "ada", "job", "run", "trial", name, "--wait")
        seconds.append(time.monotonic() - began)
    return seconds


def report(binary: str, runs: int) -> int:
    """Prints a table. This runs as the command of `cgs dev`."""
    print(f"{os.cpu_count()} processors, load average {os.getloadavg()[0]:.1f}, goal {GOAL_SECONDS:.0f} s\n")
    print("| script | runs | fastest, s | median, s | slowest, s |\n|---|---|---|---|---|")
    slowest = 0.0
    for script, text in SCRIPTS.items():
        seconds = measure(binary, script, runs)
        figures = " | ".join(f"{figure(seconds):.2f}" for figure in (min, statistics.median, max))
        print(f"| `{text.strip()}` | {runs} | {figures} |", flush=True)
        slowest = max(slowest, *seconds)
    return int(slowest > GOAL_SECONDS)


def main() -> int:
    """Starts the simulated clean room, and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cgs", help="the cgs binary")
    parser.add_argument("--runs", type=int, default=20, choices=range(1, 41), metavar="1..40", help="runs per script")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    binary = str(Path(shutil.which(options.cgs) or options.cgs).absolute())
    if options.inside:
        return report(binary, options.runs)
    with tempfile.TemporaryDirectory() as folder:
        for name, text in {**SCRIPTS, "rows.csv": "person,age\n1,71\n"}.items():
            (Path(folder) / name).write_text(text)
        data = [word for party in PARTIES for word in ("--data", f"{party}/{party}_rows=rows.csv")]
        inside = [sys.executable, str(Path(__file__).resolve()), binary, "--runs", str(options.runs), "--inside"]
        return subprocess.run([binary, "dev", "--jobs", *data, "--", *inside], cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
