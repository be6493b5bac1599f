"""Arguments, commands and process statistics that the benchmarks share."""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]
TIMEOUT_SECONDS = 600


def argument_parser(description: str | None, binary: str | None = None) -> argparse.ArgumentParser:
    """Returns a parser. If `binary` describes a program, the first argument is that program, as an absolute path."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    if binary:
        parser.add_argument("binary", type=lambda name: str(Path(shutil.which(name) or name).absolute()), help=binary)
    return parser


def describe_machine() -> str:
    """Returns the conditions of a measurement."""
    return f"{os.cpu_count()} processors, load average {os.getloadavg()[0]:.1f}"


def run_again(launcher: list[str], arguments: list[str], folder: str) -> int:
    """Runs this benchmark in `folder` as the command of `launcher`, such as `cgs dev --`. Returns the exit code."""
    command = [*launcher, sys.executable, str(Path(sys.argv[0]).resolve()), *arguments]
    return subprocess.run(command, cwd=folder, check=False).returncode


def read_stat(process: Path) -> list[str]:
    """Returns the fields of a process's `stat` file, starting with its state (proc_pid_stat(5))."""
    return (process / "stat").read_text().rpartition(")")[2].split()


def read_command(process: Path) -> list[str]:
    """Returns a process's command line."""
    return (process / "cmdline").read_text().split("\0")


def find_child(parent: int, argument: str) -> Path:
    """Returns the /proc directory of the process that `cgs dev` has started with this argument."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if int(read_stat(process)[1]) == parent and argument in read_command(process):
                return process
    sys.exit(f"cgs dev has no process with the argument {argument}")


@dataclass(frozen=True)
class Parties:
    """Runs commands under a contract, inside `cgs dev`."""

    binary: str
    contract: str = "trial"

    def cgs(self, party: str, *words: str) -> str:
        """Returns a command's standard output, and exits if the command fails."""
        command = [self.binary, "--profile", party, *words]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=TIMEOUT_SECONDS
        )
        if done.returncode:
            sys.exit(f"cgs {' '.join(words)} failed:\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def approve(self, party: str, *selection: str) -> None:
        """Reviews an item, and approves it by its digest."""
        [item] = json.loads(self.cgs(party, "review", *selection, "--output", "json"))
        self.cgs(party, "review", *selection, "--approve", "--digest", item["digest"])

    def run(self, name: str, *options: str) -> str:
        """Requests a run, and returns its ID."""
        return self.cgs("birch", "job", "run", self.contract, name, *options)

    def read(self, run: str, file: str) -> str:
        """Returns a file from the output of a run, which must have succeeded."""
        shown = self.cgs("ada", "review", self.contract, run, "--to", run)
        if json.loads(Path(run, "run.json").read_text())["outcome"] != "succeeded":
            sys.exit(shown + "".join(log.read_text() for log in Path(run).glob("stderr.txt")))
        return Path(run, file).read_text()
