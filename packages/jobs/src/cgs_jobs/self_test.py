"""Decides whether the sandbox works on this machine, by running a script that tests it from the inside."""

import io
import tempfile
from pathlib import Path

from .archive import read_log
from .execution import execute
from .model import MIB, Limits, Outcome, Script
from .sandbox import Sandbox, SandboxError

_LIMITS = Limits(seconds=30, memory_mib=64, processes=8, scratch_mib=1, output_kib=32)


def open_sandbox() -> Sandbox:
    """Returns a sandbox that has passed the self-test, or raises `SandboxError`."""
    try:
        sandbox = Sandbox.find()
        check(sandbox)
    except OSError as error:
        raise SandboxError(f"cannot test the sandbox: {error}") from error
    return sandbox


def check(sandbox: Sandbox) -> None:
    """Raises `SandboxError` unless the sandbox isolates a script and enforces its limits."""
    archive = io.BytesIO()
    with tempfile.TemporaryDirectory(prefix="cgs-self-test-") as directory:
        sample = Path(directory, "sample.txt")
        sample.write_text("sample")
        parameters = {
            "host_file": directory,
            "memory_bytes": _LIMITS.memory_mib * MIB,
            "scratch_bytes": _LIMITS.scratch_mib * MIB,
        }
        probe = Script("python", (Path(__file__).parent / "inside/_probe.py").read_text(), parameters)
        record = execute(probe, {sample.name: sample}, _LIMITS, archive, sandbox=sandbox)
    if record.outcome is Outcome.RUNNER_ERROR:
        raise SandboxError(
            f"the sandbox does not start: {record.notes[0].removesuffix('.')}. It needs user namespaces, in which "
            "seccomp and AppArmor must allow it to mount file systems. On Ubuntu 24.04 and later, install the "
            'AppArmor profile cgs-bwrap (see "Ubuntu and AppArmor" in docs/reference/jobs.md)'
        )
    problems = read_log(archive, "stdout.txt").splitlines()
    if problems[-1:] != ["checked"]:
        errors = read_log(archive, "stderr.txt").splitlines()
        problems += errors[-1:] or [f"the test ended with the outcome {record.outcome}"]
    else:
        problems.pop()
        if record.outcome is not Outcome.MEMORY_LIMIT:
            problems.append("the memory limit does not work")
    if problems:
        raise SandboxError(f"the sandbox failed its self-test: {'; '.join(problems)}")
