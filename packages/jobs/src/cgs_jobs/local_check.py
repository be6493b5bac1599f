"""The commands `check` and `modules`, with which cgs checks a job's code before it is proposed."""

import argparse
import json
import os
import resource
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from .job import parse_script
from .libraries import Libraries, LockError
from .model import MIB, Script
from .source_check import Problem, can_parse, find_problems

#: The time and memory for binding SQL, which a server does for any script that it is sent.
BIND_SECONDS = 15
BIND_BYTES = 1024 * MIB


def check(argv: Sequence[str]) -> int:
    """Prints the problems of the project on standard input, which can list its environment's `modules`. SQL is also
    bound to the project's `tables`, with its `parameters` and for its `duckdbVersion`."""
    parser = argparse.ArgumentParser(prog="python -m cgs_jobs check", description=check.__doc__)
    add_environment_option(parser)
    lock = parser.parse_args(argv).environment
    try:
        project = json.load(sys.stdin.buffer)
        script = parse_script(project)
        modules = project["modules"] if "modules" in project else installed_modules(lock)
    except ValueError as error:
        parser.exit(2, f"error: {error}\n")
    problems = find_problems(script, modules)
    report: dict[str, Any] = {"problems": [], "isComplete": modules is not None and can_parse(script)}
    if "tables" in project and not problems:
        problems, report["notes"] = _bind(replace(script, parameters=project["parameters"]), project, report)
    print(json.dumps(report | {"problems": [asdict(problem) for problem in problems]}))
    return 0


def _bind(script: Script, project: dict[str, Any], report: dict[str, Any]) -> tuple[list[Problem], list[str]]:
    """Limits this process for good, because DuckDB evaluates some expressions while it binds, and cannot be stopped."""
    from .authoring.columns import parse_columns  # noqa: PLC0415 (these need DuckDB)
    from .authoring.sql_check import check_sql  # noqa: PLC0415

    too_costly = ["The SQL was not checked against the inputs' columns, because that needs too much time or memory."]

    def give_up() -> None:
        print(json.dumps(report | {"notes": too_costly}), flush=True)
        os._exit(0)

    # The kernel's limit on processor time also holds if DuckDB keeps the timer's thread from running.
    for limit, value in ((resource.RLIMIT_CPU, BIND_SECONDS + 5), (resource.RLIMIT_DATA, BIND_BYTES)):
        with suppress(ValueError, OSError):
            resource.setrlimit(limit, (value, value))
    timer = threading.Timer(BIND_SECONDS, give_up)
    timer.start()
    try:
        tables = {name: columns and parse_columns(columns) for name, columns in project["tables"].items()}
        findings = check_sql(script, tables, project.get("duckdbVersion"))
    except (MemoryError, RecursionError):
        return [], too_costly
    finally:
        timer.cancel()
        timer.join()
    report["joins"] = findings.joins
    return findings.problems, findings.notes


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
