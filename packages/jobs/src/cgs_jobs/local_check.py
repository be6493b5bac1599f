"""The commands `check` and `modules`, with which cgs checks a job's code before it is proposed."""

import argparse
import json
import sys
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from .job import parse_script
from .libraries import Libraries, LockError
from .source_check import can_parse, find_problems


def check(argv: Sequence[str]) -> int:
    """Prints the problems of the project on standard input, which can list its environment's `modules`."""
    parser = argparse.ArgumentParser(prog="python -m cgs_jobs check", description=check.__doc__)
    add_environment_option(parser)
    lock = parser.parse_args(argv).environment
    try:
        project = json.load(sys.stdin.buffer)
        script = parse_script(project)
        modules = project["modules"] if "modules" in project else installed_modules(lock)
    except ValueError as error:
        parser.exit(2, f"error: {error}\n")
    problems = [asdict(problem) for problem in find_problems(script, modules)]
    print(json.dumps({"problems": problems, "isComplete": modules is not None and can_parse(script)}))
    return 0


def list_modules(argv: Sequence[str]) -> int:
    """Prints the names under which scripts can import the locked libraries."""
    parser = argparse.ArgumentParser(prog="python -m cgs_jobs modules", description=list_modules.__doc__)
    add_environment_option(parser)
    try:
        print(json.dumps(installed_modules(parser.parse_args(argv).environment)))
    except LockError as error:
        parser.exit(2, f"error: {error}\n")
    return 0


def add_environment_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--environment", type=Path, metavar="LOCK", help="the lock file of the installed libraries")


def installed_modules(lock: Path | None) -> list[str] | None:
    """Returns the modules of the locked libraries, or `None` if there is no lock."""
    libraries = Libraries.load(lock)
    return sorted(libraries.modules) if libraries else None
