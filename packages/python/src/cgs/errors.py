"""The SDK's errors. Each error carries a code and, where possible, a suggested fix."""

from __future__ import annotations

from http import HTTPStatus

# The same lines are in `packages/typescript/src/errors.ts`.
ADVICE = {
    "AgentTokenMissing": "Pass the agent's token to `Member`.",
    "AgentUnreachable": "Start a member agent with `cgs agent serve --profile NAME`.",
    "ApiPathPrefixMissing": "Start the sidecar with --contract, or pass the contract name to `CleanRoom`.",
    "AwaitingOwner": "An owner must countersign. To see which owner, run `cgs status`.",
    "BudgetExhausted": "The parties can increase the budget with `cgs contract amend`.",
    "CANotEnabled": "The members must vote to enable a certificate authority. Run `cgs ca enable`.",
    "ContractAlreadyExists": "Fetch and update the existing draft, or choose a different name.",
    "ContractDisabled": "A party has withdrawn consent. To see which one, run `cgs consent show`.",
    "ContractEnded": "The parties can extend a contract before it expires, or replace it with a new one.",
    "ContractModified": "The draft has changed since you read it. Fetch it again.",
    "DataIncomplete": "Discard any data that you have read, and open the dataset again.",
    "DataInvalid": "The file is corrupt or was encrypted with a different key. Ask its owner to encrypt it again.",
    "DataNotFound": "Put the encrypted file in the sidecar's data directory (--data-dir).",
    "EvidenceMissing": "No attestation evidence is available. The sidecar's log lists the sources that it tried.",
    "LimitReached": "The key release limit has been reached. The parties can raise it with `cgs contract amend`.",
    "MemberNotFound": "To see the member names, run `cgs member list`.",
    "OidcIssuerNotEnabled": "The members must vote to enable the token issuer. Run `cgs oidc enable`.",
    "OwnerServiceRefused": "Only the data's owner can fix this, in its key service, its storage or its grant.",
    "OwnerServiceUnavailable": "Try again later. If the error persists, ask the data's owner to check its service.",
    "PartyMissing": "The contract cannot be used until the party is an active member again.",
    "PreconditionFailed": "The draft has changed since you read it. Fetch it again.",
    "ResultTermsMissing": "The contract's terms must list the reviewers and recipients of results.",
    "SecretNotFound": "To see the contract's secrets, run `cgs secret list`.",
    "ServiceResuming": "Members must confirm the service restart. To see which members, run `cgs status`.",
    "ServiceRolledBack": "Do not continue. A previously seen transaction is missing from the ledger.",
    "SidecarUnreachable": "Start `cgs sidecar` in the clean room, or use `cgs dev` to test locally.",
    "SigningNotEnabled": "The members must vote to enable signing. Run `cgs signing enable`.",
    "UserDocumentNotAccepted": "The approvers must accept the document. To list them, run `cgs user-document show`.",
    "VerifySnpAttestationFailed": "The evidence was refused. To compare claims, see `cgs policy explain --help`.",
}


class CgsError(Exception):
    """The base class for SDK errors. Each error carries a code, such as `ContractDisabled`, and advice on how to fix
    it.

    The codes are listed under "Errors and troubleshooting" in the manual. Errors never contain secrets.
    """

    def __init__(self, code: str, message: str, status: int | None = None, step: str | None = None) -> None:
        super().__init__(code, message, status)
        self.code = code
        self.message = message
        self.status = status
        """The HTTP status code, if a response was received."""
        self.step = step
        """The step that failed at a data owner's key service or storage, if the error arose there."""

    @property
    def advice(self) -> str:
        """A suggested fix. Empty if the message already includes one."""
        return "" if self.step or "`cgs " in self.message else ADVICE.get(self.code, "")

    def __str__(self) -> str:
        """Returns code, message and advice in one line."""
        message = self.message if self.message.endswith((".", "!", "?")) else f"{self.message}."
        return f"{self.code}: {message} {self.advice}".rstrip()


class Refused(CgsError):
    """The request was refused. Retrying will not help until the cause is fixed."""


class NotFound(Refused):
    """The requested secret, dataset, document or contract does not exist. The error code identifies what is missing."""


class ConsentMissing(Refused):
    """A party or one of the document's approvers has withdrawn consent.

    Nothing is released until consent is restored.
    """


class Unavailable(CgsError):
    """The server did not respond or is not ready yet. A later request may succeed."""


class DataIncomplete(CgsError):
    """The data ended prematurely. Discard everything that you have read from the dataset."""

    def __init__(self, message: str) -> None:
        super().__init__("DataIncomplete", message)

    def __reduce__(self) -> tuple[type[DataIncomplete], tuple[str]]:
        """Lets the error pass between processes."""
        return type(self), (self.message,)


WITHDRAWN = frozenset({"ContractDisabled", "TableKeyDeleted", "UserDocumentRuntimeOptionDisabled"})
TRANSPORT_FAULTS = frozenset({"AnswerInvalid", "ServiceAnswerInvalid", "NonceUnknown"})
# The same codes are in `packages/typescript/src/questions.ts`.
SERVICE_CHANGES = frozenset(
    {
        "AwaitingOwner",
        "FrontendNotOpen",
        "NodeRetired",
        "RecoveryNotConfirmed",
        "ServiceHandedOver",
        "ServiceNotProven",
        "ServiceNotReady",
        "ServiceRecovering",
        "ServiceResuming",
        "ServiceRolledBack",
    }
)
"""The codes of a restart, handover, recovery or missing countersignature.

Waiting is safe, because the sidecar decides which service to trust.
"""


def is_outage(why: CgsError) -> bool:
    """Returns whether a request failed for a reason that says nothing about consent or the data, and that can pass."""
    return (
        isinstance(why, Unavailable)
        or why.status == HTTPStatus.INTERNAL_SERVER_ERROR
        or why.code in TRANSPORT_FAULTS
        or why.code in SERVICE_CHANGES
    )


def refusal(code: str, message: str, status: int | None, step: str | None = None) -> Refused:
    """Returns the error of a refused request, in the class that programs catch."""
    if code in WITHDRAWN:
        return ConsentMissing(code, message, status, step)
    # A server without this route says that it has no such resource.
    if code.endswith("NotFound") and code != "ResourceNotFound":
        return NotFound(code, message, status, step)
    return Refused(code, message, status, step)
