"""A service of three nodes, while its pods are replaced."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest

import readme
from programs import query, shell, wait_for

pytestmark = pytest.mark.usefixtures("service")

KUBECTL = "kubectl --namespace cgs"
CURL = "curl --silent --show-error --fail --max-time 10 --cacert service_cert.pem"


def pod_ids() -> set[str]:
    return {pod["metadata"]["uid"] for pod in query(f"{KUBECTL} get pods")["items"]}


def repeat(command: str, stop: Event) -> tuple[list[int], list[str]]:
    """Runs a command with `$N` set to 0, 1 and so on. Returns the numbers that succeeded, and the errors."""
    succeeded: list[int] = []
    errors: list[str] = []
    while not stop.wait(0.05):
        number = len(succeeded) + len(errors)
        try:
            shell(f"N={number}; {command}")
            succeeded.append(number)
        except AssertionError as why:
            errors.append(str(why))
    return succeeded, errors


def test_rolling_restart_keeps_the_address_and_every_acknowledged_write() -> None:
    before = pod_ids()
    [restart] = readme.commands("Restart or upgrade the nodes")
    Path("draft.json").write_text("{}")
    stop = Event()
    with ThreadPoolExecutor() as threads:
        writes = threads.submit(repeat, "cgs contract create draft-$N --file draft.json --allow-unreviewed", stop)
        reads = threads.submit(repeat, f"{CURL} https://cgs.example:8080/node/network", stop)
        try:
            shell(restart)
        finally:
            stop.set()
    assert len(pod_ids() - before) == 3
    (written, write_errors), (read, read_errors) = writes.result(), reads.result()
    print(f"{len(written)} writes and {len(read)} reads succeeded", *write_errors, sep="\n")
    assert read and read_errors == []
    # A write that is in progress when the primary changes can have an unknown outcome.
    assert len(written) > 20 and len(write_errors) <= 3
    member = "--request POST --cert ~/cgs-keys/ada_cert.pem --key ~/cgs-keys/ada_privk.pem"
    for node in ("first", "second", "third"):
        urls = " ".join(f"https://cgs-{node}.example:8080/app/contracts/draft-{number}" for number in written)
        assert shell(f"{CURL} {member} {urls} | jq --raw-output .id").split() == [f"draft-{n}" for n in written]


def test_new_pod_gets_an_added_name_and_keeps_its_keys_private() -> None:
    readme.edit("further-node/config/node.json", {'"dNSName:localhost"': '"dNSName:localhost", "dNSName:new.example"'})
    shell(f"kubectl apply --kustomize further-node; {KUBECTL} rollout status statefulset/cgs-second-node")
    request = f"{CURL} --connect-to ::cgs-second.example: https://new.example:8080/node/network"
    wait_for("the new certificate", lambda: shell(request))
    assert "failed to update the service certificate" not in shell(f"{KUBECTL} logs cgs-second-node-0")
    volumes = (Path(volume["spec"]["local"]["path"]) for volume in query("kubectl get persistentvolumes")["items"])
    assert [(volume / "ledger.state/sealing.key").stat().st_mode & 0o777 for volume in volumes] == [0o600] * 3


def test_client_of_the_common_address_finds_the_primary() -> None:
    # Only the primary knows the backups' lag, and the Service chooses it for one connection in three.
    for _ in range(10):
        backups = [node for node in query("cgs node list") if node["role"] == "backup"]
        assert [node["lagEntries"] is not None for node in backups] == [True, True]


def test_only_one_machine_can_be_drained_at_a_time() -> None:
    first, second, _ = (pod["spec"]["nodeName"] for pod in query(f"{KUBECTL} get pods")["items"])
    drain = "kubectl drain --delete-emptydir-data --pod-selector app.kubernetes.io/name=cgs"
    try:
        shell(f"{drain} {first}")
        with pytest.raises(AssertionError, match="disruption budget"):
            shell(f"{drain} {second} --timeout 5s")
        assert json.loads(shell(f"{CURL} https://cgs.example:8080/node/network"))["service_status"] == "Open"
    finally:
        shell(f"kubectl uncordon {first} {second}; {KUBECTL} rollout status statefulset")
