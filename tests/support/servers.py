"""Starts, awaits and stops the nodes and other servers of the Python tests. Each test directory links to this file."""

from __future__ import annotations

import os
import re
import shutil
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

REPOSITORY = Path(__file__).resolve().parents[2]
#: Seconds in which a server starts or stops, even on a heavily loaded machine.
TIMEOUT = 60.0
POLL_SECONDS = 0.02
LOG_LINES = 40

T = TypeVar("T")


def target() -> Path:
    """Returns Cargo's target directory."""
    return Path(os.environ.get("CARGO_TARGET_DIR") or REPOSITORY / "target")


def binary() -> Path:
    """Returns the program under test."""
    return Path(os.environ.get("CGS_BIN") or target() / "debug/cgs").resolve()


def node_binary() -> Path:
    """Returns the binary that runs nodes."""
    return Path(os.environ.get("CGS_NODE_BIN") or binary()).resolve()


def sidecar_binary() -> Path:
    """Returns the binary that runs sidecars."""
    return Path(os.environ.get("CGS_SIDECAR_BIN") or binary()).resolve()


def scratch(name: str) -> Path:
    """Creates an empty directory in `CGS_SCRATCH`, or else in `target/suites`."""
    directory = Path(os.environ.get("CGS_SCRATCH") or target() / "suites") / name
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    return directory.resolve()


def wait_until(what: str, done: Callable[[], bool], limit: float = TIMEOUT) -> None:
    """Waits for a state that depends on no single server, and fails after `limit` seconds."""
    deadline = time.monotonic() + limit
    while not done():
        assert time.monotonic() < deadline, f"not within {limit:g} s: {what}"
        time.sleep(0.1)


def log_end(log: Path) -> str:
    """Returns the last lines of a log."""
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    return "\n".join(lines[-LOG_LINES:])


class Server(subprocess.Popen[bytes]):
    """A background process whose output is appended to a log. Leaving a `with` block stops it."""

    def __init__(
        self,
        command: Sequence[str | Path],
        log: Path,
        directory: Path | None = None,
        environment: Mapping[str, str] | None = None,
        *,
        start_new_session: bool = False,
    ) -> None:
        self.log = log
        with log.open("ab") as output:
            super().__init__(
                command,
                cwd=directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=start_new_session,
            )

    def __exit__(self, *_: object) -> None:
        with suppress(subprocess.TimeoutExpired):
            self.stop(5)

    def check(self) -> None:
        """Fails if the server has exited."""
        assert self.poll() is None, f"the server exited with code {self.returncode}. {self._describe_log()}"

    def wait_until(self, ready: Callable[[], T | None], limit: float = TIMEOUT, pause: float = POLL_SECONDS) -> T:
        """Returns the first true result of `ready`. Fails if the server exits first, or after `limit` seconds."""
        deadline = time.monotonic() + limit
        while not (result := ready()):
            self.check()
            assert time.monotonic() < deadline, f"the server is not ready after {limit:g} s. {self._describe_log()}"
            time.sleep(pause)
        return result

    def wait_for_log(self, pattern: str, limit: float = TIMEOUT) -> re.Match[str]:
        """Waits until a regular expression occurs in the log."""
        return self.wait_until(lambda: re.search(pattern, self.log.read_text(errors="replace")), limit)

    def wait_for_url(self, url: str) -> None:
        """Waits for a response with any status. The tests' own clients check the server's certificate later."""
        context = ssl._create_unverified_context()

        def responds() -> bool:
            try:
                urllib.request.urlopen(url, timeout=5, context=context).close()
            except OSError as error:
                return isinstance(error, urllib.error.HTTPError)
            return True

        self.wait_until(responds)

    def stop(self, limit: float = TIMEOUT) -> int:
        """Sends SIGTERM, and returns the exit code. After `limit` seconds, kills it and raises `TimeoutExpired`."""
        self.terminate()
        try:
            return self.wait(limit)
        finally:
            self.crash()

    def crash(self) -> None:
        """Sends SIGKILL, and waits until the server has exited."""
        self.kill()
        self.wait()

    def _describe_log(self) -> str:
        return f"Its log, {self.log}, ends with:\n{log_end(self.log)}"


def start_node(directory: Path, log: Path, program: Path | None = None, launcher: Sequence[str] = ()) -> Server:
    """Starts the node in `directory` without waiting for it. `launcher` must replace itself with its arguments."""
    return Server([*launcher, program or node_binary(), "node", "--config", "node.json"], log, directory)
