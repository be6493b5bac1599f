"""The port for a readiness probe. A probe that ran a command would need a way into the confidential VM."""

import socket
import threading
import time
from contextlib import suppress

#: Seconds between connections, which keeps a flood of them from slowing the runner.
_PAUSE = 0.05


class ReadyPort:
    """Refuses connections until it is opened, and then closes each one without reading or sending anything."""

    def __init__(self, port: int) -> None:
        has_ipv6 = socket.has_dualstack_ipv6()
        self._socket = socket.socket(socket.AF_INET6 if has_ipv6 else socket.AF_INET)
        if has_ipv6:
            self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._socket.bind(("", port))

    def open(self) -> None:
        """Accepts connections until the process ends."""
        self._socket.listen()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            with suppress(OSError):
                self._socket.accept()[0].close()
            time.sleep(_PAUSE)
