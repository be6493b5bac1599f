"""The runner's files: the unencrypted inputs and archive of the current run, and the number of attempts at each run."""

from __future__ import annotations

import fcntl
import os
import re
import secrets
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

MEMORY_FILE_SYSTEMS = ("tmpfs", "ramfs")


class Workspace:
    """A directory that only one runner uses."""

    def __init__(self, directory: Path, memory_limit: int | None = None) -> None:
        self.memory_limit = memory_limit
        """The bytes that the runner, its script and their files in memory can use together, if this is known."""
        self.private = directory / "run"
        """The only place where the runner writes unencrypted data."""
        self._attempts = directory / "attempts"
        self._attempts.mkdir(parents=True, exist_ok=True)
        # A runner that was killed has left a run's files. `mkdir` fails if any of them remain.
        shutil.rmtree(self.private, ignore_errors=True)
        self.private.mkdir(mode=0o700)
        self.runner_id = _runner_id(directory / "id")
        """Lets a restarted runner take its run back without waiting for the lease to expire."""

    @contextmanager
    def run_directory(self) -> Iterator[Path]:
        """Provides an empty directory, and removes it afterwards."""
        with tempfile.TemporaryDirectory(dir=self.private) as directory:
            yield Path(directory)

    def attempts(self, run: str) -> int:
        """Returns the number of attempts at an unanswered run that the service has not counted."""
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


def lock(directory: Path) -> IO[bytes]:
    """Reserves a workspace until the returned file is closed. Raises `BlockingIOError` if another runner uses it."""
    directory.mkdir(parents=True, exist_ok=True)
    file = (directory / "lock").open("ab")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        file.close()
        raise
    return file


def _runner_id(file: Path) -> str:
    if not (file.exists() and re.fullmatch(rb"[0-9a-f]{32}", file.read_bytes())):
        file.write_text(secrets.token_hex(16))
    return file.read_text()


def has_space(directory: Path, size: int) -> bool:
    """Returns whether `size` bytes fit. A file system without a size limit reports a total of zero."""
    usage = shutil.disk_usage(directory)
    return usage.total == 0 or size <= usage.free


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
