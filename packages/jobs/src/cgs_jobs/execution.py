"""Runs a script and writes its archive, for a real run and for `cgs job try` alike."""

import re
import socket
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from typing import BinaryIO

from .archive import Archive, plan, plan_failure
from .model import Limits, RunRecord, Script, has_parts
from .outputs import Outputs
from .sandbox import Launch, Sandbox, SandboxError, start_unconfined
from .supervisor import Supervisor

#: An input's file name: its identifier, followed by its format if it has one.
INPUT_NAME = re.compile(r"[a-z_][a-z0-9_]*(\.[A-Za-z0-9]+)*")


def execute(
    script: Script, inputs: Mapping[str, Path], limits: Limits, archive: BinaryIO, *, sandbox: Sandbox | None
) -> RunRecord:
    """Runs `script` and writes exactly `limits.archive_bytes` to `archive`.

    `inputs` maps file names, such as `patients.csv`, to regular files or directories of parts. If the runner is root,
    the script runs as another user, and any input that is not world-readable is copied first. With `sandbox=None`
    nothing confines the script, which is only suitable for an author's own code.

    Whatever goes wrong before the archive is written becomes the outcome `runner_error`. Nothing is logged, because
    even an error message can depend on the inputs.
    """
    with ExitStack() as resources:
        try:
            contents = _run(script, inputs, limits, sandbox, resources)
        except SandboxError as error:
            contents = plan_failure(limits, str(error))
        except Exception as error:
            contents = plan_failure(limits, f"The runner could not run the script: {error}")
        contents.write(archive)
        return contents.record


def _run(
    script: Script, inputs: Mapping[str, Path], limits: Limits, sandbox: Sandbox | None, resources: ExitStack
) -> Archive:
    for name, path in inputs.items():
        if not INPUT_NAME.fullmatch(name) or not (path.is_dir() if has_parts(name) else path.is_file()):
            raise ValueError(f"input {name!r} must be a regular file, with a name such as patients.csv")
    directory = resources.enter_context(tempfile.TemporaryDirectory(prefix="cgs-job-", ignore_cleanup_errors=True))
    control, init_control = socket.socketpair()
    resources.enter_context(control)
    with init_control:
        launch = Launch(script, inputs, limits, Path(directory), init_control)
        tree = start_unconfined(launch) if sandbox is None else sandbox.start(launch)
    supervisor = resources.enter_context(closing(Supervisor(tree, control, limits)))
    record = supervisor.wait()
    outputs = Outputs(supervisor.scratch)
    outputs.collect()
    return plan(record, supervisor.stdout, supervisor.stderr, outputs, limits)
