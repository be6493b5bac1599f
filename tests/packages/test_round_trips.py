"""Counts the sequential round trips of everyday commands, which determine their speed over a real network."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import suppress
from queue import SimpleQueue
from typing import TYPE_CHECKING

from organisations import HOST, PATIENTS, TRUST, Organisation, partners

if TYPE_CHECKING:
    from pathlib import Path

#: Long enough for requests that do not depend on each other to be sent before the first response arrives.
DELAY_SECONDS = 0.1


class Relay:
    """Delays the node's responses. Data from the client is one round trip later than any response that it has received.

    Unlike the elapsed time, this count does not depend on the machine's speed. It includes the TLS handshakes.
    """

    def __init__(self, node: str) -> None:
        host, _, port = node.partition(":")
        self.node = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        self.sent = self.received = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                node = socket.create_connection(self.node)
                responses: SimpleQueue[tuple[float, int, bytes]] = SimpleQueue()
                for work, ends in (
                    (self.forward, (client, node)),
                    (self.collect, (node, responses)),
                    (self.deliver, (responses, client)),
                ):
                    threading.Thread(target=work, args=ends, daemon=True).start()

    def forward(self, client: socket.socket, node: socket.socket) -> None:
        with suppress(OSError):
            while data := client.recv(1 << 20):
                self.sent = self.received + 1
                node.sendall(data)
            node.shutdown(socket.SHUT_RDWR)

    def collect(self, node: socket.socket, responses: SimpleQueue[tuple[float, int, bytes]]) -> None:
        with node, suppress(OSError):
            while data := node.recv(1 << 20):
                responses.put((time.monotonic() + DELAY_SECONDS, self.sent, data))
        responses.put((0, 0, b""))

    def deliver(self, responses: SimpleQueue[tuple[float, int, bytes]], client: socket.socket) -> None:
        with client, suppress(OSError):
            for due, round_trip, data in iter(responses.get, (0, 0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                self.received = max(self.received, round_trip)
                client.sendall(data)

    def count(self, member: Organisation, command: str) -> int:
        time.sleep(2 * DELAY_SECONDS)
        self.sent = self.received = 0
        member.run(command)
        return self.received


def test_everyday_commands_stay_within_their_round_trips(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        relay = Relay(everybody.address)
        helio, ada = everybody[HOST], everybody["ada"]
        service = helio.json(f"cgs service create --name {HOST} --address {everybody.address} {TRUST}")
        code = ada.json("cgs join --name ada")["code"]
        everybody.send("ada.pem", HOST)
        helio.run(f"cgs member invite ada.pem --code {code} --url {relay.url}")
        everybody.send("ada-invitation.json", "ada")
        (helio.home / "text.md").write_text("Only totals leave the clean room.\n")
        helio.run("cgs contract propose study --file text.md --for jobs --owner ada --host-here --vote")
        (ada.home / "patients.csv").write_text(PATIENTS)

        from_the_call = f"--fingerprint {service['fingerprint']} --code {HOST}={service['code']}"
        join = relay.count(ada, f"cgs join ada-invitation.json {TRUST} {from_the_call}")
        ada.type("cgs review")
        provide = relay.count(ada, "cgs data provide study patients.csv --allow-trusted-host")
        status = relay.count(ada, "cgs status")
        relay.listener.close()
        print(f"round trips: status {status}, data provide {provide}, join {join}")
        assert 0 < status <= 8
        assert provide <= 15
        assert join <= 25
