"""Runs programs and waits for their effects."""

import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from approvals import approval

T = TypeVar("T")

TIMEOUT_SECONDS = 300


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def shell(script: str, stdin: str = "") -> str:
    """Returns the output of a script in which every command must succeed."""
    return run("bash", "-e", "-o", "pipefail", "-c", script, stdin=stdin)


def approve(selection: str) -> None:
    """Reviews an item, and approves it by its digest."""
    run("cgs", *approval(shell(f"cgs review {selection}")))


def query(command: str) -> Any:  # noqa: ANN401
    """Returns the JSON output of `cgs` or `kubectl`."""
    return json.loads(shell(f"{command} --output json"))


def wait_for(what: str, attempt: Callable[[], T]) -> T:
    """Repeats `attempt` until its commands succeed and it returns a true value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    failure = None
    while time.monotonic() < deadline:
        try:
            if value := attempt():
                return value
        except AssertionError as why:
            failure = why
        time.sleep(1)
    raise TimeoutError(f"timed out waiting for {what}") from failure
