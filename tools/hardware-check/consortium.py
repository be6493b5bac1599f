"""Founds, verifies, grows and recovers the throwaway service, with the commands of the operator's guides."""

import json
import shutil
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import node_api
from members import NOT_VERIFIABLE, NOT_YET, Member, expect
from platforms import Address, Machine, Platform
from programs import CheckError, wait_until
from report import Evidence, Report

FORGEABLE_EVIDENCE = "forgeable-evidence"


class PlacementError(CheckError):
    """No machine that the platform offered brought a new node up."""

    def __init__(self, message: str, log: list[str]) -> None:
        super().__init__(message)
        # The error with which the last node exited, if its log is available.
        self.node_errors = [line.removeprefix("cgs: ") for line in log if line.startswith("cgs: ")][-1:]


@dataclass(frozen=True)
class Node:
    number: int
    address: Address
    machine: Machine
    evidence: Evidence


class Consortium:
    """Helio, who operates the nodes, and the data owners Ada and Birch once they have joined."""

    def __init__(self, platform: Platform, report: Report) -> None:
        self._platform = platform
        self._workspace = platform.workspace
        self._report = report
        self.operator = Member("helio", self._workspace, report)
        self.owners: list[Member] = []
        self.nodes: list[Node] = []
        self._accepted_risks: set[str] = set()
        self._concerns: set[str] = set()
        self._founding: dict[str, Any] = {}

    @property
    def members(self) -> list[Member]:
        return [self.operator, *self.owners]

    @property
    def operator_credentials(self) -> tuple[Path, Path]:
        """The operator's certificate and private key."""
        keys, name = self.operator.profiles / ".keys", self.operator.name
        return keys / f"{name}_cert.pem", keys / f"{name}_privk.pem"

    def found(self) -> None:
        """Founds and opens a service. If no machine meets the baseline, accepts that risk and continues."""
        if not self._platform.program_options():
            self._found_unattested()
            return
        directory = self._workspace.directory / "founder"

        def create(*codes: int) -> dict[str, Any]:
            options = [*self._platform.address(1).options, *self._platform.program_options(), *self._acceptance()]
            return dict(self.operator.cgs("service create", directory, "--name", "helio", *options, codes=codes))

        def configure() -> Path:
            shutil.rmtree(directory, ignore_errors=True)
            create(0)
            return directory

        try:
            machine = self._place(1, configure, is_ready)
        except PlacementError as refusal:
            # A node has no exit code for a machine below the baseline. It shows that this was the cause by starting
            # once the risk is accepted.
            self._report.note(str(refusal))
            self._accepted_risks.add(FORGEABLE_EVIDENCE)
            machine = self._place(1, configure, is_ready, placements=1)
            reason = f"the first node started only with --accept {FORGEABLE_EVIDENCE}"
            self._report.add_reason(". Without it: ".join([reason, *refusal.node_errors]))
        self._enrol(1, machine)
        self._founding = create(0, NOT_VERIFIABLE)
        if self._founding.get("status") != "Open":
            self._accept(self._risks_before_opening())
            self._founding = create(0)

    def _risks_before_opening(self) -> list[dict[str, Any]]:
        """Verifies the service with a separate profile, because `cgs service create` keeps none when it refuses."""
        observer = Member("observer", self._workspace, self._report)
        certificate, key = self.operator_credentials
        service = ["--url", self._platform.address(1).url, *self._platform.program_options()]
        observer.cgs("login observer", *service, "--member-cert", certificate, "--member-key", key)
        return list(observer.cgs("service verify", codes=(0, NOT_VERIFIABLE))["risks"])

    def _found_unattested(self) -> None:
        """Founds a service step by step, because `cgs service create` needs a program that evidence can identify."""
        operator, address = self.operator, self._platform.address(1)
        certificate, key = self.operator_credentials
        operator.cgs("member keygen", operator.name, "--dir", key.parent)

        def configure() -> Path:
            directory = self._init_node(1, "--founder", operator.name)
            for name in (certificate.name, f"{operator.name}_enc_pubk.pem"):
                shutil.copy(key.parent / name, directory)
            return directory

        node = self._enrol(1, self._place(1, configure, is_ready))
        # A real member gets the certificate over a trusted channel. This service holds nothing worth protecting.
        trusted = self._workspace.directory / "service_cert.pem"
        trusted.write_text(node_api.get(address, "/node/network")["service_certificate"])
        service = ["--url", address.url, "--service-cert", str(trusted), "--expect-measurement"]
        keys = ["--member-cert", str(certificate), "--member-key", str(key)]
        operator.cgs("login", operator.name, *service, node.evidence.measurement, *keys)
        for command in ("service verify", "member activate", "service open", "member rehearse"):
            operator.cgs(command)

    def verify(self) -> None:
        """Has every member verify the service. Each risk counts against the guarantee, and is then accepted."""
        for member in self.members:
            verification = member.cgs("service verify", codes=(0, NOT_VERIFIABLE))
            self._report.facts["protection"] = verification["protection"]
            self._accept(verification["risks"])
            expect("the protection level", verification["protection"], self._platform.protection)
            if not verification["risks"]:
                expect("the verdict", verification["verdict"], "verified")
            elif self._platform.program_options():
                member.cgs("service verify", *self._acceptance())

    def _accept(self, findings: list[dict[str, Any]]) -> None:
        for finding in findings:
            # Each later verification repeats a concern, with other node IDs.
            if finding["concern"] not in self._concerns:
                self._report.add_reason(f"{finding['risk'] or finding['concern']}: {finding['text']}")
            if finding["risk"]:
                self._accepted_risks.add(finding["risk"])
        self._concerns |= {finding["concern"] for finding in findings}

    def _acceptance(self) -> list[str]:
        return [f"--accept={risk}" for risk in sorted(self._accepted_risks)]

    def admit_owners(self) -> None:
        owners = [Member(name, self._workspace, self._report) for name in ("ada", "birch")]
        codes = {owner.name: owner.cgs("join --name", owner.name)["code"] for owner in owners}
        requests = [f"{name}.pem" for name in codes]
        self.operator.cgs("member invite", *requests, *(f"--code={code}" for code in codes.values()))
        codes[self.operator.name] = self._founding["code"]
        for owner in owners:
            others = [f"--code={name}={code}" for name, code in codes.items() if name != owner.name]
            options = [*others, *self._platform.program_options(), *self._acceptance()]
            owner.cgs("join", f"{owner.name}-invitation.json", "--fingerprint", self._founding["fingerprint"], *options)
        self.owners = owners

    def add_node(self, number: int) -> None:
        first, address = str(self.nodes[0].address), self._platform.address(number)
        machine = self._place(number, lambda: self._init_node(number, "--join", first), self._has_asked_to_join)
        self.operator.cgs("node trust", str(address), "--vote")
        for owner in self.owners:
            owner.approve()
        self.wait_until_ready(number, machine)
        self._enrol(number, machine)

    def _has_asked_to_join(self, address: Address) -> bool:
        return any(
            interface["publishedAddress"] == str(address)
            for node in self.operator.cgs("node list", quiet=True)
            for interface in node["rpcInterfaces"].values()
        )

    def wait_until_ready(self, number: int, machine: Machine) -> None:
        if failure := machine.wait_for(lambda: is_ready(self._platform.address(number)), self._workspace.seconds):
            raise CheckError(f"node {number} {failure}")

    def wait_for_voters(self) -> None:
        """Waits until every node is a voter that has the whole ledger."""

        def roles() -> list[str]:
            nodes = self.operator.cgs("node list", quiet=True)
            return sorted(str(node["role"]) for node in nodes if not node["lagEntries"])

        expected = [*["backup"] * (len(self.nodes) - 1), "primary"]
        if not wait_until(lambda: roles() == expected, self._workspace.seconds):
            expect("the list of roles of the nodes that have the whole ledger", roles(), expected)

    def recover(self, backup: Path) -> None:
        """Removes every node with its disk, and recovers the service on a new node at the first node's address."""
        while self.nodes:
            self.nodes.pop().machine.remove()
        certificate = self._workspace.directory / "previous_cert.pem"
        certificate.write_text(self.operator.cgs("service certificate", text=True))

        def configure() -> Path:
            directory = self._init_node(1)
            prepared = self.operator.cgs("service recover", directory, "--from", backup, "--service-cert", certificate)
            expect("the next step of the recovery", prepared["next"], "start")
            return directory

        address = self._enrol(1, self._place(1, configure, is_ready)).address
        acceptance = self._acceptance()
        self.operator.cgs("service recover --no-wait --url", address.url, *acceptance, codes=(NOT_YET,))
        # The first round collects the votes, and the second the shares that had to wait for them.
        for codes in ((0, NOT_YET), (0,)):
            for member in self.members:
                member.cgs("member recover --no-wait --url", address.url, *acceptance, codes=codes)
        if not wait_until(lambda: node_api.responds(address, "/node/ready/app"), self._workspace.seconds):
            raise CheckError(f"the recovered service did not open within {self._workspace.seconds:g} s")
        expect("the number of recoveries", node_api.get(address, "/node/network")["recovery_count"], 1)

    def _init_node(self, number: int, *options: str) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self._workspace.directory)) / f"node-{number}"
        self.operator.cgs("node init", directory, *self._platform.address(number).options, *options)
        return directory

    def _place(
        self, number: int, configure: Callable[[], Path], is_up: Callable[[Address], bool], placements: int = 0
    ) -> Machine:
        """Starts a node from the directory that `configure` writes, on one new machine after another until it is up."""
        platform, address = self._platform, self._platform.address(number)
        for remaining in reversed(range(placements or platform.placements)):
            directory = configure()
            self._adapt(directory / "node.json")
            machine = platform.start_node(number, directory)
            failure = machine.wait_for(lambda: is_up(address), self._workspace.seconds)
            if failure is None:
                break
            machine.remove()
            if not remaining:
                raise PlacementError(f"node {number} {failure}", machine.log())
            self._report.note(f"trying another machine, because node {number} {failure}")
        return machine

    def _enrol(self, number: int, machine: Machine) -> Node:
        node = Node(number, self._platform.address(number), machine, self.read_evidence(number))
        self.nodes.append(node)
        self._platform.check_evidence(node.evidence)
        return node

    def read_evidence(self, number: int) -> Evidence:
        evidence = Evidence.from_quote(node_api.get(self._platform.address(number), "/node/quotes/self"))
        self._report.add_evidence(number, evidence)
        return evidence

    def _adapt(self, file: Path) -> None:
        config = json.loads(file.read_text())
        self._platform.configure(config)
        if server := self._workspace.certificate_server:
            config.setdefault("attestation", {})["snp_endorsements_servers"] = [{"type": "AMD", "url": server}]
        file.write_text(json.dumps(config, indent=2))


def is_ready(address: Address) -> bool:
    return node_api.responds(address, "/node/ready/gov")
