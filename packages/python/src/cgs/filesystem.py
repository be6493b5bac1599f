"""An `fsspec` file system that exposes datasets to pandas, DuckDB, Dask and others as `cgs://OWNER/NAME`."""

from __future__ import annotations

import io
import json
import secrets
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

from fsspec.spec import AbstractFileSystem

from .clean_room import WAIT, CleanRoom
from .errors import NotFound

if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import ClassVar

    from .data import Data

SHARED = 60.0
"""Seconds from the first use of a file on for which later ones read the same opening."""

SHARED_FILES = 540.0
"""Seconds for which an unused dataset of many files stays open. The sidecar keeps it for ten minutes."""


@dataclass
class Opening:
    """A file as it was first opened, which all later reads share for a while."""

    id: str = field(default_factory=lambda: secrets.token_hex(16))
    since: float = field(default_factory=time.time)
    about: dict[str, Any] | None = None
    """What `info` returns, once that is known."""
    entries: dict[str, dict[str, Any]] = field(default_factory=dict)
    """What `info` returns for each path within a dataset that has many files."""
    used: float = field(default_factory=time.time)

    def has_expired(self) -> bool:
        """Returns whether to open the data again. Many files stay open while in use, so that versions never mix."""
        return time.time() - (self.used if self.entries else self.since) > (SHARED_FILES if self.entries else SHARED)

    def add_files(self, name: str, parts: list[dict[str, Any]], version: str) -> None:
        """Records a dataset's files and their directories."""
        for number, part in enumerate(parts):
            path = f"{name}/{part['path']}"
            self.entries[path] = {
                "name": path,
                "size": part["size"],
                "type": "file",
                "version": version,
                "part": number,
            }
            while path != name:
                path = path.rpartition("/")[0]
                self.entries[path] = {"name": path, "size": 0, "type": "directory", "version": version}


def dataset_of(path: str) -> str:
    """Returns the `OWNER/NAME` with which a path starts."""
    return "/".join(path.split("/")[:2])


class SharedFile(io.BufferedIOBase):
    """Data that threads read at the same time: each gets the bytes at the position that it has sought last.

    DuckDB has its threads seek and read with one file, and lets others in between.
    """

    def __init__(self, data: Data) -> None:
        self._data = data
        self._lock = threading.Lock()
        self._sought: dict[int, int] = {}
        """Positions to which threads have gone, and where they have not read yet."""

    @property
    def size(self) -> int | None:
        """The size of the data in bytes, or `None` if the sidecar does not know it."""
        return self._data.size

    @property
    def version(self) -> str | None:
        """A string that changes whenever the data is replaced, or `None` if the sidecar does not provide one."""
        return self._data.version

    def readable(self) -> bool:
        """Returns true."""
        return True

    def seekable(self) -> bool:
        """Returns whether the sidecar answers with parts of the data."""
        return self._data.seekable()

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Moves the read position and returns the new position."""
        with self._lock:
            position = self._data.seek(offset, whence)
            self._sought[threading.get_ident()] = position
            return position

    def tell(self) -> int:
        """Returns the position."""
        with self._lock:
            return self._sought.get(threading.get_ident(), self._data.tell())

    def read(self, size: int | None = -1) -> bytes:
        """Returns the next bytes, or all that are left."""
        with self._there() as data:
            return data.read(size)

    def read1(self, size: int = -1) -> bytes:
        """Returns the next bytes that come at once."""
        with self._there() as data:
            return data.read1(size)

    def readinto(self, buffer: Any) -> int:
        """Reads the next bytes."""
        with self._there() as data:
            return data.readinto(buffer)

    def readline(self, size: int | None = -1) -> bytes:
        """Returns the next line."""
        with self._there() as data:
            return data.readline(size)

    @contextmanager
    def _there(self) -> Iterator[Data]:
        """Yields the data at the position of this thread."""
        with self._lock:
            position = self._sought.pop(threading.get_ident(), None)
            if position is None:
                # The threads take turns, and go on where the last one has ended.
                self._sought.clear()
            elif position != self._data.tell():
                self._data.seek(position)
            yield self._data

    def close(self) -> None:
        """Closes the connection."""
        self._data.close()
        super().close()


class CleanRoomFileSystem(AbstractFileSystem):  # type: ignore[misc]
    """Read-only access to a clean room's datasets, as in `pandas.read_parquet("cgs://birch/claims")`.

    A directory from `cgs data provide` appears as a directory, as in `cgs://birch/claims/*.parquet`.

    To register the file system, install the SDK with its `fsspec` extra. It takes the same options as `CleanRoom`.

    Libraries often open a file several times in order to read it once. All opens within a minute therefore share one
    key release and see the same version of the file. Call `invalidate_cache` to start afresh sooner.
    """

    protocol: ClassVar[str] = "cgs"
    root_marker = ""

    def __init__(
        self, url: str | None = None, *, contract: str | None = None, wait: float = WAIT, **options: Any
    ) -> None:
        super().__init__(url, contract=contract, wait=wait, **options)
        self._room = CleanRoom(url, contract=contract, wait=wait)
        self._openings: dict[str, Opening] = {}

    def _opening(self, path: str) -> Opening:
        name = dataset_of(path)
        known = self._openings.get(name)
        if known is not None and known.has_expired():
            self._openings.pop(name, None)
        opening = self._openings.setdefault(name, Opening())
        opening.used = time.time()
        return opening

    def _open(self, path: str, mode: str = "rb", **_: Any) -> SharedFile:
        if mode != "rb":
            raise NotImplementedError("datasets are read-only. Use `submit` to export a result from the clean room")
        if path == dataset_of(path):
            return SharedFile(self._data(path))
        part = self.info(path).get("part")
        if part is None:
            raise IsADirectoryError(path)
        return SharedFile(self._data(path, str(part)))

    def _data(self, path: str, part: str | None = None) -> Data:
        try:
            return self._room._reopen(dataset_of(path), self._opening(path).id, part)
        except NotFound as why:
            raise FileNotFoundError(str(why)) from why

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        """Returns a file's name, size and version. Raises `FileNotFoundError` if the file does not exist.

        `ukey` and `checksum` are derived from this result, so they change whenever the data is replaced.
        """
        path = self._strip_protocol(path)
        opening = self._opening(path)
        name = dataset_of(path)
        if opening.about is None:
            with self._data(name) as data:
                # If the sidecar reports no version, the data may differ each time that it is opened.
                version = data.version or opening.id
            if data.raw.has_files:
                with self._data(name, "list") as listing:
                    opening.add_files(name, json.load(listing)["parts"], version)
            opening.about = {"name": name, "size": data.size, "type": "file", "version": version}
        found = opening.entries.get(path, opening.about if path == name else None)
        if found is None:
            raise FileNotFoundError(path)
        return dict(found)

    def exists(self, path: str, **_: Any) -> bool:
        """Returns whether a file exists. If the file exists but cannot be read, the read error is raised."""
        try:
            self.info(path)
        except FileNotFoundError:
            return False
        return True

    def modified(self, path: str) -> datetime:
        """Returns the time at which the file was opened, because the sidecar does not report modification times."""
        return datetime.fromtimestamp(self._opening(self._strip_protocol(path)).since, timezone.utc)

    def ls(self, path: str, detail: bool = True, **_: Any) -> list[Any]:
        """Lists a dataset's files. Raises `NotImplementedError` for an owner, whose datasets cannot be listed."""
        path = self._strip_protocol(path)
        if "/" not in path:
            raise NotImplementedError("a clean room cannot list datasets. Specify one as cgs://OWNER/NAME")
        found = self.info(path)
        entries = self._opening(path).entries
        listed = [dict(entry) for name, entry in entries.items() if name.rpartition("/")[0] == path] or [found]
        return listed if detail else [entry["name"] for entry in listed]

    def invalidate_cache(self, path: str | None = None) -> None:
        """Forces a file, or all files if no path is given, to be reopened on next use."""
        if path is None:
            self._openings.clear()
        else:
            self._openings.pop(dataset_of(self._strip_protocol(path)), None)
        super().invalidate_cache(path)
