"""Watches a run until the script exits or exceeds a limit, and then kills all its processes."""

import contextlib
import json
import os
import selectors
import signal
import socket
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from .logs import Log
from .loopback import Loopback
from .model import GROUP_PROFILE, Limits, Outcome, Profile, RunRecord
from .sandbox import ProcessTree, SandboxError
from .usage import UsageMonitor

_START_SECONDS = 60
_READ_BYTES = 1 << 20


class GroupMember(Protocol):
    """Connects a sandbox to the rest of its group."""

    def attach(self, loopback: Loopback) -> None: ...

    def is_over(self) -> bool:
        """Returns whether the sandbox must be killed, because another member's sandbox has ended."""


class Supervisor:
    """Owns a run's processes and its scratch space, which `close` releases."""

    def __init__(self, tree: ProcessTree, control: socket.socket, limits: Limits) -> None:
        self.stdout = Log()
        self.stderr = Log()
        #: A descriptor of the script's working directory, once the script has started.
        self.scratch: int | None = None
        #: Whether the script exited before the runner killed it.
        self.has_exited = False
        self._loopback: Loopback | None = None
        self._tree = tree
        self._control = control
        self._limits = limits
        streams = ((tree.child.stdout, self.stdout), (tree.child.stderr, self.stderr))
        self._pipes = {pipe: log for pipe, log in streams if pipe is not None}
        for pipe in self._pipes:
            os.set_blocking(pipe.fileno(), False)

    def wait(self, checkpoint: Callable[[], None], member: GroupMember | None = None) -> RunRecord:
        """Returns how the script ended, once all its processes are dead. The record lists no files yet."""
        try:
            record = self._watch(checkpoint, member) if self._receive_scratch() else None
        finally:
            self._tree.kill()
            for pipe, log in self._pipes.items():
                with contextlib.suppress(BlockingIOError):
                    log.append(os.read(pipe.fileno(), _READ_BYTES))
        if record is None:
            lines = self.stderr.cut(4096).decode(errors="replace").splitlines()
            raise SandboxError(lines[-1] if lines else "the sandbox's first process exited without a message")
        if self._tree.is_sandboxed and self._tree.child.returncode < 0:
            raise SandboxError("bubblewrap was killed, so the script's processes may still be running")
        return record

    def close(self) -> None:
        for pipe in self._pipes:
            pipe.close()
        if self.scratch is not None:
            os.close(self.scratch)
        if self._loopback is not None:
            self._loopback.close()

    def _receive_scratch(self) -> bool:
        self._control.settimeout(_START_SECONDS)
        descriptors = socket.recv_fds(self._control, 1, 2)[1]
        if descriptors:
            self.scratch = descriptors[0]
            os.set_inheritable(self.scratch, False)
        if len(descriptors) > 1:
            self._loopback = Loopback(descriptors[1])
        return bool(descriptors)

    def _watch(self, checkpoint: Callable[[], None], member: GroupMember | None) -> RunRecord:
        assert self.scratch is not None  # noqa: S101
        if member is not None and self._loopback is not None:
            member.attach(self._loopback)
            self._loopback.start_script()
        started = time.monotonic()
        monitor = UsageMonitor(self._tree, self.scratch, self._limits)
        report = b""
        exceeded = None
        seconds = 0.0
        with selectors.DefaultSelector() as selector:
            selector.register(self._control, selectors.EVENT_READ)
            for pipe, log in self._pipes.items():
                selector.register(pipe, selectors.EVENT_READ, log)
            while exceeded is None and not report.endswith(b"\n") and not (member and member.is_over()):
                checkpoint()
                report += self._read(selector, time.monotonic() + self._tree.profile.sample_seconds)
                exceeded = monitor.exceeded_limit()
                seconds = time.monotonic() - started
                if not report and seconds > self._limits.seconds:
                    exceeded = exceeded or Outcome.TIME_LIMIT

        record = RunRecord(
            Outcome.FAILED, signal=int(signal.SIGKILL), seconds=round(seconds, 2), peak_memory_bytes=monitor.peak_bytes
        )
        if report.endswith(b"\n"):
            self.has_exited = True
            ending = json.loads(report)
            status = ending["status"]
            record = (
                replace(record, exit_status=status, signal=None) if status >= 0 else replace(record, signal=-status)
            )
            if status == 0:
                record = replace(record, outcome=Outcome.SUCCEEDED)
            elif ending["limit"] is not None:
                exceeded = exceeded or Outcome(ending["limit"])
        if exceeded is not None:
            return replace(
                record, outcome=exceeded, notes=(_describe_limit(exceeded, self._limits, self._tree.profile),)
            )
        # An engine's processes always outlive the script.
        if monitor.process_count and self._tree.profile is not GROUP_PROFILE:
            return replace(record, notes=("The runner killed the processes that were left when the script exited.",))
        return record

    def _read(self, selector: selectors.BaseSelector, deadline: float) -> bytes:
        """Copies the script's output to the logs until the deadline, or returns earlier with a report from `init`."""
        while (remaining := deadline - time.monotonic()) > 0:
            for key, _ in selector.select(remaining):
                data = os.read(key.fd, _READ_BYTES)
                if key.fileobj is self._control:
                    if not data:
                        raise SandboxError("the run's first process was killed. The machine may be out of memory")
                    return data
                if data:
                    key.data.append(data)
                else:
                    selector.unregister(key.fileobj)
        return b""


def _describe_limit(outcome: Outcome, limits: Limits, profile: Profile) -> str:
    limit = {
        Outcome.TIME_LIMIT: f"time limit of {limits.seconds} s",
        Outcome.MEMORY_LIMIT: f"memory limit of {limits.memory_mib} MiB",
        Outcome.PROCESS_LIMIT: f"limit of {limits.processes} processes and threads",
        Outcome.SCRATCH_LIMIT: f"scratch space of {limits.scratch_mib} MiB and {profile.scratch_files} files",
    }[outcome]
    if outcome is Outcome.SCRATCH_LIMIT and profile is GROUP_PROFILE:
        limit += ", which also holds Spark's shuffle. Raise the scratch limit, or use more workers"
    return f"The script exceeded its {limit}."
