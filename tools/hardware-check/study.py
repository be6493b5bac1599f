"""Runs a job and a query on two owners' synthetic tables, and checks that the service refuses what it must."""

import json
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from consortium import Consortium
from members import NOT_AS_EXPECTED, NOT_VERIFIABLE, REFUSED, expect
from platforms import Machine, Room, RoomPlatform, Workload
from programs import CheckError, wait_until
from report import Report

# Ada has this many patients, of whom every third is on the ward `lungs`. Birch has a claim of N for the Nth of them.
PATIENTS = 600
CLAIMS = 300
TOTAL_CLAIMED = CLAIMS * (CLAIMS + 1) // 2
CLAIMANTS_BY_WARD = {"heart": 200, "lungs": 100}
# The noise has a standard deviation of about two people.
TOLERANCE = 20
BLOCKED_SECONDS = 90

JOB = """import cgs_job

joined = cgs_job.table("patients", classic=True).merge(cgs_job.table("claims", classic=True), on="email")
(cgs_job.outputs / "total.txt").write_text(str(joined.amount.sum()))
"""
ANALYSIS = {
    "language": "people_3",
    "text": "people in patients and claims\nby patients.ward",
    "smallestGroup": 10,
    "amounts": {"privacy of people": "0.2"},
}
# A policy mismatch shares its error code with invalid evidence and old firmware. Azure's service fixes its message.
POLICY_MISMATCH = "Attestation claims do not match the contract policy"


class Study:
    """Ada's and Birch's contracts. Each clean room runs only while a step needs it."""

    def __init__(self, platform: RoomPlatform, consortium: Consortium, report: Report) -> None:
        self._platform = platform
        self._consortium = consortium
        self._report = report
        self._directory = platform.workspace.directory
        self._ada, self._birch = consortium.owners
        self._jobs = self._room("jobs", Workload.JOB_RUNNER)
        patients = [f"p{number}@people.example,{'heart' if number % 3 else 'lungs'}" for number in range(PATIENTS)]
        claims = [f"p{number}@people.example,{number + 1}" for number in range(CLAIMS)]
        files = {
            "patients.csv": "\n".join(["email,ward", *patients, ""]),
            "claims.csv": "\n".join(["email,amount", *claims, ""]),
            "terms.json": json.dumps({"purpose": "hardware check"}),
            "wards.json": json.dumps({"analysis": ANALYSIS}),
            "total.py": JOB,
        }
        for name, content in files.items():
            (self._directory / name).write_text(content)

    def set_up_job(self) -> None:
        self._agree(self._jobs)
        self._admit(self._jobs, replaces=False)
        self._provide(self._jobs)
        self._check_guarantee(self._jobs)
        self._approve_job(self._jobs)

    def run_job(self) -> None:
        contract = self._jobs.contract
        run_id = self._ada.cgs("job run", contract, "total")["id"]

        def obstacle() -> object:
            return self._run(contract, run_id).get("blocked")

        def has_ended(_: Machine) -> bool:
            """A runner on Azure starts before its files are uploaded, so the run can be blocked for a while."""
            if not wait_until(lambda: not obstacle(), BLOCKED_SECONDS):
                raise CheckError(f"the run is blocked: {obstacle()}")
            return self._has_ended(contract, run_id)

        self._run_room(self._jobs, has_ended)
        expect("the reason why the run failed", self._run(contract, run_id)["failure"], None)
        self._review_result(contract)
        output = Path(tempfile.mkdtemp(dir=self._directory)) / "run"
        opened = self._birch.cgs("result open", contract, run_id, "--to", output)
        expect("the job's outcome", opened["outcome"], "succeeded")
        expect("the job's result", (output / "outputs/total.txt").read_text(), str(TOTAL_CLAIMED))

    def run_query(self) -> None:
        room = self._room("queries", Workload.QUERY_ENGINE)
        self._agree(room)
        self._admit(room, replaces=False)
        self._provide(room, "--publish-values")
        self._check_guarantee(room)
        # Unlike `cgs query propose`, these commands download no Python packages.
        self._ada.cgs("user-document create queries.wards --contract queries --file wards.json")
        self._ada.cgs("user-document propose queries.wards")
        for owner in self._consortium.owners:
            owner.approve(room.contract)
        query_ids: dict[Machine, str] = {}

        def is_answered(machine: Machine) -> bool:
            """A query fails without its files, so it is run after their upload, at most once on each machine."""
            queries = self._ada.cgs("query list queries", quiet=True)
            if all("failure" in query for query in queries):
                if machine in query_ids:
                    raise CheckError(f"the query failed with {queries[0]['failure']}")
                query_ids[machine] = self._ada.cgs("query run queries wards")["id"]
            return bool(self._ada.cgs("result list queries", quiet=True))

        self._run_room(room, is_answered)
        self._review_result(room.contract)
        answer = self._birch.cgs("result open queries", query_ids.popitem()[1])["answer"]
        counts = dict(zip(answer["by"][0]["labels"], answer["measures"][0]["values"], strict=True))
        if any(abs((counts[ward] or 0) - people) > TOLERANCE for ward, people in CLAIMANTS_BY_WARD.items()):
            raise CheckError(f"the query's result is {counts}, but should be near {CLAIMANTS_BY_WARD}")

    def check_other_contract(self) -> None:
        """Starts a job runner for a contract whose policy admits only the first contract's runner."""
        room = self._room("other", Workload.JOB_RUNNER)
        self._agree(room)
        policy = room.directory / "borrowed.json"
        policy.write_text(json.dumps(self._ada.cgs("policy show", self._jobs.contract)["policy"]))
        self._ada.cgs("policy propose", room.contract, "--file", policy, "--vote")
        self._birch.approve(room.contract)
        self._provide(room)
        self._approve_job(room)
        run_id = self._ada.cgs("job run", room.contract, "total")["id"]
        self._platform.generate_room(room, self._ada.cgs)

        def has_outcome(machine: Machine) -> bool:
            return any(POLICY_MISMATCH in line for line in machine.log()) or self._has_ended(room.contract, run_id)

        self._run_room(room, has_outcome)
        expect("the stage of the run", self._run(room.contract, run_id)["stage"], "waiting")
        expect("the list of key releases", self._ada.cgs("key-release list", room.contract), [])

    def withdraw(self) -> None:
        """Withdraws Birch's consent while a run waits, and then starts the admitted job runner."""
        contract = self._jobs.contract
        released = self._released_keys(contract)
        run_id = self._ada.cgs("job run", contract, "total")["id"]
        self._birch.cgs("consent withdraw", contract)
        self._run_room(self._jobs, lambda _: self._has_ended(contract, run_id))
        expect("the reason why the run failed", self._run(contract, run_id)["failure"], "ConsentMissing")
        expect("the number of released keys", self._released_keys(contract), released)
        self.check_withdrawal()

    def check_withdrawal(self) -> None:
        status = self._ada.cgs("consent show", self._jobs.contract)
        expect("the consent after the withdrawal", status["consent"], False)
        expect("the reason why the contract is suspended", status["reason"]["code"], "ContractDisabled")
        self._ada.cgs("job run", self._jobs.contract, "total", codes=(REFUSED,))

    def resume_after_recovery(self) -> None:
        """Has each owner give its consent, and admits a job runner that trusts the new service certificate."""
        for owner in self._consortium.owners:
            owner.cgs("service acknowledge")
        self.check_withdrawal()
        for owner in self._consortium.owners:
            owner.cgs("consent give", self._jobs.contract)
        self._admit(self._jobs, replaces=True)

    def _room(self, contract: str, workload: Workload) -> Room:
        directory = self._directory / "rooms" / contract
        directory.mkdir(parents=True)
        return Room(contract, workload, directory / "data", directory)

    def _agree(self, room: Room) -> None:
        purpose = "jobs" if room.workload is Workload.JOB_RUNNER else "queries"
        roles = [f"--{role}={name}" for role in ("party", "reviewer", "recipient") for name in ("ada", "birch")]
        self._ada.cgs("contract create --file terms.json --first-reviewer birch --for", purpose, room.contract, *roles)
        self._ada.cgs("contract propose --vote", room.contract)
        self._birch.approve(room.contract)

    def _admit(self, room: Room, *, replaces: bool) -> None:
        self._platform.generate_room(room, self._ada.cgs)
        # The check also covers the policy in force, which can be missing or outdated. The votes fail unless it has
        # identified the new clean room.
        check = ["deployment check", room.contract, *self._platform.room_program_options(room)]
        codes = (0, NOT_VERIFIABLE, NOT_AS_EXPECTED)
        self._ada.cgs(*check, codes=codes)
        self._platform.propose_room(room, self._ada.cgs, replaces=replaces)
        self._birch.cgs(*check, codes=codes)
        expect("the number of policies that wait for Birch", self._birch.approve(room.contract), 1)

    def _provide(self, room: Room, *options: str) -> None:
        for owner, table in ((self._ada, "patients.csv"), (self._birch, "claims.csv")):
            owner.cgs("data provide", room.contract, table, "--to", room.data, *options)

    def _check_guarantee(self, room: Room) -> None:
        """Records what an owner's own line objects to, unless the report already has a reason."""
        for owner in self._consortium.owners:
            line = owner.cgs("status", room.contract)["guarantee"] or {"holds": False, "text": "it is unknown"}
            if not line["holds"] and not self._report.has_reasons:
                self._report.add_reason(f"for {owner.name}, {line['text']}")

    def _approve_job(self, room: Room) -> None:
        self._ada.cgs("job propose", room.contract, "total.py", "--runs", "5", "--vote")
        self._birch.approve(room.contract)

    def _review_result(self, contract: str) -> None:
        # Ada has requested the result, and so reads it last.
        for owner in (self._birch, self._ada):
            expect(f"the number of results that wait for {owner.name}", owner.approve(contract), 1)

    def _run_room(self, room: Room, is_done: Callable[[Machine], bool]) -> None:
        """Runs a clean room until `is_done`, on one new machine after another if the platform picks the processor."""
        platform = self._platform
        endpoints = [node.address for node in self._consortium.nodes]
        for remaining in reversed(range(platform.placements)):
            machine = platform.start_room(room, endpoints)
            failure = machine.wait_for(lambda: is_done(machine), platform.workspace.seconds)  # noqa: B023
            machine.remove()
            if failure is None:
                return
            if not remaining:
                raise CheckError(f"the {room.workload.value} {failure}")
            self._report.note(f"trying another machine, because the {room.workload.value} {failure}")

    def _run(self, contract: str, run_id: str) -> dict[str, Any]:
        return next(dict(run) for run in self._ada.cgs("job list", contract, quiet=True)["runs"] if run["id"] == run_id)

    def _has_ended(self, contract: str, run_id: str) -> bool:
        run = self._run(contract, run_id)
        return bool(run["failure"] or run["nextReviewers"])

    def _released_keys(self, contract: str) -> int:
        return sum(release["kind"] == "secret" for release in self._ada.cgs("key-release list", contract))
