"""Stages an outage for each alert, and then repairs it."""

from __future__ import annotations

import json
import os
import resource
import shlex
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from deployment import TEXTFILES, Deployment, blocks
from machines import Machine, point_name_at
from maintenance import Writer, is_ready

from organisations import HOST, TRUST, running_processes
from servers import Server, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator


def by_role(deployment: Deployment) -> list[Machine]:
    """Returns the primary, and then the backups."""
    [primary] = deployment.prometheus.query("cgs_node_primary == 1")
    return sorted(deployment.nodes, key=lambda machine: f"{machine.address}:8081" != primary["metric"]["instance"])


def restart(machine: Machine, *variables: str) -> None:
    assert machine.node.stop() == 0
    machine.start_node(*variables)
    wait_until("the node has rejoined", lambda: is_ready(machine.address))


@contextmanager
def injected(machine: Machine, calls: str, fault: str) -> Iterator[None]:
    """Has strace delay or fail some of a node's system calls."""
    words = ["strace", "-f", "-e", f"trace={calls}", "-e", f"inject={calls}:{fault}", "-p", str(machine.node.pid)]
    log = machine.directory / "strace.log"
    log.unlink(missing_ok=True)
    with Server(words, log) as tracer:
        tracer.wait_for_log("attached")
        yield


def lose_quorum(deployment: Deployment, _writer: Writer) -> None:
    primary, *backups = by_role(deployment)
    for machine in backups:
        machine.node.crash()
    deployment.prometheus.expect("CgsServiceDown", "CgsNodeWithoutPrimary")
    # Nodes that rejoin a surviving primary do not always restart the service.
    primary.node.crash()
    for machine in deployment.nodes:
        machine.start_node()
    deployment.prometheus.expect("CgsServiceRestarted", "CgsRestartNotConfirmed")
    for name in deployment.members:
        deployment.type(name, "cgs status")


def scrape_missing_nodes(deployment: Deployment, _writer: Writer) -> None:
    addresses = [machine.address for machine in deployment.nodes]
    deployment.prometheus.scrape(*addresses, deployment[HOST].machine.address, deployment["cedar"].machine.address)
    deployment.prometheus.expect("CgsTooFewVoters")
    deployment.prometheus.scrape(*addresses)


def exhaust_machine(deployment: Deployment, _writer: Writer) -> None:
    machine = deployment.nodes[1]
    machine.run("""
        fallocate -l 200M /var/lib/filler
        mount -o remount,size=$(($(df -m --output=used /var/lib | tail -1) + 15))m /var/lib
        printf 'MemTotal: 1000 kB\\nMemAvailable: 50 kB\\n' > /var/lib/meminfo
        mount --bind /var/lib/meminfo /proc/meminfo
    """)
    limits = resource.prlimit(machine.node.pid, resource.RLIMIT_NOFILE)
    files = len(list(Path(f"/proc/{machine.node.pid}/fd").iterdir()))
    resource.prlimit(machine.node.pid, resource.RLIMIT_NOFILE, (files * 9 // 8, limits[1]))
    deployment.prometheus.expect("CgsDiskLow", "CgsMemoryLow", "CgsFewFilesLeft")
    resource.prlimit(machine.node.pid, resource.RLIMIT_NOFILE, limits)
    machine.run("umount --lazy /proc/meminfo; rm /var/lib/filler; mount -o remount,size=8g /var/lib")


def shift_clock(deployment: Deployment, _writer: Writer) -> None:
    machine = by_role(deployment)[1]
    restart(machine, f"LD_PRELOAD={os.environ['CGS_FAKETIME']}", "FAKETIME=+1h", "FAKETIME_DONT_FAKE_MONOTONIC=1")
    deployment.prometheus.expect("CgsClockWrong")
    restart(machine)


def shorten_certificate(deployment: Deployment, _writer: Writer) -> None:
    start = datetime.now(UTC).date() - timedelta(days=360)
    deployment.agree(f"cgs service set certificate-validity --from {start} --days 365 --vote")
    deployment.prometheus.expect("CgsCertificateEnds")
    deployment.agree(blocks("service.md", "Renew certificates")[0][1])


def lose_issuer(deployment: Deployment, _writer: Writer) -> None:
    """The issuer's name leads to the test's own address, where nothing listens."""
    deployment.agree("cgs ca-bundle set roots --file ../helio@second/service_cert.pem --vote")
    deployment.agree("cgs jwt-issuer add https://issuer.example --auto-refresh --ca-bundle roots --audience cgs --vote")
    deployment.prometheus.expect("CgsTokenKeysNotFetched")
    deployment.agree("cgs jwt-issuer remove https://issuer.example --vote")


def damage_files(deployment: Deployment, writer: Writer) -> None:
    """A snapshot also closes the current ledger chunk."""
    machine = by_role(deployment)[0]
    directory = f"/var/lib/cgs/{machine.instance}"
    machine.run(f"mount --bind -o ro {directory}/snapshots {directory}/snapshots")
    (deployment[HOST].home / "snapshot.json").write_text(json.dumps({"actions": [{"name": "trigger_snapshot"}]}))
    with closing(writer.connect(machine.address)) as connection:
        connection.request("GET", "/app/commit")
        transaction = json.load(connection.getresponse())["transaction_id"]
    deployment.agree("cgs proposal create snapshot.json --vote")
    deployment.prometheus.expect("CgsSnapshotFailed")
    machine.run(f"umount {directory}/snapshots")

    chunks = {file: file.read_bytes() for file in machine.path(f"{directory}/ledger").glob("*.committed")}
    for file, content in chunks.items():
        file.write_bytes(bytes(len(content)))
    with closing(writer.connect(machine.address)) as connection:
        connection.request("GET", f"/node/receipt?transaction_id={transaction}")
        print(connection.getresponse().read().decode())
    deployment.prometheus.expect("CgsLedgerFileDamaged")
    for file, content in chunks.items():
        file.write_bytes(content)
    restart(machine)


def refuse_processes(deployment: Deployment, _writer: Writer) -> None:
    machine = by_role(deployment)[0]
    with injected(machine, "execve", "error=ENOMEM"):
        for child, parent in running_processes().items():
            if parent == machine.node.pid:
                os.kill(child, signal.SIGKILL)
        deployment[HOST].run("cgs service refresh-shares --vote", code=4)
        deployment.prometheus.expect("CgsScriptsNotRun")


def slow_disks(deployment: Deployment, writer: Writer) -> None:
    primary, backup, _ = by_role(deployment)
    with injected(primary, "fsync,fdatasync", "delay_enter=700ms"), writer.writing():
        deployment.prometheus.expect("CgsCommitsSlow")
    with injected(backup, "fsync,fdatasync", "delay_enter=8s"), writer.writing(primary.address, pause=0):
        deployment.prometheus.expect("CgsNodeBehind")


def open_too_many_streams(deployment: Deployment, writer: Writer) -> None:
    def is_noticed() -> bool:
        connection = streams.enter_context(closing(writer.connect(deployment.nodes[0].address)))
        connection.request("GET", "/app/contracts/study/events/stream")
        streams.enter_context(connection.getresponse())
        return "CgsRequestsRefused" in deployment.prometheus.firing()

    with ExitStack() as streams:
        wait_until("refused streams", is_noticed)
        deployment.prometheus.expect("CgsRequestsRefused")


def stop_clean_room(deployment: Deployment, _writer: Writer) -> None:
    deployment.type(HOST, "cgs room stop")
    with ThreadPoolExecutor() as pool:
        run = pool.submit(deployment.type, "birch", "cgs job run study spend --review")
        try:
            deployment.prometheus.expect("CgsRunWaiting")
        finally:
            deployment.type(HOST, "cgs room start")
        run.result()


REPAIRABLE = [
    lose_quorum,
    scrape_missing_nodes,
    exhaust_machine,
    shift_clock,
    shorten_certificate,
    lose_issuer,
    damage_files,
    refuse_processes,
    slow_disks,
    open_too_many_streams,
    stop_clean_room,
]


def recover_without_outsider(deployment: Deployment, writer: Writer) -> None:
    """Loses all nodes, and follows the recovery guide with Ada's scheduled backup while Cedar stays away."""
    prometheus, host = deployment.prometheus, deployment["helio@second"]
    deployment.type(HOST, "cgs room stop")
    deployment.type("cedar", "cgs join --name cedar")
    deployment.partners.send("cedar.pem", HOST)
    deployment.agree("cgs member invite cedar.pem")
    deployment.type(HOST, "cgs member invite cedar.pem")
    deployment.partners.send("cedar-invitation.json", "cedar")
    deployment.type("cedar", "cgs join cedar-invitation.json")
    for name in deployment.members:
        deployment.type(name, "cgs status")
    deployment.run_cron()
    for machine in deployment.nodes:
        machine.node.crash()

    host.machine.run(
        f"cp -a {shlex.quote(str(deployment['ada'].home))}/cgs-backup {shlex.quote(str(host.home))}/backup"
    )
    prepare, start, propose, vote, status = (text for _, text in blocks("recovery.md", "Recover a service"))
    deployment.type("helio@second", prepare)
    deployment.type("helio@second", "cgs node configure recovered --metrics-address 10.0.0.6:8081")
    point_name_at(host.machine.address)
    prometheus.scrape(host.machine.address)
    host.machine.serve("recovered", ["bash", "-ec", start], host.home)
    prometheus.expect("CgsServiceNotOpen", "CgsRecoveryNotConfirmed")
    with ThreadPoolExecutor() as pool:
        steps = [pool.submit(deployment.type, "ada", propose)]
        steps += [pool.submit(deployment.type, name, vote) for name in deployment.members]
        for step in steps:
            step.result()
    deployment.type("ada", status)
    for name in deployment.members:
        deployment.type(name, "cgs review")
    writer.trust(host.home / "recovered/service_cert.pem")
    writer.check(host.machine.address)
    deployment.run_cron()
    prometheus.stays_quiet()


def restart_without_outsider(deployment: Deployment) -> None:
    """Uses a second service, whose recovery threshold lets it resume without one of its members."""
    prometheus, ada = deployment.prometheus, deployment["ada"]
    names = ("ada", "birch", "cedar")

    def run(command: str, *who: str) -> None:
        for name in who:
            deployment.type("ada", f"cgs --profile-dir second --profile {name} {command}")

    directory = ada.home / "witnessed"
    for name in names:
        ada.run(f"cgs member keygen {name} --dir witnessed --encryption-key")
        (directory / f"{name}_id.json").write_text(json.dumps({"identifier": name}))
    addresses = "--address 10.0.0.9:8080 --metrics-address 10.0.0.9:8081"
    ada.run(f"cgs node init witnessed {addresses} --founder ada --accept virtual-platform")
    settings = json.loads((directory / "node.json").read_text())
    files = {"certificate_file": "cert.pem", "encryption_public_key_file": "enc_pubk.pem", "data_json_file": "id.json"}
    founders = [{setting: f"{name}_{end}" for setting, end in files.items()} for name in names]
    settings["command"]["start"]["members"] = founders
    # The service resumes only with enough shares for a recovery, which by default would include Cedar's.
    settings["command"]["start"]["service_configuration"] = {"recovery_threshold": 2}
    (directory / "node.json").write_text(json.dumps(settings))
    node = ada.machine.serve("node", ["cgs-node", "node", "--config", "node.json"], directory)
    node.wait_until(lambda: is_ready(ada.machine.address))
    for name in names:
        service = "--url https://10.0.0.9:8080 --service-cert witnessed/service_cert.pem"
        keys = f"--member-cert witnessed/{name}_cert.pem --member-key witnessed/{name}_privk.pem"
        ada.run(f"cgs --profile-dir second login {name} {service} {keys}")
        run(f"service verify {TRUST}", name)
        run("member activate", name)
    run("service open", "ada")
    run("review", "birch", "cedar")
    run("contract create study --file ../helio/study.md --party ada --party birch --allow-unreviewed", "ada")
    run("contract propose study --vote", "ada")
    run("review", "birch")
    prometheus.scrape(ada.machine.address)
    prometheus.expect("CgsShareRehearsalOverdue")
    run("member rehearse", *names)
    run(f"service backup second-backup --metrics-file {TEXTFILES}/second-backup.prom", "ada")
    run(f"service rehearse second-backup --metrics-file {TEXTFILES}/second-drill.prom", "ada")
    prometheus.expect_quiet()

    assert node.stop() == 0
    ada.machine.serve("node", ["cgs-node", "node", "--config", "node.json"], directory)
    prometheus.expect("CgsRestartNotConfirmed")
    run("member confirm-restart", "ada", "birch")
    prometheus.stays_quiet()
    assert prometheus.query("cgs_resume_awaited == 1"), "Cedar must still be absent"
