"""The three ways to run the node under test: in this VM, in a guest image, or through the user's commands."""

import json
import os
import shutil
import socket
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from guest_vm import Launch, build_disk, read_disk
from programs import BackgroundProcess, CheckError, find_program, run, wait_until
from report import Evidence

DEVICE = Path("/dev/sev-guest")
CONNECT_SECONDS = 5


@dataclass(frozen=True)
class Workspace:
    """What every part of the check shares."""

    cgs: str
    # A temporary directory, which is deleted at the end.
    directory: Path
    # The time limit for one command, or for a node to start or stop.
    seconds: float

    @property
    def logs(self) -> Path:
        return self.directory / "logs"

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment for cgs, without the variables that select the user's own profiles and keys."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("CGS_")}
        return inherited | {"CGS_PROFILE_DIR": str(self.directory / "profiles")}


class Node(ABC):
    """A place where a node runs, and what that place promises."""

    mode: str
    # The protection level that `cgs service verify` must report.
    protection: str
    # Whether the platform can start the node on another processor, which cannot unseal the node's keys.
    can_move = False

    def __init__(self, workspace: Workspace, host: str, port: int, bind_host: str) -> None:
        self.workspace = workspace
        self.host, self.port = host, port
        self.address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self.url = f"https://{self.address}"
        self.bind_address = f"{bind_host}:{port}"
        self.process: BackgroundProcess | None = None

    @abstractmethod
    def check_prerequisites(self) -> dict[str, Any]:
        """Fails if the node cannot run here. Returns versions for the report."""

    @abstractmethod
    def configure(self, config: dict[str, Any]) -> None:
        """Adapts the `node.json` that `cgs node init` wrote."""

    @abstractmethod
    def store(self, directory: Path) -> None:
        """Makes `directory` the stopped node's files. It is either new, or the result of `files`."""

    @abstractmethod
    def files(self) -> Path:
        """Returns a directory with the stopped node's files."""

    @abstractmethod
    def start(self, log: Path) -> None:
        """Starts the node, without waiting for it."""

    @abstractmethod
    def expectations(self, evidence: Evidence) -> list[str]:
        """Returns the options of `cgs login` that specify what the node must attest."""

    def exit_code(self) -> int | None:
        """Returns an exit code if the node is known to have stopped."""
        return self.process.exit_code() if self.process else None

    def stop(self) -> None:
        """Stops the node if it is running."""
        if self.process:
            self.process.stop()
            self.process = None

    def clean_up(self) -> None:
        """Stops the node, and removes what it left outside the workspace."""
        self.stop()

    def is_listening(self) -> bool:
        try:
            socket.create_connection((self.host, self.port), CONNECT_SECONDS).close()
        except OSError:
            return False
        return True


class LocalNode(Node):
    """A process in the confidential VM that runs this script."""

    mode = "vm"
    protection = "memory-encrypted"

    def __init__(self, workspace: Workspace) -> None:
        super().__init__(workspace, "127.0.0.1", free_port(), "127.0.0.1")
        self._directory = workspace.directory

    def check_prerequisites(self) -> dict[str, Any]:
        if not DEVICE.exists():
            raise CheckError(
                f"{DEVICE} does not exist, so a node cannot use SEV-SNP on this machine. In an SEV-SNP guest, load the "
                "driver with `modprobe sev-guest`. On a KVM host, pass --image"
            )
        if not os.access(DEVICE, os.R_OK):
            raise CheckError(f"this user cannot open {DEVICE}. Run the script as root")
        return {}

    def configure(self, config: dict[str, Any]) -> None:
        config.setdefault("attestation", {})["require_tee"] = True
        # Another node on this machine may be using the metrics port.
        del config["admin"]

    def store(self, directory: Path) -> None:
        self._directory = directory

    def files(self) -> Path:
        return self._directory

    def start(self, log: Path) -> None:
        command = [self.workspace.cgs, "node", "--config", "node.json"]
        self.process = BackgroundProcess(
            command, log, directory=self._directory, environment=self.workspace.environment
        )

    def expectations(self, evidence: Evidence) -> list[str]:
        # There is no image from which to compute the measurement, which is why the program is not attested.
        return ["--expect-measurement", evidence.measurement]


class ImageNode(Node):
    """The node's guest image, booted by QEMU on this KVM host."""

    mode = "image"
    protection = "program-attested"

    def __init__(self, workspace: Workspace, manifest: Path, qemu: str | None) -> None:
        # The guest uses the same port as the host, because `cgs service recover` probes the node's port on the host.
        super().__init__(workspace, "127.0.0.1", free_port(), "0.0.0.0")
        self._manifest = manifest.absolute()
        self._qemu = qemu
        self._disk = workspace.directory / "node.img"
        self._processors = 2

    def check_prerequisites(self) -> dict[str, Any]:
        qemu = find_program(self._plan().command[0], "Install QEMU, or pass its path with --qemu")
        version = run([qemu, "--version"], self.workspace.seconds).stdout.partition("\n")[0]
        return {"qemu": version, "image": json.loads(self._manifest.read_text())}

    def configure(self, config: dict[str, Any]) -> None:
        """Changes nothing, because the image must accept the file as `cgs node init` writes it."""

    def store(self, directory: Path) -> None:
        build_disk(directory, self._disk)

    def files(self) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self.workspace.directory)) / "node"
        read_disk(self._disk, directory)
        return directory

    def start(self, log: Path) -> None:
        self.process = self._plan().boot(log)

    def expectations(self, evidence: Evidence) -> list[str]:
        computed = self._plan().measurement
        if evidence.measurement != computed:
            raise CheckError(
                f"the guest reports the launch measurement {evidence.measurement}, but cgs computed {computed} from "
                f"the image for {self._processors} vCPUs"
            )
        return ["--image", str(self._manifest), "--processors", str(self._processors)]

    def change_measurement(self) -> None:
        """Changes the number of vCPUs for later starts. The launch measurement covers the state of each vCPU."""
        self._processors = 1

    def _plan(self) -> Launch:
        options = ["--processors", str(self._processors), "--forward", f"{self.address}:{self.port}"]
        return Launch.plan(self.workspace.cgs, self._manifest, self._disk, options, self._qemu)


@dataclass(frozen=True)
class Container:
    """How to reach and control a confidential container whose file share is mounted on this machine."""

    directory: Path
    url: str
    start_command: str
    stop_command: str
    host_data: str


class ContainerNode(Node):
    """A confidential container on Azure, started and stopped by the user's shell commands."""

    mode = "container"
    protection = "program-attested"
    can_move = True

    def __init__(self, workspace: Workspace, container: Container) -> None:
        url = urlsplit(container.url)
        super().__init__(workspace, url.hostname or "", url.port or 443, "0.0.0.0")
        self._container = container
        self._directory = container.directory.absolute()
        self._owns_directory = False

    def check_prerequisites(self) -> dict[str, Any]:
        if not self._directory.is_dir() or any(self._directory.iterdir()):
            raise CheckError(
                f"--directory: {self._directory} is not an empty directory. Mount a new file share for this check"
            )
        if self.is_listening():
            raise CheckError(f"--url: a server is already listening at {self.address}. Use a stopped container group")
        return {}

    def configure(self, config: dict[str, Any]) -> None:
        """Changes nothing, because the container must accept the file as `cgs node init` writes it."""

    def store(self, directory: Path) -> None:
        if directory == self._directory:
            return
        self._owns_directory = True
        for file in directory.iterdir():
            # An SMB share does not support changing the permissions.
            shutil.copyfile(file, self._directory / file.name)

    def files(self) -> Path:
        return self._directory

    def start(self, log: Path) -> None:
        self.process = BackgroundProcess(["sh", "-c", self._container.start_command], log)

    def exit_code(self) -> int | None:
        # A start command that succeeds may return while the node keeps running.
        return super().exit_code() or None

    def stop(self) -> None:
        if not self.process:
            return
        stopping = BackgroundProcess(["sh", "-c", self._container.stop_command], self.workspace.logs / "stop.log")
        try:
            code = stopping.wait(self.workspace.seconds)
            has_stopped = code == 0 and wait_until(lambda: not self.is_listening(), self.workspace.seconds)
        finally:
            stopping.stop()
        if not has_stopped:
            outcome = "did not finish in time" if code is None else f"exited with code {code}"
            raise CheckError(f"--stop-command {outcome}, and the node at {self.address} may still be running")
        super().stop()

    def clean_up(self) -> None:
        try:
            self.stop()
        finally:
            super().stop()
        # The directory was empty at the start, so everything in it belongs to this check.
        for entry in self._directory.iterdir() if self._owns_directory else ():
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)
            else:
                entry.unlink()

    def expectations(self, evidence: Evidence) -> list[str]:  # noqa: ARG002
        return ["--expect-host-data", self._container.host_data]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])
