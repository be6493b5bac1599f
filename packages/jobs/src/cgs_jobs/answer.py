"""Builds a run's answer. Its length depends only on the job, because the host sees the length."""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping, Sequence
from typing import Any

from .archive import MAX_FILES
from .model import Outcome, RunRecord

RANDOM_BYTES = 32
MAX_FILE_NAME = 128
"""The length to which the name of a stored archive is padded. A name consists of the run's ID and a short suffix."""


def build_answer(
    job_digest: str, versions: Mapping[str, str], record: RunRecord, archive: Mapping[str, Any], private_count: int = 0
) -> dict[str, Any]:
    """Returns the answer for a run of a job that declares `private_count` private outputs.

    `archive` is the archive's content, or the key and name of its encrypted file.
    """
    leaves = [file.leaf for file in record.files] + [file.leaf for file in record.private_files]
    manifest = manifest_text(job_digest, versions, record.outcome.value, leaves)
    most_leaves = ["0" * 64] * (MAX_FILES + private_count)
    longest = manifest_text(job_digest, versions, max((one.value for one in Outcome), key=len), most_leaves)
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
