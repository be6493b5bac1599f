"""Jobs: scripts that read raw rows, and that the owners of their inputs approve."""

from __future__ import annotations

import base64
import difflib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Union

from .transport import get

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .clean_room import FilePath

ParameterRange = Union[str, range, Sequence[str]]
"""Text such as `"1..10"` or `"2025-01-01..2025-12-31"`, a `range` of integers, or a list of text choices."""

MAX_FILE_BYTES = 512 << 10
"""More than any script takes in any encoding, and less than the agent's limit for a request."""


@dataclass(frozen=True)
class JobLimits:
    """The resources that one run can use. A limit that is `None` has the same default as in `cgs job propose`."""

    seconds: int | None = None
    memory_mib: int | None = None
    processes: int | None = None
    scratch_mib: int | None = None
    output_kib: int | None = None


@dataclass(frozen=True)
class JobFact:
    """A sentence about what an approval allows or risks. Programs can compare its `kind`, such as `unread_code`."""

    kind: str
    text: str


@dataclass(frozen=True)
class JobVersion:
    """A version of a job at the time it was read, without its script."""

    contract: str
    name: str
    version: int
    state: str
    """`proposed`, `approved`, or `draft` if the proposal was rejected or withdrawn. See `Job.rejected_by`."""
    digest: str
    """The value that an approval signs. It covers the script and everything else about this version."""
    title: str | None
    proposer: str | None
    signed_by: list[str]
    """The names of the owners that have approved this version."""
    awaited: list[str]
    """The names of the owners that must still vote."""
    paused_by: list[str]
    """The names of the owners that have withdrawn their consent."""
    runs_used: int
    runs_left: int
    parameters: dict[str, Any]
    """The approved ranges, as the job's document has them."""
    settings: dict[str, Any] = field(repr=False)
    """The document's `job` field, which has the inputs, the limits, the store, the reviewers and the recipients."""


@dataclass(frozen=True)
class JobSummary:
    """A job's newest version, and its newest approved version, which is the one that runs by default."""

    newest: JobVersion
    approved: JobVersion | None


@dataclass(frozen=True)
class Job(JobVersion):
    """A `JobVersion` with everything that an owner must read. To see all of it, print the job."""

    script: str = field(repr=False)
    """The exact script, or a listing of all files. Unlike `visible_script`, it can contain disguising characters."""
    visible_script: str = field(repr=False)
    """All the job's code. For a job with several files, each file has a heading and numbered lines."""
    facts: list[JobFact] = field(repr=False)
    warnings: list[JobFact] = field(repr=False)
    changes: str | None = field(repr=False)
    """The changes since the newest version that you signed, or else the newest approved one, if either exists."""
    files: dict[str, str] = field(default_factory=dict, repr=False)
    """The exact text of the job's other files, by path."""
    rejected_by: str | None = None
    rejection_reason: str | None = None
    notes: list[str] = field(default_factory=list, compare=False)
    """Remarks for the author from `Member.propose_job`, such as which files were left out."""

    def __str__(self) -> str:
        """Returns the whole script with line numbers, the changes, the facts and the warnings."""
        title = f" {self.title!r}" if self.title else ""
        lines = self.visible_script.removesuffix("\n").split("\n")
        numbered = lines if self.files else [f"{number:4}  {line}" for number, line in enumerate(lines, 1)]
        state = f"rejected by {self.rejected_by}" if self.rejected_by else self.state
        sections = [
            f"Job {self.name}{title}, version {self.version} ({state}), digest {self.digest}",
            self.rejection_reason and f"Reason: {printable(self.rejection_reason)}",
            "\n".join(numbered),
            self.changes,
            "\n".join(printable(fact.text) for fact in self.facts),
            "\n".join(f"Warning: {printable(warning.text)}" for warning in self.warnings),
            "\n".join(f"Note: {printable(note)}" for note in self.notes),
        ]
        return "\n\n".join(filter(None, sections))


def printable(text: str) -> str:
    """Escapes line breaks, terminal controls and invisible characters in text that another party can influence."""
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def script_fields(script: FilePath) -> dict[str, str]:
    """Reads a script's file for a proposal. The agent decodes and checks the content."""
    file = Path(script)
    with file.open("rb") as opened:
        content = opened.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise ValueError(f"{file} is too large for a script. Shorten it, or grant embedded data as an input")
    return {"fileName": file.name, "script": base64.b64encode(content).decode()}


def names_of_inputs(names: Sequence[str]) -> list[str]:
    """Returns the names as a list. A single string would otherwise be read as a list of letters."""
    if isinstance(names, str):
        raise TypeError(f"inputs must be a list of names, such as [{names!r}]")
    return list(names)


def range_json(name: str, allowed: ParameterRange) -> Any:
    """Converts a parameter's range for the agent."""
    if isinstance(allowed, str):
        return allowed
    if isinstance(allowed, range):
        if allowed.step != 1 or not allowed:
            raise ValueError(f"the range of {name} must have a step of 1 and at least one value, but is {allowed}")
        return f"{allowed[0]}..{allowed[-1]}"
    if not isinstance(allowed, Sequence) or not all(isinstance(choice, str) for choice in allowed):
        raise TypeError(f"{name} must be text such as '1..10', a range, or a list of strings, but is {allowed!r}")
    return {"type": "text", "choices": list(allowed)}


def limits_json(limits: JobLimits) -> dict[str, int]:
    """Converts the limits that are set for the agent."""
    fields = {
        "seconds": limits.seconds,
        "memoryMiB": limits.memory_mib,
        "processes": limits.processes,
        "scratchMiB": limits.scratch_mib,
        "outputKiB": limits.output_kib,
    }
    return {name: value for name, value in fields.items() if value is not None}


def member_name(found: Mapping[str, Any], name: str) -> str | None:
    """Returns the name of the member whose ID a response has in the optional field `name`."""
    names: dict[str, str] = get(found, "names", dict)
    member: str | None = found.get(name)
    return member and names.get(member, member)


def member_names(found: Mapping[str, Any], name: str) -> list[str]:
    """Returns the names of the members whose IDs a response lists in the field `name`."""
    names: dict[str, str] = get(found, "names", dict)
    return [names.get(member) or member for member in get(found, name, list)]


def parse_version(found: Any) -> JobVersion:
    """Parses a version in the agent's response."""
    return JobVersion(
        contract=get(found, "contractId", str),
        name=get(found, "name", str),
        version=get(found, "version", int),
        state=get(found, "state", str),
        digest=get(found, "digest", str),
        title=found.get("title"),
        proposer=member_name(found, "proposerId"),
        signed_by=member_names(found, "signedBy"),
        awaited=member_names(found, "awaited"),
        paused_by=member_names(found, "pausedBy"),
        runs_used=get(found, "runsUsed", int),
        runs_left=get(found, "runsLeft", int),
        parameters=get(found, "parameters", dict),
        settings=get(found, "job", dict),
    )


def parse_summary(found: Any) -> JobSummary:
    """Parses an entry of the agent's list of jobs."""
    newest = parse_version(get(found, "newest", dict))
    return JobSummary(newest, parse_version(found["approved"]) if found.get("approved") else None)


def parse_job(found: Any) -> Job:
    """Parses a version with its script and the facts of its approval."""
    approval = get(found, "approval", dict)
    visible = get(found, "visibleScript", str)
    return Job(
        **vars(parse_version(found)),
        script=get(found, "script", str),
        visible_script=visible,
        facts=parse_facts(approval, "facts"),
        warnings=parse_facts(approval, "warnings"),
        changes=describe_changes(found["baseline"], visible) if found.get("baseline") else None,
        files=get(found, "job", dict).get("files", {}),
        rejected_by=member_name(found, "rejectedBy"),
        rejection_reason=found.get("rejectionReason"),
        notes=found.get("notes", []),
    )


def parse_facts(found: Any, name: str) -> list[JobFact]:
    """Parses a list of facts or warnings. A fact's text starts with its label."""
    facts = []
    for fact in get(found, name, list):
        text = get(fact, "text", str)
        facts.append(JobFact(get(fact, "kind", str), f"{fact['label']}: {text}" if "label" in fact else text))
    return facts


def describe_changes(baseline: Any, script: str) -> str:
    """Formats the differences from an earlier version as a unified diff, followed by the facts that differ."""
    if "files" in baseline:
        lines = [f"{printable(file['path'])} ({file['change']}):\n{file['diff']}" for file in baseline["files"]]
    else:
        earlier = get(baseline, "visibleScript", str)
        # The first two lines of a diff are file names.
        lines = list(difflib.unified_diff(earlier.split("\n"), script.split("\n"), lineterm=""))[2:]
    lines += [f"-{printable(fact.text)}" for fact in parse_facts(baseline, "removedFacts")]
    lines += [f"+{printable(fact.text)}" for fact in parse_facts(baseline, "addedFacts")]
    return "\n".join([f"Changes since {get(baseline, 'label', str)}:", *(lines or ["none"])])
