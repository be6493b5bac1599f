"""Fails a test as soon as it exceeds its time limit, or one of its servers exits."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from greenlet import getcurrent  # type: ignore[import-untyped]

from servers import log_end

CHECK_SECONDS = 0.2

# The servers that must keep running, with their logs.
SERVERS: dict[subprocess.Popen[bytes], Path] = {}


@contextmanager
def watched(process: subprocess.Popen[bytes], log: Path) -> Iterator[None]:
    """Declares that a server must keep running until the end of the block."""
    SERVERS[process] = log
    try:
        yield
    finally:
        del SERVERS[process]


class Watchdog:
    """Raises a failure in the code of a test, whatever that code is waiting for."""

    def __init__(self, seconds: float, needs_servers: bool) -> None:
        self.seconds = seconds
        self.deadline = time.monotonic() + seconds
        self.needs_servers = needs_servers
        self.is_active = True
        self.test = getcurrent()

    def problem(self) -> str | None:
        """Returns the reason why the test must stop, if there is one."""
        for process, log in SERVERS.items():
            if self.needs_servers and process.poll() is not None:
                return f"a server exited with code {process.returncode}. Its log, {log}, ends with:\n{log_end(log)}"
        if time.monotonic() > self.deadline:
            return f"the test did not finish within {self.seconds:g} seconds"
        return None

    def check(self) -> None:
        """Fails the test if there is a problem."""
        if self.is_active and (problem := self.problem()):
            # The test's clean-up code runs next. Only a new time limit can interrupt it.
            self.needs_servers = False
            self.deadline = time.monotonic() + self.seconds
            self.test.throw(pytest.fail.Exception(problem))

    def on_alarm(self, *_: object) -> None:
        """Handles the timer's signal."""
        if getcurrent() is self.test:
            self.check()
        else:
            # The test is waiting for Playwright, whose event loop runs in another greenlet. The remaining tests need
            # that loop, so leave it only between two of its callbacks.
            asyncio.get_running_loop().call_soon_threadsafe(self.check)


@contextmanager
def supervised(seconds: float, *, needs_servers: bool = True) -> Iterator[None]:
    """Interrupts the block with a test failure after `seconds`, or when a watched server has exited."""
    watchdog = Watchdog(seconds, needs_servers)
    handler = signal.signal(signal.SIGALRM, watchdog.on_alarm)
    timer = signal.setitimer(signal.ITIMER_REAL, CHECK_SECONDS, CHECK_SECONDS)
    try:
        yield
        watchdog.check()
    finally:
        watchdog.is_active = False
        signal.setitimer(signal.ITIMER_REAL, *timer)
        signal.signal(signal.SIGALRM, handler)
