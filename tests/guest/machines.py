"""Boots the guest images, and operates a service in the node image as its guide describes."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from guest_vm import Launch, build_disk
from programs import BackgroundProcess, wait_until

REPOSITORY = Path(__file__).parents[2]
BINARIES = Path(os.environ["CGS_BIN"]).parent
IMAGES = Path(os.environ["CGS_GUEST_IMAGES"])
EMULATOR = Path(__file__).with_name("emulator.py")

HOST_ADDRESS = "192.0.2.1"
NODE_URL = f"https://{HOST_ADDRESS}:8080"
KDS_PORT = 8081
# QEMU's user network leads from 10.0.2.2 to the host's loopback address.
KDS_URL = f"http://10.0.2.2:{KDS_PORT}"
MOCK_ENDORSEMENTS = {"snp_endorsements_servers": [{"type": "AMD", "url": KDS_URL}]}
# Debug builds and the job runner's large image start slowly under emulation.
SECONDS = 1200


def manifest(role: str, images: Path = IMAGES) -> Path:
    (found,) = images.glob(f"{role}-*.guest.json")
    return found


def qemu_command(role: str, disk: Path, options: Sequence[str] = (), images: Path = IMAGES) -> list[str]:
    return Launch.plan(BINARIES / "cgs", manifest(role, images), disk, options, str(EMULATOR)).command


def build_node_disk(directory: Path, attestation: dict[str, Any]) -> Path:
    """Adds the `attestation` settings to a node's directory, and builds its data disk beside the directory."""
    config = directory / "node.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"attestation": attestation}))
    disk = directory.with_suffix(".img")
    build_disk(directory, disk)
    return disk


class Guest:
    """A running guest, with its console in a file."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        self._log = log
        self._log.write_text("")
        self._process = BackgroundProcess(command, log)

    @classmethod
    def boot(cls, role: str, disk: Path, options: Sequence[str] = (), images: Path = IMAGES) -> "Guest":
        return cls(qemu_command(role, disk, options, images), disk.with_suffix(".log"))

    def console(self) -> str:
        return self._log.read_text(errors="replace")

    def wait_until(self, condition: Callable[[], bool]) -> None:
        """Waits for a condition, and fails with the console output if the guest stops first."""
        in_time = wait_until(lambda: self._process.exit_code() is not None or condition(), SECONDS)
        assert in_time and self._process.exit_code() is None, self.console()

    def final_console(self) -> str:
        """Waits for the guest to end by itself, and returns its console output."""
        code = self._process.wait(SECONDS)
        self.power_off()
        console = self.console()
        assert code == 0 and "Kernel panic" not in console, console
        return console

    def power_off(self) -> None:
        self._process.stop()


class Service:
    """A service with one member, ada."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.url = NODE_URL
        self._disk = directory / "node.img"
        self._guest: Guest | None = None

    def run(self, line: str, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """Runs cgs with the words of `line`, followed by `arguments`."""
        return self.execute([BINARIES / "cgs", *line.split(), *arguments], SECONDS)

    def execute(self, command: Sequence[str | Path], seconds: int) -> subprocess.CompletedProcess[str]:
        """Runs a program that can call cgs with the members' profiles."""
        variables = {"CGS_PROFILE_DIR": str(self.directory / "profiles"), "PATH": f"{BINARIES}:{os.environ['PATH']}"}
        return subprocess.run(
            command,
            cwd=self.directory,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=seconds,
            check=False,
        )

    def cgs(self, line: str, *arguments: str | Path) -> str:
        result = self.run(line, *arguments)
        assert result.returncode == 0, f"cgs {line}: {result.stdout}{result.stderr}"
        return result.stdout

    def json(self, line: str, *arguments: str | Path) -> Any:  # noqa: ANN401
        return json.loads(self.cgs(f"--output json {line}", *arguments))

    def binding(self, contract: str = "study") -> list[str]:
        """Returns the options of `cgs deployment guest` that bind a clean room to this service."""
        return ["--service-cert", str(self.directory / "service_cert.pem"), "--contract", contract]

    def write_node_disk(self, attestation: dict[str, Any]) -> Path:
        """Builds the data disk of a new service with the given `attestation` settings."""
        init = "node init node --founder ada --address 0.0.0.0:8080 --published-address"
        self.cgs(init, f"{HOST_ADDRESS}:8080")
        self.cgs("member keygen ada --dir keys")
        for name in ("ada_cert.pem", "ada_enc_pubk.pem"):
            shutil.copy(self.directory / "keys" / name, self.directory / "node")
        return build_node_disk(self.directory / "node", attestation)

    def found(self) -> None:
        self.write_node_disk(MOCK_ENDORSEMENTS)
        login = f"login ada --url {NODE_URL} --member-cert keys/ada_cert.pem --member-key keys/ada_privk.pem --image"
        self.boot()
        self.cgs(login, manifest("node"))
        for command in ("service verify", "member activate", "service open"):
            self.cgs(command)
        (self.directory / "service_cert.pem").write_text(self.cgs("service certificate"))

    def boot(self) -> None:
        self._guest = Guest.boot("node", self._disk, ["--forward", f"{HOST_ADDRESS}:8080:8080"])
        self._guest.wait_until(is_node_ready)

    def power_off(self) -> None:
        if self._guest:
            self._guest.power_off()


def build_room_disk(
    service: Service, directory: Path, settings: dict[str, str] | None = None, certificate: str = "service_cert.pem"
) -> Path:
    files = directory / "room"
    shutil.copytree(service.directory / "data", files / "data")
    shutil.copy(service.directory / certificate, files / "service_cert.pem")
    usual = {"endpoints": [service.url], "contract": "study", "endorsements_servers": [f"AMD={KDS_URL}"]}
    (files / "clean-room.json").write_text(json.dumps(usual | (settings or {})))
    build_disk(files, directory / "room.img")
    return directory / "room.img"


def is_node_ready() -> bool:
    curl = ["curl", "--silent", "--insecure", "--fail", "--noproxy", "*", "--max-time", "10"]
    return subprocess.run([*curl, f"{NODE_URL}/node/ready/gov"], capture_output=True, check=False).returncode == 0
