"""Reads exact ranges of one version of a dataset, from any number of threads and with one key release."""

from __future__ import annotations

import json
import secrets
from typing import TYPE_CHECKING

from .data import GRANTED, RANGE, VERSION_HEADER, Data, Interruption, Pieces, address, opened, require_version
from .errors import DataIncomplete, Refused
from .transport import PIECE, Body

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .transport import Endpoint

RANGES_UNSUPPORTED = "DataRangesUnsupported"


class RangeReader:
    """An open dataset. Unlike `Data`, it never reads ahead."""

    def __init__(self, sidecar: Endpoint, name: str, version: str) -> None:
        self._sidecar = sidecar
        if version == GRANTED:
            # A sidecar that has forgotten the opening would otherwise open whichever version is granted by then.
            first = address(name, None, secrets.token_hex(16), version)
            version = str(self._open(first, version)[0].granted_version)
            sidecar.tell("DELETE", first)
        self._opening = (name, None, secrets.token_hex(16), version)
        data, size = self._open(address(*self._opening), version)
        self.version = version
        self.date = data.date
        self.files = [("", size)]
        """The path and size of each file. The path is empty if the dataset is a single file."""
        self._has_parts = data.has_files
        if self._has_parts:
            with opened(sidecar, address(*self._opening, "list"), is_shared=True) as listing:
                self.files = [(part["path"], part["size"]) for part in json.load(listing)["parts"]]

    def read(self, number: int, offset: int, count: int) -> Iterator[bytes]:
        """Yields a range within one of the `files`, in pieces. An interrupted transfer resumes."""
        target = address(*self._opening, str(number) if self._has_parts else None)
        end = offset + count
        stuck = None
        while offset < end:
            with self._fetch(target, offset, end) as body:
                try:
                    while piece := body.read(min(PIECE, end - offset)):
                        offset += len(piece)
                        yield piece
                except DataIncomplete:
                    if stuck is None or stuck.position != offset:
                        stuck = Interruption(offset)
                    if not stuck.pause(self._sidecar.wait):
                        raise

    def keep_open(self) -> None:
        """Restarts the ten minutes after which the sidecar discards an unused key."""
        self._fetch(address(*self._opening), 0, 1).close()

    def close(self) -> None:
        """Tells the sidecar to discard the key."""
        self._sidecar.tell("DELETE", address(*self._opening))

    def _open(self, target: str, version: str) -> tuple[Pieces, int]:
        """Has the key released, and returns the dataset's properties and size."""
        try:
            # Without a range, the sidecar of every runner would start to download the whole dataset.
            response = self._sidecar.fetch(target, {"range": "bytes=0-0"})
        except Refused as why:
            if why.code != "RangeInvalid":
                raise
            # The dataset is an empty file.
            response = self._sidecar.fetch(target)
        with Data(Pieces(self._sidecar, target, response, is_shared=True)) as data:
            require_version(data, version)
            if not data.seekable():
                raise Refused(RANGES_UNSUPPORTED, "The dataset's storage does not support range requests")
        return data.raw, int(response.getheader("content-range", "").rpartition("/")[2] or data.size or 0)

    def _fetch(self, target: str, start: int, end: int) -> Body:
        response = self._sidecar.fetch(target, {"range": f"bytes={start}-{end - 1}"})
        body = Body(response)
        found = RANGE.fullmatch(response.getheader("content-range") or "")
        is_exact = found is not None and (int(found[1]), body.left) == (start, end - start)
        # A part has a version of its own, which the sidecar takes from the verified index.
        if is_exact and response.getheader(VERSION_HEADER) is not None:
            return body
        body.close()
        raise DataIncomplete("The sidecar did not return the verified range")
