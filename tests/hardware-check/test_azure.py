"""The check on a mock of Azure. Only `cargo xtask seeds` runs these tests, with the real Azure CLI in CGS_AZ_PYTHON."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from host import HERE, Host, Outcome
from simulation import REPOSITORY

IMAGES = ("node", "sidecar", "jobs", "answers")
USERS_OWN = {"resources": ["theirs"], "deployments": ["node-template"]}


class Azure:
    """A resource group that already contains a storage account and a deployment of its owner."""

    def __init__(self, directory: Path) -> None:
        self._host = Host(directory)
        self._state = directory / "azure"
        for kind, (name,) in USERS_OWN.items():
            (self._state / kind).mkdir(parents=True)
            (self._state / kind / name).touch()
        for program in ("az", "skopeo"):
            self._host.install(program, "mock_az.py")
        self._packages = directory / "packages"
        self._packages.mkdir()
        image = json.loads((REPOSITORY / "tests/data/deployment/node/images.json").read_text())["images"]["cgs-node"]
        images = {f"cgs-{name}": image | {"digests": [f"sha256:{index:064}"]} for index, name in enumerate(IMAGES)}
        (self._packages / "cgs-0.2.0-amd64.images.json").write_text(json.dumps({"version": "0.2.0", "images": images}))
        for name in IMAGES:
            (self._packages / f"{name}-0.2.0-amd64.oci.tar").touch()

    def check(self, *options: str, **variables: str) -> Outcome:
        selection = ["--azure", "rented", "--registry", "registry.example/cgs", "--packages", str(self._packages)]
        return self._host.check(*selection, *options, variables={"MOCK_AZURE": str(self._state), **variables})

    def contents(self) -> dict[str, list[str]]:
        return {kind: sorted(entry.name for entry in (self._state / kind).iterdir()) for kind in USERS_OWN}

    def calls(self) -> list[list[str]]:
        file = self._state / "calls.jsonl"
        return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []

    def deployed_groups(self) -> list[str]:
        """Returns the name of each container group that was deployed, without the check's prefix."""
        lines = (" ".join(call) for call in self.calls() if call[:3] == ["deployment", "group", "create"])
        return [
            name for line in lines if "storage-template" not in line for name in re.findall(r" name=\w+-(\S+)", line)
        ]


@pytest.fixture(scope="module")
def completed(tmp_path_factory: pytest.TempPathFactory) -> tuple[Azure, Outcome]:
    azure = Azure(tmp_path_factory.mktemp("completed"))
    return azure, azure.check("--yes", MOCK_MILAN="node-2", MOCK_MOVES="node-3")


@pytest.fixture(scope="module")
def interrupted(tmp_path_factory: pytest.TempPathFactory) -> tuple[Azure, Outcome]:
    azure = Azure(tmp_path_factory.mktemp("interrupted"))
    return azure, azure.check("--yes", MOCK_INTERRUPTS="node-1")


def test_guarantee_holds_with_a_current_utility_vm(tmp_path: Path) -> None:
    sample = REPOSITORY / os.environ["CGS_SAMPLES"] / "attestation/uvm/uvm_0.2.10.cose"
    outcome = Azure(tmp_path).check("--yes", MOCK_UTILITY_VM=str(sample))
    assert (outcome.code, outcome.last_line) == (0, "guarantee: holds"), outcome.output
    outcome.assert_owners_are_protected_by_default()


def test_old_utility_vm_is_the_only_reason_after_every_step_has_run(completed: tuple[Azure, Outcome]) -> None:
    _, outcome = completed
    assert (outcome.code, outcome.report["result"]) == (1, "passed"), outcome.output
    assert all("forgeable-evidence" in reason for reason in outcome.report["guarantee"]["reasons"])
    assert "utility VM" in outcome.last_line
    assert {"job", "query", "other-contract", "withdrawal", "job-after-recovery"} <= set(outcome.steps("passed"))


def test_unsuitable_machines_are_replaced_and_a_move_is_tolerated(completed: tuple[Azure, Outcome]) -> None:
    azure, outcome = completed
    # Five placements, and a sixth with the risk accepted.
    assert azure.deployed_groups()[:9] == [*["node-1"] * 6, "node-2", "node-2", "node-3"]
    assert (outcome.steps("inconclusive"), outcome.report["keysSurviveRestart"]) == (["restart"], False)
    assert "confirm" in outcome.steps("passed")


def test_check_lists_what_it_creates_and_deletes_only_that(completed: tuple[Azure, Outcome]) -> None:
    azure, outcome = completed
    plan = outcome.output.partition(" 1. ")[0]
    listed = "|".join(name.replace("NN", r"\d\d") for name in re.findall(r"cgscheck[\w-]+", plan))
    names = {name for call in azure.calls() for name in re.findall(r"cgscheck[\w-]+", " ".join(call))}
    assert names and all(re.fullmatch(listed, name) for name in names)
    assert azure.contents() == USERS_OWN


def test_interruption_cancels_the_deployment_and_leaves_nothing(interrupted: tuple[Azure, Outcome]) -> None:
    azure, outcome = interrupted
    assert (outcome.code, outcome.last_line) == (130, "guarantee: does not hold: the step found was interrupted")
    assert azure.contents() == USERS_OWN


def test_d193_blocked_run_ends_the_check_without_another_machine(tmp_path: Path) -> None:
    azure = Azure(tmp_path)
    outcome = azure.check("--yes", MOCK_LOSES_BLOBS="1")
    assert (outcome.code, outcome.steps("failed")) == (1, ["job"]), outcome.output
    assert re.search("the run is blocked: .*DataMissing", outcome.output)
    assert azure.deployed_groups().count("jobs") == 1
    assert azure.contents() == USERS_OWN


def test_nothing_is_sent_to_azure_without_confirmation(tmp_path: Path) -> None:
    azure = Azure(tmp_path)
    outcome = azure.check()
    assert (outcome.code, azure.calls()) == (2, [])
    assert "container groups" in outcome.output and "--yes" in outcome.last_line


def test_commands_pass_the_real_parser(
    completed: tuple[Azure, Outcome], interrupted: tuple[Azure, Outcome], tmp_path: Path
) -> None:
    # One call stands for all that have the same command and options.
    calls = {
        (*call[:2], *(word for word in call[2:] if word.startswith("--") or word.isalpha())): call
        for azure, _ in (completed, interrupted)
        for call in azure.calls()
    }
    commands = {" ".join(call).partition(" --")[0] for call in calls.values()}
    assert {"storage blob upload-batch", "container start", "deployment group cancel"} <= commands
    invalid = [
        ["container", "stop", "--resource-group", "rented"],
        ["container", "delete", "--resource-group", "rented", "--name", "node", "--force"],
        ["container", "remove", "--resource-group", "rented", "--name", "node"],
    ]
    result = subprocess.run(
        ["unshare", "--map-root-user", "--net", os.environ["CGS_AZ_PYTHON"], HERE / "parse_az.py"],
        input="\n".join(map(json.dumps, [*calls.values(), *invalid])),
        env=os.environ | {"AZURE_CONFIG_DIR": str(tmp_path), "AZURE_CORE_COLLECT_TELEMETRY": "no"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, result.stdout.strip()) == (0, json.dumps(invalid)), result.stderr
