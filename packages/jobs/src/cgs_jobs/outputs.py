"""Finds the files that a script left in `outputs/`. No process of the script may be alive while this runs."""

import hashlib
import os
import secrets
import stat
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import BinaryIO

from .model import KIB, OutputFile
from .packing import Pack

#: Maximum length of a path below `outputs/`. With that prefix, the path fits the name field of a tar header.
MAX_NAME_BYTES = 90

#: Maximum number of components in a path below `outputs/`.
MAX_DEPTH = 8

#: The same limits for a file that is packed with others from its top directory.
MAX_PACKED_NAME_BYTES = 255
MAX_PACKED_DEPTH = 16

_PACKED = (
    "Some paths are too long for the archive, so files of an output directory were packed into a tar file with the "
    "directory's name. Unpack that file in outputs/."
)
_MAX_SKIP_NOTES = 10
_MAX_SHOWN_CHARACTERS = 100


@dataclass
class Outputs:
    """The regular files with acceptable names, and notes on everything else."""

    #: A descriptor of the script's working directory, or `None` if no script ran.
    scratch: int | None = None
    #: The files' sizes by their paths below `outputs/`.
    sizes: dict[str, int] = field(default_factory=dict)
    #: The names that the job reserves for private outputs. Nothing at or below them is in `sizes` or in a note.
    private_names: Collection[str] = ()
    private_sizes: dict[str, int] = field(default_factory=dict)
    #: Whether some of a directory's files would look like the whole, so that a directory is packed whole or not at all.
    is_indivisible: bool = False
    #: Whether a note can name a file that is not archived. A script can name its files after values.
    shows_names: bool = True
    #: The number of entries that are neither listed nor packed.
    skipped: int = 0
    _skip_notes: list[str] = field(default_factory=list)
    #: The sizes of the files whose paths are too long for the archive, by their top directory and path.
    _long_paths: dict[str, dict[str, int]] = field(default_factory=dict)
    _packs: dict[str, Pack] = field(default_factory=dict)

    @property
    def notes(self) -> list[str]:
        others = self.skipped - len(self._skip_notes)
        notes = self._skip_notes + ([f"Skipped {others} more entries for such reasons."] if others else [])
        return notes + ([_PACKED] if self._packs else [])

    def collect(self) -> None:
        if self.scratch is None:
            return
        # The script can remove its own permissions, and the runner may be the same user.
        os.fchmod(self.scratch, 0o700)
        try:
            is_directory = stat.S_ISDIR(os.lstat("outputs", dir_fd=self.scratch).st_mode)
        except FileNotFoundError:
            is_directory = False
        if is_directory:
            self._visit("outputs")
            self._pack()
        else:
            self._skip("outputs", "the script removed or replaced this directory")

    def open(self, name: str) -> BinaryIO:
        if pack := self._packs.get(name):
            return pack.open(self.open)
        return os.fdopen(os.open(f"outputs/{name}".encode(), os.O_RDONLY | os.O_NOFOLLOW, dir_fd=self.scratch), "rb")

    def describe(self, name: str, size: int) -> OutputFile:
        """Returns a file's digest, with a new salt."""
        digest = hashlib.sha256()
        with self.open(name) as content:
            while chunk := content.read(64 * KIB):
                digest.update(chunk)
        return OutputFile(name, size, digest.hexdigest(), secrets.token_hex(32))

    def _visit(self, directory: str) -> None:
        """Visits a path whose components are all known to be directories, not links."""
        os.chmod(directory.encode(), 0o700, dir_fd=self.scratch)
        descriptor = os.open(directory.encode(), os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=self.scratch)
        try:
            # The names are decoded as UTF-8 whatever the runner's locale is.
            entries = sorted(map(os.fsencode, os.listdir(descriptor)))  # noqa: PTH208
        finally:
            os.close(descriptor)
        for entry in entries:
            path = f"{directory}/{entry.decode(errors='surrogateescape')}"
            name = path.removeprefix("outputs/")
            if problem := _name_problem(name):
                self._skip(path, problem)
                continue
            status = os.lstat(path.encode(), dir_fd=self.scratch)
            is_private = name in self.private_names
            if is_private and not stat.S_ISREG(status.st_mode):
                continue
            if stat.S_ISDIR(status.st_mode):
                self._visit(path)
            elif stat.S_ISREG(status.st_mode):
                if not status.st_mode & stat.S_IRUSR:
                    os.chmod(path.encode(), 0o400, dir_fd=self.scratch)
                if _is_within(name, MAX_NAME_BYTES, MAX_DEPTH):
                    (self.private_sizes if is_private else self.sizes)[name] = status.st_size
                else:
                    self._long_paths.setdefault(name.partition("/")[0], {})[name] = status.st_size
            else:
                self._skip(path, "it is a link" if stat.S_ISLNK(status.st_mode) else "it is not a regular file")

    def _pack(self) -> None:
        """Lists a tar file for each directory with long paths. These come last, and take no other file's space."""
        listed: dict[str, list[str]] = {}
        for path in self.sizes:
            listed.setdefault(path.partition("/")[0], []).append(path)
        taken = {*listed, *self._long_paths, *self.private_names}
        for directory, files in self._long_paths.items():
            name = f"{directory}.tar"
            if name in taken or not _is_within(name, MAX_NAME_BYTES, 1):
                for path in files:
                    self._skip(f"outputs/{path}", f"{_too_long(MAX_NAME_BYTES, MAX_DEPTH)}, and it cannot be packed")
                continue
            if self.is_indivisible:
                files.update({path: self.sizes.pop(path) for path in listed.get(directory, ())})
            self._packs[name] = Pack(files)
            self.sizes[name] = self._packs[name].size

    def _skip(self, path: str, reason: str) -> None:
        self.skipped += 1
        if len(self._skip_notes) < _MAX_SKIP_NOTES:
            shown = ascii(path)[1:-1]
            if len(shown) > _MAX_SHOWN_CHARACTERS:
                shown = shown[:_MAX_SHOWN_CHARACTERS] + "..."
            subject = f'"{shown}"' if self.shows_names or path == "outputs" else "an entry of outputs/"
            self._skip_notes.append(f"Skipped {subject}: {reason}.")


def _name_problem(name: str) -> str | None:
    """Returns why a name could mislead a reviewer, or do harm when the archive is unpacked."""
    if not name.isprintable() or "\\" in name or ":" in name:
        return "a name must be printable UTF-8 text without a backslash or a colon"
    if name.rpartition("/")[2].startswith("."):
        return "hidden files are not collected"
    limits = (MAX_PACKED_NAME_BYTES, MAX_PACKED_DEPTH) if "/" in name else (MAX_NAME_BYTES, MAX_DEPTH)
    return None if _is_within(name, *limits) else _too_long(*limits)


def _is_within(name: str, length: int, depth: int) -> bool:
    return len(name.encode()) <= length and name.count("/") < depth


def _too_long(length: int, depth: int) -> str:
    return f"a path can have at most {length} bytes and {depth} components"
