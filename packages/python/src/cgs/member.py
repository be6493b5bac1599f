"""A member's side: contracts and votes, by the agent that holds the member's key."""

from __future__ import annotations

import copy
import io
import json
import os
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar

from .amounts import warn_about_integers
from .budgets import Budget, Spending, budget_of, spending_of
from .errors import Refused
from .member_results import CleanRoomResult, decrypt, encrypted_file, result_of, save
from .once import Unanswered
from .questions import AskedQuestion, asked_question_of
from .transport import Endpoint, encoded, get, path

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from .budgets import Parameter
    from .clean_room import FilePath
    from .results import Content

DEFAULT_URL = "http://127.0.0.1:8290"
WAIT = 10.0
TOKEN_HEADER = "x-cgs-agent-token"  # noqa: S105
POLL_INTERVAL = 2.0

Self = TypeVar("Self", bound="Member")


@dataclass(frozen=True)
class Contract:
    """A contract as it was read: `Draft`, `Proposed` or `Accepted`."""

    id: str
    data: Any
    version: str
    state: str
    proposal: str | None = None
    """The proposal to vote on."""
    terms: dict[str, Any] | None = None


@dataclass(frozen=True)
class Proposal:
    """A proposal: `Open`, `Accepted`, `Rejected` or another state."""

    id: str
    state: str
    proposer: str
    actions: list[dict[str, Any]] = field(default_factory=list)
    """What is proposed. Only `Member.proposal` reads it."""


@dataclass(frozen=True)
class Document:
    """A document on which its approvers decide, as it was read: `Draft`, `Proposed` or `Accepted`."""

    id: str
    contract: str
    data: Any
    version: str
    state: str
    proposal: str | None = None
    """The proposal to vote on."""


@dataclass(frozen=True)
class Event:
    """An event that a clean room has recorded."""

    data: Any
    seqno: int
    id: str
    scope: str
    time: str


class Member:
    """The agent of a member, as `cgs agent serve` starts it.

    Without a URL it is the one that `CGS_AGENT_URL` names, or else at port 8290 of this machine. An agent of another
    machine needs its token.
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
        """Returns this member with a time limit for each request: `ada.with_timeout(5).contract("trial")`.

        One that takes longer raises `Unavailable`, with the code `Timeout` or that of the last answer.
        """
        other = copy.copy(self)
        other._agent = self._agent.limited(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"Member({self._agent.url!r})"

    @property
    def name(self) -> str:
        """The name of the member, or its id."""
        return self._agent.ask("GET", path("show")).text("identifier")

    # Contracts.

    def contracts(self) -> list[str]:
        """Returns the names of all contracts."""
        return [get(one, "id", str) for one in self._agent.ask("GET", path("contracts")).list("value")]

    def contract(self, id: str) -> Contract:
        """Reads a contract."""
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
        """Writes the first draft of a contract: any JSON or text, and terms that the service enforces."""
        return self._write(id, data, terms, "")

    def change(self, draft: Contract, data: Any) -> Contract:
        """Writes another text of a draft. It is refused if somebody has changed the draft since it was read."""
        return self._write(draft.id, data, draft.terms, draft.version)

    def _write(self, id: str, data: Any, terms: dict[str, Any] | None, version: str) -> Contract:
        body = {"data": data, "version": version}
        if terms is not None:
            body["terms"] = terms
        written = self._agent.ask("PUT", path("contracts", id), body, repeat=False, look="`cgs contract show`")
        return Contract(id, data, written.transaction or "", "Draft", None, terms)

    # Decisions.

    def propose(self, draft: Contract) -> Proposal:
        """Proposes a draft at the version that was read."""
        return proposal_of(self._change(path("contracts", draft.id, "propose"), {"version": draft.version}))

    def propose_actions(self, *actions: dict[str, Any]) -> Proposal:
        """Proposes any actions of the constitution: `{"name": "set_member", "args": {...}}`."""
        return proposal_of(self._change(path("proposals", "create"), {"actions": list(actions)}))

    def _change(self, target: str, body: dict[str, Any] | None = None) -> Any:
        """Sends a request about a proposal, which is refused if it is repeated after the decision."""
        return self._agent.ask("POST", target, body, repeat=False, look="`cgs proposal list`").value

    def proposals(self) -> list[Proposal]:
        """Returns the proposals that the service shows, without their actions."""
        return [proposal_of(one) for one in self._agent.ask("GET", path("proposals")).list("value")]

    def proposal(self, id: str) -> Proposal:
        """Reads a proposal with its actions."""
        found = self._agent.ask("GET", path("proposals", id)).value
        return proposal_of(found, self._agent.ask("GET", path("proposals", id, "actions")).list("actions"))

    def propose_analysis(
        self, contract: str, id: str, analysis: Mapping[str, Any], *, approvers: Sequence[str] = ()
    ) -> Document:
        """Proposes a text that the clean rooms of a contract may run, to the members with these ids.

        All whose budgets it charges have to be among them. Without any, these decide.
        """
        warn_about_integers(analysis.get("amounts"))
        body: dict[str, Any] = {"contractId": contract, "data": {"analysis": analysis}, "version": ""}
        if approvers:
            body["approvers"] = [{"approverId": member, "approverIdType": "member"} for member in approvers]
        look = "`cgs user-document show`"
        version = self._agent.ask("PUT", path("userdocuments", id), body, repeat=False, look=look).transaction
        target = path("userdocuments", id, "propose")
        self._agent.ask("POST", target, {"version": version}, repeat=False, look=look)
        return self.document(id)

    def document(self, id: str) -> Document:
        """Reads a document that its approvers decide on, such as an analysis."""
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
        """Accepts or rejects a document that was read, as one of its approvers. A single rejection rejects it."""
        if document.proposal is None:
            raise ValueError(f"{document.id} was not proposed when it was read: read it again")
        vote = "vote_accept" if accept else "vote_reject"
        target = path("userdocuments", document.id, vote)
        body = {"proposalId": document.proposal}
        self._agent.ask("POST", target, body, repeat=False, look="`cgs user-document show`")
        return self.document(document.id)

    def vote(self, on: Contract | Proposal, *, accept: bool) -> Proposal:
        """Votes on what was read: a contract that is proposed, or a proposal with its actions."""
        if isinstance(on, Proposal):
            if not on.actions:
                raise ValueError("read the proposal before you vote on it: member.proposal(id)")
            target = path("proposals", on.id, "ballots", "vote_accept" if accept else "vote_reject")
            return proposal_of(self._change(target))
        if on.proposal is None:
            raise ValueError(f"{on.id} was not proposed when it was read: read it again")
        target = path("contracts", on.id, "vote_accept" if accept else "vote_reject")
        return proposal_of(self._change(target, {"proposalId": on.proposal}))

    def withdraw(self, proposal: Proposal) -> Proposal:
        """Withdraws an open proposal of this member."""
        return proposal_of(self._change(path("proposals", proposal.id, "withdraw")))

    def set_consent(self, contract: str, *, given: bool) -> None:
        """Gives or withdraws the consent of this member to the execution of a contract, at once and without a vote."""
        self._agent.ask("POST", path("contracts", contract, "execution", "enable" if given else "disable"))

    # What clean rooms do.

    def store_secret(self, contract: str, name: str, value: str) -> str:
        """Stores a secret for the clean rooms of a contract, and returns its id. An earlier value is replaced."""
        return self._agent.ask("PUT", path("contracts", contract, "secrets", name), {"value": value}).text("secretId")

    def events(self, contract: str, *, id: str | None = None, scope: str | None = None, since: int = 1) -> list[Event]:
        """Returns the events of a contract from a sequence number on, the earliest first.

        Those that were recorded with an id or a scope are returned only for both.
        """
        found = self._pages(path("contracts", contract, "events", id=id, scope=scope, from_seqno=str(since)))
        return sorted(map(event_of, found), key=lambda event: event.seqno)

    def budgets(self, contract: str) -> list[Budget]:
        """Returns the budgets of a contract, and what is left of them."""
        return [
            budget_of(one) for one in self._agent.ask("GET", path("contracts", contract, "budgets")).list("budgets")
        ]

    def spending(self, contract: str) -> list[Spending]:
        """Returns what clean rooms have charged to the budgets of a contract, the earliest first."""
        found = self._pages(path("contracts", contract, "charges"))
        return sorted(map(spending_of, found), key=lambda charge: charge.seqno)

    def _pages(self, target: str | None) -> Iterator[dict[str, Any]]:
        """Yields the entries of a list that comes in pages."""
        while target:
            page = self._agent.ask("GET", target)
            yield from page.list("value")
            following = page.value.get("nextLink")
            if following == target:
                raise Refused("AnswerInvalid", "A page names itself as the next one")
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
        """Yields the events as they come, without end. It asks every two seconds."""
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
        """Asks an approved analysis, by the id of its document, with values for its parameters.

        The answer is a result with the id of the question, which its reviewers approve. If the answer to this call is
        lost, the same call within ten minutes asks once; with an `id` of your own, it does so at any time.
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
        """Returns the questions that were asked in a contract, the earliest first."""
        found = self._agent.ask("GET", path("contracts", contract, "questions")).list("value")
        return sorted((asked_question_of(contract, one) for one in found), key=lambda question: question.time)

    def read_answer(self, result: CleanRoomResult) -> Any:
        """Returns the answer to a question, the JSON that the program has given. It is opened as by `open_result`."""
        return json.load(self.open_result(result))

    def results(self, contract: str) -> list[CleanRoomResult]:
        """Returns the results that clean rooms of a contract have announced, without size and summary."""
        found = self._agent.ask("GET", path("contracts", contract, "results")).list("value")
        return [result_of(contract, one) for one in found]

    def result(self, contract: str, id: str) -> CleanRoomResult:
        """Reads a result: its name, size and summary, and who has approved it."""
        return result_of(contract, self._agent.ask("GET", path("contracts", contract, "results", id)).value)

    def open_result(self, result: CleanRoomResult, file: Content | FilePath | None = None) -> BinaryIO:
        """Decrypts the encrypted file of a result, given by its path or as bytes, into memory.

        The answer to a question (`has_content`) needs no file. Reviewers open it before they decide, recipients once it
        is approved. Nothing is returned unless it is what the clean room has announced. The service records each
        opening, which the parties read with `cgs result follow`.
        """
        content = io.BytesIO()
        decrypt(self._agent, result, encrypted_file(self._agent, result, file), content.write)
        content.seek(0)
        return content

    def save_result(self, result: CleanRoomResult, file: Content | FilePath | None = None, *, to: FilePath) -> None:
        """Decrypts a result as `open_result` does, of any size, to the new file `to`."""
        save(self._agent, result, encrypted_file(self._agent, result, file), to)

    def approve(self, result: CleanRoomResult, reason: str | None = None, *, unread: bool = False) -> CleanRoomResult:
        """Approves a result as it was read, for its recipients.

        It is refused unless the file was opened by this agent, or the program says that it was checked in another way:
        `unread=True`.
        """
        return self._decide_result(result, "approve", {"reason": reason, "unread": unread})

    def reject(self, result: CleanRoomResult, reason: str) -> CleanRoomResult:
        """Rejects a result as it was read. That is final, and deletes its key. The other reviewers see the reason."""
        return self._decide_result(result, "reject", {"reason": reason})

    def _decide_result(self, result: CleanRoomResult, verdict: str, about: dict[str, Any]) -> CleanRoomResult:
        target = path("contracts", result.contract, "results", result.id, verdict)
        # The agent signs a decision once.
        decided = self._agent.ask("POST", target, {"commitment": result.commitment, **about})
        return result_of(result.contract, decided.value)


def proposal_of(found: Any, actions: list[dict[str, Any]] | None = None) -> Proposal:
    """Takes the members of an answer."""
    id, state, proposer = (get(found, name, str) for name in ("proposalId", "proposalState", "proposerId"))
    return Proposal(id, state, proposer, actions or [])


def event_of(found: Any) -> Event:
    """Takes the members of an answer."""
    id, scope, time = (get(found, name, str) for name in ("id", "scope", "timestampIso"))
    return Event(found.get("data"), get(found, "seqno", int), id, scope, time)
