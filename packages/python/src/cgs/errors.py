"""Errors: each has a code, and says what to do."""

from __future__ import annotations

# The same lines are in `packages/typescript/src/errors.ts`.
ADVICE = {
    "AgentTokenMissing": "Give `Member` the token of the agent.",
    "AgentUnreachable": "Start an agent: `cgs agent serve --profile NAME`.",
    "ApiPathPrefixMissing": "Start the sidecar with --contract, or give `CleanRoom` the name of the contract.",
    "BudgetExhausted": "The parties can agree on a larger budget: `cgs contract extend`.",
    "CANotEnabled": "The members have to vote for a certificate authority: `cgs ca enable`.",
    "ContractAlreadyExists": "Read the draft and change that one, or choose another name.",
    "ContractDisabled": "A party has withdrawn its consent: `cgs consent show` names it.",
    "ContractEnded": "The parties can agree to a later end before it comes, or replace the contract.",
    "ContractModified": "Read the draft again: somebody has changed it.",
    "DataIncomplete": "Discard what was read, and open the data again.",
    "DataInvalid": "The file is damaged or was encrypted with another key: its owner has to encrypt it again.",
    "DataNotFound": "Put the encrypted file into the folder that the sidecar has as --data-dir.",
    "EvidenceMissing": "The machine gives no evidence: the log of the sidecar says what was tried.",
    "LimitReached": "All releases that the terms allow were made: `cgs contract extend`.",
    "MemberNotFound": "`cgs member list` shows the names.",
    "OidcIssuerNotEnabled": "The members have to vote for an issuer of tokens: `cgs oidc enable`.",
    "PartyMissing": "The contract waits until the party is back.",
    "PreconditionFailed": "Read the draft again: somebody has changed it.",
    "ResultTermsMissing": "The contract has to name who reviews and who receives results.",
    "SecretNotFound": "`cgs secret list` shows the secrets of the contract.",
    "ServiceResuming": "Members have to confirm a restart of the service: `cgs status` names them.",
    "ServiceRolledBack": "Do not continue: the service lacks a transaction that was seen before.",
    "SidecarUnreachable": "Start `cgs sidecar` in the clean room, or `cgs dev` for a trial on this machine.",
    "SigningNotEnabled": "The members have to vote for a signing key: `cgs signing enable`.",
    "UserDocumentNotAccepted": "Its approvers have to accept it: `cgs user-document show` names them.",
    "VerifySnpAttestationFailed": "The machine does not meet the policy: `cgs policy explain` names the claim.",
}


class CgsError(Exception):
    """An error with a code, such as `ContractDisabled`, and with what to do about it.

    `docs/reference/errors.md` lists the codes. No error contains a secret.
    """

    def __init__(self, code: str, message: str, status: int | None = None) -> None:
        super().__init__(code, message, status)
        self.code = code
        self.message = message
        self.status = status
        """The HTTP status of the answer, if there was one."""

    @property
    def advice(self) -> str:
        """What to do; empty if the message says it."""
        return "" if "`cgs " in self.message else ADVICE.get(self.code, "")

    def __str__(self) -> str:
        """Returns code, message and advice in one line."""
        message = self.message if self.message.endswith((".", "!", "?")) else f"{self.message}."
        return f"{self.code}: {message} {self.advice}".rstrip()


class Refused(CgsError):
    """The request was refused. The same one will be refused again until something changes."""


class NotFound(Refused):
    """What was asked for is not there: a secret, data, a document, a contract. The code says which."""


class ConsentMissing(Refused):
    """A party, or an approver of the document, has withdrawn its consent. Nothing is released until it is back."""


class Unavailable(CgsError):
    """There was no answer, or not yet. A later request may succeed."""


class DataIncomplete(CgsError):
    """Data ended early. Discard what was read before."""

    def __init__(self, message: str) -> None:
        super().__init__("DataIncomplete", message)

    def __reduce__(self) -> tuple[type[DataIncomplete], tuple[str]]:
        """Lets the error pass between processes."""
        return type(self), (self.message,)


WITHDRAWN = frozenset({"ContractDisabled", "TableKeyDeleted", "UserDocumentRuntimeOptionDisabled"})


def refusal(code: str, message: str, status: int | None) -> Refused:
    """Returns the error of a refused request, in the class that programs catch."""
    if code in WITHDRAWN:
        return ConsentMissing(code, message, status)
    # A server without this route says that it has no such resource.
    if code.endswith("NotFound") and code != "ResourceNotFound":
        return NotFound(code, message, status)
    return Refused(code, message, status)
