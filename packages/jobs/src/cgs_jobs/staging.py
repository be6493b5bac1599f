"""Copies an input to the runner's directory. An archive is another party's data, and is parsed outside the sandbox."""

from __future__ import annotations

import shutil
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any, BinaryIO, Self

#: Maximum number of files and directories in one input.
MAX_ENTRIES = 200_000

_COPY_BYTES = 1 << 20
_TAR_BUFFER_BYTES = 64 << 10
_MAX_NAME_BYTES = 255
_MAX_PATH_BYTES = 2048
_MAX_DEPTH = 64
_EXTENDED_HEADERS = (tarfile.XHDTYPE, tarfile.XGLTYPE, tarfile.GNUTYPE_LONGNAME)
_NOT_REGULAR = "it contains a link, a sparse file or a device"


class InvalidArchiveError(ValueError):
    """An input cannot be unpacked. The message goes to all reviewers, so it never includes a name from the archive."""


def stage_file(data: IO[bytes], file: Path, checkpoint: Callable[[], None] = lambda: None) -> Path:
    """Copies an input to a new read-only file, and returns `file`. An exception from `checkpoint` stops the copy."""
    with file.open("xb") as copy:
        while chunk := data.read(_COPY_BYTES):
            checkpoint()
            copy.write(chunk)
    # The script can run as another user. The private directory keeps everybody else out.
    file.chmod(0o444)
    return file


def stage_directory(data: BinaryIO, directory: Path, checkpoint: Callable[[], None] = lambda: None) -> Path:
    """Unpacks a tar archive into a new directory, which takes the place of the archive's only top directory.

    Nothing is decompressed, so the files are never larger than the archive.
    """
    unpacked = directory.with_name(f".{directory.name}")
    unpacked.mkdir()
    try:
        with tarfile.open(fileobj=data, mode="r|", bufsize=_TAR_BUFFER_BYTES, tarinfo=_StrictHeader) as archive:
            tops = _unpack(archive, unpacked, checkpoint)
        top = unpacked / tops.pop() if len(tops) == 1 else unpacked
        # A name such as year=2026 holds a column's value.
        (top if top.is_dir() and "=" not in top.name else unpacked).rename(directory)
    except (ValueError, tarfile.TarError, RecursionError, FileExistsError, NotADirectoryError) as error:
        reason = error if isinstance(error, InvalidArchiveError) else "it is damaged, or contains a path twice"
        raise InvalidArchiveError(f"The input {directory.name} cannot be unpacked, because {reason}.") from None
    finally:
        shutil.rmtree(unpacked, ignore_errors=True)
    make_readable(directory)
    return directory


def make_readable(directory: Path) -> None:
    """Lets a script that runs as another user read everything in a directory."""
    for path in (directory, *directory.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o444)


class _StrictHeader(tarfile.TarInfo):
    """`tarfile` takes a damaged header for the end of the archive, and reads an extended header of any size."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:  # type: ignore[attr-defined]
            raise
        except tarfile.HeaderError:
            raise tarfile.ReadError from None

    # The module's source designates this method for subclasses.
    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if self.type not in (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.DIRTYPE, *_EXTENDED_HEADERS):
            raise InvalidArchiveError(_NOT_REGULAR)
        if self.size < 0 or (self.type in _EXTENDED_HEADERS and self.size > 4 * _MAX_PATH_BYTES):
            raise tarfile.ReadError
        return super()._proc_member(archive)  # type: ignore[misc]

    def _proc_gnusparse_10(self, *_: object) -> None:
        raise InvalidArchiveError(_NOT_REGULAR)


def _unpack(archive: tarfile.TarFile, directory: Path, checkpoint: Callable[[], None]) -> set[str]:
    """Returns the first components of the entries' paths."""
    tops = set()
    count = 0
    while (entry := archive.next()) is not None:
        checkpoint()
        # `tarfile` would keep every header.
        archive.members.clear()  # type: ignore[attr-defined]
        archive.pax_headers = {}
        names = _components(entry)
        tops.add(names[0])
        parent = directory
        count += not entry.isdir()
        for name in names if entry.isdir() else names[:-1]:
            parent /= name
            if not parent.is_dir():
                parent.mkdir()
                count += 1
        if count > MAX_ENTRIES:
            raise InvalidArchiveError(f"it has more than {MAX_ENTRIES} files and directories")
        if content := archive.extractfile(entry):
            stage_file(content, parent / names[-1], checkpoint)
    while archive.fileobj and (rest := archive.fileobj.read(_COPY_BYTES)):
        checkpoint()
        if rest.strip(b"\0"):
            raise InvalidArchiveError("it continues after its end marker")
    return tops


def _components(entry: tarfile.TarInfo) -> list[str]:
    if entry.issparse() or entry.size < 0:
        raise InvalidArchiveError(_NOT_REGULAR)
    path = entry.name.encode(errors="surrogateescape")
    names = path.split(b"/")
    if {b"", b".."} & set(names) or b"\0" in path:
        raise InvalidArchiveError("it contains a path outside its directory")
    if len(path) > _MAX_PATH_BYTES or len(names) > _MAX_DEPTH or max(map(len, names)) > _MAX_NAME_BYTES:
        raise InvalidArchiveError("it contains a path that is too long")
    return entry.name.split("/")
