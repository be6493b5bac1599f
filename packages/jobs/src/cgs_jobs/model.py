"""What a run takes and what it reports."""

import hmac
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any, Literal, Self

KIB = 1 << 10
MIB = 1 << 20

SPARK_KINDS = ("pyspark", "spark-sql")
PYTHON_KINDS = ("python", "pyspark")

#: The formats of an imported table, as in `protocol::imported_tables`.
TABLE_FORMATS = ("table.parquet", "table.parquet.parts")

LIMIT_FIELDS = {
    "seconds": "seconds",
    "memoryMiB": "memory_mib",
    "processes": "processes",
    "scratchMiB": "scratch_mib",
    "outputKiB": "output_kib",
}


class RunStoppedError(Exception):
    """The run must end without a result, for a reason that does not depend on its script."""


class ObstacleError(RunStoppedError):
    """A run must wait, usually until the operator or an owner has acted. The parties are told `problem`."""

    def __init__(self, code: str, problem: str, details: str = "") -> None:
        super().__init__(f"{problem} {details}".rstrip())
        self.code = code
        self.problem = problem


@dataclass(frozen=True)
class Script:
    """A job's code, and the parameter values of one run."""

    kind: Literal["python", "sql", "pyspark", "spark-sql"]
    text: str
    parameters: Mapping[str, Any] = field(default_factory=dict)
    #: The job's name, which error messages show with the extension of the script's kind.
    name: str = "script"
    #: The script's own file name, if the job gives one.
    main: str | None = None
    #: The text of the job's other files, by their paths relative to the script.
    files: Mapping[str, str] = field(default_factory=dict)
    #: The identifiers of the inputs that their owners have imported as tables.
    tables: frozenset[str] = frozenset()
    #: Whether the run's output includes standard error and error messages, which can quote the inputs.
    shows_errors: bool = True

    @property
    def file_name(self) -> str:
        stem = re.sub(r"[^A-Za-z0-9_-]", "_", self.name)[:64] or "script"
        return self.main or stem + (".py" if self.kind in PYTHON_KINDS else ".sql")

    @property
    def sources(self) -> dict[str, str]:
        """The text of every file, including the script."""
        return {self.file_name: self.text, **self.files}


@dataclass(frozen=True)
class Limits:
    """The resources that one run can use. `protocol::jobs::JobLimits` defines their meaning and their ranges."""

    seconds: int = 600
    memory_mib: int = 2048
    processes: int = 64
    scratch_mib: int = 512
    output_kib: int = 128

    @classmethod
    def from_json(cls, limits: Mapping[str, Any]) -> Self:
        """Reads the `limits` of a job document. Raises `ValueError` for an unknown field or an invalid value."""
        for name, value in limits.items():
            if name not in LIMIT_FIELDS:
                raise ValueError(f"unknown limit {name!r}: expected one of {', '.join(LIMIT_FIELDS)}")
            if type(value) is not int or value < 1:
                raise ValueError(f"the limit {name} must be a positive integer, but is {value!r}")
        return cls(**{LIMIT_FIELDS[name]: value for name, value in limits.items()})

    @property
    def archive_bytes(self) -> int:
        return self.output_kib * KIB


@dataclass(frozen=True)
class Profile:
    """The parts of a sandbox that depend on the engine, and not on the job."""

    #: Maximum number of open descriptors in each process.
    descriptors: int
    #: Maximum number of files and directories in the scratch space. Each takes about 1 KiB of kernel memory.
    scratch_files: int
    #: Room beyond the scratch limit, for an engine that deletes a file before the runner can see that it did not fit.
    scratch_margin: int
    #: Whether the script can use TCP on its own loopback interface.
    has_tcp: bool
    #: The time between two measurements. Measuring a JVM, with its hundreds of descriptors, costs more.
    sample_seconds: float


SINGLE_PROFILE = Profile(descriptors=256, scratch_files=10_000, scratch_margin=0, has_tcp=False, sample_seconds=0.02)
GROUP_PROFILE = Profile(
    descriptors=8192, scratch_files=100_000, scratch_margin=64 * MIB, has_tcp=True, sample_seconds=0.1
)


class Outcome(StrEnum):
    """How a run ended."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    TIME_LIMIT = "time_limit"
    MEMORY_LIMIT = "memory_limit"
    PROCESS_LIMIT = "process_limit"
    SCRATCH_LIMIT = "scratch_limit"
    OUTPUT_LIMIT = "output_limit"
    RUNNER_ERROR = "runner_error"

    @property
    def is_limit(self) -> bool:
        return self not in (Outcome.SUCCEEDED, Outcome.FAILED, Outcome.RUNNER_ERROR)


@dataclass(frozen=True)
class OutputFile:
    """A file in the archive. `name` is relative to `outputs/`, and `sha256` and `salt` are hex-encoded."""

    name: str
    size: int
    sha256: str
    salt: str

    @property
    def leaf(self) -> str:
        """A commitment to the file, which reveals nothing without the salt."""
        return hmac.digest(bytes.fromhex(self.salt), f"{self.sha256} {self.size} {self.name}".encode(), "sha256").hex()


@dataclass(frozen=True)
class PrivateFile:
    """An encrypted file in the archive. `leaf` commits to its plaintext, and `path` is valid until it is archived."""

    name: str
    size: int
    sha256: str
    leaf: str
    path: Path
    #: The size of the file that the script wrote, which only `cgs job try` may report.
    plain_size: int | None

    def to_json(self) -> dict[str, Any]:
        return {"name": self.name, "size": self.size, "sha256": self.sha256, "leaf": self.leaf}


@dataclass(frozen=True)
class RunRecord:
    """The content of `run.json`. It depends on the inputs, so it must leave the runner only inside the answer."""

    outcome: Outcome
    exit_status: int | None = None
    signal: int | None = None
    seconds: float = 0.0
    files: tuple[OutputFile, ...] = ()
    notes: tuple[str, ...] = ()
    private_files: tuple[PrivateFile, ...] = ()
    #: The largest sample of the script's memory, which only `cgs job try` reports.
    peak_memory_bytes: int = 0
    #: When the owners encrypted the inputs, by identifier.
    input_dates: Mapping[str, str] = field(default_factory=dict)

    def with_fault(self, outcome: Outcome, note: str) -> Self:
        """Adds a note, and gives `outcome` to a run that has otherwise succeeded."""
        has_succeeded = self.outcome is Outcome.SUCCEEDED
        return replace(self, outcome=outcome if has_succeeded else self.outcome, notes=(*self.notes, note))

    def to_json(self) -> dict[str, Any]:
        private = [file.to_json() for file in self.private_files]
        return {
            "outcome": self.outcome.value,
            "exitStatus": self.exit_status,
            "signal": self.signal,
            "seconds": self.seconds,
            "files": [asdict(file) for file in self.files],
            "notes": list(self.notes),
            **({"privateFiles": private} if private else {}),
            **({"inputDates": dict(self.input_dates)} if self.input_dates else {}),
        }


def is_directory_format(format: str, *, is_project: bool) -> bool:
    """Returns whether an input in this format arrives as a directory. `job_1` gets a tar archive as a file."""
    return format.endswith(".parts") or (is_project and format in ("tar", "parts"))
