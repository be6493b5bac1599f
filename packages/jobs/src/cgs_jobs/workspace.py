"""The runner's files: the unencrypted inputs and archive of the current run, and the number of attempts at each run."""

from __future__ import annotations

import os
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, BinaryIO

from .model import has_parts

COPY_BYTES = 1 << 20
TAR_BUFFER_BYTES = 64 << 10
MEMORY_FILE_SYSTEMS = ("tmpfs", "ramfs")


class Workspace:
    """A directory that only one runner uses."""

    def __init__(self, directory: Path) -> None:
        self.private = directory / "run"
        """The only place where the runner writes unencrypted data."""
        self._attempts = directory / "attempts"
        self._attempts.mkdir(parents=True, exist_ok=True)
        # A runner that was killed has left a run's files. `mkdir` fails if any of them remain.
        shutil.rmtree(self.private, ignore_errors=True)
        self.private.mkdir(mode=0o700)

    @contextmanager
    def run_directory(self) -> Iterator[Path]:
        """Provides an empty directory, and removes it afterwards."""
        with tempfile.TemporaryDirectory(dir=self.private) as directory:
            yield Path(directory)

    def has_space_for(self, size: int) -> bool:
        """Returns whether `size` bytes fit. A file system without a size limit reports a total of zero."""
        usage = shutil.disk_usage(self.private)
        return usage.total == 0 or size <= usage.free

    def attempts(self, run: str) -> int:
        """Returns the number of attempts at a run that has no answer yet."""
        try:
            return (self._attempts / run).stat().st_size
        except FileNotFoundError:
            return 0

    def count_attempt(self, run: str) -> None:
        """Counts an attempt in a file, so that the count survives a crash."""
        with (self._attempts / run).open("ab") as file:
            file.write(b".")

    def forget_attempts(self, run: str) -> None:
        """Forgets a run that has its answer."""
        (self._attempts / run).unlink(missing_ok=True)


def stage(data: BinaryIO, file: Path) -> Path:
    """Copies an input to a new read-only file, or its parts to a new directory, and returns `file`."""
    if not has_parts(file.name):
        return _copy(data, file)
    file.mkdir()
    with tarfile.open(fileobj=data, mode="r|", bufsize=TAR_BUFFER_BYTES) as archive:
        for entry in archive:
            # The owner chooses the format, so this can also be an archive that the sidecar has not built.
            names = entry.name.split("/")[1:]
            content = archive.extractfile(entry) if entry.isfile() else None
            if content is None or not names or {"", ".", ".."} & set(names):
                raise ValueError(f"the input {file.name} has an invalid part")
            file.joinpath(*names[:-1]).mkdir(parents=True, exist_ok=True)
            _copy(content, file.joinpath(*names))
    make_readable(file)
    return file


def make_readable(directory: Path) -> None:
    """Lets a script that runs as another user read everything in a directory."""
    for path in (directory, *directory.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o444)


def _copy(data: IO[bytes], file: Path) -> Path:
    with file.open("xb") as copy:
        shutil.copyfileobj(data, copy, COPY_BYTES)
    # The script can run as another user. The private directory keeps everybody else out.
    file.chmod(0o444)
    return file


def is_in_memory(directory: Path) -> bool:
    """Returns whether a directory is known to be on a tmpfs or a ramfs."""
    device = directory.stat().st_dev
    number = f"{os.major(device)}:{os.minor(device)}"
    try:
        mounts = Path("/proc/self/mountinfo").read_text(errors="replace").splitlines()
    except OSError:
        return False
    # In proc_pid_mountinfo(5), the third field is the device number, and the type follows a lone hyphen.
    types = (line.partition(" - ")[2].partition(" ")[0] for line in mounts if line.split(" ")[2:3] == [number])
    return next(types, None) in MEMORY_FILE_SYSTEMS
