"""Drafts and votes of the parties of a fake. What all of them accept is agreed, and one rejection is enough."""

from __future__ import annotations

import re
import secrets
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from .agent import party_of
from .server import Answer, RefusalError, Request, invalid

if TYPE_CHECKING:
    from .contract import Contract
    from .server import Route

STALE = (
    "The operation specified a version that is different from the version available at the server, that is, an "
    "optimistic concurrency error. Retry the request after reading the latest version of the resource and updating the "
    "version on the request."
)
EXISTS = (
    "The specified contract already exists. If the intent was to update the existing contract then retry the request "
    "after reading the latest version of the resource and setting the version on the request."
)


@dataclass
class Draft:
    """The text of a contract."""

    data: Any
    terms: Any
    version: str
    state: str = "Draft"
    proposal: str = ""


@dataclass
class Proposal:
    """A proposal, and the votes on it."""

    proposer: str
    actions: list[dict[str, Any]]
    draft: Draft | None = None
    state: str = "Open"
    votes: dict[str, bool] = field(default_factory=dict)


def file_digest(draft: Draft | None) -> Any:
    """Returns the digest of the file that a draft stands for, if any."""
    file = draft.data.get("cgs-pdf") if draft and isinstance(draft.data, dict) else None
    return file.get("sha256") if isinstance(file, dict) else None


class Proposals:
    """The agents, for what the parties agree on."""

    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        accepted = Draft({"purpose": "in-memory testing"}, None, f"2.{contract.record()}", "Accepted")
        self._drafts = {contract.name: accepted}
        self._proposals: dict[str, Proposal] = {}

    def contracts(self, _: Request) -> Answer:
        """Lists the contracts."""
        return Answer({"value": [{"id": id} for id in sorted(self._drafts)]})

    def contract_text(self, request: Request) -> Answer:
        """Returns a contract."""
        id = request.parameters["id"]
        draft = self._draft(id)
        terms = {} if draft.terms is None else {"terms": draft.terms}
        about = {"id": id, "version": draft.version, "state": draft.state, "proposalId": draft.proposal}
        return Answer({**about, "data": draft.data, **terms})

    def _draft(self, id: str) -> Draft:
        if id not in self._drafts:
            raise RefusalError(404, "ContractNotFound", "A contract with the specified id was not found.")
        return self._drafts[id]

    def write(self, request: Request) -> Answer:
        """Writes a draft, unless it has changed since it was read."""
        id = request.parameters["id"]
        body = request.object()
        known = self._drafts.get(id)
        if known is not None:
            if known.state == "Accepted":
                raise RefusalError(405, "ContractAlreadyAccepted", "An accepted contract cannot be changed.")
            if not body.get("version"):
                raise RefusalError(409, "ContractAlreadyExists", EXISTS)
            if body["version"] != known.version:
                raise RefusalError(412, "PreconditionFailed", STALE)
        version = f"2.{self.contract.record()}"
        self._drafts[id] = Draft(body.get("data"), body.get("terms"), version)
        return Answer(headers={"x-ms-ccf-transaction-id": version})

    def propose(self, request: Request) -> Answer:
        """Proposes a draft as it was read."""
        id = request.parameters["id"]
        draft = self._draft(id)
        version = request.object().get("version")
        if version != draft.version:
            message = (
                f"The draft is now at version {draft.version}, not {version}. Review it again before you propose it."
            )
            raise RefusalError(400, "ContractModified", message)
        actions = [{"name": "set_contract", "args": {"contractId": id, "contract": {"data": draft.data}}}]
        is_new = draft.state == "Draft"
        proposal = self._add(
            Proposal(party_of(self.contract, request), actions, draft, "Open" if is_new else "Rejected")
        )
        if is_new:
            draft.state, draft.proposal = "Proposed", proposal
        return self._shown(proposal)

    def propose_actions(self, request: Request) -> Answer:
        """Proposes actions, which have no effect here."""
        actions = request.object().get("actions")
        if not isinstance(actions, list) or not actions:
            raise invalid("actions must be a list of actions.")
        return self._shown(self._add(Proposal(party_of(self.contract, request), actions)))

    def _add(self, proposal: Proposal) -> str:
        self.contract.record()
        id = secrets.token_hex(32)
        self._proposals[id] = proposal
        return id

    def proposals(self, _: Request) -> Answer:
        """Lists the proposals."""
        return Answer({"value": [self._shown(id).value for id in sorted(self._proposals)]})

    def proposal(self, request: Request) -> Answer:
        """Returns a proposal."""
        return self._shown(request.parameters["id"])

    def actions(self, request: Request) -> Answer:
        """Returns what is proposed."""
        return Answer({"actions": self._find(request.parameters["id"]).actions})

    def _find(self, id: str) -> Proposal:
        if not re.fullmatch(r"[0-9a-f]{64}", id):
            raise RefusalError(400, "InvalidResourceName", f"'{id}' is not a valid hex-encoded proposal ID.")
        if id not in self._proposals:
            raise RefusalError(404, "ProposalNotFound", f"Could not find proposal {id}.")
        return self._proposals[id]

    def _shown(self, id: str) -> Answer:
        found = self._find(id)
        proposer = self.contract.parties[found.proposer]
        return Answer({"proposalId": id, "proposalState": found.state, "proposerId": proposer})

    def vote_on_text(self, request: Request) -> Answer:
        """Votes on the proposal of a contract that was read."""
        draft = self._draft(request.parameters["id"])
        named = request.object().get("proposalId")
        if not draft.proposal:
            message = f"There is no proposal to vote on, because the current state is {draft.state}."
            raise RefusalError(400, "ContractNotProposed", message)
        if named != draft.proposal:
            message = f"The current proposal is {draft.proposal}, not {named}."
            raise RefusalError(400, "ProposalIdMismatch", message)
        return self._vote(draft.proposal, request)

    def vote(self, request: Request) -> Answer:
        """Votes on a proposal."""
        return self._vote(request.parameters["id"], request)

    def _vote(self, id: str, request: Request) -> Answer:
        found = self._open_proposal(id, "receive votes")
        accepts = request.path.endswith("/vote_accept")
        if accepts and file_digest(found.draft) != (request.object().get("copySha256") if request.content else None):
            raise RefusalError(
                400, "CopyMismatch", "Nothing was signed, because your copy does not match the proposal."
            )
        found.votes[party_of(self.contract, request)] = accepts
        if not all(found.votes.values()):
            self._end(found, "Rejected")
        elif len(found.votes) == len(self.contract.parties):
            self._end(found, "Accepted")
        return self._shown(id)

    def withdraw(self, request: Request) -> Answer:
        """Withdraws a proposal."""
        id = request.parameters["id"]
        if self._find(id).state != "Withdrawn":
            self._end(self._open_proposal(id, "be withdrawn"), "Withdrawn")
        return self._shown(id)

    def _open_proposal(self, id: str, to: str) -> Proposal:
        found = self._find(id)
        if found.state == "Open":
            return found
        message = f"Proposal {id} is currently in state {found.state.lower()} - only open proposals can {to}"
        raise RefusalError(400, "ProposalNotOpen", message)

    def _end(self, proposal: Proposal, state: str) -> None:
        proposal.state = state
        version = f"2.{self.contract.record()}"
        if proposal.draft is None:
            return
        if state == "Accepted":
            proposal.draft.state, proposal.draft.version = state, version
        else:
            proposal.draft.state, proposal.draft.proposal = "Draft", ""


PROPOSAL_ROUTES: list[Route] = [
    ("GET", "contracts", Proposals.contracts),
    ("GET", "contracts/{id}", Proposals.contract_text),
    ("PUT", "contracts/{id}", Proposals.write),
    ("POST", "contracts/{id}/propose", Proposals.propose),
    ("POST", "contracts/{id}/vote_accept", Proposals.vote_on_text),
    ("POST", "contracts/{id}/vote_reject", Proposals.vote_on_text),
    ("GET", "proposals", Proposals.proposals),
    ("POST", "proposals/create", Proposals.propose_actions),
    ("GET", "proposals/{id}", Proposals.proposal),
    ("GET", "proposals/{id}/actions", Proposals.actions),
    ("POST", "proposals/{id}/ballots/vote_accept", Proposals.vote),
    ("POST", "proposals/{id}/ballots/vote_reject", Proposals.vote),
    ("POST", "proposals/{id}/withdraw", Proposals.withdraw),
]
