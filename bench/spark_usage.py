"""Samples the CPU time and the reads of process trees, by each process's role in a Spark cluster."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from common import read_command, read_stat

INTERVAL_SECONDS = 0.05
DRIVER, EXECUTORS, SIDECARS, DAEMONS = "driver JVM", "executor JVMs", "sidecars", "daemons"
RUNNERS, OTHERS = "runners", "script and helpers"
#: The roles whose CPU time counts. A long-lived cluster would share its master and worker daemons between jobs.
COUNTED = (DRIVER, EXECUTORS, OTHERS, RUNNERS, SIDECARS)


@dataclass(frozen=True)
class Sample:
    """A process's totals at one time."""

    time: float
    cpu_seconds: float = 0
    read_bytes: int = 0


@dataclass
class Process:
    """A process's last command line, and its samples."""

    words: list[str] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=lambda: [Sample(0)])

    @property
    def role(self) -> str:
        """The row of the table in which the process counts."""
        program = Path(self.words[0]).name
        if program == "java":
            if {"org.apache.spark.deploy.worker.Worker", "org.apache.spark.launcher.Main"} & set(self.words):
                return DAEMONS
            return EXECUTORS if "--executor-id" in self.words else DRIVER
        if program.startswith("cgs"):
            return SIDECARS
        return RUNNERS if "cgs_jobs" in self.words else OTHERS

    def at(self, moment: float) -> Sample:
        """Returns the last sample up to this time."""
        return next(sample for sample in reversed(self.samples) if sample.time <= moment)


class Usage:
    """The samples of this process's descendants. Each loses what it used after its last sample."""

    def __init__(self) -> None:
        """Starts without samples."""
        self._processes: dict[str, Process] = defaultdict(Process)

    @contextlib.contextmanager
    def recording(self, roots: list[int]) -> Iterator[None]:
        """Samples these processes and their descendants. The caller can add to the list."""
        stop = threading.Event()

        def record() -> None:
            while not stop.wait(INTERVAL_SECONDS):
                self._sample(roots)

        self._sample(roots)
        with ThreadPoolExecutor() as threads:
            recorder = threads.submit(record)
            try:
                yield
            finally:
                stop.set()
                recorder.result()

    def _sample(self, roots: list[int]) -> None:
        for directory in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                pid, stat = directory.name, read_stat(directory)
                if not (int(pid) in roots or pid in self._processes or stat[1] in self._processes):
                    continue
                words = read_command(directory)
                process = self._processes[pid]
                # A process that has exited has no command line.
                if words[0] or not process.words:
                    process.words = words
                read = int((directory / "io").read_text().split()[1]) if process.role == SIDECARS else 0
                seconds = (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")
                process.samples.append(Sample(time.time(), seconds, read))

    def processes(self, role: str) -> list[Process]:
        """Returns the processes with a role."""
        return [process for process in self._processes.values() if process.role == role]

    def cpu_seconds(self, role: str, start: float, end: float) -> float:
        """Returns a role's user and system time in a period."""
        return sum(one.at(end).cpu_seconds - one.at(start).cpu_seconds for one in self.processes(role))

    def read_bytes(self, start: float, end: float) -> int:
        """Returns what the sidecars read in a period (`rchar` in proc_pid_io(5))."""
        return sum(one.at(end).read_bytes - one.at(start).read_bytes for one in self.processes(SIDECARS))
