"""Sends a request body in a thread. `http.client` reads no response until it has sent the whole body."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from typing import BinaryIO

PIECE = 256 << 10


class BackgroundUpload:
    """A file that is sent over one connection at a time."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._sending: tuple[socket.socket, threading.Thread] | None = None

    def start(self, connection: socket.socket) -> None:
        """Stops any previous attempt, and sends the file from its start."""
        self.close()
        # `http.client` closes its socket as soon as a response arrives.
        outgoing = connection.dup()
        thread = threading.Thread(target=self._send, args=[outgoing], daemon=True)
        thread.start()
        self._sending = (outgoing, thread)

    def close(self) -> None:
        """Stops sending, and waits until the file is no longer in use."""
        if self._sending is not None:
            outgoing, thread = self._sending
            self._sending = None
            end_request(outgoing)
            thread.join()
            outgoing.close()

    def _send(self, outgoing: socket.socket) -> None:
        try:
            self._file.seek(0)
            while piece := self._file.read(PIECE):
                outgoing.sendall(piece)
        except OSError:
            # The caller then reads the server's refusal, or an incomplete response.
            end_request(outgoing)


def end_request(outgoing: socket.socket) -> None:
    """Tells the server that no more bytes will come, unless it has already disconnected."""
    with suppress(OSError):
        outgoing.shutdown(socket.SHUT_WR)
