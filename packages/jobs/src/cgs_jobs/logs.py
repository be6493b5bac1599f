"""Captures a stream of any length in constant memory."""

from .model import KIB

#: Maximum size of each log in the archive.
MAX_LOG_BYTES = 1024 * KIB

_GAP = b"\n[... cut by the runner ...]\n"


class Log:
    """The start and the end of a script's standard output or standard error. A traceback is usually at the end."""

    def __init__(self) -> None:
        #: The number of bytes that the script wrote.
        self.size = 0
        self._kept = bytearray()

    def append(self, data: bytes) -> None:
        self.size += len(data)
        self._kept += data
        if len(self._kept) > 2 * MAX_LOG_BYTES:
            del self._kept[MAX_LOG_BYTES // 2 : -MAX_LOG_BYTES // 2]

    def cut(self, limit: int) -> bytes:
        """Returns the log, without its middle if it is longer than `limit` or `MAX_LOG_BYTES`."""
        limit = min(limit, MAX_LOG_BYTES)
        if self.size <= limit:
            return bytes(self._kept)
        half = (limit - len(_GAP)) // 2
        return bytes(self._kept[:half] + _GAP + self._kept[-half:])
