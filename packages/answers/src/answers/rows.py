"""The text in which rows come, checked before a database sees it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import BinaryIO

CHUNK = 4 << 20
"""Bytes that are read at once by default. A longer line can be refused."""
MOST_FIELDS = 4096
"""Columns that a file can have, including those that the description does not list."""
CONTROLS = bytes((*range(32), 127))
OTHERS = bytes(sorted(set(range(256)) - set(CONTROLS)))
TIME_SUFFIX = ".time"
"""Follows the name of a date column in the name of the column with its times of day."""
HOUR_STEP = 10**11
"""A time of day is written as the hour times this number, plus the microseconds since that hour began.

When clocks go back, the hour continues beyond 60 minutes. The numbers therefore stay in chronological order, and the
rest of that day remains comparable with times that have no time zone.
"""
LATE_MARK = ">"
"""Replaces a date after the range in an open-ended column. Any other dropped date is written as `?`."""


class RowsError(Exception):
    """Rows that are not in the form that rooms read. The text names the line and never quotes it."""


class Rows:
    """Rows as `cgs data provide` writes them: tabs between fields, and names in the first line."""

    def __init__(self, source: BinaryIO, block_bytes: int = CHUNK) -> None:
        """Reads the first line."""
        self._blocks = whole_lines(source, block_bytes)
        first = next(self._blocks, None)
        if first is None:
            raise RowsError("The data is empty. Expected a header line with the column names.")
        header, _, self._rest = first.partition(b"\n")
        self.names = decoded(header, 1).split("\t")
        self.count = 0
        """The number of rows that `blocks` has yielded."""
        if len(self.names) > MOST_FIELDS:
            raise RowsError(f"The data has more than {MOST_FIELDS} columns. Encrypt the data again.")

    def place(self, name: str) -> int:
        """Returns the place of a column in each line, from 1."""
        if self.names.count(name) != 1:
            problem = "no column" if name not in self.names else "more than one column"
            way_out = "Encrypt the data again with this description."
            raise RowsError(
                f"The data has {problem} named {name}, but the table description requires exactly one. {way_out}"
            )
        return self.names.index(name) + 1

    def blocks(self) -> Iterator[bytes]:
        """Yields the checked lines after the header, in blocks of whole lines."""
        shape = b"\t" * (len(self.names) - 1) + b"\n"
        for block in filter(None, chain([self._rest], self._blocks)):
            number = self.count + 2
            controls = block.translate(None, OTHERS)
            lines = controls.count(b"\n")
            # Beside tabs and line ends, the text has no control characters.
            if len(controls) != len(shape) * lines or controls != shape * lines:
                raise misshapen(block, number, len(self.names))
            if not block.isascii():
                decoded(block, number)
            self.count += lines
            yield block


def whole_lines(source: BinaryIO, block_bytes: int) -> Iterator[bytes]:
    """Yields all of a text in blocks that end with a line."""
    rest = b""
    while block := filled(source, block_bytes):
        text = rest + block
        end = text.rfind(b"\n") + 1
        if end:
            yield text[:end]
        rest = text[end:]
        if len(rest) > CHUNK:
            raise RowsError(f"The data contains a line longer than {CHUNK >> 20} MiB.")
    if rest:
        raise RowsError("The data ends in the middle of a line. Encrypt the data again.")


def filled(source: BinaryIO, block_bytes: int) -> bytes:
    """Reads a whole block, also from a source that gives little at once."""
    found: list[bytes] = []
    missing = block_bytes
    while missing and (piece := source.read(missing)):
        found.append(piece)
        missing -= len(piece)
    return b"".join(found)


def decoded(block: bytes, number: int) -> str:
    """Returns the text of lines, of which the first one has this number."""
    try:
        return block.decode()
    except UnicodeDecodeError as why:
        line = number + block.count(b"\n", 0, why.start)
        raise RowsError(f"Line {line} of the data is not valid UTF-8. Encrypt the data again.") from None


def misshapen(block: bytes, number: int, fields: int) -> RowsError:
    """Returns the error for the first line that has not these fields."""
    for line, text in enumerate(block.split(b"\n"), number):
        signs = text.translate(None, OTHERS)
        if signs.strip(b"\t"):
            return RowsError(f"Line {line} of the data contains a control character. Encrypt the data again.")
        if len(signs) != fields - 1:
            count = f"{len(signs)} tabs, but the header has {fields - 1}"
            return RowsError(f"Line {line} of the data has {count}. Encrypt the data again.")
    raise AssertionError("each line has its fields")
