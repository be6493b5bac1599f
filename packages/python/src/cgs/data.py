"""A seekable file that decrypts a dataset as it is read."""

from __future__ import annotations

import io
import os
import re
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from .errors import DataIncomplete, Refused, Unavailable
from .transport import FIRST_PAUSE, LONGEST_PAUSE, PIECE, Body, cancelled, path

if TYPE_CHECKING:
    import http.client

    from .transport import Endpoint

RANGE = re.compile(r"bytes (\d+)-\d+/(\d+)")
VERSION_HEADER = "x-cgs-data-version"
PARTS_HEADER = "x-cgs-data-parts"
DATE_HEADER = "x-cgs-data-date"
DESCRIPTION_HEADER = "x-cgs-data-description"
GRANTED = "granted"


class Data(io.BufferedReader):
    """A member's dataset, exposed as a buffered binary file.

    Seeking requires storage that supports range requests, which you can check with `seekable`. Like any Python
    file, the object can be shared between threads.
    """

    raw: Pieces

    @property
    def size(self) -> int | None:
        """The size of the data in bytes, or `None` if the sidecar does not know it."""
        return self.raw.size

    @property
    def version(self) -> str | None:
        """A string that changes whenever the data is replaced, or `None` if the sidecar does not provide one."""
        return self.raw.tag.strip('"') if self.raw.tag else None

    @property
    def granted_version(self) -> str | None:
        """The root digest of the granted file against which the sidecar verifies the data, in hex.

        It is `None` unless the dataset was opened with `version`, or its grant allows only one file.
        """
        return self.raw.granted_version

    @property
    def date(self) -> str | None:
        """When the owner encrypted the file, such as `2027-06-30T09:15:00Z`, or `None` unless cgs encrypted it."""
        return self.raw.date

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Moves the read position and returns the new position."""
        if not self.seekable():
            raise io.UnsupportedOperation(
                "the sidecar does not support seeking in this dataset. Use io.BytesIO(room.read(...))"
            )
        return super().seek(offset, whence)


def address(name: str, file: str | None, opening: str, version: str | None = None, part: str | None = None) -> str:
    """Returns the path of data: requests with the same opening read the same file, with one release of its key."""
    return path("data", *name.split("/", 1), file=file, open=opening, version=version, part=part)


def opened(sidecar: Endpoint, target: str, *, is_shared: bool = False) -> Data:
    """Opens data. If several files share the opening that the target names, none of them ends it."""
    return Data(Pieces(sidecar, target, sidecar.fetch(target), is_shared), PIECE)


def require_version(data: Data, version: str) -> None:
    """Closes the data and fails unless the sidecar confirms the version. Older sidecars ignore the request."""
    if data.granted_version is None or version.lower() not in {GRANTED, data.granted_version}:
        data.close()
        message = "The sidecar did not confirm the requested version of the data. Upgrade the sidecar"
        raise Refused("DataVersionUnsupported", message)


class Pieces(io.RawIOBase):
    """Reads data by requests that name the same opening, so that the sidecar releases their key once.

    From its start on, a file comes in one answer. Elsewhere the first request asks for what is read, and the next one
    for the rest, since the program reads on. A transfer that is interrupted continues at its byte.
    """

    def __init__(self, sidecar: Endpoint, target: str, first: http.client.HTTPResponse, is_shared: bool) -> None:
        super().__init__()
        self._sidecar = sidecar
        self._target = target
        self._is_shared = is_shared
        self._process = os.getpid()
        self._body: Body | None = Body(first)
        self._position = 0
        self._next = 0
        """The position at which the body continues."""
        self.size = self._body.left
        has_parts = first.getheader("accept-ranges") == "bytes"
        self.length = self.size if has_parts else None
        """Length of the data, if the sidecar answers with parts of them."""
        self.tag = first.getheader("etag")
        self.granted_version = first.getheader(VERSION_HEADER)
        self.date = first.getheader(DATE_HEADER)
        self.description = first.getheader(DESCRIPTION_HEADER)
        files = first.getheader(PARTS_HEADER)
        self.file_count = int(files) if files and files.isdecimal() else None
        self.has_files = files is not None
        """Whether the data is the archive of a dataset whose files can also be read one by one."""
        self._stuck = Interruption(0)

    def readable(self) -> bool:
        """Returns true."""
        return True

    def seekable(self) -> bool:
        """Returns whether the sidecar answers with parts of the data."""
        return self.length is not None

    def tell(self) -> int:
        """Returns the position."""
        return self._position

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Moves the read position and returns the new position."""
        position = offset + {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self.length or 0}[whence]
        if position < 0:
            raise ValueError(f"cannot seek to the negative position {position}")
        self._position = position
        return position

    def readinto(self, buffer: Any) -> int:
        """Reads the next bytes, none at the end."""
        while self.length is None or self._position < self.length:
            body = self._body_for(len(buffer))
            try:
                count = body.readinto(buffer)
            except DataIncomplete as why:
                self._interrupted(why)
                continue
            self._advance(count)
            return count
        return 0

    def readall(self) -> bytes:
        """Reads all that is left, at once if its length is known."""
        if self.length is None:
            content = self._body_for(0).readall()
            self._advance(len(content))
            return content
        found = []
        while self._position < self.length:
            body = self._body_for(self.length)
            try:
                found.append(body.rest())
            except DataIncomplete as why:
                self._interrupted(why)
                continue
            self._advance(len(found[-1]))
            if body.left:
                self._interrupted(body.early_end())
        # A single piece is not copied.
        return b"".join(found)

    def _advance(self, count: int) -> None:
        self._position += count
        self._next = self._position

    def _body_for(self, count: int) -> Body:
        """Returns a body that continues at the position, with this many bytes unless the data end before."""
        is_next = self._next == self._position
        if self._body is not None:
            if self.length is None or (is_next and self._body.left):
                return self._body
            self._body.close()
            self._body = None
        # What is read elsewhere is mostly a part, whose end does not fill the buffer.
        end = "" if is_next else min(self._position + count + PIECE, self.length or 0) - 1
        self._body = self._continued(f"bytes={self._position}-{end}")
        self._next = self._position
        return self._body

    def _continued(self, part: str) -> Body:
        try:
            response = self._sidecar.fetch(self._target, {"range": part})
        except Unavailable as why:
            raise DataIncomplete(f"Could not resume the transfer: {why.message}") from None
        if self._has_part(response):
            return Body(response)
        response.close()
        raise DataIncomplete("The dataset or the sidecar was replaced during the transfer")

    def _has_part(self, response: http.client.HTTPResponse) -> bool:
        """Returns whether an answer has the bytes at the position, of the same data."""
        found = RANGE.fullmatch(response.getheader("content-range") or "")
        is_same = response.getheader("etag") == self.tag and response.getheader(VERSION_HEADER) == self.granted_version
        return is_same and found is not None and (int(found[1]), int(found[2])) == (self._position, self.length)

    def _interrupted(self, why: DataIncomplete) -> None:
        """Lets the data be read on after a pause. Fails if the sidecar cannot do that, or if nothing comes any more."""
        if self.length is None:
            raise why
        if self._body is not None:
            self._body.close()
            self._body = None
        if self._stuck.position != self._position:
            self._stuck = Interruption(self._position)
        if not self._stuck.pause(self._sidecar.wait):
            raise why

    def close(self) -> None:
        """Closes the connection and tells the sidecar to discard the key."""
        if self.closed:
            return
        super().close()
        if self._body is not None:
            self._body.close()
        # A child process has a copy of the files of its parent, which reads on.
        if self.length is not None and not self._is_shared and self._process == os.getpid():
            # Nobody waits for the answer, least of all at the end of the program.
            with suppress(Exception):
                self._sidecar.tell("DELETE", self._target)


class Interruption:
    """A byte at which transfers end."""

    def __init__(self, position: int) -> None:
        self.position = position
        self._since = time.monotonic()
        self._pause = FIRST_PAUSE

    def pause(self, most: float) -> bool:
        """Waits, each time longer; false if this would take more than `most` seconds, or nobody waits any more."""
        if time.monotonic() - self._since + self._pause > most:
            return False
        stop = cancelled.get() or threading.Event()
        is_stopped = stop.wait(self._pause)
        self._pause = min(2 * self._pause, LONGEST_PAUSE)
        return not is_stopped
