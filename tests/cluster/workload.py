"""Clients at work: members who write and read, clean rooms, a member who withdraws and gives consent, command lines."""

from __future__ import annotations

import json
import random
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from checks import order
from client import TIMEOUT, Client, Event
from node import Node
from servers import Server, sidecar_binary
from service import CONTRACT, EVIDENCE, MEMBERS, Service

SEEN = "x-cgs-seen"
SIDECAR_PORT = 8300
# A sidecar repeats requests itself.
SIDECAR_LIMIT = 60.0
# Between the requests of a client, so that CCF's Python package can read the ledger in a short time
PAUSE = 0.15
# Drafts that several members change at once
SHARED = 3
# Number of earlier requests to give consent that can arrive late
IN_TRANSIT = 8
# Share of the withdrawals that the owner repeats to cancel such a request
CANCELLED_SHARE = 0.3


class Worker(threading.Thread):
    """A client that works until it is stopped. Its error ends the test."""

    def __init__(self, service: Service, name: str, seed: int, member: str | None = None) -> None:
        super().__init__(name=name, daemon=True)
        self.service = service
        self.dice = random.Random(f"{seed} {name}")
        self.client: Client = service.client(name, member)
        self.stopping = threading.Event()
        self.timeout = TIMEOUT
        self.failure: BaseException | None = None

    def run(self) -> None:
        """Repeats the work."""
        try:
            while not self.stopping.is_set():
                self.work()
        except BaseException as why:
            self.failure = why
        finally:
            self.client.close()

    def work(self) -> None:
        """Does one piece of work."""
        raise NotImplementedError

    def node(self) -> Node:
        """Returns any node that takes part."""
        while not (running := self.service.running):
            time.sleep(0.05)
        return self.dice.choice(running)

    def ask(  # noqa: PLR0913
        self,
        method: str,
        path: str,
        content: object = None,
        *,
        kind: str,
        key: str = "",
        wrote: object = None,
        headers: dict[str, str] | None = None,
    ) -> Event:
        """Sends a request to any node."""
        node = self.node()
        answer = self.client.ask(
            node.machine,
            node.address,
            method,
            path,
            content,
            kind=kind,
            key=key,
            wrote=wrote,
            headers=headers,
            timeout=self.timeout,
        )
        if not answer.is_done:
            self.stopping.wait(0.02)
        return answer


class Writer(Worker):
    """Writes drafts of its own: each is created, and some are changed afterwards.

    It gives a node up after half a second, so its answers show whether the service as a whole works.
    """

    count = 0
    last = ("", "")

    def __init__(self, service: Service, name: str, seed: int, member: str) -> None:
        super().__init__(service, name, seed, member)
        self.timeout = 0.5

    def work(self) -> None:
        self.count += 1
        key, version = self.last
        if not key or self.count % 3:
            key, version = f"{self.name}-{self.count}", ""
        text = f"{self.name} {self.count}"
        content = {"data": text, **({"version": version} if version else {})}
        answer = self.ask("PUT", f"/app/contracts/{key}", content, kind="write", key=key, wrote=text)
        self.last = (key, answer.transaction) if answer.is_done else ("", "")
        self.stopping.wait(PAUSE)


class Author(Worker):
    """Changes drafts that others change too; each change names the version that it replaces."""

    count = 0

    def work(self) -> None:
        self.count += 1
        key = f"shared-{self.dice.randrange(SHARED)}"
        read = self.ask("POST", f"/app/contracts/{key}", kind="read", key=key)
        if not (read.is_done or read.status == 404):
            return
        version = read.answer["version"] if read.is_done else ""
        text = f"{self.name} {self.count}"
        content = {"data": text, **({"version": version} if version else {})}
        wrote = {"data": text, "replaces": version}
        self.ask("PUT", f"/app/contracts/{key}", content, kind="change", key=key, wrote=wrote)
        self.stopping.wait(PAUSE)


class Reader(Worker):
    """Reads drafts, and names the latest transaction that it has seen."""

    seen = ""

    def work(self) -> None:
        known = [event.key for event in self.service.history.events[-200:] if event.kind in ("write", "change")]
        if not known:
            time.sleep(0.05)
            return
        key = self.dice.choice(known)
        headers = {SEEN: self.seen} if self.seen else {}
        read = self.ask("POST", f"/app/contracts/{key}", kind="read", key=key, wrote=self.seen, headers=headers)
        if read.transaction and (read.is_done or read.status == 404):
            self.seen = max(self.seen, read.transaction, key=order)
        self.stopping.wait(PAUSE / 3)


class Room(Worker):
    """A clean room that asks for its secret, and whether it has consent."""

    def work(self) -> None:
        secret = f"/app/contracts/{CONTRACT}/secrets/{self.service.secret}"
        consent = f"/app/contracts/{CONTRACT}/runtimeoptions/execution/status"
        self.ask("POST", secret, self.service.room, kind="release", key=CONTRACT)
        self.ask("POST", consent, self.service.room, kind="consent", key=CONTRACT)
        self.stopping.wait(PAUSE)


class Spender(Worker):
    """A program of the clean room that charges the budget until nothing is left.

    It repeats a request under the same id until it is answered.
    """

    amounts = (1, 40)

    def work(self) -> None:
        amount = self.dice.randint(*self.amounts)
        content = self.service.charge(amount, f"{self.dice.getrandbits(128):032x}")
        path = f"/app/contracts/{CONTRACT}/budgets/charge"
        answer = self.ask("POST", path, content, kind="charge", key=CONTRACT, wrote=amount)
        while answer.is_open and not self.stopping.is_set():
            answer = self.ask("POST", path, content, kind="charge", key=CONTRACT, wrote=amount)
        if answer.code == "BudgetExhausted":
            self.stopping.set()
        self.stopping.wait(PAUSE)


class Racer(Spender):
    """One of many programs that want what is left. Each charge waits for the one before it."""

    amounts = (1000, 4000)

    def __init__(self, service: Service, name: str, seed: int) -> None:
        super().__init__(service, name, seed)
        self.timeout = SIDECAR_LIMIT


class Owner(Worker):
    """A member who withdraws its consent and gives it again, over a network that delays and repeats its requests."""

    options = f"/app/contracts/{CONTRACT}/runtimeoptions/execution"

    def __init__(self, service: Service, name: str, seed: int, member: str) -> None:
        super().__init__(service, name, seed, member)
        # Requests to give consent that the network can still deliver, the newest last.
        self.in_transit: deque[str] = deque(maxlen=IN_TRANSIT)

    def work(self) -> None:
        self.until_acknowledged(self.withdraw)
        if self.dice.random() < CANCELLED_SHARE:
            # The member gives up on a request that no node has received yet, and withdraws again to cancel it.
            self.prepare_give()
            self.until_acknowledged(self.withdraw)
        if self.in_transit and not self.stopping.is_set():
            for path in dict.fromkeys([self.in_transit[-1], self.dice.choice(self.in_transit)]):
                self.ask("POST", path, kind="late give", key=CONTRACT)
        self.stopping.wait(self.dice.uniform(0.05, 0.6))
        self.until_acknowledged(self.give)
        self.stopping.wait(self.dice.uniform(0.05, 0.6))

    def until_acknowledged(self, request: Callable[[], bool]) -> None:
        """Makes new requests until one succeeds, or the worker is stopped."""
        while not self.stopping.is_set() and not request():
            pass

    def withdraw(self) -> bool:
        """Withdraws the consent, unconditionally."""
        return self.ask("POST", f"{self.options}/disable", kind="switch", key=CONTRACT, wrote=False).is_done

    def give(self) -> bool:
        """Gives the consent, conditional on the transaction that the member has just read."""
        path = self.prepare_give()
        return path is not None and self.ask("POST", path, kind="switch", key=CONTRACT, wrote=True).is_done

    def prepare_give(self) -> str | None:
        """Reads the service, and returns the path of a request to give consent. The network keeps a copy."""
        read = self.ask("POST", f"{self.options}/status", kind="precondition", key=CONTRACT)
        if not read.is_done:
            return None
        self.in_transit.append(f"{self.options}/enable?if_unchanged_since={read.transaction}")
        return self.in_transit[-1]


class CommandLine(Worker):
    """A member who uses commands. None of them may accuse the service."""

    count = 0

    def work(self) -> None:
        self.count += 1
        name = f"{self.name}-{self.count}"
        commands: list[tuple[list[str], str]] = [
            (["contract", "create", name, "--file", "-", "--allow-unreviewed"], json.dumps(name)),
            (["contract", "list"], ""),
            (["status"], ""),
            (["log", "--since", "1h"], ""),
        ]
        words, stdin = commands[self.count % len(commands)]
        began = time.monotonic()
        done = self.service.run(*words, member="cedar", stdin=stdin)
        event = Event(self.name, -1, "command", " ".join(words), began, time.monotonic(), answer=done.status)
        event.error = (done.output[:2000] + done.errors[:2000]) if done.status else ""
        self.service.history.add(event)
        self.stopping.wait(1)


class Sidecar(Worker):
    """The sidecar of a clean room, and a program beside it. It may not accuse the service either."""

    def __init__(self, service: Service, name: str, seed: int) -> None:
        super().__init__(service, name, seed)
        self.client = Client(name, service.history)
        self.process = self.launch(service.nodes[0])

    def launch(self, first: Node) -> Server:
        """Starts the process with the address of a node. It learns those of the others."""
        service = self.service
        line: list[str | Path] = [sidecar_binary(), "sidecar", "--endpoint", service.url(first)]
        line += ["--service-cert", service.certificate]
        line += ["--contract", CONTRACT, "--attestation-report", EVIDENCE, "--port", str(SIDECAR_PORT)]
        return Server(line, service.directory / f"{self.name}.log")

    def work(self) -> None:
        kind, path = self.dice.choice(
            [("consent", "/consentcheck/execution"), ("release", f"/secrets/{self.service.secret}")]
        )
        address = f"127.0.0.1:{SIDECAR_PORT}"
        self.client.ask(-1, address, "POST", path, kind=f"sidecar {kind}", key=CONTRACT, timeout=SIDECAR_LIMIT)
        self.stopping.wait(PAUSE)

    def end(self) -> None:
        """Ends the sidecar, which prints its pin."""
        with suppress(subprocess.TimeoutExpired):
            self.process.stop(10)


def race(service: Service, seed: int, programs: int) -> None:
    """Has so many programs spend the rest of the budget at once."""
    # The owner may have withdrawn its consent last.
    owner, node = service.client("owner", "birch"), service.leader()
    enable = f"/app/contracts/{CONTRACT}/runtimeoptions/execution/enable"
    given = owner.ask(node.machine, node.address, "POST", enable, kind="switch", key=CONTRACT, wrote=True)
    assert given.is_done, given
    owner.close()
    racers = [Racer(service, f"racer{n}", seed) for n in range(programs)]
    for racer in racers:
        racer.start()
    for racer in racers:
        racer.join(90)
        assert not racer.is_alive(), f"{racer.name} does not end"
        if racer.failure:
            raise racer.failure


class Workload:
    """All clients of a service."""

    def __init__(self, service: Service, seed: int, writers: int = 4) -> None:
        self.workers: list[Worker] = [
            *(Writer(service, f"writer{n}", seed, MEMBERS[n % len(MEMBERS)]) for n in range(writers)),
            *(Author(service, f"author{n}", seed, MEMBERS[n]) for n in range(2)),
            *(Reader(service, f"reader{n}", seed, MEMBERS[n]) for n in range(2)),
            *(Room(service, f"room{n}", seed) for n in range(2)),
            *(Spender(service, f"spender{n}", seed) for n in range(2 if service.budget else 0)),
            Owner(service, "owner", seed, "birch"),
            CommandLine(service, "command", seed),
            Sidecar(service, "sidecar", seed),
        ]
        for worker in self.workers:
            worker.start()

    def restart_sidecar(self, node: Node) -> None:
        """Has the sidecar start again with the present address of a node."""
        for worker in self.workers:
            if isinstance(worker, Sidecar):
                worker.end()
                worker.process = worker.launch(node)

    def check(self) -> None:
        """Fails if a client has."""
        for worker in self.workers:
            if worker.failure:
                raise worker.failure

    def stop(self) -> None:
        """Has all clients finish their request."""
        for worker in self.workers:
            worker.stopping.set()
        for worker in self.workers:
            worker.join(90)
            assert not worker.is_alive(), f"{worker.name} does not end"
            if isinstance(worker, Sidecar):
                worker.end()
        self.check()
