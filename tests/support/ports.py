"""Ports for servers that a test starts. `tests/support/src/ports.rs` explains the rules, which both files follow."""

from __future__ import annotations

import random
import socket

PORTS = range(61_000, 65_534, 2)
RESERVATIONS: list[socket.socket] = []


def free_port() -> int:
    """Reserves a TCP port and the next port, which a node uses for metrics, until this process exits."""
    for port in random.sample(PORTS, len(PORTS)):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            for probed in (port, port + 1):
                socket.create_server(("127.0.0.1", probed)).close()
        except OSError:
            reservation.close()
            continue
        RESERVATIONS.append(reservation)
        return port
    raise AssertionError(f"every port in {PORTS} is in use")
