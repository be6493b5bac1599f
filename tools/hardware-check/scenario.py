"""The steps of the check: the life of a service, from its founding to an audit after its recovery."""

import json
import secrets
import statistics
from functools import partial

import node_api
from consortium import Consortium, Node
from kvm import KvmHost
from members import expect
from platforms import Machine, Platform, RoomPlatform
from programs import CheckError, run
from report import Report
from study import Study

TIMED_WRITES = 100


class Scenario:
    """Runs the steps in order. A risk is recorded and accepted, whereas a step that fails raises an exception."""

    def __init__(self, platform: Platform, report: Report) -> None:
        self._platform = platform
        self._workspace = platform.workspace
        self._report = report
        self._consortium = Consortium(platform, report)
        self._operator = self._consortium.operator
        self._study: Study | None = None
        self._backup = self._workspace.directory / "backup"
        self._contracts: dict[str, dict[str, str]] = {}
        # The nodes that did not come back for an unknown reason, which only a move to another processor can excuse.
        self._unexplained: list[tuple[Node, str]] = []

    def run(self) -> None:
        platform, consortium, step = self._platform, self._consortium, self._report.step
        with step("prerequisites", "Check the prerequisites"):
            versions = self._report.facts["versions"]
            versions["cgs"] = run([self._workspace.cgs, "--version"], self._workspace.seconds).stdout.strip()
            versions |= platform.prepare()
        for gap in platform.gaps():
            self._report.add_reason(gap)
        with step("found", "Found a service"):
            consortium.found()
        with step("verify", "Verify the service"):
            consortium.verify()
        if isinstance(platform, RoomPlatform):
            self._grow()
        with step("write", f"Time {TIMED_WRITES} writes"):
            self._time_writes()
        if isinstance(platform, RoomPlatform) and platform.has_rooms():
            self._run_clean_rooms(platform)
        # The backup precedes the restarts, because on some platforms the nodes do not come back.
        with step("backup", "Back up the ledger and run a recovery drill"):
            self._write("before-restart")
            drill = self._operator.cgs("service rehearse", self._backup)
            expect("the number of transactions that the backup lacks", drill["lostTransactions"], 0)
        if len(consortium.nodes) > 1:
            self._restart_one()
        self._restart_all()
        self._recover()
        with step("audit", "Audit the ledger"):
            audit = self._operator.cgs("audit report", *platform.program_options())
            expect("the audit's verdict", audit["verdict"], "agrees")
            if platform.program_options():
                expect("the protection level in the audit", audit["protection"], platform.protection)

    def _grow(self) -> None:
        with self._report.step("members", "Admit two data owners"):
            self._consortium.admit_owners()
        with self._report.step("nodes", "Add two nodes, and verify the service as each member"):
            for number in range(2, self._platform.node_count + 1):
                self._consortium.add_node(number)
            self._consortium.wait_for_voters()
            self._consortium.verify()

    def _time_writes(self) -> None:
        address, credentials = self._consortium.nodes[0].address, self._consortium.operator_credentials
        seconds = node_api.time_writes(address, *credentials, TIMED_WRITES, self._workspace.seconds)
        median, slowest = round(statistics.median(seconds) * 1000, 1), round(max(seconds) * 1000, 1)
        self._report.facts["writeMilliseconds"] = {"median": median, "slowest": slowest}
        self._report.note(f"median {median} ms, slowest {slowest} ms")

    def _run_clean_rooms(self, platform: RoomPlatform) -> None:
        step = self._report.step
        with step("job", "Run a reviewed job"):
            self._study = study = Study(platform, self._consortium, self._report)
            study.set_up_job()
            study.run_job()
        with step("query", "Run a reviewed query"):
            study.run_query()
        with step("other-contract", "Check that a clean room of another contract gets no key"):
            study.check_other_contract()
        with step("withdrawal", "Check that the job runner gets no key after a withdrawal"):
            study.withdraw()

    def _restart_one(self) -> None:
        node = self._consortium.nodes[0]
        with self._report.step("failover", "Stop the first node, and write without it"):
            node.machine.stop()
            self._write("without-a-node")
        if isinstance(self._platform, KvmHost):
            with self._report.step("changed-measurement", "Check that another measurement cannot unseal its keys"):
                changed = self._platform.start_with_other_measurement(node.number)
                refusal = self._expect_refusal(node, changed)
                if not cannot_unseal(changed):
                    raise CheckError(refusal)
        with self._report.step("rejoin", "Start the first node again"):
            node.machine.start()
            if self._has_resumed(node):
                self._consortium.wait_for_voters()

    def _restart_all(self) -> None:
        nodes, step = self._consortium.nodes, self._report.step
        has_vlek = nodes[0].evidence.is_signed_by_vlek
        title = (
            "Check that the keys do not survive a restart, as expected with a VLEK" if has_vlek else "Restart all nodes"
        )
        with step("restart", title):
            for node in nodes:
                node.machine.stop()
            for node in nodes:
                node.machine.start()
            if has_vlek:
                self._report.facts["keysSurviveRestart"] = False
                # The recovery starts a node in the same way, which rules out most other causes.
                for node in nodes:
                    self._expect_refusal(node, node.machine)
                return
            resumed = [node for node in nodes if self._has_resumed(node)]
            if len(resumed) <= len(nodes) // 2:
                self._report.add_reason("too few nodes kept their keys to test a restart's confirmation")
                return
            for node in resumed:
                self._consortium.wait_until_ready(node.number, node.machine)
        with step("confirm", "Confirm the restart, and write again"):
            members = self._consortium.members
            expect(
                "the number of members who must confirm the restart", self._awaited_members(resumed[0]), len(members)
            )
            for member in members:
                member.cgs("member confirm-restart")
            expect("the number of members who must still confirm", self._awaited_members(resumed[0]), 0)
            self._check_contracts()
            if self._study:
                self._study.check_withdrawal()
            self._write("after-restart")

    def _has_resumed(self, node: Node) -> bool:
        """Waits for a restarted node. Returns False if the platform may have moved it to another processor."""
        facts = self._report.facts
        failure = node.machine.wait_for(partial(is_serving, node), self._workspace.seconds)
        facts["keysSurviveRestart"] = failure is None and facts["keysSurviveRestart"] is not False
        if failure is None:
            node_id = self._consortium.read_evidence(node.number).quote["node_id"]
            expect(f"the ID of node {node.number} after the restart", node_id, node.evidence.quote["node_id"])
            return True
        failure = f"node {node.number} {failure}"
        is_sealed = cannot_unseal(node.machine)
        # Only a single node is recovered in the place where it failed, which then shows whether it has moved.
        if not self._platform.can_move or not (is_sealed or self._platform.node_count == 1):
            raise CheckError(failure)
        if not is_sealed:
            self._unexplained.append((node, failure))
        self._report.mark_inconclusive(failure)
        return False

    def _expect_refusal(self, node: Node, machine: Machine) -> str:
        """Checks that a node does not resume, and returns what it does instead."""
        failure = machine.wait_for(partial(is_serving, node), self._workspace.seconds)
        if failure is None:
            raise CheckError(f"node {node.number} unsealed its keys")
        machine.stop()
        return f"node {node.number} {failure}"

    def _awaited_members(self, node: Node) -> int:
        """Asks the node directly, because any command would confirm the restart."""
        return len(node_api.get(self._platform.address(node.number), "/node/service/resume")["resume"]["awaited"])

    def _recover(self) -> None:
        consortium, step = self._consortium, self._report.step
        with step("recover", "Delete the nodes, and recover the service from the backup"):
            consortium.recover(self._backup)
            consortium.verify()
            self._check_contracts()
            self._write("after-recovery")
        for node, failure in self._unexplained:
            with step("moved", "Check that the restart failed because the node moved to another processor"):
                if consortium.nodes[0].evidence.chip_id == node.evidence.chip_id:
                    raise CheckError(f"the processor is still the same, but {failure}")
        if self._study:
            with step("job-after-recovery", "Check that the withdrawal has survived, give consent, and run the job"):
                self._study.resume_after_recovery()
                self._study.run_job()

    def _write(self, contract: str) -> None:
        """Saves a draft that must survive all later steps, and updates the backup."""
        data = {"purpose": f"hardware check {secrets.token_hex(8)}"}
        (self._workspace.directory / "contract.json").write_text(json.dumps(data))
        self._operator.cgs("contract create", contract, "--file", "contract.json", "--allow-unreviewed")
        self._contracts[contract] = data
        self._operator.cgs("service backup", self._backup)

    def _check_contracts(self) -> None:
        for contract, data in self._contracts.items():
            expect(f"the contract {contract}", self._operator.cgs("contract show", contract)["data"], data)


def is_serving(node: Node) -> bool:
    """Returns whether a node has unsealed its keys. Without a quorum, it serves its evidence but is not ready."""
    return node_api.responds(node.address, "/node/quotes/self")


def cannot_unseal(machine: Machine) -> bool:
    # A node has no exit code for this failure, and neither QEMU nor Azure would pass one on reliably.
    return any("cannot unseal" in line for line in machine.log())
