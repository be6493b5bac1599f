"""Counts the sequential round trips of everyday commands, which determine their speed over a real network."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import suppress
from pathlib import Path

from organisations import HOST, PATIENTS, TRUST, Organisation, partners

#: How long the client and the node must both have been silent before the relay delivers the responses.
DELAY_SECONDS = 0.1
POLL_SECONDS = 0.01
#: The sizes of the TLS records that get no response: HTTP/2's SETTINGS acknowledgement and GOAWAY, and close_notify.
UNANSWERED_BYTES = {31, 39, 24}


def expects_response(data: bytes) -> bool:
    """Returns whether the client's TLS records include a handshake or a request."""
    while data and (size := 5 + int.from_bytes(data[3:5], "big")) in UNANSWERED_BYTES:
        data = data[size:]
    return bool(data)


def is_working(process: int) -> bool:
    """Returns whether a thread of the process is running, or is waiting for a processor or the disk."""
    states = []
    for stat in Path(f"/proc/{process}/task").glob("*/stat"):
        with suppress(OSError):
            states.append(stat.read_text().rpartition(") ")[2][:1])
    return "R" in states or "D" in states


class Relay:
    """Delays the node's responses. Data from the client is one round trip later than any response that it has received.

    Responses are held until the client has nothing left to do, so that a busy machine cannot make a request look like
    the consequence of an unrelated response. The count includes the TLS handshakes.
    """

    def __init__(self, node: str) -> None:
        host, _, port = node.partition(":")
        self.node = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        self.sent = self.received = 0
        self.member: Organisation | None = None
        self.active_at = time.monotonic()
        self.waiting: list[tuple[socket.socket, bytes]] = []
        self.lock = threading.Lock()
        for work in (self.accept, self.deliver):
            threading.Thread(target=work, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                node = socket.create_connection(self.node)
                for work in (self.forward, self.collect):
                    threading.Thread(target=work, args=(client, node), daemon=True).start()

    def forward(self, client: socket.socket, node: socket.socket) -> None:
        with suppress(OSError):
            while data := client.recv(1 << 20):
                with self.lock:
                    if expects_response(data):
                        self.sent = self.received + 1
                    self.active_at = time.monotonic()
                node.sendall(data)
            node.shutdown(socket.SHUT_RDWR)

    def collect(self, client: socket.socket, node: socket.socket) -> None:
        with node, suppress(OSError):
            while data := node.recv(1 << 20):
                self.hold(client, data)
        self.hold(client, b"")

    def hold(self, client: socket.socket, data: bytes) -> None:
        with self.lock:
            self.waiting.append((client, data))
            self.active_at = time.monotonic()

    def deliver(self) -> None:
        while self.listener.fileno() >= 0:
            time.sleep(POLL_SECONDS)
            member = self.member
            with self.lock, suppress(OSError):
                if member is not None and is_working(member.started[-1].pid):
                    self.active_at = max(self.active_at, time.monotonic() - DELAY_SECONDS + 3 * POLL_SECONDS)
                while self.waiting and time.monotonic() >= self.active_at + DELAY_SECONDS:
                    client, data = self.waiting.pop(0)
                    if data:
                        self.received = self.sent
                        client.sendall(data)
                    else:
                        client.close()

    def count(self, member: Organisation, command: str) -> int:
        time.sleep(2 * DELAY_SECONDS)
        self.sent = self.received = 0
        self.member = member
        member.run(command)
        return self.received


def release_results(helio: Organisation, ada: Organisation, hundreds: int) -> None:
    """Has helio read and approve results that ada also receives. At most 100 can be pending."""
    terms = f"--party {HOST} --party ada --reviewer {HOST} --recipient {HOST} --recipient ada"
    helio.run(f"cgs contract create notes --file text.md {terms}")
    helio.run("cgs contract propose notes --host-here --vote")
    ada.type("cgs review notes")
    submit = "for n in $(seq 100); do cgs result submit text.md --inline --name note-$n || exit; done"
    for _ in range(hundreds):
        helio.run(f"cgs room run notes -- sh -c '{submit}'")
        for result in helio.json("cgs result list notes"):
            if result["state"] == "Pending":
                helio.approve(f"notes {result['id']}")


def count_results(member: Organisation) -> int:
    return sum(item["kind"] == "result" for item in member.json("cgs status")["inbox"])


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

        # A refresh also checks the previous grant, and the approved jobs or the signed description.
        helio.run("cgs contract propose stats --file text.md --for queries --owner ada --host-here --vote")
        ada.type("cgs review")
        ada.run("cgs data provide stats patients.csv --allow-trusted-host --person patient --publish-values")
        (ada.home / "count.sql").write_text("SELECT count(*) FROM patients\n")
        ada.run("cgs job propose study count.sql --runs 3 --later-versions ada/patients --vote")
        refreshes = [relay.count(ada, f"cgs data provide {contract} patients.csv") for contract in ("study", "stats")]
        for contract in ("study", "stats"):
            ada.run(f"cgs data provide {contract} patients.csv --deliver")
            refreshes.append(relay.count(ada, f"cgs data provide {contract} patients.csv"))
        release_results(helio, ada, 3)
        busy_status = relay.count(ada, "cgs status")
        assert "and at least " in ada.run("cgs status")
        assert (count_results(ada), count_results(helio)) == (300, 0)
        relay.listener.close()
        print(f"round trips with 300 unopened results: status {busy_status}")
        assert 0 < busy_status <= 8
        print(f"round trips: status {status}, data provide {provide}, refreshes {refreshes}, join {join}")
        assert 0 < status <= 8
        assert provide <= 15
        assert max(refreshes) <= 15
        assert join <= 25
