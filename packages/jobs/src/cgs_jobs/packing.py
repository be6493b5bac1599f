"""Presents several output files as one tar file, which is generated whenever it is read and never stored."""

import io
import tarfile
from collections.abc import Callable, Generator, Mapping
from typing import Any, BinaryIO

from .model import KIB

_END_MARKER = bytes(2 * tarfile.BLOCKSIZE)
_CHUNK_BYTES = 64 * KIB


class Pack:
    """A tar file of regular files, given their sizes by their paths. Its headers give no owner or time."""

    def __init__(self, sizes: Mapping[str, int]) -> None:
        self._files = sorted(sizes.items())
        self.size = sum(len(_header(name, size)) + size + _padding(size) for name, size in self._files)
        self.size += len(_END_MARKER)

    def open(self, open_file: Callable[[str], BinaryIO]) -> BinaryIO:
        return io.BufferedReader(_ChunkReader(self._chunks(open_file)))

    def _chunks(self, open_file: Callable[[str], BinaryIO]) -> Generator[bytes, None, None]:
        for name, size in self._files:
            yield _header(name, size)
            with open_file(name) as content:
                while chunk := content.read(_CHUNK_BYTES):
                    yield chunk
            if padding := _padding(size):
                yield bytes(padding)
        yield _END_MARKER


class _ChunkReader(io.RawIOBase):
    """Reads from chunks, none of which is empty."""

    def __init__(self, chunks: Generator[bytes, None, None]) -> None:
        self._chunks = chunks
        self._rest = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        chunk = self._rest or next(self._chunks, b"")
        count = min(len(buffer), len(chunk))
        buffer[:count], self._rest = chunk[:count], chunk[count:]
        return count

    def close(self) -> None:
        self._chunks.close()
        super().close()


def _header(name: str, size: int) -> bytes:
    header = tarfile.TarInfo(name)
    header.size = size
    return header.tobuf(tarfile.PAX_FORMAT, "utf-8", "strict")


def _padding(size: int) -> int:
    return -size % tarfile.BLOCKSIZE
