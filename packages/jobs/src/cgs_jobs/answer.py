"""Builds a run's answer. Its length depends only on the job, because the host sees the length."""

from __future__ import annotations

import hmac
import json
import secrets
from collections.abc import Mapping, Sequence
from typing import Any

from .archive import MAX_FILES
from .model import Outcome, OutputFile, RunRecord

RANDOM_BYTES = 32
MAX_FILE_NAME = 128
"""The length to which the name of a stored archive is padded. A name consists of the run's ID and a short suffix."""


def build_answer(
    job_digest: str, versions: Mapping[str, str], record: RunRecord, archive: Mapping[str, Any]
) -> dict[str, Any]:
    """Returns the answer for a run. `archive` is the archive's content, or the key and name of its encrypted file."""
    manifest = manifest_text(job_digest, versions, record.outcome.value, [leaf(file) for file in record.files])
    longest = manifest_text(job_digest, versions, max((one.value for one in Outcome), key=len), ["0" * 64] * MAX_FILES)
    # The manifest is a string within the answer, so its quotation marks count twice.
    padding = len(json.dumps(longest)) - len(json.dumps(manifest))
    if "file" in archive:
        padding += MAX_FILE_NAME - len(archive["file"])
    # A statement discloses the answer's digest and the manifest. Without the nonce, a short log could then be guessed.
    nonce = secrets.token_hex(RANDOM_BYTES)
    return {"manifest": manifest, "archive": dict(archive), "nonce": nonce, "space": " " * padding}


def manifest_text(job_digest: str, versions: Mapping[str, str], outcome: str, leaves: Sequence[str]) -> str:
    """Returns a manifest with a new salt."""
    salt = secrets.token_hex(RANDOM_BYTES)
    manifest = {"salt": salt, "job": job_digest, "inputs": dict(versions), "outcome": outcome, "files": leaves}
    return json.dumps(manifest, separators=(",", ":"))


def leaf(file: OutputFile) -> str:
    """Returns a commitment to one output file, which reveals nothing without the file's salt."""
    return hmac.digest(bytes.fromhex(file.salt), f"{file.sha256} {file.size} {file.name}".encode(), "sha256").hex()
