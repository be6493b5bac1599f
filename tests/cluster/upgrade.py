"""Has the program go on with a service of three nodes that an earlier release has stored.

Without options, the disks in `tests/data/released` start at the same time, as after a power cut: all that was answered
is there, and each node keeps its id. `--earlier BINARY` creates a service with the previous release, and upgrades
its nodes one after the other under load. `--store FILE` keeps its disks for the first form instead.
"""

from __future__ import annotations

import argparse
import json
import shutil
import signal
import subprocess
import sys
import tarfile
import time
from pathlib import Path
from typing import Any

import checks
from network import Network, enter_namespaces, obstacle
from node import START_LIMIT, Node
from run import Trial
from servers import REPOSITORY, scratch, wait_until
from service import Service
from workload import Workload

RELEASED = REPOSITORY / "tests/data/released"
MACHINES = 3
DRAFTS = 12
# How long clients use each combination of versions.
STEP_SECONDS = 10
# Of many faults, the first ones say enough.
SHOWN = 20
# Longest validity of certificates: a stored service can be started as long
MANY_DAYS = 3650


def write(service: Service, kind: str) -> None:
    """Writes drafts, each at any node."""
    client = service.client("writer", "ada")
    for number in range(DRAFTS):
        key = f"{kind}-{number}"
        node = service.running[number % len(service.running)]

        def is_written(node: Node = node, key: str = key) -> bool:
            path = f"/app/contracts/{key}"
            content = {"data": path}
            written = client.ask(node.machine, node.address, "PUT", path, content, kind="write", key=key, wrote=path)
            return written.is_done or written.status == 409

        wait_until(f"{key} at {node.directory.name}", is_written, START_LIMIT)
    client.close()


def lost(service: Service, kind: str) -> list[str]:
    """Returns the drafts that a node does not have as they were written."""
    wrong = []
    for node in service.running:
        client = service.client("reader", "ada")
        for number in range(DRAFTS):
            path = f"/app/contracts/{kind}-{number}"
            read = client.ask(node.machine, node.address, "POST", path, kind="read", key=path)
            if not read.is_done or read.answer["data"] != path:
                wrong.append(f"{node.directory.name} has no {path}: {read.status} {read.answer}")
        client.close()
    return wrong


def long_lived(settings: dict[str, Any]) -> None:
    """Has a service whose certificates are valid for as long as a test may want to start it."""
    start = settings["command"].get("start")
    if start:
        start["initial_service_certificate_validity_days"] = MANY_DAYS
        limits = start.setdefault("service_configuration", {})
        limits["maximum_node_certificate_validity_days"] = MANY_DAYS
        limits["maximum_service_certificate_validity_days"] = MANY_DAYS
    settings.setdefault("node_certificate", {})["initial_validity_days"] = MANY_DAYS


def create(service: Service, earlier: Path) -> None:
    """Creates a service of the earlier release, with three nodes that vote."""
    service.program = earlier
    service.settings = long_lived
    service.create()
    while len(service.running) < MACHINES:
        service.join()
    service.wait_until_voting()
    write(service, "before")


def format_level(service: Service) -> int:
    """Returns the format level in use."""
    version = service.ask(service.leader(), "/app/version")
    assert version.is_done, version
    return int(version.answer["formatLevel"])


def upgrade_under_load(trial: Trial, earlier: Path) -> list[str]:
    """Upgrades one node after another, the primary first, while clients use the service. Returns what is wrong."""
    service = trial.service
    create(service, earlier)
    earlier_level = format_level(service)
    workload = Workload(service, trial.seed)
    primary = service.leader()
    for node in [primary, *(node for node in service.running if node is not primary)]:
        time.sleep(STEP_SECONDS)
        began = time.monotonic()
        node.stop()
        trial.wait_for_write(f"a write without {node.directory.name}", time.monotonic())
        node.program = None
        node.start()
        service.wait_until_back([node])
        trial.wait_for_write(f"a write with the upgraded {node.directory.name}", time.monotonic())
        workload.check()
        silence = checks.silence(service.history.events, began, time.monotonic())
        trial.say(f"upgraded {node.directory.name}: {silence:.1f} s without a write")
    wait_until("a higher format level", lambda: format_level(service) > earlier_level, START_LIMIT)
    trial.say(f"format level {format_level(service)}")
    # Members keep their old clients for a while.
    time.sleep(STEP_SECONDS)
    service.program = None
    time.sleep(STEP_SECONDS)
    return trial.finish(workload)


def store(service: Service, file: Path) -> None:
    """Packs the disks of all nodes as a power cut leaves them."""
    ids = {}
    for node in service.running:
        node.signal(signal.SIGKILL)
        ids[node.directory.name] = node.id
    (service.directory / "nodes.json").write_text(json.dumps(ids))
    shutil.rmtree(service.directory / "profiles")
    with tarfile.open(file, "w:xz") as archive:
        for path in sorted(service.directory.iterdir()):
            if path.suffix != ".log":
                archive.add(path, path.name)


def start_stored(service: Service, file: Path) -> list[str]:
    """Starts all nodes from their stored disks. Returns what is wrong."""
    with tarfile.open(file) as archive:
        # Debian 12's Python 3.11.2 has no extraction filters, and ignores this attribute.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(service.directory)
    ids: dict[str, str] = json.loads((service.directory / "nodes.json").read_text())
    for machine, (name, node_id) in enumerate(ids.items()):
        node = Node(service.network, machine, service.directory / name)
        node.id = node_id
        node.start()
        service.nodes.append(node)
    service.wait_until_back(service.nodes)
    # The archive has no profiles, so the members cannot check the restart.
    for member in service.members:
        service.log_in(member, service.leader())
        confirmed = service.cgs(member, "member", "confirm-restart", "--accept-rollback", "--output", "json")
        assert json.loads(confirmed)["hasSigned"], confirmed
    write(service, "after")
    return [*lost(service, "before"), *lost(service, "after")]


def verdict(service: Service) -> list[str]:
    """Stops all nodes, and returns what is wrong with their ledgers."""
    service.settle()
    for node in service.running:
        node.stop()
    ledgers = {node.directory.name: node.ledger for node in service.nodes}
    script = REPOSITORY / "tests/interop/ledger.py"
    read = subprocess.run(
        [sys.executable, script, service.nodes[0].ledger, "--secret-chain"], capture_output=True, text=True, check=False
    )
    unreadable = [f"Python ccf: {read.stdout}{read.stderr}"] if read.returncode else []
    return [*checks.same_files(ledgers), *unreadable]


def main() -> None:
    """Upgrades services, and ends with 1 if anything is wrong."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--earlier", type=Path, metavar="BINARY", help="the program of an earlier release")
    parser.add_argument("--store", type=Path, metavar="FILE", help="store the disks of its nodes there")
    arguments = parser.parse_args()
    if why := obstacle():
        sys.exit(f"cannot simulate machines: {why}")
    enter_namespaces()
    wrong: list[str] = []
    if arguments.earlier and arguments.store:
        service = Service(Network(MACHINES + 1), scratch("cluster-upgrade"))
        create(service, arguments.earlier.resolve())
        store(service, arguments.store)
    elif arguments.earlier:
        trial = Trial(0, MACHINES, scratch("cluster-upgrade"))
        try:
            wrong = upgrade_under_load(trial, arguments.earlier.resolve())
        finally:
            trial.keep()
    else:
        archives = sorted(RELEASED.glob("*-three-nodes.tar.xz"))
        assert archives, f"{RELEASED} contains no archives"
        for file in archives:
            service = Service(Network(MACHINES + 1), scratch("cluster-upgrade"))
            wrong += [f"{file.name}: {line}" for line in (*start_stored(service, file), *verdict(service))]
            print(f"{file.name}: three nodes of an earlier release go on")
            service.network.close()
    for line in wrong[:SHOWN]:
        print(f"WRONG: {line}")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
