"""Tells the parties which file of a table the clean room uses, so that an owner can see that a new file has arrived."""

from __future__ import annotations

from contextlib import suppress

from cgs import CgsError, CleanRoom

OPENED_EVENT = "answers-table"


class OpenedFiles:
    """Reports each file once. A file's ID is random, and reveals nothing about its rows."""

    def __init__(self, room: CleanRoom) -> None:
        self._room = room
        self._reported: dict[str, str] = {}

    def report(self, table: str, file: str | None) -> None:
        """Reports that a table's file was opened. A failed report is repeated with the next question."""
        if not file or self._reported.get(table) == file:
            return
        with suppress(CgsError):
            message = f"The clean room has opened a file of the table {table}."
            self._room.event({"table": table, "file": file, "message": message}, id=OPENED_EVENT)
            self._reported[table] = file
