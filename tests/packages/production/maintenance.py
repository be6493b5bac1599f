"""Restarts and replaces nodes under writes, and delivers files through the service's name."""

from __future__ import annotations

import http.client
import itertools
import json
import socket
import ssl
import threading
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING

from deployment import Deployment, blocks
from machines import NAME

from organisations import HOST
from servers import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


class Writer:
    """Ada's own HTTP client, which knows only the service's name and verifies it in each node's certificate."""

    def __init__(self, deployment: Deployment) -> None:
        self._keys = deployment["ada"].home / ".config/cgs/.keys"
        self.trust(deployment["helio@second"].home / "service_cert.pem")
        self._numbers = itertools.count()
        self.acknowledged: list[int] = []

    def trust(self, certificate: Path) -> None:
        self._context = ssl.create_default_context(cafile=certificate)
        self._context.load_cert_chain(self._keys / "ada_cert.pem", self._keys / "ada_privk.pem")

    def connect(self, address: str = NAME) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(NAME, 8080)
        plain = socket.create_connection((address, 8080), timeout=10)
        connection.sock = self._context.wrap_socket(plain, server_hostname=NAME)
        return connection

    def write(self, address: str = NAME) -> None:
        number = next(self._numbers)
        with suppress(OSError, http.client.HTTPException), closing(self.connect(address)) as connection:
            body = json.dumps({"data": f"text {number}"})
            connection.request("PUT", f"/app/contracts/draft-{number}", body, {"content-type": "application/json"})
            if connection.getresponse().status == 200:
                self.acknowledged.append(number)

    @contextmanager
    def writing(self, address: str = NAME, pause: float = 0.1) -> Iterator[None]:
        stopped = threading.Event()

        def repeat() -> None:
            while not stopped.wait(pause):
                self.write(address)

        thread = threading.Thread(target=repeat)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()

    def expect_progress(self) -> None:
        before = len(self.acknowledged)
        wait_until("further writes", lambda: len(self.acknowledged) >= before + 5)

    def check(self, address: str) -> None:
        """Reads every acknowledged write from one node."""
        with closing(self.connect(address)) as connection:
            for number in self.acknowledged:
                connection.request("POST", f"/app/contracts/draft-{number}")
                draft = json.load(connection.getresponse())
                assert draft.get("data") == f"text {number}", f"{address} has lost write {number}: {draft}"
        print(f"{address} has all {len(self.acknowledged)} acknowledged writes")


def restart_in_turn(deployment: Deployment, writer: Writer) -> None:
    with writer.writing():
        for machine in deployment.nodes:
            assert machine.node.stop() == 0
            writer.expect_progress()
            machine.start_node()
            # The next node must not stop before this one has rejoined.
            wait_until("the node has rejoined", lambda: is_ready(machine.address))  # noqa: B023
            writer.expect_progress()
    assert not deployment.prometheus.query("cgs_resumes_total > 1"), "the service itself has restarted"
    for machine in deployment.nodes:
        writer.check(machine.address)


def is_ready(address: str) -> bool:
    with suppress(OSError), closing(http.client.HTTPConnection(address, 8081, timeout=5)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    return False


def replace_first_node(deployment: Deployment, writer: Writer) -> None:
    """Kills the node with the file store, whose address is the only one that Birch and Helio have configured."""
    prometheus, new = deployment.prometheus, deployment["helio@fourth"].machine
    _, (_, start), (_, replace) = blocks("high-availability.md", "Replace a node")
    with writer.writing():
        deployment.nodes[0].node.crash()
        prometheus.expect("CgsNodeDown", "CgsNodeSilent")
        deployment.type("helio@second", f"scp service_cert.pem {new.address}:")
        deployment.type("helio@fourth", start)
        prometheus.scrape(*(machine.address for machine in (*deployment.nodes, new)))
        prometheus.expect("CgsNodeNotServing")
        listed = deployment.await_votes(replace)
        assert listed.count("Trusted") == 3 and "10.0.0.5" not in listed, listed
        deployment.nodes[0] = new
        deployment.use_balancer()
        writer.expect_progress()
    prometheus.scrape(*(machine.address for machine in deployment.nodes))
    for machine in deployment.nodes:
        writer.check(machine.address)


def deliver_and_run(deployment: Deployment, lungs: int) -> None:
    """Ada provides a table with this many of Birch's patients in one ward, and the clean room must count them."""
    ada = deployment["ada"]
    store = deployment.nodes[0].path("/var/lib/cgs/file-store/files")
    before = set(store.rglob("*"))
    (ada.home / "patients.csv").write_text("patient,ward\n" + "".join(f"p{2000 + n},lungs\n" for n in range(lungs)))
    deployment.type("ada", "cgs data provide study patients.csv --deliver")
    assert set(store.rglob("*")) - before, "the file has not reached the store"
    deployment.type("birch", "cgs job run study spend --wait")
    for owner in ("ada", "birch"):
        deployment.type(owner, "cgs review")
    assert f"lungs,{lungs}," in deployment.type(HOST, "cgs result open study spend")
