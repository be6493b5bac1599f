"""Runs a script and writes its archive, for a real run and for `cgs job try` alike."""

import re
import socket
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import BinaryIO

from .archive import plan, plan_failure
from .model import Limits, RunRecord, RunStoppedError, Script
from .outputs import Outputs
from .private_outputs import PrivateOutput, seal
from .sandbox import Launch, Sandbox, SandboxError, start_unconfined
from .supervisor import Supervisor

#: An input's file name: its identifier, followed by its format if it has one.
INPUT_NAME = re.compile(r"[a-z_][a-z0-9_]*(\.[A-Za-z0-9]+)*")


def execute(
    script: Script,
    inputs: Mapping[str, Path],
    limits: Limits,
    archive: BinaryIO,
    *,
    sandbox: Sandbox | None,
    private_outputs: Sequence[PrivateOutput] = (),
    checkpoint: Callable[[], None] = lambda: None,
) -> RunRecord:
    """Runs `script` and writes exactly `limits.archive_bytes` to `archive`.

    `inputs` maps file names, such as `patients.csv`, to regular files or directories. If the runner is root,
    the script runs as another user, and any input that is not world-readable is copied first. With `sandbox=None`
    nothing confines the script, which is only suitable for an author's own code.

    Whatever goes wrong before the archive is written becomes the outcome `runner_error`. Nothing is logged, because
    even an error message can depend on the inputs. If `checkpoint` raises `RunStoppedError`, the script is killed and
    nothing is written.
    """
    with ExitStack() as resources:
        try:
            temporary = tempfile.TemporaryDirectory(prefix="cgs-job-", ignore_cleanup_errors=True)
            directory = Path(resources.enter_context(temporary))
            _check_inputs(inputs)
            control, init_control = socket.socketpair()
            resources.enter_context(control)
            with init_control:
                launch = Launch(script, inputs, limits, directory, init_control)
                tree = start_unconfined(launch) if sandbox is None else sandbox.start(launch)
            supervisor = resources.enter_context(closing(Supervisor(tree, control, limits)))
            record = supervisor.wait(checkpoint)
            outputs = Outputs(supervisor.scratch, private_names={output.name for output in private_outputs})
            outputs.collect()
            record = seal(record, outputs, private_outputs, directory)
            contents = plan(record, supervisor.stdout, supervisor.stderr, outputs, limits)
        except RunStoppedError:
            raise
        except SandboxError as error:
            contents = plan_failure(limits, str(error))
        except Exception as error:
            contents = plan_failure(limits, f"The runner could not run the script: {error}")
        contents.write(archive)
        return contents.record


def _check_inputs(inputs: Mapping[str, Path]) -> None:
    for name, path in inputs.items():
        if not INPUT_NAME.fullmatch(name) or not (path.is_file() or path.is_dir()):
            raise ValueError(f"input {name!r} must be a regular file or a directory, with a name such as patients.csv")
