"""Runs a script and writes its archive, for a real run and for `cgs job try` alike."""

import re
import socket
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO, Protocol

from .archive import plan, plan_failure
from .engine import Seat
from .logs import Log
from .model import Limits, Outcome, RunRecord, RunStoppedError, Script
from .outputs import Outputs
from .private_outputs import PrivateOutput, seal
from .sandbox import Launch, Sandbox, SandboxError, start_unconfined
from .supervisor import GroupMember, Supervisor

#: An input's file name: its identifier, followed by its format if it has one.
INPUT_NAME = re.compile(r"[a-z_][a-z0-9_]*(\.[A-Za-z0-9]+)*")

WITHHELD = (
    "Error messages are withheld, because they can quote the inputs. To see them, run the script with `cgs job try`, "
    "or propose it with error details."
)


class GroupLeader(GroupMember, Protocol):
    def conclude(self, record: RunRecord, stderr: Log) -> RunRecord:
        """Returns the whole group's record. Raises `RunStoppedError` unless every member stayed to the end."""


def execute(
    script: Script,
    inputs: Mapping[str, Path],
    limits: Limits,
    archive: BinaryIO,
    *,
    sandbox: Sandbox | None,
    private_outputs: Sequence[PrivateOutput] = (),
    checkpoint: Callable[[], None] = lambda: None,
    seat: Seat | None = None,
    leader: GroupLeader | None = None,
    input_dates: Mapping[str, str | None] | None = None,
) -> RunRecord:
    """Runs `script` and writes exactly `limits.archive_bytes` to `archive`.

    `inputs` maps file names, such as `patients.csv`, to regular files or directories. If the runner is root,
    the script runs as another user, and any input that is not world-readable is copied first. With `sandbox=None`
    nothing confines the script, which is only suitable for an author's own code. A `seat` runs the script
    on an engine. In a sandbox it needs a `leader`, which provides the inputs and the workers.

    Whatever goes wrong before the archive is written becomes the outcome `runner_error`. Nothing is logged, because
    even an error message can depend on the inputs. If `checkpoint` raises `RunStoppedError`, the script is killed and
    nothing is written.
    """
    with ExitStack() as resources:
        try:
            supervisor, directory = start(resources, script, inputs, limits, sandbox, seat)
            record = supervisor.wait(checkpoint, leader)
            if leader is not None:
                record = leader.conclude(record, supervisor.stderr)
            if record.outcome is Outcome.FAILED and not script.shows_errors:
                supervisor.stderr.append(f"{WITHHELD}\n".encode())
            outputs = Outputs(
                supervisor.scratch,
                private_names={output.name for output in private_outputs},
                is_indivisible=seat is not None,
                shows_names=script.shows_errors,
            )
            outputs.collect()
            if outputs.is_indivisible:
                record = _all_or_nothing(record, outputs)
            record = replace(record, input_dates={name: date for name, date in (input_dates or {}).items() if date})
            record = seal(record, outputs, private_outputs, directory)
            contents = plan(record, supervisor.stdout, supervisor.stderr, outputs, limits)
        except RunStoppedError:
            raise
        except SandboxError as error:
            contents = plan_failure(limits, str(error))
        except Exception as error:
            # The message can include the name of a file that the script named after a value.
            reason = error if script.shows_errors else type(error).__name__
            contents = plan_failure(limits, f"The runner could not run the script: {reason}")
        contents.write(archive)
        return contents.record


def start(  # noqa: PLR0917
    resources: ExitStack,
    script: Script,
    inputs: Mapping[str, Path],
    limits: Limits,
    sandbox: Sandbox | None,
    seat: Seat | None,
) -> tuple[Supervisor, Path]:
    """Starts a run's first process. Returns its supervisor and a private directory, which `resources` releases."""
    temporary = tempfile.TemporaryDirectory(prefix="cgs-job-", ignore_cleanup_errors=True)
    directory = Path(resources.enter_context(temporary))
    _check_inputs(inputs)
    control, init_control = socket.socketpair()
    resources.enter_context(control)
    with init_control:
        launch = Launch(script, inputs, limits, directory, init_control, seat)
        tree = start_unconfined(launch) if sandbox is None else sandbox.start(launch)
    return resources.enter_context(closing(Supervisor(tree, control, limits))), directory


def _all_or_nothing(record: RunRecord, outputs: Outputs) -> RunRecord:
    """An engine writes one table as many files, and some of them would look like the whole."""
    if record.outcome is Outcome.SUCCEEDED and outputs.skipped:
        record = record.with_fault(Outcome.OUTPUT_LIMIT, "Some output files cannot be archived.")
    if record.outcome is not Outcome.SUCCEEDED:
        outputs.private_sizes.clear()
    return record


def _check_inputs(inputs: Mapping[str, Path]) -> None:
    for name, path in inputs.items():
        if not INPUT_NAME.fullmatch(name) or not (path.is_file() or path.is_dir()):
            raise ValueError(f"input {name!r} must be a regular file or a directory, with a name such as patients.csv")
