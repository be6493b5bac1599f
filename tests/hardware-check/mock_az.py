"""A mock of the Azure CLI and of skopeo, which deploys the generated templates as processes on simulated chips.

It follows the reference of azure-cli 2.91 and of the Container Instances API 2023-05-01. Its state is in MOCK_AZURE:

    calls.jsonl        every `az` command
    registry           the names of the uploaded images
    resources/NAME     a storage account or a container group, whose file `type` says which
    deployments/NAME   the record of a deployment

Each group gets a loopback address of its own in /etc/hosts, and a new chip. The evidence has Microsoft's genuine
endorsement of utility VM 103, because nobody else can sign one. The container policy is measured, but not enforced.
MOCK_UTILITY_VM can name the outside sample that endorses utility VM 104 instead.

Environment variables, each with the end of a container group's name:
    MOCK_MILAN         its first deployment lands on a Milan processor
    MOCK_MOVES         it moves to another chip whenever it is started again
    MOCK_INTERRUPTS    its deployment interrupts the caller, and continues unless it is cancelled

If MOCK_LOSES_BLOBS is set, uploads to a blob container succeed without storing anything.
"""

import base64
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NoReturn

import mock_blobs
from simulation import REPOSITORY, Program, Words, clean_room, in_guest, run_machine

STATE = Path(os.environ["MOCK_AZURE"])
RESOURCES, DEPLOYMENTS = STATE / "resources", STATE / "deployments"
GROUP, LOCATION = "rented", "westeurope"
CONTAINER_GROUP = "Microsoft.ContainerInstance/containerGroups"
STORAGE_ACCOUNT = "Microsoft.Storage/storageAccounts"
SAMPLE = REPOSITORY / "tests/data/attestation/caci/signing/attestation.json"
MEASUREMENT_104 = "4904167aa9102a7557b97ac102469f50289d5be76036fcbb8107897ee146a6184772c4ea6e3f050a1bac6951c285bc89"
# Replaces the simulated endorsement with the genuine one in $0, and then runs the command.
WITH_ENDORSEMENT = """set -e
cp -r "$UVM_SECURITY_CONTEXT_DIR" context && chmod -R u+w context && cp "$0" context/reference-info-base64
UVM_SECURITY_CONTEXT_DIR=$PWD/context exec "$@"
"""

Options = dict[str, list[str]]


def fail(code: str, exit_code: int = 1) -> NoReturn:
    print(f"ERROR: ({code})", file=sys.stderr)
    sys.exit(exit_code)


def resource(name: str, kind: str) -> Path:
    if not (RESOURCES / name).exists() or (RESOURCES / name / "type").read_text() != kind:
        fail("ResourceNotFound", 3)
    return RESOURCES / name


def create(name: str, kind: str) -> Path:
    # Azure would update the resource instead, which the check must never do.
    (RESOURCES / name).mkdir()
    (RESOURCES / name / "type").write_text(kind)
    return RESOURCES / name


def is_selected(variable: str, name: str) -> bool:
    return variable in os.environ and name.endswith(os.environ[variable])


def deploy(options: Options) -> None:
    template = json.loads(Path(options["--template-file"][0]).read_text())
    parameters = dict(pair.split("=", 1) for pair in options["--parameters"])
    required = {name for name, declared in template["parameters"].items() if "defaultValue" not in declared}
    name, storage = parameters["name"], parameters["storage"]
    if not required <= parameters.keys() <= template["parameters"].keys():
        fail("InvalidTemplate")
    if not (3 <= len(storage) <= 24 and storage.isalnum() and storage.islower()):
        fail("AccountNameInvalid")
    record = DEPLOYMENTS / options["--name"][0]
    record.write_text("Running")
    declared = {entry["type"]: entry for entry in template["resources"]}
    if STORAGE_ACCOUNT in declared:
        has_share = f"{STORAGE_ACCOUNT}/fileServices/shares" in declared
        (create(storage, STORAGE_ACCOUNT) / (f"file/{name}" if has_share else "blob/tables")).mkdir(parents=True)
    if CONTAINER_GROUP in declared:
        if is_selected("MOCK_INTERRUPTS", name):
            os.kill(os.getppid(), signal.SIGINT)
            signal.pause()
        create_group(name, resource(storage, STORAGE_ACCOUNT), declared[CONTAINER_GROUP]["properties"])
    record.write_text("Succeeded")


def create_group(name: str, storage: Path, properties: dict[str, Any]) -> None:
    containers = {container["name"]: container["properties"] for container in properties["containers"]}
    if not containers.keys() <= set((STATE / "registry").read_text().split()):
        fail("InaccessibleImage")
    group, hosts = create(name, CONTAINER_GROUP), Path("/etc/hosts")
    (group / "policy").write_bytes(base64.b64decode(properties["confidentialComputeProperties"]["ccePolicy"]))
    host = f"{name}.{LOCATION}.azurecontainer.io"
    addresses = {line.split()[1]: line.split()[0] for line in hosts.read_text().splitlines()}
    place_on_new_chip(group, "Milan" if host not in addresses and is_selected("MOCK_MILAN", name) else "Genoa")
    address = addresses.setdefault(host, f"127.0.1.{len(addresses)}")
    hosts.write_text("".join(f"{address} {host}\n" for host, address in addresses.items()))
    (group / "group.json").write_text(json.dumps({"containers": containers, "storage": str(storage), "ip": address}))
    start(group)


def place_on_new_chip(group: Path, family: str) -> None:
    shutil.rmtree(group / "chip", ignore_errors=True)
    (group / "chip").mkdir()
    (group / "chip/family").write_text(family)


def start(group: Path) -> None:
    for name in ("exited", "stopped"):
        (group / name).unlink(missing_ok=True)
    with (group / "log").open("w") as log:
        command = [sys.executable, __file__, "run", str(group)]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    (group / "pid").write_text(str(process.pid))
    # Azure's commands return once the containers are running.
    while not (group / "context").exists() and process.poll() is None:
        time.sleep(0.05)


def stop(group: Path) -> None:
    if not (group / "exited").exists():
        os.kill(int((group / "pid").read_text()), signal.SIGTERM)
    while not (group / "exited").exists():
        time.sleep(0.05)
    shutil.rmtree(group / "context", ignore_errors=True)
    (group / "stopped").touch()


def programs(group: Path) -> list[Program]:
    description = json.loads((group / "group.json").read_text())
    containers, storage = description["containers"], Path(description["storage"])
    sample = json.loads(SAMPLE.read_text())["report"]["snpCACI"]
    endorsement, measurement = sample["uvmEndorsements"], base64.b64decode(sample["attestation"])[0x90:0xC0].hex()
    if newer := os.environ.get("MOCK_UTILITY_VM"):
        endorsement, measurement = base64.b64encode(Path(newer).read_bytes()).decode(), MEASUREMENT_104
    (group / "endorsement").write_text(endorsement)

    def attested(command: Words) -> Words:
        guest = ["--profile", "azure-container", "--security-policy", "policy", "--measurement", measurement]
        return in_guest(group / "chip", guest, ["sh", "-c", WITH_ENDORSEMENT, "endorsement", *command])

    if node := containers.get("cgs-node"):
        share = storage / "file" / group.name
        # The groups share one network, so each node listens only on its own address.
        config = (share / "node.json").read_text()
        for shared in ('"0.0.0.0:', '"127.0.0.1:'):
            config = config.replace(shared, f'"{description["ip"]}:')
        (share / "node.json").write_text(config)
        arguments = [word.replace(node["volumeMounts"][0]["mountPath"], str(share)) for word in node["command"][1:]]
        return [Program(attested([os.environ["CGS_NODE_BIN"], *arguments]))]
    sidecar = containers.pop("cgs-sidecar")
    variables = {entry["name"]: entry["value"] for entry in sidecar["environmentVariables"] if "value" in entry}
    # Azure evaluates this expression to the blob container's URL.
    (url,) = (entry for entry in sidecar["environmentVariables"] if "listServiceSas" in entry.get("secureValue", ""))
    variables[url["name"]] = mock_blobs.serve(storage / "blob/tables")
    (workload,) = containers
    command = attested([os.environ["CGS_SIDECAR_BIN"], *sidecar["command"][1:]])
    return clean_room(Program(command, variables), workload.removeprefix("cgs-"))


def container(action: str, options: Options) -> None:
    group = resource(options["--name"][0], CONTAINER_GROUP)
    names = json.loads((group / "group.json").read_text())["containers"]
    if action == "show":
        state = {"state": "Running", "detailStatus": ""}
        if (group / "stopped").exists():
            state = {"state": "Terminated", "detailStatus": "Container stopped per client request"}
        elif (group / "exited").exists():
            state = {"state": "Waiting", "detailStatus": "CrashLoopBackOff: Back-off restarting failed"}
        print(json.dumps({"containers": [{"name": name, "instanceView": {"currentState": state}} for name in names]}))
    elif action == "logs":
        if options["--container-name"][0] not in names:
            fail("ContainerNotFound", 3)
        print((group / "log").read_text())
    elif action == "start":
        if is_selected("MOCK_MOVES", group.name):
            place_on_new_chip(group, "Genoa")
        start(group)
    else:
        stop(group)
        if action == "delete":
            shutil.rmtree(group)


def deployment(action: str, options: Options) -> None:
    record = DEPLOYMENTS / options["--name"][0]
    if action == "create":
        deploy(options)
    elif not record.exists():
        fail("DeploymentNotFound", 3)
    elif (record.read_text() == "Running") != (action == "cancel"):
        fail("DeploymentCannotBeCancelled" if action == "cancel" else "DeploymentActive")
    elif action == "cancel":
        record.write_text("Canceled")
    else:
        record.unlink()


def upload_batch(service: str, options: Options) -> None:
    target = resource(options["--account-name"][0], STORAGE_ACCOUNT) / service / options["--destination"][0]
    source = Path(options["--source"][0])
    assert target.is_dir() and not list(source.rglob("*_privk.pem"))
    for file in filter(Path.is_file, source.rglob("*")):
        copy = target / file.relative_to(source)
        # The Azure CLI skips an existing blob, and still succeeds.
        if service == "blob" and (copy.exists() or "MOCK_LOSES_BLOBS" in os.environ):
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)


def az(arguments: list[str]) -> None:
    with (STATE / "calls.jsonl").open("a") as calls:
        print(json.dumps(arguments), file=calls)
    words: list[str] = []
    options: Options = {}
    values = words
    for argument in arguments:
        if argument.startswith("--"):
            values = options.setdefault(argument, [])
        else:
            values.append(argument)
    if options.get("--resource-group", [GROUP]) != [GROUP]:
        fail("ResourceGroupNotFound", 3)
    match words:
        case ["group", "show"]:
            print(json.dumps({"name": GROUP, "location": LOCATION}))
        case ["resource", "list"]:
            print(json.dumps([{"name": entry.name} for entry in RESOURCES.iterdir()]))
        case ["deployment", "group", "create" | "cancel" | "delete" as action]:
            deployment(action, options)
        case ["container", "show" | "logs" | "start" | "stop" | "delete" as action]:
            container(action, options)
        case ["storage", "account", "delete"]:
            shutil.rmtree(resource(options["--name"][0], STORAGE_ACCOUNT))
        case ["storage", "file" | "blob" as service, "upload-batch"]:
            upload_batch(service, options)
        case _:
            fail("CommandNotFound", 2)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["run", directory]:
            try:
                run_machine(programs(Path(directory)), Path(directory))
            finally:
                (Path(directory) / "exited").touch()
        case ["copy", "--preserve-digests", archive, reference]:
            assert Path(archive.removeprefix("oci-archive:")).is_file()
            with (STATE / "registry").open("a") as registry:
                print(reference.rpartition("/")[2].partition(":")[0], file=registry)
        case arguments:
            az(arguments)
