"""Boots the guest images with QEMU on this KVM host, as the KVM guide does."""

import ipaddress
import json
import re
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from guest_vm import Launch, build_disk
from platforms import (
    PEER_PORT_OFFSET,
    Address,
    Cgs,
    Machine,
    ProcessMachine,
    Room,
    RoomPlatform,
    Workload,
    Workspace,
    free_node_ports,
)
from programs import CheckError, find_program, run
from report import Evidence

ROLES = {Workload.JOB_RUNNER: "jobs", Workload.QUERY_ENGINE: "clean-room"}
PROCESSORS = 2


class KvmHost(RoomPlatform):
    """Three nodes and one clean room at a time, each in its own guest on this machine."""

    mode = "image"

    def __init__(self, workspace: Workspace, images: Path, qemu: str | None, host_address: str | None) -> None:
        super().__init__(workspace)
        self._images = images.absolute()
        self._qemu = qemu
        self._host = host_address or ""
        self._ports = free_node_ports(self.node_count)
        self._manifests: dict[str, Path] = {}

    def prepare(self) -> dict[str, Any]:
        self._manifests = find_manifests(self._images)
        self._host = self._host or own_address()
        qemu = find_program(self._plan_node(1).command[0], "Install QEMU, or pass its path with --qemu")
        version = run([qemu, "--version"], self.workspace.seconds).stdout.partition("\n")[0]
        images = {role: json.loads(manifest.read_text()) for role, manifest in self._manifests.items()}
        return {"qemu": version, "images": images}

    def gaps(self) -> list[str]:
        missing = [f"{role}-*.guest.json" for role in ROLES.values() if role not in self._manifests]
        return [f"no clean room was started, because the images lack {' and '.join(missing)}"] if missing else []

    def has_rooms(self) -> bool:
        return not self.gaps()

    def address(self, number: int) -> Address:
        return Address(self._host, self._ports[number - 1])

    def program_options(self) -> list[str]:
        return ["--image", str(self._manifests["node"]), "--processors", str(PROCESSORS)]

    def check_evidence(self, evidence: Evidence) -> None:
        computed = self._plan_node(1).measurement
        if evidence.measurement != computed:
            raise CheckError(
                f"the guest reports the launch measurement {evidence.measurement}, but cgs computed {computed} from "
                f"the image for {PROCESSORS} vCPUs"
            )

    def start_node(self, number: int, directory: Path) -> Machine:
        build_disk(directory, self._disk(number))
        return self.launch(ProcessMachine(self.workspace, f"node-{number}", self._plan_node(number).command))

    def start_with_other_measurement(self, number: int) -> Machine:
        """Boots a stopped node's disk with one vCPU fewer. The launch measurement covers the state of each vCPU."""
        command = self._plan_node(number, PROCESSORS - 1).command
        return self.launch(ProcessMachine(self.workspace, f"node-{number}-changed", command))

    def generate_room(self, room: Room, cgs: Cgs) -> None:
        (room.directory / "service_cert.pem").write_text(cgs("service certificate --anchor", text=True))
        policy = room.directory / "policy.json"
        policy.unlink(missing_ok=True)
        cgs("deployment guest", self._manifests[ROLES[room.workload]], *binding(room), "--policy", policy)

    def room_program_options(self, room: Room) -> list[str]:
        return ["--image", str(self._manifests[ROLES[room.workload]])]

    def propose_room(self, room: Room, cgs: Cgs, *, replaces: bool) -> None:
        command = "policy replace" if replaces else "policy propose"
        cgs(command, room.contract, "--file", room.directory / "policy.json", "--vote")

    def start_room(self, room: Room, endpoints: Sequence[Address]) -> Machine:
        settings = {"endpoints": [address.url for address in endpoints], "contract": room.contract}
        if server := self.workspace.certificate_server:
            settings["endorsements_servers"] = [f"AMD={server}"]
        disk = room.directory / "room.img"
        with tempfile.TemporaryDirectory(dir=room.directory) as scratch:
            files = Path(scratch) / "room"
            shutil.copytree(room.data, files / "data")
            shutil.copy(room.directory / "service_cert.pem", files)
            (files / "clean-room.json").write_text(json.dumps(settings))
            build_disk(files, disk)
        manifest = self._manifests[ROLES[room.workload]]
        launch = Launch.plan(self.workspace.cgs, manifest, disk, binding(room), self._qemu)
        return self.launch(ProcessMachine(self.workspace, room.contract, launch.command))

    def _disk(self, number: int) -> Path:
        return self.workspace.directory / f"node-{number}.img"

    def _plan_node(self, number: int, processors: int = PROCESSORS) -> Launch:
        address = self.address(number)
        options = ["--processors", str(processors)]
        # The guest uses the same ports as the host, because cgs derives the published ports from the node's own.
        for port in (address.port, address.port + PEER_PORT_OFFSET):
            options += ["--forward", f"{address.host}:{port}:{port}"]
        return Launch.plan(self.workspace.cgs, self._manifests["node"], self._disk(number), options, self._qemu)


def binding(room: Room) -> list[str]:
    """Returns the options of `cgs deployment guest` that bind a clean room to its service and contract."""
    return ["--service-cert", str(room.directory / "service_cert.pem"), "--contract", room.contract]


def find_manifests(images: Path) -> dict[str, Path]:
    """Returns each role's manifest. `images` is their directory, or the node's manifest with the others beside it."""
    if not images.exists():
        raise CheckError(f"--image: {images} does not exist")
    if images.is_dir():
        nodes = sorted(images.glob("node-*.guest.json"))
        if len(nodes) != 1:
            raise CheckError(
                f"--image: expected one node-*.guest.json in {images}, but found {len(nodes)}. Pass the node's manifest"
            )
        images = nodes[0]
    others = {role: images.with_name(role + images.name.removeprefix("node")) for role in ROLES.values()}
    return {"node": images} | {role: manifest for role, manifest in others.items() if manifest.exists()}


def own_address() -> str:
    """Returns an IPv4 address of this host that its guests can reach. A guest's loopback address is its own."""
    for address in re.findall(r"(\S+)\n\s+/32 host LOCAL", Path("/proc/net/fib_trie").read_text()):
        if not ipaddress.ip_address(address).is_loopback:
            return str(address)
    raise CheckError("this host has only loopback addresses, so its guests cannot reach each other. Add an address")
