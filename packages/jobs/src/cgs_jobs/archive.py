"""Writes a run's archive: a tar file that always has exactly the approved size, so that its size reveals nothing."""

import io
import json
import tarfile
from dataclasses import dataclass, replace
from typing import BinaryIO

from .logs import MAX_LOG_BYTES, Log
from .model import KIB, Limits, Outcome, OutputFile, RunRecord
from .outputs import Outputs

#: Maximum number of output files.
MAX_FILES = 100

_BLOCK = tarfile.BLOCKSIZE
_END_MARKER_BYTES = 2 * _BLOCK
_CHUNK_BYTES = 64 * KIB
#: The space that output files cannot take from each log.
_RESERVED_LOG_BYTES = 2 * KIB
#: The space in `run.json` for the notes that this module adds, and for a longer outcome.
_RESERVED_NOTE_BYTES = KIB
_MAX_NOTE_CHARACTERS = 500


@dataclass(frozen=True)
class Archive:
    """The contents of an archive, chosen to fit its size."""

    record: RunRecord
    stdout: bytes
    stderr: bytes
    outputs: Outputs
    size: int

    def write(self, destination: BinaryIO) -> None:
        written = 0
        texts = {"run.json": _encode(self.record.to_json()), "stdout.txt": self.stdout, "stderr.txt": self.stderr}
        for name, text in texts.items():
            written += _write_entry(destination, name, io.BytesIO(text), len(text))
        for file in self.record.files:
            with self.outputs.open(file.name) as content:
                written += _write_entry(destination, f"outputs/{file.name}", content, file.size)
        for private in self.record.private_files:
            with private.path.open("rb") as encrypted:
                written += _write_entry(destination, f"private/{private.name}", encrypted, private.size)
        for offset in range(written, self.size, _CHUNK_BYTES):
            destination.write(bytes(min(_CHUNK_BYTES, self.size - offset)))


def plan(record: RunRecord, stdout: Log, stderr: Log, outputs: Outputs, limits: Limits) -> Archive:
    """Fits a run into an archive. Output files take precedence over the logs, and are never cut.

    If the outputs are indivisible, a run that has not succeeded keeps no output file.
    """
    record = replace(record, notes=(*record.notes, *outputs.notes))
    free = limits.archive_bytes - _END_MARKER_BYTES - 3 * _BLOCK
    free -= _padded(len(_encode(record.to_json())) + _RESERVED_NOTE_BYTES)
    free -= sum(_BLOCK + _padded(file.size) for file in record.private_files)
    reserved = sum(_padded(min(log.size, _RESERVED_LOG_BYTES)) for log in (stdout, stderr))

    files: list[OutputFile] = []
    omitted = []
    free_without_files = free
    for name, size in outputs.sizes.items():
        needed = _BLOCK + _padded(size) + len(_encode(vars(OutputFile(name, size, "0" * 64, "0" * 64)))) + 1
        if len(files) < MAX_FILES and needed <= free - reserved:
            free -= needed
            files.append(outputs.describe(name, size))
        else:
            omitted.append(name)
    if omitted:
        first = f', starting with "{omitted[0]}"' if outputs.shows_names else ""
        note = (
            f"The outputs have {sum(outputs.sizes.values())} bytes in total, but the archive holds {limits.output_kib} "
            f"KiB, including the logs and headers, and at most {MAX_FILES} files. "
            f"Files left out: {len(omitted)}{first}. For a larger archive, raise the job's output limit."
        )
        record = record.with_fault(Outcome.OUTPUT_LIMIT, note)
    notes = list(record.notes)
    if outputs.is_indivisible and files and record.outcome is not Outcome.SUCCEEDED:
        files, free = [], free_without_files
        notes.append("All output files were discarded, because they could be incomplete.")

    # Each log can use half of the remaining blocks, and whatever the other log does not need.
    free -= free % _BLOCK
    errors = stderr.cut(max(free // _BLOCK // 2 * _BLOCK, free - _padded(min(stdout.size, MAX_LOG_BYTES)), 0))
    output = stdout.cut(free - _padded(len(errors)))
    for name, log, kept in (("stdout.txt", stdout, output), ("stderr.txt", stderr, errors)):
        if len(kept) < log.size:
            notes.append(f"The middle of {name} was cut: the script wrote {log.size} bytes.")
    record = replace(record, files=tuple(files), notes=tuple(notes))
    return Archive(record, output, errors, outputs, limits.archive_bytes)


def plan_failure(limits: Limits, note: str) -> Archive:
    """Returns the archive of a run that the runner could not carry out."""
    printable = "".join(character if character.isprintable() else " " for character in note[:_MAX_NOTE_CHARACTERS])
    return plan(RunRecord(Outcome.RUNNER_ERROR, notes=(printable,)), Log(), Log(), Outputs(), limits)


def write_failure(archive: BinaryIO, limits: Limits, note: str) -> RunRecord:
    """Writes an archive with the outcome `runner_error`, in which `note` gives reviewers the reason."""
    failure = plan_failure(limits, note)
    failure.write(archive)
    return failure.record


def read_log(archive: BinaryIO, name: str) -> str:
    """Returns `stdout.txt` or `stderr.txt` from the archive of one of the runner's own scripts."""
    archive.seek(0)
    with tarfile.open(fileobj=archive, mode="r:") as tar:
        log = tar.extractfile(name)
        return log.read().decode(errors="replace") if log else ""


def _write_entry(destination: BinaryIO, name: str, content: BinaryIO, size: int) -> int:
    header = tarfile.TarInfo(name)
    header.size = size
    destination.write(header.tobuf(tarfile.USTAR_FORMAT, "utf-8", "strict"))
    for offset in range(0, size, _CHUNK_BYTES):
        length = min(_CHUNK_BYTES, size - offset)
        destination.write(content.read(length).ljust(_padded(length), b"\0"))
    return _BLOCK + _padded(size)


def _encode(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def _padded(size: int) -> int:
    return -(-size // _BLOCK) * _BLOCK
