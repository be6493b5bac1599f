"""The runs of a job: their progress, their verified output, and the statement about an output file."""

from __future__ import annotations

import base64
import logging
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Callable, Literal

from .errors import Unavailable
from .jobs import member_name, member_names, printable
from .member_results import CleanRoomResult, result_of
from .results import Source
from .transport import get

if TYPE_CHECKING:
    from .clean_room import FilePath
    from .results import Content

log = logging.getLogger("cgs")

Milestone = Literal["review", "release"]

FIRST_PAUSE = 0.1
LONGEST_PAUSE = 2.0
MAX_ARCHIVE_BYTES = (32 << 20) + (512 << 10)
"""The agent's limit for an output, with room for the encryption's overhead."""


@dataclass(frozen=True)
class JobRun:
    """A run of a job at the time it was read. Its output is the result with the same ID."""

    id: str
    contract: str
    job: str
    version: int
    stage: str
    """`waiting`, `running`, `in_review`, `released`, `rejected`, `cancelled`, `not_started` or `expired`.

    The stage does not reveal whether the script succeeded. Only the output does.
    """
    status: str
    """A sentence that says what the run is waiting for, or how it ended."""
    parameters: dict[str, Any]
    started_by: str
    time: str
    failure: str | None
    """In the stage `not_started`, a code such as `InputReplaced`."""
    approved_by: list[str]
    awaited: list[str]
    """The names of the reviewers that must still approve the output."""
    next_reviewers: list[str] = field(default_factory=list)
    """The awaited reviewers that can already read the output."""
    blocked: str | None = None
    """If a waiting or running run makes no progress, a code such as `ContractDisabled`. `status` explains it."""
    cancelled_by: str | None = None
    executions: int | None = None
    """How often runners have started the script. Older runners do not report this."""


@dataclass(frozen=True)
class ScriptOutput:
    """Everything that a script produced. The script controls all of it, so escape any text that you display."""

    outcome: str
    """`succeeded`, `failed`, `runner_error`, or a limit: `time_limit`, `memory_limit`, `process_limit`,
    `scratch_limit` or `output_limit`.
    """
    exit_status: int | None
    signal: int | None
    seconds: float
    notes: list[str]
    """Remarks for reviewers, such as which files the runner skipped."""
    files: dict[str, bytes] = field(repr=False)
    """The content of each output file, by its path below `outputs/`."""
    stdout: bytes = field(repr=False)
    stderr: bytes = field(repr=False)

    @property
    def succeeded(self) -> bool:
        """Whether the script ended normally and within its limits."""
        return self.outcome == "succeeded"


@dataclass(frozen=True)
class JobOutput(ScriptOutput):
    """A run's output, which the agent has verified against the approved job and the runner's announcement."""

    summary: str
    """A sentence that says how the script ended."""
    inputs: dict[str, str] = field(repr=False)
    """The version of each input that the script read."""
    result: CleanRoomResult = field(repr=False)
    """The result to pass to `Member.approve` or `Member.reject`."""
    private_outputs: dict[str, str] = field(default_factory=dict)
    """The state of each private output: `decrypted` if it is in `files`, `withheld` if it is for another party,
    `absent` if the script did not write it, or `keyMissing`.
    """


@dataclass(frozen=True)
class JobStatement:
    """A statement about one output file, which anyone can check offline with `cgs receipt verify`."""

    text: str = field(repr=False)
    """The JSON document to save and pass on."""
    verified: dict[str, Any]
    """What the statement proves, as the agent verified it."""
    disclosure: str
    """A sentence that says what the statement reveals to its readers."""


class RunWatch:
    """Decides how long to wait for a run, and reports each change of its status once."""

    def __init__(self, until: Milestone, timeout: float | None, progress: Callable[[JobRun], object] | None) -> None:
        if until not in {"review", "release"}:
            raise ValueError(f"until must be 'review' or 'release', not {until!r}")
        self._open_stages = {"waiting", "running", "in_review"} if until == "release" else {"waiting", "running"}
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._progress = progress
        self._status: str | None = None
        self._pause = FIRST_PAUSE

    def next_pause(self, run: JobRun) -> float | None:
        """Returns the seconds until the run should be read again, or `None` if the wait is over."""
        if run.status != self._status:
            self._status = run.status
            self._pause = FIRST_PAUSE
            log.info("run %s: %s", run.id, printable(run.status))
            if self._progress is not None:
                self._progress(run)
        if run.stage not in self._open_stages:
            return None
        pause = self._pause
        self._pause = min(1.5 * pause, LONGEST_PAUSE)
        if self._deadline is None:
            return pause
        left = self._deadline - time.monotonic()
        if left <= 0:
            raise Unavailable("Timeout", f"Stopped waiting for the run {run.id}, which continues. {run.status}")
        return min(pause, left)


def archive_fields(archive: Content | FilePath | None) -> dict[str, str]:
    """Reads the encrypted file of an output that the service does not store."""
    if archive is None:
        return {}
    with Source(archive).open() as file:
        content = file.read(MAX_ARCHIVE_BYTES + 1)
    if len(content) > MAX_ARCHIVE_BYTES:
        raise ValueError("the agent reads outputs of at most 32 MiB. Use `cgs review` or `cgs result open`")
    return {"archive": base64.b64encode(content).decode()}


def parse_run(found: Any) -> JobRun:
    """Parses a run in the agent's response."""
    asker = get(found, "by", str)
    return JobRun(
        id=get(found, "id", str),
        contract=get(found, "contractId", str),
        job=get(found, "name", str),
        version=get(found, "version", int),
        stage=get(found, "stage", str),
        status=get(found, "status", str),
        parameters=get(found, "parameters", dict),
        started_by=get(found, "names", dict).get(asker, asker),
        time=get(found, "time", str),
        failure=found.get("failure"),
        approved_by=member_names(found, "approvals"),
        awaited=member_names(found, "awaited"),
        next_reviewers=member_names(found, "nextReviewers" if "nextReviewers" in found else "awaited"),
        blocked=get(found["blocked"], "code", str) if found.get("blocked") else None,
        cancelled_by=member_name(found, "cancelledBy"),
        executions=found.get("executions"),
    )


def record_fields(record: Any) -> dict[str, Any]:
    """Returns the fields of a `ScriptOutput` that come from `run.json`."""
    return {
        "outcome": get(record, "outcome", str),
        "exit_status": record.get("exitStatus"),
        "signal": record.get("signal"),
        "seconds": float(record["seconds"]),
        "notes": get(record, "notes", list),
    }


def parse_output(contract: str, found: Any) -> JobOutput:
    """Parses an output in the agent's response."""
    files = get(found, "files", list)
    return JobOutput(
        # The agent adds its own notes for reviewers to the runner's.
        **record_fields(get(found, "record", dict) | {"notes": found.get("notes")}),
        files={get(file, "name", str): base64.b64decode(get(file, "content", str)) for file in files},
        stdout=base64.b64decode(get(found, "stdout", str)),
        stderr=base64.b64decode(get(found, "stderr", str)),
        summary=get(found, "summary", str),
        inputs=get(found, "inputs", dict),
        result=result_of(contract, get(found, "result", dict)),
        private_outputs={get(file, "name", str): get(file, "state", str) for file in found.get("privateFiles", [])},
    )


def parse_statement(found: Any) -> JobStatement:
    """Parses a statement in the agent's response."""
    return JobStatement(get(found, "statement", str), get(found, "verified", dict), get(found, "disclosure", str))
