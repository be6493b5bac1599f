"""Machines on a network that a test can break."""

from __future__ import annotations

import ctypes
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from switch import CLONE_NEWNET, FIRST, SUBNET, SUBNET_V6

# A long line that loses packets, in both directions
FAR = {"delay": 0.05, "loss": 0.01}
# Set in the namespaces, where the tests run.
INSIDE = "CGS_CLUSTER_INSIDE"
# Where the packets of a network namespace come from.
TUNNELS = Path("/dev/net/tun")
# The names of all machines
NAMES = Path("/etc/hosts")
UNSHARE = [
    "unshare",
    "--user",
    "--map-root-user",
    "--net",
    "--mount",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
]


def obstacle() -> str | None:
    """Returns why there can be no machines here, if that is so."""
    if not os.access(TUNNELS, os.R_OK | os.W_OK):
        return f"{TUNNELS} is missing, or this user cannot open it"
    try:
        tried = subprocess.run([*UNSHARE, "true"], capture_output=True, text=True, timeout=10, check=False)
    except FileNotFoundError:
        return "the program unshare is missing"
    return None if tried.returncode == 0 else f"namespaces are forbidden: {tried.stderr.strip()}"


def enter_namespaces() -> None:
    """Runs this program again as root of its own namespaces, in which all processes end with it."""
    if INSIDE not in os.environ:
        os.environ[INSIDE] = "1"
        os.execvp(UNSHARE[0], [*UNSHARE, sys.executable, *sys.argv])


class Network:
    """Machines with the addresses 10.0.0.5 and up, until they move. The test itself runs on the last one."""

    def __init__(self, machines: int) -> None:
        self.machines = machines + 1
        script = Path(__file__).with_name("switch.py")
        self.switch = subprocess.Popen(
            [sys.executable, script, str(self.machines)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        answer = self._answer()
        self.namespaces: list[int] = json.loads(answer)
        # The last byte of each address
        self.hosts = [number + FIRST for number in range(self.machines)]
        with tempfile.NamedTemporaryFile() as names:
            # The file remains until this process and its mounts end.
            subprocess.run(["mount", "--bind", names.name, NAMES], check=True)
        self._write_names()
        self._enter(machines)

    def _answer(self) -> str:
        assert self.switch.stdout
        line = self.switch.stdout.readline()
        assert line, "the switch has ended"
        return line

    def _path(self, machine: int) -> str:
        return f"/proc/{self.switch.pid}/fd/{self.namespaces[machine]}"

    def _enter(self, machine: int) -> None:
        """Moves this thread, and all processes and threads that it starts, to a machine."""
        descriptor = os.open(self._path(machine), os.O_RDONLY)
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.setns(descriptor, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "the namespace of a machine cannot be entered")
        os.close(descriptor)

    @property
    def clients(self) -> int:
        """The machine of the test."""
        return self.machines - 1

    def address(self, machine: int) -> str:
        """Returns the IP address of a machine."""
        return f"{SUBNET}.{self.hosts[machine]}"

    def name(self, machine: int) -> str:
        """Returns the name of a machine, which also has an IPv6 address. That one leads nowhere."""
        return f"machine-{machine}.example"

    def _write_names(self) -> None:
        lines = ["127.0.0.1 localhost"]
        for machine, host in enumerate(self.hosts):
            name = self.name(machine)
            lines += [f"{SUBNET}.{host} {name}", f"{SUBNET_V6}1:{machine} {name}"]
        NAMES.write_text("\n".join(lines) + "\n")

    def free_hosts(self) -> list[int]:
        """Returns the last bytes of addresses that no machine has."""
        return [host for host in range(FIRST, FIRST + 2 * self.machines) if host not in self.hosts]

    def move(self, hosts: dict[int, int]) -> None:
        """Gives machines other addresses, named by their last bytes."""
        self.hosts = [hosts.get(machine, host) for machine, host in enumerate(self.hosts)]
        self._order(hosts=self.hosts)
        self._write_names()

    def on(self, machine: int) -> list[str]:
        """Returns the beginning of a command line that runs on a machine."""
        return ["nsenter", f"--net={self._path(machine)}", "--"]

    def change(self, source: int, target: int, **settings: float) -> None:
        """Changes the link from one machine to another, in this direction: `cut`, `delay`, `loss`, `rate`."""
        self._order(source=source, target=target, **settings)

    def _order(self, **change: object) -> None:
        assert self.switch.stdin
        print(json.dumps(change), file=self.switch.stdin, flush=True)
        self._answer()

    def separate(self, some: Iterable[int], others: Iterable[int]) -> None:
        """Cuts all links between two groups of machines, in both directions."""
        others = list(others)
        for one in some:
            for other in others:
                if one != other:
                    self.change(one, other, cut=True)
                    self.change(other, one, cut=True)

    def heal(self) -> None:
        """Makes all links perfect."""
        for source in range(self.machines):
            for target in range(self.machines):
                self.change(source, target, cut=False, delay=0.0, loss=0.0, rate=0.0)

    def close(self) -> None:
        """Ends the switch."""
        self.switch.kill()
        self.switch.wait()


def isolate(network: Network, victim: int, others: list[int]) -> None:
    """Cuts a node off from all machines."""
    network.separate([victim], [*others, network.clients])


def separate(network: Network, victim: int, others: list[int]) -> None:
    """Cuts a node off from the other nodes; clients still reach it."""
    network.separate([victim], others)


def deafen(network: Network, victim: int, others: list[int]) -> None:
    """A node is heard by the others, and hears none of them."""
    for other in others:
        network.change(other, victim, cut=True)


def mute(network: Network, victim: int, others: list[int]) -> None:
    """A node hears the others, and none of them hears it."""
    for other in others:
        network.change(victim, other, cut=True)


def bridge(network: Network, victim: int, others: list[int]) -> None:
    """Two nodes cannot reach each other, and all others reach both."""
    network.separate([victim], others[:1])


def remove(network: Network, victim: int, others: list[int]) -> None:
    """A node is 100 ms away, on a line that loses packets."""
    for other in (*others, network.clients):
        network.change(other, victim, **FAR)
        network.change(victim, other, **FAR)


# What a network does to the links of a node.
CUTS: dict[str, Callable[[Network, int, list[int]], None]] = {
    "isolation": isolate,
    "separation": separate,
    "deafness": deafen,
    "muteness": mute,
    "bridge": bridge,
    "distance": remove,
}
