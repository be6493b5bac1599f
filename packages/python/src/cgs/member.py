"""The member API, which manages contracts, votes and results through the agent that holds the member's key."""

from __future__ import annotations

import copy
import hashlib
import io
import json
import os
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar

from .amounts import refuse_integers
from .budgets import Budget, Spending, budget_of, spending_of
from .errors import Refused
from .frames import to_frame
from .job_runs import (
    JobOutput,
    JobRun,
    JobStatement,
    RunWatch,
    archive_fields,
    parse_output,
    parse_run,
    parse_statement,
)
from .job_sources import as_list, engine_fields, environment_fields, source_fields
from .job_trial import project_options, try_script
from .jobs import Job, JobLimits, limits_json, names_of_inputs, parse_job, parse_summary, range_json
from .member_results import CleanRoomResult, decrypt, encrypted_file, result_of, save
from .once import Unanswered
from .questions import AskedQuestion, asked_question_of
from .transport import Endpoint, encoded, get, path

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from pandas import DataFrame  # type: ignore[import, unused-ignore]

    from .budgets import Parameter
    from .clean_room import FilePath
    from .job_runs import Milestone, ScriptOutput
    from .jobs import JobSummary, ParameterRange
    from .results import Content

DEFAULT_URL = "http://127.0.0.1:8290"
WAIT = 10.0
TOKEN_HEADER = "x-cgs-agent-token"  # noqa: S105
POLL_INTERVAL = 2.0

Self = TypeVar("Self", bound="Member")


@dataclass(frozen=True)
class Contract:
    """A contract at the time it was read. Its state is `Draft`, `Proposed` or `Accepted`."""

    id: str
    data: Any
    version: str
    state: str
    proposal: str | None = None
    """The ID of the proposal to vote on."""
    terms: dict[str, Any] | None = None


@dataclass(frozen=True)
class Proposal:
    """A governance proposal and its state, such as `Open`, `Accepted` or `Rejected`."""

    id: str
    state: str
    proposer: str
    actions: list[dict[str, Any]] = field(default_factory=list)
    """The proposed actions. Only `Member.proposal` fills in this field."""


@dataclass(frozen=True)
class Document:
    """A user document at the time it was read. Its state is `Draft`, `Proposed` or `Accepted`."""

    id: str
    contract: str
    data: Any
    version: str
    state: str
    proposal: str | None = None
    """The ID of the proposal to vote on."""


@dataclass(frozen=True)
class Event:
    """An audit event recorded by a clean room."""

    data: Any
    seqno: int
    id: str
    scope: str
    time: str


class Member:
    """A client for a member agent, which is started by `cgs agent serve`.

    By default, the client connects to the URL in `CGS_AGENT_URL`, or to local port 8290 if that variable is not set. To
    connect to an agent on another machine, you must also pass the agent's token.
    """

    def __init__(self, url: str | None = None, *, token: str | None = None, wait: float = WAIT) -> None:
        # That of a file ends with a line break.
        headers = {TOKEN_HEADER: token.strip()} if token else {}
        self._agent = Endpoint(
            url or os.environ.get("CGS_AGENT_URL") or DEFAULT_URL,
            unreachable="AgentUnreachable",
            headers=headers,
            wait=wait,
        )
        self._unanswered = Unanswered()

    def with_timeout(self: Self, seconds: float) -> Self:
        """Returns a copy of the client that applies a timeout to each request.

        For example, `ada.with_timeout(5).contract("trial")` raises `Unavailable` after five seconds. The error's code
        is either `Timeout` or the code from the last response.
        """
        other = copy.copy(self)
        other._agent = self._agent.limited(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"Member({self._agent.url!r})"

    @property
    def name(self) -> str:
        """The member's name, or its ID if it has no name."""
        return self._agent.ask("GET", path("show")).text("identifier")

    # Contracts.

    def contracts(self) -> list[str]:
        """Returns the names of all contracts."""
        return [get(one, "id", str) for one in self._agent.ask("GET", path("contracts")).list("value")]

    def contract(self, id: str) -> Contract:
        """Fetches a contract by ID."""
        found = self._agent.ask("GET", path("contracts", id)).value
        return Contract(
            get(found, "id", str),
            found.get("data"),
            get(found, "version", str),
            get(found, "state", str),
            found.get("proposalId") or None,
            found.get("terms"),
        )

    def draft(self, id: str, data: Any, *, terms: dict[str, Any] | None = None) -> Contract:
        """Creates a draft contract. `data` is any JSON value or text, and `terms` are the rules that the service
        enforces.
        """
        return self._write(id, data, terms, "")

    def change(self, draft: Contract, data: Any) -> Contract:
        """Replaces the text of a draft. The request is refused if the draft has changed since you read it."""
        return self._write(draft.id, data, draft.terms, draft.version)

    def _write(self, id: str, data: Any, terms: dict[str, Any] | None, version: str) -> Contract:
        body = {"data": data, "version": version}
        if terms is not None:
            body["terms"] = terms
        written = self._agent.ask("PUT", path("contracts", id), body, repeat=False, look="`cgs contract show`")
        return Contract(id, data, written.transaction or "", "Draft", None, terms)

    # Decisions.

    def propose(self, draft: Contract) -> Proposal:
        """Proposes a draft, exactly as it was when you fetched it."""
        return proposal_of(self._change(path("contracts", draft.id, "propose"), {"version": draft.version}))

    def propose_actions(self, *actions: dict[str, Any]) -> Proposal:
        """Creates a proposal from any actions that the constitution defines.

        Each action has the form `{"name": "set_member", "args": {...}}`.
        """
        return proposal_of(self._change(path("proposals", "create"), {"actions": list(actions)}))

    def _change(self, target: str, body: dict[str, Any] | None = None) -> Any:
        """Sends a request about a proposal, which is refused if it is repeated after the decision."""
        return self._agent.ask("POST", target, body, repeat=False, look="`cgs proposal list`").value

    def proposals(self) -> list[Proposal]:
        """Lists the proposals reported by the service, without their actions."""
        return [proposal_of(one) for one in self._agent.ask("GET", path("proposals")).list("value")]

    def proposal(self, id: str) -> Proposal:
        """Fetches a proposal, including its actions."""
        found = self._agent.ask("GET", path("proposals", id)).value
        return proposal_of(found, self._agent.ask("GET", path("proposals", id, "actions")).list("actions"))

    def propose_analysis(
        self, contract: str, id: str, analysis: Mapping[str, Any], *, approvers: Sequence[str] = ()
    ) -> Document:
        """Proposes an analysis for the contract's clean rooms to run.

        `approvers` is a list of member IDs, which must include the owners of every budget that the analysis charges. By
        default, those owners are the only approvers.
        """
        refuse_integers(analysis.get("amounts"))
        body: dict[str, Any] = {"contractId": contract, "data": {"analysis": analysis}, "version": ""}
        if approvers:
            body["approvers"] = [{"approverId": member, "approverIdType": "member"} for member in approvers]
        look = "`cgs user-document show`"
        version = self._agent.ask("PUT", path("userdocuments", id), body, repeat=False, look=look).transaction
        target = path("userdocuments", id, "propose")
        self._agent.ask("POST", target, {"version": version}, repeat=False, look=look)
        return self.document(id)

    def document(self, id: str) -> Document:
        """Fetches a user document, such as an analysis."""
        found = self._agent.ask("GET", path("userdocuments", id)).value
        return Document(
            id,
            get(found, "contractId", str),
            found.get("data"),
            get(found, "version", str),
            get(found, "state", str),
            found.get("proposalId") or None,
        )

    def decide(self, document: Document, *, accept: bool) -> Document:
        """Votes on a document that you have fetched. You must be one of the document's approvers.

        A single vote against the document is enough to reject it.
        """
        if document.proposal is None:
            raise ValueError(f"{document.id} had not been proposed when you read it. Fetch it again")
        vote = "vote_accept" if accept else "vote_reject"
        target = path("userdocuments", document.id, vote)
        body = {"proposalId": document.proposal}
        self._agent.ask("POST", target, body, repeat=False, look="`cgs user-document show`")
        return self.document(document.id)

    def vote(self, on: Contract | Proposal, *, accept: bool, file: bytes | None = None) -> Proposal:
        """Votes on a proposed contract, or on a proposal whose actions you have fetched.

        To accept a contract that is a file, such as a PDF, pass the content of your own copy as `file`.
        """
        body = {} if file is None else {"copySha256": hashlib.sha256(file).hexdigest()}
        if isinstance(on, Proposal):
            if not on.actions:
                raise ValueError("fetch the proposal with member.proposal(id) before you vote on it")
            target = path("proposals", on.id, "ballots", "vote_accept" if accept else "vote_reject")
            return proposal_of(self._change(target, body or None))
        if on.proposal is None:
            raise ValueError(f"{on.id} had not been proposed when you read it. Fetch it again")
        target = path("contracts", on.id, "vote_accept" if accept else "vote_reject")
        return proposal_of(self._change(target, {"proposalId": on.proposal, **body}))

    def withdraw(self, proposal: Proposal) -> Proposal:
        """Withdraws one of this member's open proposals."""
        return proposal_of(self._change(path("proposals", proposal.id, "withdraw")))

    def set_consent(self, contract: str, *, given: bool) -> None:
        """Gives or withdraws this member's consent to execute a contract.

        The change takes effect immediately and does not require a vote.
        """
        self._agent.ask("POST", path("contracts", contract, "execution", "enable" if given else "disable"))

    # What clean rooms do.

    def store_secret(self, contract: str, name: str, value: str) -> str:
        """Stores a secret for a contract's clean rooms, replacing any previous value, and returns its ID."""
        return self._agent.ask("PUT", path("contracts", contract, "secrets", name), {"value": value}).text("secretId")

    def events(self, contract: str, *, id: str | None = None, scope: str | None = None, since: int = 1) -> list[Event]:
        """Returns a contract's events, oldest first, starting at the sequence number `since`.

        To get events that were recorded with an ID or a scope, pass the same `id` and `scope` that they were recorded
        with.
        """
        found = self._pages(path("contracts", contract, "events", id=id, scope=scope, from_seqno=str(since)))
        return sorted(map(event_of, found), key=lambda event: event.seqno)

    def budgets(self, contract: str) -> list[Budget]:
        """Returns a contract's budgets and the amount remaining in each."""
        return [
            budget_of(one) for one in self._agent.ask("GET", path("contracts", contract, "budgets")).list("budgets")
        ]

    def spending(self, contract: str) -> list[Spending]:
        """Returns the charges that clean rooms have made against a contract's budgets, oldest first."""
        found = self._pages(path("contracts", contract, "charges"))
        return sorted(map(spending_of, found), key=lambda charge: charge.seqno)

    def _pages(self, target: str | None) -> Iterator[dict[str, Any]]:
        """Yields the entries of a list that comes in pages."""
        while target:
            page = self._agent.ask("GET", target)
            yield from page.list("value")
            following = page.value.get("nextLink")
            if following == target:
                raise Refused("AnswerInvalid", "The response's nextLink points to the same page")
            target = following

    def follow(
        self,
        contract: str,
        *,
        id: str | None = None,
        scope: str | None = None,
        since: int = 1,
        every: float = POLL_INTERVAL,
    ) -> Iterator[Event]:
        """Yields events indefinitely as they are recorded, polling every two seconds by default."""
        while True:
            for event in self.events(contract, id=id, scope=scope, since=since):
                since = event.seqno + 1
                yield event
            time.sleep(every)

    # Questions to clean rooms, and results that leave by approval.

    def ask(
        self,
        contract: str,
        analysis: str,
        parameters: Mapping[str, Parameter] | None = None,
        *,
        id: str | None = None,
    ) -> AskedQuestion:
        """Submits a query, which is a request to run an approved analysis with the given parameter values.

        `analysis` is the ID of the analysis document. The answer is delivered as a result with the same ID as the
        query. The reviewers must approve that result.

        If the response to this call is lost, you can retry within ten minutes without creating a second query. If
        you supply your own `id`, you can safely retry at any time.
        """
        body = {"analysis": analysis, "parameters": dict(parameters or {})}
        if id is not None:
            return self._ask(contract, id, body)
        with self._unanswered.id_for(f"{contract!r} {encoded(body)!r}") as made:
            return self._ask(contract, made, body)

    def _ask(self, contract: str, id: str, body: dict[str, Any]) -> AskedQuestion:
        target = path("contracts", contract, "questions", id)
        return asked_question_of(contract, self._agent.ask("PUT", target, body).value)

    def questions(self, contract: str) -> list[AskedQuestion]:
        """Returns the queries submitted under a contract, oldest first."""
        found = self._agent.ask("GET", path("contracts", contract, "questions")).list("value")
        return sorted((asked_question_of(contract, one) for one in found), key=lambda question: question.time)

    def read_answer(self, result: CleanRoomResult) -> Any:
        """Decrypts the answer to a query and returns it as parsed JSON.

        The same access rules apply as for `open_result`.
        """
        return json.load(self.open_result(result))

    def read_frame(self, result: CleanRoomResult) -> DataFrame:
        """Like `read_answer`, but returns the query engine's answer as a data frame. Requires pandas.

        Each row is a group, with its labels as text and its unrounded figures. A figure `X` is followed by its margin
        of error `X within`, or by its interval `X low` and `X high`. Hidden figures are NaN.

        `attrs["columns"]` gives each column's `heading` (what was computed), `unit`, `total` and `isCut`, where the
        answer has them. The rest of `attrs` holds the caveats, such as `cuts` and `notes`. Raises `ValueError` if the
        query failed, or if the answer is in another format.
        """
        return to_frame(self.read_answer(result))

    def results(self, contract: str) -> list[CleanRoomResult]:
        """Lists the results that a contract's clean rooms have submitted, without their sizes and summaries."""
        found = self._agent.ask("GET", path("contracts", contract, "results")).list("value")
        return [result_of(contract, one) for one in found]

    def result(self, contract: str, id: str) -> CleanRoomResult:
        """Fetches a result's details, including its name, size, summary and approvals."""
        return result_of(contract, self._agent.ask("GET", path("contracts", contract, "results", id)).value)

    def open_result(self, result: CleanRoomResult, file: Content | FilePath | None = None) -> BinaryIO:
        """Decrypts a result into memory.

        Pass the encrypted file as a path or as bytes. You can omit the file if the service stores it (`has_content` is
        true), as it does for the answer to a query. The content is returned only if it matches what the clean room
        submitted.

        Reviewers can open a result before they decide on it, whereas recipients must wait until it is approved. The
        service records every access, and the parties can monitor these records with `cgs result follow`.
        """
        content = io.BytesIO()
        decrypt(self._agent, result, encrypted_file(self._agent, result, file), content.write)
        content.seek(0)
        return content

    def save_result(self, result: CleanRoomResult, file: Content | FilePath | None = None, *, to: FilePath) -> None:
        """Like `open_result`, but writes to the new file `to`, so the result does not have to fit in memory."""
        save(self._agent, result, encrypted_file(self._agent, result, file), to)

    def approve(self, result: CleanRoomResult, reason: str | None = None, *, unread: bool = False) -> CleanRoomResult:
        """Approves a result for release to its recipients. The approval applies only to the version that you fetched.

        The request is refused unless the result has been opened through this agent. If you checked the result in some
        other way, pass `unread=True`.
        """
        return self._decide_result(result, "approve", {"reason": reason, "unread": unread})

    def reject(self, result: CleanRoomResult, reason: str) -> CleanRoomResult:
        """Rejects a result. The rejection applies only to the version that you fetched.

        Rejection is final and deletes the result's key. Only reviewers who read first see the reason.
        """
        return self._decide_result(result, "reject", {"reason": reason})

    def _decide_result(self, result: CleanRoomResult, verdict: str, about: dict[str, Any]) -> CleanRoomResult:
        target = path("contracts", result.contract, "results", result.id, verdict)
        # The agent signs a decision once.
        decided = self._agent.ask("POST", target, {"commitment": result.commitment, **about})
        return result_of(result.contract, decided.value)

    # Jobs, which are scripts that the owners of their inputs approve.

    def try_job(
        self,
        script: FilePath,
        inputs: Mapping[str, FilePath],
        parameters: Mapping[str, Parameter] | None = None,
        *,
        limits: JobLimits | None = None,
        main: str | None = None,
        include: Sequence[str] = (),
        environment: FilePath | None = None,
        private_outputs: Sequence[str] = (),
        engine: str | None = None,
        workers: int | None = None,
        raw: bool = False,
        sandbox: bool = True,
    ) -> ScriptOutput:
        """Runs a script on sample files on this machine, such as `{"ada/patients": "sample.csv"}`.

        This runs `cgs job try`, and needs neither an agent nor a service. A script that fails raises no error, so check
        the output's `succeeded`. Pass `sandbox=False` only for your own code, which can then use your files, keys and
        network. Samples that are tables are imported, unless `raw` is set. The other arguments are as for
        `propose_job`.
        """
        project = project_options(main, include, environment, private_outputs)
        project += [f"--{option}={value}" for option, value in engine_fields(engine, workers).items()]
        project += ["--raw"] if raw else []
        project += [] if sandbox else ["--no-sandbox"]
        return try_script(script, inputs, parameters or {}, limits or JobLimits(), project)

    def propose_job(
        self,
        contract: str,
        script: FilePath,
        inputs: Sequence[str] = (),
        *,
        code_inputs: Sequence[str] = (),
        later_versions: Sequence[str] = (),
        parameters: Mapping[str, ParameterRange] | None = None,
        runs: int | None = None,
        name: str | None = None,
        title: str | None = None,
        limits: JobLimits | None = None,
        store: str | None = None,
        main: str | None = None,
        include: Sequence[str] = (),
        environment: FilePath | None = None,
        private_outputs: Sequence[str] = (),
        engine: str | None = None,
        workers: int | None = None,
        error_details: bool = False,
        askers: Sequence[str] = (),
    ) -> Job:
        """Proposes a script, notebook or directory as a job's next version, with the options of `cgs job propose`.

        Each input has the form `OWNER/NAME`. Proposing does not approve the job. If the newest version is identical and
        has runs left, that version is returned instead.

        A directory contributes its `main` script, its `.py` files and the paths in `include`. `environment` is
        `"sql"`, `"standard"`, `"ml"`, `"spark"` or the path of a lock file. Each private output has the form
        `model.json=birch:200KiB`, followed by `:` and the recipient's `job_key` unless you are the recipient. With
        `engine="spark"`, the script runs on a driver and `workers` other runners (default: 2), and the limits apply to
        each runner. With `error_details`, a failed run shows whole messages, which can quote rows.
        Only you can run the job, unless you list its `askers`. Read the returned job's `notes`.
        """
        body = {
            **source_fields(script, main, include),
            **environment_fields(environment),
            **engine_fields(engine, workers),
            "inputs": names_of_inputs(inputs),
            "codeInputs": names_of_inputs(code_inputs),
            "laterVersions": names_of_inputs(later_versions),
            "parameters": {key: range_json(key, allowed) for key, allowed in (parameters or {}).items()},
            "runs": runs,
            "name": name,
            "title": title,
            "limits": limits_json(limits or JobLimits()),
            "store": store,
        }
        if private_outputs:
            body["privateOutputs"] = as_list("private_outputs", private_outputs)
        if askers:
            body["askers"] = as_list("askers", askers)
        if error_details:
            body["errorDetails"] = True
        return parse_job(self._agent.ask("POST", path("contracts", contract, "jobs"), body).value)

    def job_key(self, contract: str) -> str:
        """Returns the public key that another party needs to propose a private output for you."""
        return self._agent.ask("POST", path("contracts", contract, "jobkey")).text("key")

    def jobs(self, contract: str) -> list[JobSummary]:
        """Lists a contract's jobs by name, without their scripts."""
        return [parse_summary(job) for job in self._agent.ask("GET", path("contracts", contract, "jobs")).list("value")]

    def job(self, contract: str, name: str, *, version: int | None = None) -> Job:
        """Fetches a version of a job, by default the newest. Print it to see what an approval would allow."""
        target = path("contracts", contract, "jobs", name, version=None if version is None else str(version))
        return parse_job(self._agent.ask("GET", target).value)

    def approve_job(self, job: Job) -> Job:
        """Signs an approval of exactly the version that you fetched. You must own one of its inputs."""
        return self._decide_job(job, "approve")

    def reject_job(self, job: Job, reason: str | None = None) -> Job:
        """Rejects the version that you fetched. One owner's rejection ends the proposal. `reason` is public."""
        return self._decide_job(job, "reject", reason)

    def _decide_job(self, job: Job, verdict: str, reason: str | None = None) -> Job:
        target = path("contracts", job.contract, "jobs", job.name, verdict)
        body = {"version": job.version, "digest": job.digest}
        if reason is not None:
            body["reason"] = reason
        return parse_job(
            self._agent.ask("POST", target, body, repeat=verdict == "approve", look="`cgs job show`").value
        )

    def run_job(
        self,
        contract: str,
        name: str,
        parameters: Mapping[str, Parameter] | None = None,
        *,
        version: int | None = None,
        id: str | None = None,
    ) -> JobRun:
        """Starts a run of an approved version, by default the newest. To wait for the run, use `wait_for_run`.

        A retry uses up no second run under the same conditions as for `ask`.
        """
        body = {"job": name, "version": version, "parameters": dict(parameters or {})}
        if id is not None:
            return self._start_run(contract, id, body)
        with self._unanswered.id_for(f"{contract!r} {encoded(body)!r}") as generated:
            return self._start_run(contract, generated, body)

    def _start_run(self, contract: str, id: str, body: dict[str, Any]) -> JobRun:
        return parse_run(self._agent.ask("PUT", path("contracts", contract, "runs", id), body).value)

    def job_runs(self, contract: str, name: str | None = None) -> list[JobRun]:
        """Lists the runs of one job or of all the contract's jobs, newest first."""
        found = self._agent.ask("GET", path("contracts", contract, "runs", job=name)).list("value")
        return [parse_run(run) for run in found]

    def job_run(self, contract: str, id: str) -> JobRun:
        """Fetches the current state of a run."""
        return parse_run(self._agent.ask("GET", path("contracts", contract, "runs", id)).value)

    def cancel_run(self, run: JobRun) -> JobRun:
        """Stops a run that you have requested, or that reads your data. A run that has started still counts."""
        return parse_run(self._agent.ask("POST", path("contracts", run.contract, "runs", run.id, "cancel")).value)

    def wait_for_run(
        self,
        run: JobRun,
        *,
        until: Milestone = "review",
        timeout: float | None = None,
        progress: Callable[[JobRun], object] | None = None,
    ) -> JobRun:
        """Waits until a run's output is ready for review, or with `until="release"` until the review has ended.

        The wait also ends if the run is cancelled, expires or cannot start, so check the returned `stage`. It continues
        while the run is blocked. Each change is passed to `progress` and logged at the level INFO.
        After `timeout` seconds, `Unavailable` is raised and the run continues.
        """
        watch = RunWatch(until, timeout, progress)
        while (pause := watch.next_pause(run := self.job_run(run.contract, run.id))) is not None:
            time.sleep(pause)
        return run

    def job_output(self, run: JobRun, archive: Content | FilePath | None = None) -> JobOutput:
        """Decrypts and verifies a run's files and log, under the same access rules as `open_result`.

        If the job's store is the host or an owner, pass the encrypted `archive` as a path or as bytes. A reviewer then
        decides with `approve(output.result)` or `reject(output.result, reason)`.
        """
        target = path("contracts", run.contract, "runs", run.id, "output")
        return parse_output(run.contract, self._agent.ask("POST", target, archive_fields(archive)).value)

    def job_statement(self, run: JobRun, output: str, archive: Content | FilePath | None = None) -> JobStatement:
        """Exports the statement about one output file of a released run. `archive` is as for `job_output`."""
        target = path("contracts", run.contract, "runs", run.id, "statement")
        return parse_statement(self._agent.ask("POST", target, {"output": output, **archive_fields(archive)}).value)


def proposal_of(found: Any, actions: list[dict[str, Any]] | None = None) -> Proposal:
    """Takes the members of an answer."""
    id, state, proposer = (get(found, name, str) for name in ("proposalId", "proposalState", "proposerId"))
    return Proposal(id, state, proposer, actions or [])


def event_of(found: Any) -> Event:
    """Takes the members of an answer."""
    id, scope, time = (get(found, name, str) for name in ("id", "scope", "timestampIso"))
    return Event(found.get("data"), get(found, "seqno", int), id, scope, time)
