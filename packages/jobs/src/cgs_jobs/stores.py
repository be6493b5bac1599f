"""Puts a run's archive into the store that the owners approved, and returns the answer's `archive` field."""

from __future__ import annotations

import base64
import hashlib
import os
import secrets
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cgs.results import KEY, encrypted

if TYPE_CHECKING:
    from cgs import CleanRoom

    from .job import OwnerStore


def store_in_answer(archive: Path) -> dict[str, Any]:
    """Returns the archive's content, which the service encrypts together with the rest of the answer."""
    return {"content": base64.b64encode(archive.read_bytes()).decode()}


def store_on_host(archive: Path, run: str, directory: Path) -> dict[str, Any]:
    """Encrypts the archive to a new file in `directory`.

    Each attempt has its own file name, because the service may have accepted an earlier attempt's answer.
    """
    file = directory / f"{run}.{secrets.token_hex(8)}.enc"
    about = encrypt(archive, file)
    # The answer must not refer to a file that a power failure can still remove.
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    return {**about, "file": file.name}


def store_with_owner(archive: Path, run: str, store: OwnerStore, room: CleanRoom) -> dict[str, Any]:
    """Encrypts the archive, and has the sidecar upload it under a new name."""
    file = archive.with_suffix(".enc")
    about = encrypt(archive, file)
    try:
        return {**about, "file": room.store_output(store.input.secret_id, store.location, file, name=run)}
    finally:
        file.unlink()


def encrypt(archive: Path, file: Path) -> dict[str, Any]:
    """Encrypts the archive to a new file with a new key, and returns the key and the archive's digest and size."""
    key = secrets.token_bytes(KEY)
    digest = hashlib.sha256()
    with archive.open("rb") as plain, file.open("xb") as output:
        try:
            for piece in encrypted(key, plain):
                output.write(piece.sealed)
                digest.update(piece.plain)
            output.flush()
            os.fsync(output.fileno())
        except BaseException:
            file.unlink()
            raise
    return {"key": base64.b64encode(key).decode(), "sha256": digest.hexdigest(), "size": archive.stat().st_size}
