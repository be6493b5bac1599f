"""Clean room results as seen by reviewers and recipients, and their decryption through the member agent."""

from __future__ import annotations

import base64
import os
import tempfile
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Callable

from .errors import CgsError
from .results import Source, publish
from .transport import Endpoint, get, path

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .clean_room import FilePath
    from .results import Content


@dataclass(frozen=True)
class CleanRoomResult:
    """A clean room's result at the time it was read. Its state is `Pending`, `Approved` or `Rejected`."""

    id: str
    contract: str
    state: str
    commitment: str
    """The value that reviewers sign when they approve or reject the result.

    It changes if the clean room resubmits the result.
    """
    needs: int
    """The number of approvals required."""
    approved_by: list[str] = field(default_factory=list)
    """The names of the reviewers who have approved the result."""
    rejected_by: str | None = None
    reasons: dict[str, str] = field(default_factory=dict)
    """The reasons given by reviewers, keyed by reviewer name."""
    name: str | None = None
    """The result's name.

    The `name`, `size`, `digest`, `summary` and `location` fields are set only if the caller is currently allowed to
    read them. All of these fields except `name` are filled in only by `Member.result`.
    """
    size: int | None = None
    """The size of the plaintext in bytes."""
    digest: str | None = None
    """The SHA-256 digest of the plaintext."""
    summary: str | None = None
    location: str | None = None
    """The location of the encrypted file."""
    has_content: bool = False
    """Whether the service stores the encrypted file, as it does for the answer to a query."""


def result_of(contract: str, found: Any) -> CleanRoomResult:
    """Takes the members of an answer."""
    names: dict[str, str] = get(found, "names", dict)
    about = found.get("description") or {}
    rejected = found.get("rejectedBy")
    return CleanRoomResult(
        get(found, "id", str),
        contract,
        get(found, "state", str),
        get(found, "commitment", str),
        get(found, "needs", int),
        [names.get(member) or member for member in get(found, "approvals", list)],
        names.get(rejected) or rejected,
        {names.get(member) or member: reason for member, reason in (found.get("reasons") or {}).items()},
        found.get("name"),
        about.get("size"),
        about.get("digest"),
        about.get("summary"),
        about.get("location"),
        bool(found.get("hasContent")),
    )


def encrypted_file(agent: Endpoint, result: CleanRoomResult, file: Content | FilePath | None) -> Source:
    """Returns the encrypted file of a result: the given one, or that of the service."""
    if file is not None:
        return Source(file)
    if not result.has_content:
        where = result.location or "wherever the workload stored it"
        raise ValueError(f"the service does not store result {result.id}, so pass its encrypted file ({where})")
    found = agent.ask("GET", path("contracts", result.contract, "results", result.id, "content"))
    return Source(base64.b64decode(found.text("content")))


def decrypt(agent: Endpoint, result: CleanRoomResult, file: Source, write: Callable[[bytes], object]) -> None:
    """Has the agent decrypt a file piece by piece. What was written counts only once this returns."""
    opened = agent.ask("POST", path("contracts", result.contract, "results", result.id, "open")).value
    opening = get(opened, "opening", str)
    is_open = True
    try:
        with file.open() as encrypted:
            for number, (piece, is_last) in enumerate(pieces(encrypted, get(opened, "pieceLength", int))):
                body = {"piece": base64.b64encode(piece).decode(), "isLast": is_last}
                answer = agent.ask("POST", path("openings", opening, "pieces", str(number)), body)
                write(base64.b64decode(answer.text("content")))
    except CgsError:
        # The agent has forgotten the file, or does not answer.
        is_open = False
        raise
    finally:
        if is_open:
            with suppress(CgsError):
                agent.ask("POST", path("openings", opening, "close"))


def pieces(file: BinaryIO, length: int) -> Iterator[tuple[bytes, bool]]:
    """Yields a file in pieces of this length, each with whether it is the last one."""
    piece = file.read(length)
    while True:
        following = file.read(length)
        yield piece, not following
        if not following:
            return
        piece = following


def save(agent: Endpoint, result: CleanRoomResult, file: Source, to: FilePath) -> None:
    """Writes the decrypted file, which appears once it is complete, for the user only."""
    target = Path(to)
    if target.exists():
        # Each opening is recorded.
        raise FileExistsError(f"{target} already exists. Choose a different file name")
    handle, name = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    try:
        with os.fdopen(handle, "wb") as output:
            decrypt(agent, result, file, output.write)
        publish(Path(name), target)
    finally:
        Path(name).unlink(missing_ok=True)
