"""The training example runs in the job runner's image, against a service in the node image."""

import hashlib
import json
import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

from approvals import approval
from machines import REPOSITORY, SECONDS, Guest, Service, build_room_disk, manifest

EXAMPLES = REPOSITORY / "examples/jobs"
CONTRACT = "trial"


def add_birch(service: Service) -> None:
    service.cgs("member keygen birch --dir keys")
    service.cgs("member add birch --cert keys/birch_cert.pem --vote")
    keys = "--member-cert keys/birch_cert.pem --member-key keys/birch_privk.pem"
    service.cgs(f"login birch --url {service.url} {keys} --image", manifest("node"))
    service.cgs("service verify")
    service.cgs("member activate")


def agree(service: Service, proposal: str) -> None:
    service.cgs(f"--profile ada {proposal} --vote")
    service.cgs("--profile birch", *approval(service.cgs(f"--profile birch review {CONTRACT}")))


def set_up_contract(service: Service) -> None:
    directory = service.directory
    (directory / "contract.json").write_text('{"purpose": "testing"}')
    roles = [f"--{role}={name}" for role in ("party", "reviewer", "recipient") for name in ("ada", "birch")]
    create = f"contract create {CONTRACT} --file contract.json --first-reviewer ada --allow-private-outputs"
    service.cgs(f"--profile ada {create}", *roles)
    agree(service, f"contract propose {CONTRACT}")
    service.cgs("deployment guest --policy policy.json", manifest("jobs"), *service.binding(CONTRACT))
    for owner in ("ada", "birch"):
        service.run(f"--profile {owner} deployment check {CONTRACT} --image", manifest("jobs"))
    agree(service, f"policy propose {CONTRACT} --file policy.json")

    subprocess.run([sys.executable, EXAMPLES / "tables.py"], cwd=directory, check=True)
    (directory / "data").mkdir()
    for owner, table in (("ada", "patients.csv"), ("birch", "claims.csv")):
        service.cgs(f"--profile {owner} data provide {CONTRACT} {table} --table")
        assert service.json(f"--profile {owner} status {CONTRACT}")["guarantee"]["holds"]
    for encrypted in directory.glob("*.age"):
        shutil.move(encrypted, directory / "data")


@pytest.fixture(scope="module")
def runner(service: Service) -> Iterator[Guest]:
    add_birch(service)
    set_up_contract(service)
    disk = build_room_disk(service, service.directory, {"contract": CONTRACT})
    guest = Guest.boot("jobs", disk, service.binding(CONTRACT))
    try:
        guest.wait_until(lambda: "ready for jobs" in guest.console())
        yield guest
    finally:
        guest.power_off()


@pytest.fixture(scope="module")
def trained(service: Service, runner: Guest) -> Service:
    """The service, which is stopped after the example's own script has run in its directory."""
    shutil.copytree(EXAMPLES / "training/project", service.directory / "project")
    shutil.copy(EXAMPLES.parent / "approve.sh", service.directory)
    steps = service.execute(["sh", EXAMPLES / "training/steps.sh"], 2 * SECONDS)
    assert steps.returncode == 0, f"{steps.stdout}{steps.stderr}{runner.console()}"
    assert service.json("service verify")["protection"] == "program-attested"
    runner.power_off()
    service.power_off()
    return service


def test_both_parties_get_the_report_and_only_birch_gets_the_model(trained: Service) -> None:
    def outputs(name: str) -> dict[str, bytes]:
        return {file.name: file.read_bytes() for file in (trained.directory / name / "outputs").iterdir()}

    received = outputs("result")
    assert "learner" in json.loads(received.pop("model.json"))
    assert outputs("ada-review") == outputs("ada-result") == received
    assert json.loads(received["metrics.json"])["auc"] > 0.7
    assert received["roc.png"].startswith(b"\x89PNG")
    assert not any(b'"learner"' in file.read_bytes() for file in trained.directory.glob("ada-*/**/*") if file.is_file())


def test_host_does_not_see_what_the_script_prints(trained: Service, runner: Guest) -> None:
    printed = (trained.directory / "result/stdout.txt").read_text().strip()
    assert printed and printed not in runner.console()


def test_statement_verifies_offline_and_reports_the_simulated_processor(trained: Service) -> None:
    launch = trained.json("deployment guest", manifest("jobs"), *trained.binding(CONTRACT))
    lock = (REPOSITORY / "packages/jobs/requirements-ml.txt").read_bytes()
    assert launch["environment"] == hashlib.sha256(lock).hexdigest()

    verify = "receipt verify statement.json --output-file result/outputs/model.json --service-cert service_cert.pem"
    assert "SIMULATED processor" in trained.cgs(verify)
    statement = trained.json(verify, "--script", "project")["jobStatement"]
    assert statement["runner"]["simulated"]
    assert {launch["measurement"], launch["hostData"]} <= set(statement["runner"]["claims"].values())
    assert statement["job"]["environment"]["digest"] == launch["environment"]
