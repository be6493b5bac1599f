"""The steps of the check: the life of a service with one node and one member."""

import contextlib
import hashlib
import http.client
import json
import secrets
import shlex
import shutil
import ssl
from pathlib import Path
from typing import Any

from nodes import CONNECT_SECONDS, ImageNode, Node
from programs import CheckError, run, wait_until
from report import Evidence, Report, log_lines

MEMBER = "tester"
# Exit codes of cgs.
NOT_YET = 6
NOT_AS_EXPECTED = 13
MAX_RESPONSE_BYTES = 1 << 20
SHOWN_LOG_LINES = 5


class Scenario:
    """Runs the steps in order. The first step that fails raises an exception."""

    def __init__(self, node: Node, report: Report, certificate_server: str | None) -> None:
        self._node = node
        self._workspace = node.workspace
        self._report = report
        self._certificate_server = certificate_server
        self._keys = self._workspace.directory / "keys"
        self._contracts: dict[str, dict[str, str]] = {}

    def run(self) -> None:
        node, step, facts = self._node, self._report.step, self._report.facts
        with step("prerequisites", "Check the prerequisites"):
            facts["versions"]["cgs"] = run([self._workspace.cgs, "--version"], self._workspace.seconds).stdout.strip()
            facts["versions"] |= node.check_prerequisites()
        with step("found", "Found a service"):
            self._configure()
            first = self._start("found")
        with step("verify", "Verify the service"):
            self._log_in(first)
            self._verify()
        with step("open", "Open the service and write to it"):
            for command in ("member activate", "service open", "member rehearse"):
                self._cgs(*command.split())
            self._write("before-restart")
        # The backup precedes the restart, because on some platforms the node does not come back.
        with step("backup", "Back up the ledger and run a recovery drill"):
            self._cgs("ledger", "backup", "backup")
            drill = self._cgs("service", "rehearse", "backup")
            expect("the number of transactions that the backup lacks", drill["lostTransactions"], 0)
        restart_failure = self._restart(first)
        if isinstance(node, ImageNode):
            with step("changed-measurement", "Check that a guest with another measurement cannot unseal the keys"):
                node.change_measurement()
                self._expect_refusal("changed-measurement")
        # A node that can unseal its keys resumes instead of recovering, so it must lose its disk first.
        loses_disk = not (first.is_signed_by_vlek or isinstance(node, ImageNode))
        with step("recover", f"Recover the service from {'the backup' if loses_disk else 'its disk'}"):
            recovered = self._recover(first, loses_disk=loses_disk)
        if restart_failure:
            with step("moved", "Check that the restart failed because the node moved to another processor"):
                if recovered.chip_id == first.chip_id:
                    raise CheckError(f"the node is still on the same processor, but {restart_failure}")

    def _configure(self) -> None:
        node, directory = self._node, self._workspace.directory / "node"
        self._cgs("member", "keygen", MEMBER, "--dir", self._keys)
        addresses = ["--address", node.bind_address, "--published-address", node.address]
        self._cgs("node", "init", directory, "--founder", MEMBER, *addresses)
        for name in (f"{MEMBER}_cert.pem", f"{MEMBER}_enc_pubk.pem"):
            (directory / name).write_bytes((self._keys / name).read_bytes())
        config = json.loads((directory / "node.json").read_text())
        node.configure(config)
        if self._certificate_server:
            servers = [{"type": "AMD", "url": self._certificate_server}]
            config.setdefault("attestation", {})["snp_endorsements_servers"] = servers
        (directory / "node.json").write_text(json.dumps(config, indent=2))
        node.store(directory)

    def _log_in(self, evidence: Evidence) -> None:
        # A real member gets the certificate over a trusted channel. This service holds nothing worth protecting.
        certificate = self._workspace.directory / "service_cert.pem"
        certificate.write_text(self._get("/node/network")["service_certificate"])
        options = ["--url", self._node.url, *self._node.expectations(evidence)]
        # cgs takes the certificate from the node itself only if the node's program is attested.
        if self._node.protection != "program-attested":
            options += ["--service-cert", str(certificate)]
        member = f"{self._keys}/{MEMBER}"
        self._cgs(
            "login", MEMBER, *options, "--member-cert", f"{member}_cert.pem", "--member-key", f"{member}_privk.pem"
        )

    def _verify(self) -> None:
        protection = self._cgs("service", "verify")["protection"]
        self._report.facts["protection"] = protection
        expect("the protection level", protection, self._node.protection)

    def _restart(self, first: Evidence) -> str | None:
        """Restarts the node. Returns why it did not come back, if only a move to another processor can excuse that."""
        facts = self._report.facts
        if first.is_signed_by_vlek:
            with self._report.step("restart", "Check that the keys do not survive a restart, as expected with a VLEK"):
                self._expect_refusal("restart")
                facts["keysSurviveRestart"] = False
            return None
        with self._report.step("restart", "Restart the node"):
            self._node.stop()
            failure = self._try_start("restart")
            facts["keysSurviveRestart"] = failure is None
            if failure and self._node.can_move:
                self._report.mark_inconclusive(failure)
                return failure
            if failure:
                raise CheckError(failure)
            expect("the node ID after the restart", self._evidence().quote["node_id"], first.quote["node_id"])
        with self._report.step("confirm", "Confirm the restart, write again and update the backup"):
            expect("the number of members who must confirm the restart", self._awaited_members(), 1)
            self._cgs("member", "confirm-restart")
            expect("the number of members who must still confirm", self._awaited_members(), 0)
            self._check_contracts()
            self._write("after-restart")
            self._cgs("ledger", "backup", "backup")
        return None

    def _awaited_members(self) -> int:
        return len(self._cgs("status")["service"]["awaitedAfterRestart"])

    def _expect_refusal(self, name: str) -> None:
        """Checks that the node exits instead of serving, and leaves its keys and ledger unchanged.

        The node has no exit code for keys that it cannot unseal. The recovery that follows starts the node in the same
        way, which rules out most other causes.
        """
        self._node.stop()
        before = digest_files(self._node.files())
        failure = self._try_start(name)
        if failure is None:
            raise CheckError("the node unsealed its keys and resumed the service")
        if self._node.exit_code() is None and not self._node.can_move:
            raise CheckError(failure)
        self._node.stop()
        after = digest_files(self._node.files())
        expect("the list of files that the node changed", sorted({file for file, _ in before ^ after}), [])

    def _recover(self, first: Evidence, *, loses_disk: bool) -> Evidence:
        node = self._node
        node.stop()
        directory = node.files()
        options = ["--service-cert", "service_cert.pem"]
        if loses_disk:
            for name in ("ledger", "ledger.state", "snapshots"):
                shutil.rmtree(directory / name)
            options += ["--from", "backup"]
        prepared = self._cgs("service", "recover", directory, *options)
        expect("the next step of the recovery", prepared["next"], "start")
        node.store(directory)
        evidence = self._start("recover")
        if isinstance(node, ImageNode):
            # The profile must refuse the new measurement until the member accepts it.
            self._cgs("service", "recover", "--no-wait", code=NOT_AS_EXPECTED)
        if evidence.measurement != first.measurement:
            self._cgs("login", MEMBER, "--url", node.url, *node.expectations(evidence))
        self._cgs("service", "recover", "--no-wait", code=NOT_YET)
        self._cgs("member", "recover")
        if not wait_until(lambda: self._responds("/node/ready/app"), self._workspace.seconds):
            raise CheckError(f"the recovered service did not open within {self._workspace.seconds:g} s")
        expect("the number of recoveries", self._get("/node/network")["recovery_count"], 1)
        self._verify()
        self._check_contracts()
        self._write("after-recovery")
        return evidence

    def _write(self, contract: str) -> None:
        data = {"purpose": f"hardware check {secrets.token_hex(8)}"}
        (self._workspace.directory / "contract.json").write_text(json.dumps(data))
        self._cgs("contract", "create", contract, "--file", "contract.json")
        self._contracts[contract] = data

    def _check_contracts(self) -> None:
        for contract, data in self._contracts.items():
            expect(f"the contract {contract}", self._cgs("contract", "show", contract)["data"], data)

    def _start(self, name: str) -> Evidence:
        if failure := self._try_start(name):
            raise CheckError(failure)
        return self._evidence()

    def _try_start(self, name: str) -> str | None:
        """Starts the node, and waits until it serves governance requests. Returns the reason if it does not."""
        node, seconds, log = self._node, self._workspace.seconds, self._workspace.logs / f"{name}.log"
        node.start(log)
        in_time = wait_until(lambda: node.exit_code() is not None or self._responds("/node/ready/gov"), seconds)
        code = node.exit_code()
        if in_time and code is None:
            return None
        outcome = f"was not ready within {seconds:g} s" if code is None else f"exited with code {code}"
        return "\n    ".join([f"the node {outcome}. Its output ends with:", *log_lines(log)[-SHOWN_LOG_LINES:]])

    def _evidence(self) -> Evidence:
        evidence = Evidence.from_quote(self._get("/node/quotes/self"))
        self._report.add_evidence(evidence)
        return evidence

    def _cgs(self, *arguments: str | Path, code: int = 0) -> dict[str, Any]:
        """Runs cgs as the member, checks its exit code and returns its JSON output."""
        workspace = self._workspace
        command = [workspace.cgs, *arguments, "--output", "json"]
        result = run(command, workspace.seconds, directory=workspace.directory, environment=workspace.environment)
        try:
            output: dict[str, Any] = json.loads(result.stdout)
        except ValueError:
            output = {"text": result.stdout}
        line = shlex.join(["cgs", *map(str, arguments)])
        self._report.add_command(
            {"command": line, "exitCode": result.returncode, "output": output, "messages": result.stderr.splitlines()}
        )
        if result.returncode != code:
            details = result.stderr.strip() or "The report contains its output"
            raise CheckError(f"`{line}` exited with code {result.returncode} instead of {code}. {details}")
        return output

    def _responds(self, path: str) -> bool:
        try:
            self._get(path)
        except (OSError, http.client.HTTPException, CheckError):
            return False
        return True

    def _get(self, path: str) -> dict[str, Any]:
        """Reads a public endpoint without authenticating the node, which is left to cgs."""
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
        connection = http.client.HTTPSConnection(self._node.host, self._node.port, timeout=CONNECT_SECONDS, context=tls)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read(MAX_RESPONSE_BYTES)
        if response.status >= 300:
            raise CheckError(f"GET {path} returned the status {response.status}")
        return dict(json.loads(body or "{}"))


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise CheckError(f"{what} is {found!r}, but should be {expected!r}")


def digest_files(directory: Path) -> set[tuple[str, str]]:
    """Returns the name and digest of each ledger file and sealed file in a node's directory."""
    files = [*directory.glob("ledger/*"), *directory.glob("ledger.state/*.sealed")]
    if not files:
        raise CheckError(f"{directory} contains neither a ledger nor sealed keys")
    return {(str(file.relative_to(directory)), hashlib.sha256(file.read_bytes()).hexdigest()) for file in files}
