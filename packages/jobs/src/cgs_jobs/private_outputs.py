"""Pads and encrypts the output files that only one party may read.

The other reviewers learn whether such a file exists and fits, but not its size or its digest.
"""

import hashlib
import json
import secrets
import shutil
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from .model import KIB, Outcome, OutputFile, PrivateFile, RunRecord
from .outputs import Outputs

#: Size of the description that precedes the content, inside the encrypted file.
HEADER_BYTES = KIB


@dataclass(frozen=True)
class PrivateOutput:
    """A file that a job reserves for one recipient."""

    name: str
    size_kib: int
    #: Encrypts the first file for the recipient, and writes the second.
    encrypt: Callable[[Path, Path], object]


def seal(record: RunRecord, outputs: Outputs, declared: Sequence[PrivateOutput], directory: Path) -> RunRecord:
    """Writes one encrypted file to `directory` for each declared output, whatever the script has done."""
    for output in sorted(declared, key=lambda output: output.name):
        size = outputs.private_sizes.get(output.name)
        file = None
        if size is None:
            note = f"The script did not write the private output {output.name} as a regular file."
            record = record.with_fault(Outcome.FAILED, note)
        elif size > output.size_kib * KIB:
            note = f"The private output {output.name} was left out, because it exceeds its {output.size_kib} KiB."
            record = record.with_fault(Outcome.OUTPUT_LIMIT, note)
        else:
            file = outputs.describe(output.name, size)
        record = replace(record, private_files=(*record.private_files, _encrypt(output, file, outputs, directory)))
    return record


def _encrypt(output: PrivateOutput, file: OutputFile | None, outputs: Outputs, directory: Path) -> PrivateFile:
    plain = directory / ".plain"
    with plain.open("xb") as padded:
        padded.write(json.dumps(asdict(file) if file else None, separators=(",", ":")).encode().ljust(HEADER_BYTES))
        if file:
            with outputs.open(file.name) as content:
                shutil.copyfileobj(content, padded)
        padded.truncate(HEADER_BYTES + output.size_kib * KIB)
    encrypted = directory / f"private-{output.name}"
    output.encrypt(plain, encrypted)
    plain.unlink()
    with encrypted.open("rb") as stored:
        digest = hashlib.file_digest(stored, "sha256").hexdigest()
    leaf = file.leaf if file else secrets.token_hex(32)
    return PrivateFile(
        output.name, encrypted.stat().st_size, digest, leaf, encrypted, outputs.private_sizes.get(output.name)
    )
