"""A node of a service, on a machine of its own."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from clocks import Clock
from network import Network
from servers import Server, log_end, start_node

CLIENT_PORT, NODE_PORT = 8080, 8090
# The default of `cgs node init`, on each machine
ADMIN = "http://127.0.0.1:8081"
START_LIMIT = 60.0
# Each question takes a new connection, so shorter pauses would keep a processor busy.
POLL = 0.1


class Node:
    """A node process on a machine, with directories of its own."""

    def __init__(self, network: Network, machine: int, directory: Path, disk_size: int = 0) -> None:
        self.network = network
        self.machine = machine
        # In bytes; 0 stands for the disk of the test.
        self.disk_size = disk_size
        self.directory = directory
        self.process: Server | None = None
        self.id = ""
        # Another program than the one under test
        self.program: Path | None = None
        # Another clock than that of the test
        self.clock: Clock | None = None
        # The host that other nodes and clients are told to connect to
        self.published = network.address(machine)
        directory.mkdir(exist_ok=True)
        if disk_size:
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_size}", "disk", directory], check=True)
        # Whether the directories end with an answered transaction, or may lag behind.
        self.is_retired = False

    @property
    def address(self) -> str:
        """The address for clients."""
        return f"{self.network.address(self.machine)}:{CLIENT_PORT}"

    @property
    def peer_address(self) -> str:
        """The address for other nodes."""
        return f"{self.network.address(self.machine)}:{NODE_PORT}"

    @property
    def ledger(self) -> Path:
        """The directory of the ledger."""
        return self.directory / "ledger"

    @property
    def log(self) -> Path:
        """What the node says."""
        return self.directory.with_suffix(".log")

    def close(self) -> None:
        """Releases a disk of its own."""
        if self.disk_size:
            subprocess.run(["umount", self.directory], check=True)

    def keep(self) -> None:
        """Copies the files of a disk that ends with this process to where they can be inspected."""
        if self.disk_size:
            shutil.copytree(self.directory, self.directory.with_suffix(".copy"), dirs_exist_ok=True)

    def fill_disk(self) -> None:
        """Leaves no room on its own disk."""
        assert self.disk_size, f"{self.directory.name} has no disk of its own"
        # A disk cannot become smaller than its files, to which the node adds meanwhile.
        for _ in range(100):
            mount = self._resize_disk(shutil.disk_usage(self.directory).used)
            if mount.returncode == 0:
                return
        raise AssertionError(f"the disk of {self.directory.name} cannot be filled: {mount.stderr}")

    def empty_disk(self) -> None:
        """Makes room on its own disk again."""
        mount = self._resize_disk(self.disk_size)
        assert mount.returncode == 0, f"the disk of {self.directory.name} stays full: {mount.stderr}"

    def _resize_disk(self, size: int) -> subprocess.CompletedProcess[str]:
        # By default, mount repeats the current options. An ordinary user's `uid=` is not valid in this namespace.
        line: list[str | Path] = ["mount", "--options-mode", "ignore", "-o", f"remount,size={size}", self.directory]
        return subprocess.run(line, capture_output=True, text=True, check=False)

    def copy_disk(self) -> Path:
        """Copies all its files as they are at one moment, and returns the copy."""
        copy = self.directory.with_suffix(".earlier")
        shutil.rmtree(copy, ignore_errors=True)
        assert self.process
        self.signal(signal.SIGSTOP)
        try:
            # Signals are asynchronous. The kernel reports the stop once every thread has stopped.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            shutil.copytree(self.directory, copy, symlinks=True)
        finally:
            self.signal(signal.SIGCONT)
        return copy

    def put_back(self, copy: Path) -> None:
        """Replaces all files of a node that does not run by those of a copy, which ends."""
        for file in self.directory.iterdir():
            if file.is_dir():
                shutil.rmtree(file)
            else:
                file.unlink()
        shutil.copytree(copy, self.directory, symlinks=True, dirs_exist_ok=True)
        shutil.rmtree(copy)

    def configure(self, change: Callable[[dict[str, Any]], None]) -> None:
        """Changes the configuration that `cgs node init` has written."""

        def configured(settings: dict[str, Any]) -> None:
            address = self.peer_address
            settings["network"]["node_to_node_interface"] = {"bind_address": address, "published_address": address}
            # Small, so that a short test has many of both.
            settings["ledger"]["chunk_size"] = "200KB"
            settings["snapshots"]["tx_count"] = 300
            change(settings)

        self._change_settings(configured)

    def publish(self, host: str, others: Sequence[str] = ()) -> None:
        """Has it listen at the present address of its machine from the next start on, and others connect to `host`.

        `others` are addresses at which it looks for other nodes.
        """
        self.published = host

        def published(settings: dict[str, Any]) -> None:
            network, own = settings["network"], self.network.address(self.machine)
            clients = network["rpc_interfaces"]["primary_rpc_interface"]
            for interface, port in ((clients, CLIENT_PORT), (network["node_to_node_interface"], NODE_PORT)):
                interface.update(bind_address=f"{own}:{port}", published_address=f"{host}:{port}")
            network.pop("other_nodes", None)
            if others:
                network["other_nodes"] = others
            names = [f"iPAddress:{own}", f"dNSName:{self.network.name(self.machine)}"]
            settings["node_certificate"]["subject_alt_names"] = names

        self._change_settings(published)

    def _change_settings(self, change: Callable[[dict[str, Any]], None]) -> None:
        file = self.directory / "node.json"
        settings = json.loads(file.read_text())
        change(settings)
        file.write_text(json.dumps(settings, indent=2))

    def start(self) -> None:
        """Starts the process without waiting for it."""
        launcher = [*self.network.on(self.machine), *(self.clock.command() if self.clock else [])]
        self.process = start_node(self.directory, self.log, self.program, launcher)

    @property
    def is_running(self) -> bool:
        """Whether the process has not ended."""
        return self.process is not None and self.process.poll() is None

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to the process."""
        assert self.process
        self.process.send_signal(number)

    def kill(self) -> None:
        """Ends the process with SIGKILL."""
        if self.process:
            self.process.crash()

    def stop(self, limit: float = 20.0) -> None:
        """Ends the process with SIGTERM, after which it has to succeed."""
        assert self.process
        assert self.process.stop(limit) == 0, f"SIGTERM ended {self.directory.name}: {self.log_end()}"

    def memory(self) -> int:
        """Returns the resident memory in KiB."""
        assert self.process
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(next(line.split()[1] for line in status.splitlines() if line.startswith("VmRSS")))

    def admin(self, path: str) -> tuple[int, str]:
        """Returns the status of a page on the admin listener, and its text if the request succeeded."""
        line = [*self.network.on(self.machine), "curl", "--silent", "--fail", "-w", "%{http_code}", ADMIN + path]
        output = subprocess.run(line, capture_output=True, text=True, check=False).stdout
        return int(output[-3:]), output[:-3]

    def figures(self) -> dict[str, float]:
        """Returns its metrics by their names and labels."""
        _, page = self.admin("/metrics")
        samples = (line.rpartition(" ") for line in page.splitlines() if not line.startswith("#"))
        return {name: float(value) for name, _, value in samples}

    def log_end(self) -> str:
        """Returns the last lines of the log."""
        return log_end(self.log)

    def wait_until(self, done: Callable[[], bool]) -> None:
        """Waits for a state of the node, and fails if the node exits instead."""
        assert self.process
        self.process.wait_until(done, START_LIMIT, POLL)
