"""A service on several machines, its consortium, and its clean rooms."""

from __future__ import annotations

import base64
import json
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from approvals import approval
from client import Client, Event, History, Identity
from clocks import Clock
from network import Network
from node import CLIENT_PORT, POLL, START_LIMIT, Node
from servers import REPOSITORY, binary, wait_until

EVIDENCE = REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
MEMBERS = ("ada", "birch", "cedar")
CONTRACT = "trial"
BUDGET = "privacy"
API_VERSION = "api-version=2024-07-01"
# For the last step of a change of the voters: until then the service needs a majority of the earlier ones, too.
CHANGE_PAUSE = 0.5
COMMAND_LIMIT = 60.0
# Pause of a service manager before it starts a failed node again
RESTART_PAUSE = 0.5


@dataclass
class Finished:
    """A command that has ended."""

    line: str
    status: int
    output: str
    errors: str = ""

    def succeeded(self) -> str:
        """Returns the output of a command that has to succeed."""
        assert self.status == 0, f"{self.line} ended with {self.status}\n{self.output}{self.errors}"
        return self.output


class Service:
    """The nodes of a service, and what its members do on the command line."""

    def __init__(
        self, network: Network, directory: Path, members: tuple[str, ...] = MEMBERS, disk_size: int = 0
    ) -> None:
        """With a size in bytes, each node has a disk of its own, which can be filled."""
        self.network = network
        self.directory = directory
        self.disk_size = disk_size
        self.members = members
        # What programs of the contract can charge, in thousandths; 0 for a contract without a budget
        self.budget = 0
        self.history = History()
        self.nodes: list[Node] = []
        self.secret = ""
        # Whether machines have clocks of their own
        self.has_clocks = False
        # Another program than the one under test, for new nodes and members, and a change of each node's settings
        self.program: Path | None = None
        self.settings: Callable[[dict[str, Any]], None] = lambda _: None
        evidence = json.loads(EVIDENCE.read_text())
        report = evidence["report"]["snpCACI"]
        # The request of a clean room; its evidence is genuine, and published with its key.
        self.room = {
            "attestation": {
                "evidence": report["attestation"],
                "endorsements": report["platformCertificates"],
                "uvm_endorsements": report["uvmEndorsements"],
            },
            "encrypt": {"publicKey": base64.b64encode(evidence["publicKey"].encode()).decode()},
        }
        self.host_data = base64.b64decode(report["attestation"])[0xC0:0xE0].hex()
        key = load_pem_private_key(evidence["privateKey"].encode(), None)
        assert isinstance(key, rsa.RSAPrivateKey)
        self.room_key = key

    @property
    def certificate(self) -> Path:
        """The certificate of the service, as the founders have passed it on."""
        return self.directory / "service_cert.pem"

    @property
    def running(self) -> list[Node]:
        """The nodes that have not ended."""
        return [node for node in self.nodes if node.is_running and not node.is_retired]

    def identity(self, member: str) -> Identity:
        """Returns the files of a member."""
        keys = self.directory / "keys"
        return Identity(keys / f"{member}_cert.pem", keys / f"{member}_privk.pem")

    def client(self, name: str, member: str | None = None) -> Client:
        """Returns a client for one thread."""
        return Client(name, self.history, self.certificate, self.identity(member) if member else None)

    def run(self, *words: str | Path, member: str = "", stdin: str = "", limit: float = COMMAND_LIMIT) -> Finished:
        """Runs a command as a member, or without a profile."""
        line: list[str | Path] = [self.program or binary(), *words]
        if member:
            line += ["--profile-dir", self.directory / "profiles", "--profile", member]
        try:
            done = subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=limit, check=False)
        except subprocess.TimeoutExpired as why:
            return Finished(" ".join(map(str, words)), -1, f"no end after {limit} s", f"{why.output!r} {why.stderr!r}")
        return Finished(" ".join(map(str, words)), done.returncode, done.stdout, done.stderr)

    def cgs(self, member: str, *words: str | Path, stdin: str = "") -> str:
        """Runs a command that has to succeed, as a member."""
        return self.run(*words, member=member, stdin=stdin).succeeded()

    def prepare(self, machine: int) -> Node:
        """Returns a node that has nothing but a machine."""
        node = Node(self.network, machine, self.directory / f"node-{len(self.nodes)}", self.disk_size)
        if self.has_clocks:
            node.clock = Clock(node.directory.with_suffix(".clock"))
        return node

    def create(self) -> None:
        """Starts the first node, has the members open the service, and accept a contract with a clean room."""
        node = self.prepare(0)
        # The faults restart the service at any time, and the workload must continue without the members.
        options = ["--azure-containers", "--accept", "virtual-platform"]
        self.run("node", "init", node.directory, "--address", node.address, *options).succeeded()
        keys = self.directory / "keys"
        for member in self.members:
            self.run("member", "keygen", member, "--dir", keys, "--encryption-key").succeeded()
            (keys / f"{member}_data.json").write_text(json.dumps({"identifier": member}))

        def founders(settings: dict[str, Any]) -> None:
            settings["command"]["start"]["members"] = [
                {
                    "certificate_file": str(keys / f"{member}_cert.pem"),
                    "encryption_public_key_file": str(keys / f"{member}_enc_pubk.pem"),
                    "data_json_file": str(keys / f"{member}_data.json"),
                }
                for member in self.members
            ]
            self.settings(settings)

        node.program = self.program
        node.configure(founders)
        node.start()
        self.nodes.append(node)
        wait_until("the certificate of the service", (node.directory / "service_cert.pem").exists, START_LIMIT)
        shutil.copy(node.directory / "service_cert.pem", self.certificate)
        self.wait_until_answering(node)
        for member in self.members:
            self.log_in(member, node)
            self.cgs(member, "service", "verify", "--accept", "virtual-platform")
            self.cgs(member, "member", "activate")
        for member in self.members:
            if self.network_status(node) != "Open":
                self.cgs(member, "service", "open")
        wait_until("an open service", lambda: self.network_status(node) == "Open", START_LIMIT)
        self.agree()

    def log_in(self, member: str, node: Node) -> None:
        """Creates a member's profile."""
        who = self.identity(member)
        login: list[str | Path] = ["login", member, "--url", self.url(node)]
        login += ["--service-cert", self.certificate, "--member-cert", who.certificate, "--member-key", who.key]
        self.run(*login, "--profile-dir", self.directory / "profiles").succeeded()

    def charge(self, amount: int, request: str) -> dict[str, Any]:
        """Returns the request of the clean room to charge thousandths of the budget."""
        data = json.dumps({"amounts": {BUDGET: amount}}).encode()
        salted = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.DIGEST_LENGTH)
        signature = base64.b64encode(self.room_key.sign(data, salted, hashes.SHA256())).decode()
        sign = {**self.room["encrypt"], "signature": signature}
        return {**self.room, "sign": sign, "data": base64.b64encode(data).decode(), "requestId": request}

    def agree(self) -> None:
        """Has the members accept a contract and its policy, and store a secret for its clean rooms."""
        terms = ["--budget", f"{BUDGET}: {self.budget / 1000:.3f}"] if self.budget else []
        terms.append("--allow-unreviewed")
        self.cgs("ada", "contract", "create", CONTRACT, "--file", "-", *terms, stdin='{"purpose": "trial"}')
        self.cgs("ada", "contract", "propose", CONTRACT, "--vote")
        for member in self.members[1:]:
            self.cgs(member, *approval(self.cgs(member, "review", CONTRACT)))
        claims = {"x-ms-sevsnpvm-hostdata": [self.host_data]}
        self.cgs("ada", "policy", "propose", CONTRACT, "--file", "-", "--vote", stdin=json.dumps(claims))
        self.decide()
        put = ["secret", "put", CONTRACT, "key", "--value", "the key to the data"]
        said = self.cgs("ada", *put, "--output", "json")
        self.secret = json.loads(said)["secretId"]

    def decide(self) -> None:
        """Has the members accept all open proposals, until they are decided. The first one has usually voted."""
        for member in (*self.members[1:], self.members[0]):
            for proposal in self.open_proposals():
                shown = self.cgs(member, "review", proposal)
                if "to approve: " in shown:
                    self.cgs(member, *approval(shown))
        left = [self.cgs("ada", "proposal", "show", proposal) for proposal in self.open_proposals()]
        assert not left, f"open after all votes: {left}"

    def open_proposals(self) -> list[str]:
        """Returns the ids of the proposals that wait for votes."""
        seen = self.ask(self.leader(), f"/gov/members/proposals?{API_VERSION}")
        assert seen.is_done, seen
        return [one["proposalId"] for one in seen.answer["value"] if one["proposalState"] == "Open"]

    def ask(self, node: Node, path: str, timeout: float = 2.0) -> Event:
        """Reads from a node without a certificate."""
        client = Client("test", History(), self.certificate)
        try:
            return client.ask(node.machine, node.address, "GET", path, kind="state", timeout=timeout)
        finally:
            client.close()

    def network_status(self, node: Node) -> str:
        """Returns the state of the service as a node sees it."""
        seen = self.ask(node, "/node/network")
        return str(seen.answer["service_status"]) if seen.status == 200 else ""

    def leader(self) -> Node:
        """Returns the primary, once the nodes know it."""
        found: list[Node] = []

        def is_known() -> bool:
            for node in self.running:
                seen = self.ask(node, "/node/network", timeout=1.0)
                named = seen.answer.get("primary_id") if seen.is_done else None
                found[:] = [other for other in self.running if other.id == named]
                if found:
                    return True
            return False

        wait_until("a primary", is_known, START_LIMIT)
        return found[0]

    def join(self) -> Node:
        """Has a new node take part: on a machine that has none, trusted by the members."""
        taken = {node.machine for node in self.nodes if node.is_running}
        machine = next(number for number in range(self.network.clients) if number not in taken)
        node = self.prepare(machine)
        self.run("node", "init", node.directory, "--address", node.address, "--accept", "virtual-platform").succeeded()
        shutil.copy(self.certificate, node.directory / "service_cert.pem")
        known = self.leader()

        def joins(settings: dict[str, Any]) -> None:
            settings["command"] = {
                "type": "Join",
                "service_certificate_file": "service_cert.pem",
                "join": {"target_rpc_address": f"{known.published}:{CLIENT_PORT}"},
            }
            self.settings(settings)

        node.program = self.program
        node.configure(joins)
        node.start()
        node.wait_until(lambda: bool(self.pending()))
        self.cgs("ada", "node", "trust", self.pending()[0], "--vote")
        self.decide()
        self.wait_until_answering(node)
        self.nodes.append(node)
        return node

    def pending(self) -> list[str]:
        """Returns the ids of the nodes that wait to be trusted."""
        seen = self.ask(self.running[0], "/node/network/nodes")
        nodes = seen.answer["nodes"] if seen.is_done else []
        return [str(node["node_id"]) for node in nodes if node["status"] == "Pending"]

    def replace(self, lost: Node) -> None:
        """Removes a node, which learns of it and ends, and has another join."""
        self.cgs("ada", "node", "remove", lost.id, "--vote")
        self.decide()
        lost.is_retired = True
        if not lost.is_running:
            lost.start()
        assert lost.process
        assert lost.process.wait(START_LIMIT) == 0, f"a removed node has to end by itself:\n{lost.log_end()}"
        self.join()

    def wait_until_back(self, nodes: Iterable[Node], restarts: int = 0) -> None:
        """Waits until started nodes serve the application, each under the id that it had.

        Nodes that end meanwhile are started again, up to `restarts` times in all. Each may need the others.
        """
        deadline = time.monotonic() + START_LIMIT
        nodes = list(nodes)
        for node in nodes:
            while self.ask(node, "/node/ready/app").status != 204:
                for ended in (other for other in nodes if not other.is_running):
                    assert restarts, f"{ended.directory.name} has ended:\n{ended.log_end()}"
                    restarts -= 1
                    time.sleep(RESTART_PAUSE)
                    ended.start()
                assert time.monotonic() < deadline, f"{node.directory.name} is not back:\n{node.log_end()}"
                time.sleep(POLL)
            found = self.ask(node, "/node/state").answer["node_id"]
            assert found == node.id, f"{node.directory.name} was {node.id}, and came back as {found}"

    def recover(self) -> None:
        """Recovers a service that has lost all nodes, from the ledger of the one that had come furthest."""
        copy = max((node.ledger for node in self.nodes), key=size)
        for node in self.nodes:
            node.is_retired = True
        node = self.prepare(0)
        words: list[str | Path] = ["service", "recover", node.directory, "--from", copy, "--address", node.address]
        self.cgs("ada", *words)
        node.configure(lambda _: None)
        node.start()
        self.nodes.append(node)
        node.wait_until((node.directory / "service_cert.pem").exists)
        shutil.copy(node.directory / "service_cert.pem", self.certificate)
        self.wait_until_answering(node)
        # Each command waits for the others.
        with ThreadPoolExecutor() as members:
            for said in members.map(
                lambda who: self.run("member", "recover", "--url", self.url(node), member=who), self.members
            ):
                assert said.status == 0, said
        node.wait_until(lambda: self.network_status(node) == "Open")

    def refusal(self, node: Node) -> str:
        """Returns why curl, which trusts the certificate of the service, refuses a node; empty if it does not."""
        line: list[str | Path] = ["curl", "--silent", "--show-error", "--max-time", "5", "--output", "/dev/null"]
        line += ["--cacert", self.certificate, f"{self.url(node)}/node/network"]
        return subprocess.run(line, capture_output=True, text=True, check=False).stderr.partition("\n")[0]

    def tell_address(self, node: Node) -> None:
        """Has the members enter the present address of a node, since those that they know may be gone."""
        for member in self.members:
            login = self.run("login", member, "--url", self.url(node), "--profile-dir", self.directory / "profiles")
            login.succeeded()

    def url(self, node: Node) -> str:
        """Returns the URL of a node."""
        return f"https://{node.address}"

    def settle(self) -> None:
        """Waits until all nodes have the same transactions."""

        def is_settled() -> bool:
            seen = [self.ask(node, "/node/commit") for node in self.running]
            return all(one.is_done for one in seen) and len({one.answer["transaction_id"] for one in seen}) == 1

        wait_until("nodes with the same last transaction", is_settled, START_LIMIT)

    def wait_until_voting(self) -> None:
        """Waits until all nodes vote: before that, the service does not outlive the loss of its primary."""

        def is_voting() -> bool:
            seen = self.ask(self.leader(), "/node/consensus")
            return seen.is_done and len(seen.answer["details"]["configs"][0]["nodes"]) == len(self.running)

        wait_until("a service whose nodes all vote", is_voting, START_LIMIT)
        time.sleep(CHANGE_PAUSE)

    def wait_until_published(self, nodes: Iterable[Node]) -> None:
        """Waits until the ledger has the addresses by which nodes are to be known."""
        wanted = {(node.id, f"{node.published}:{CLIENT_PORT}") for node in nodes}

        def is_published() -> bool:
            seen = self.ask(self.leader(), "/node/network/nodes")
            records = seen.answer["nodes"] if seen.is_done else []
            interfaces = ((record["node_id"], record["rpc_interfaces"]) for record in records)
            return wanted <= {
                (node, interface["published_address"]) for node, named in interfaces for interface in named.values()
            }

        wait_until("the published addresses of all nodes", is_published, START_LIMIT)

    def wait_until_answering(self, node: Node) -> None:
        """Waits until a node answers."""
        node.wait_until(lambda: self.ask(node, "/node/network").status == 200)
        node.id = str(self.ask(node, "/node/state").answer["node_id"])


def size(ledger: Path) -> int:
    """Returns the bytes of a ledger."""
    return sum(file.stat().st_size for file in ledger.iterdir())
