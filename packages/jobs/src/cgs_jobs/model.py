"""What a run takes and what it reports."""

import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from typing import Any, Literal, Self

KIB = 1 << 10
MIB = 1 << 20

#: Maximum number of files and directories in the scratch space. Each takes about 1 KiB of kernel memory.
MAX_SCRATCH_FILES = 10_000

_LIMIT_FIELDS = {
    "seconds": "seconds",
    "memoryMiB": "memory_mib",
    "processes": "processes",
    "scratchMiB": "scratch_mib",
    "outputKiB": "output_kib",
}


@dataclass(frozen=True)
class Script:
    """A job's code, and the parameter values of one run."""

    kind: Literal["python", "sql"]
    text: str
    parameters: Mapping[str, Any] = field(default_factory=dict)
    #: The job's name, which error messages show with the extension of the script's kind.
    name: str = "script"

    @property
    def file_name(self) -> str:
        stem = re.sub(r"[^A-Za-z0-9_-]", "_", self.name)[:64] or "script"
        return stem + (".py" if self.kind == "python" else ".sql")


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
            if name not in _LIMIT_FIELDS:
                raise ValueError(f"unknown limit {name!r}: expected one of {', '.join(_LIMIT_FIELDS)}")
            if type(value) is not int or value < 1:
                raise ValueError(f"the limit {name} must be a positive integer, but is {value!r}")
        return cls(**{_LIMIT_FIELDS[name]: value for name, value in limits.items()})

    @property
    def archive_bytes(self) -> int:
        return self.output_kib * KIB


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


@dataclass(frozen=True)
class OutputFile:
    """A file in the archive. `name` is relative to `outputs/`, and `sha256` and `salt` are hex-encoded."""

    name: str
    size: int
    sha256: str
    salt: str


@dataclass(frozen=True)
class RunRecord:
    """The content of `run.json`. It depends on the inputs, so it must leave the runner only inside the answer."""

    outcome: Outcome
    exit_status: int | None = None
    signal: int | None = None
    seconds: float = 0.0
    files: tuple[OutputFile, ...] = ()
    notes: tuple[str, ...] = ()

    def to_json(self) -> dict[str, Any]:
        return {
            "outcome": self.outcome.value,
            "exitStatus": self.exit_status,
            "signal": self.signal,
            "seconds": self.seconds,
            "files": [asdict(file) for file in self.files],
            "notes": list(self.notes),
        }


def has_parts(name: str) -> bool:
    """Returns whether an input with this name, such as `claims.parquet.parts`, is a directory."""
    return name.partition(".")[2].endswith(".parts")
