"""What the sidecar of a fake answers to programs."""

from __future__ import annotations

import base64
import hashlib
import json
import math
import re
import secrets
import time
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from ..amounts import shown as shown_amount
from ..amounts import written
from ..data import GRANTED, VERSION_HEADER
from .analyses import Run
from .contract import Contract, Recorded, content_of
from .server import Answer, RefusalError, Request, invalid

if TYPE_CHECKING:
    from .server import Route

CLEAN_ROOM = "cleanroom"
"""Owner of the secrets that programs store."""
ISSUER = "https://cgs.example/oidc"
TOKEN_SECONDS = 300
SIGNATURE = 256
NOT_ACCEPTED = "A document with the specified id was not found or has not been accepted."
MAX_AMOUNT = 1_000_000_000
AGE_RECIPIENT = re.compile(r"age1[02-9ac-hj-np-z]{58}")
AGE_HEADER = 184
"""Bytes in the header and nonce of an age file with one X25519 recipient."""
AGE_CHUNK = 64 << 10
AGE_TAG = 16


class Sidecar:
    """The sidecar, with the data that programs have open."""

    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        self._open: dict[str, bytes] = {}

    def ready(self, _: Request) -> Answer:
        """Says that it can be asked."""
        return Answer({"status": "up"})

    # Secrets and data.

    def secret(self, request: Request) -> Answer:
        """Releases a secret."""
        return Answer({"value": self.contract.release(self._id(request))})

    def _id(self, request: Request) -> str:
        given = request.parameters
        return f"{self.contract.owner(given['owner'])}_{given['name']}" if "owner" in given else given["id"]

    def store(self, request: Request) -> Answer:
        """Stores a secret of the clean room."""
        value = request.object().get("value")
        return Answer({"secretId": self.contract.store(CLEAN_ROOM, request.parameters["id"], value)})

    def data(self, request: Request) -> Answer:
        """Answers with data, or the part that the program asks for."""
        opening = request.query.get("open")
        if opening is not None and not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", opening):
            raise invalid("The open parameter must consist of 1 to 64 letters, digits, hyphens or underscores.")
        version = request.query.get("version")
        if version is not None and not re.fullmatch(r"granted|[0-9A-Fa-f]{64}", version):
            raise invalid("The version parameter must be `granted` or 64 hexadecimal digits.")
        content = self._open.get(opening_of(request))
        if content is None:
            content = self._released(request)
        answer = part_of(content, request.headers.get("range"))
        if version is not None:
            answer.headers[VERSION_HEADER] = granted_version(content, version)
        if opening is not None:
            self._open[opening_of(request)] = content
        return answer

    def output(self, request: Request) -> Answer:
        """Refuses to store a job's output, since no grant names an owner's storage."""
        self.contract.require_consent()
        message = (
            f"The grant '{self._id(request)}' does not allow job outputs in its owner's storage. To allow them, the "
            "owner must grant the data again, and allow job outputs."
        )
        raise RefusalError(403, "OutputsNotAllowed", message)

    def encrypt(self, request: Request) -> Answer:
        """Returns random bytes with the size of the age file, and remembers what they stand for."""
        recipient = request.query.get("recipient", "")
        if not AGE_RECIPIENT.fullmatch(recipient):
            raise invalid("recipient must be an age public key, which starts with age1.")
        size = len(request.content)
        encrypted = secrets.token_bytes(AGE_HEADER + size + AGE_TAG * max(1, math.ceil(size / AGE_CHUNK)))
        self.contract.encrypted[encrypted, recipient] = request.content
        return Answer(content=encrypted, headers={"content-type": "application/octet-stream"})

    def _released(self, request: Request) -> bytes:
        name = request.parameters.get("name") or request.parameters["id"].partition("_")[2]
        files = {file: id for id, (file, _) in self.contract.data.items()}
        wanted = request.query.get("file")
        if wanted is not None and wanted not in files:
            raise RefusalError(404, "DataNotFound", f"The sidecar's data directory contains no file named {wanted}.")
        if not name and wanted is None:
            message = "A data name must have the form OWNER/NAME, such as ada/patients, or be a secret ID."
            raise RefusalError(404, "DataNotFound", message)
        if not any(id.partition("_")[2] == name for id in self.contract.data) and wanted is None:
            message = f"The sidecar's data directory contains no file named {name}.age or {name}.*.age."
            raise RefusalError(404, "DataNotFound", message)
        id = self._id(request)
        self.contract.release(id)
        file, content = self.contract.data.get(id, ("", b""))
        if wanted not in {None, file} or not file:
            raise RefusalError(
                400, "DataInvalid", f"{wanted or name} cannot be decrypted: the file is encrypted to a different key."
            )
        return content_of(content)

    def close(self, request: Request) -> Answer:
        """Forgets open data."""
        self._open.pop(opening_of(request), None)
        return Answer({})

    def document(self, request: Request) -> Answer:
        """Returns an accepted document."""
        id = request.parameters["id"]
        if id not in self.contract.documents:
            raise RefusalError(404, "DocumentNotFound", NOT_ACCEPTED)
        return Answer({**self._accepted(id), "data": self.contract.documents[id]})

    def user_document(self, request: Request) -> Answer:
        """Returns an analysis or a table as the document that it is."""
        id = request.parameters["id"]
        if id in self.contract.analyses:
            data = {"analysis": self.contract.analyses[id]}
        elif id in self.contract.tables:
            data = {"table": self.contract.tables[id]}
        else:
            raise RefusalError(404, "UserDocumentNotFound", NOT_ACCEPTED)
        members = self.contract.approvers.get(id) or list(self.contract.parties.values())
        approvers = [{"approverId": member, "approverIdType": "member"} for member in members]
        votes = [{"approverId": member, "ballot": "accepted"} for member in members]
        decision = {"approvers": approvers, "finalVotes": votes, "signedBy": members}
        return Answer({**self._accepted(id), "data": data, **decision})

    def _accepted(self, id: str) -> dict[str, Any]:
        return {"id": id, "version": "2.1", "state": "Accepted", "contractId": self.contract.name}

    def contract_text(self, _: Request) -> Answer:
        """Refuses, since the contract is not sealed."""
        name = self.contract.name
        message = f"Contract '{name}' has no sealed text. To read the contract, use POST /app/contracts/{name}."
        raise RefusalError(404, "ContractNotSealed", message)

    def members(self, _: Request) -> Answer:
        """Lists the parties."""
        members = self.contract.parties.items()
        return Answer(
            {
                "value": [
                    {"memberId": id, "memberData": {"identifier": name}, "status": "Active"} for name, id in members
                ]
            }
        )

    # Consent, events and budgets.

    def consent(self, request: Request) -> Answer:
        """Says whether the parties consent."""
        option = request.parameters["option"]
        if option not in {"execution", "logging", "telemetry"}:
            message = f"The option value {option} is invalid. Valid values are 'execution', 'logging' and 'telemetry'."
            raise RefusalError(400, "InvalidOption", message)
        if option != "execution":
            return Answer({"status": "disabled"})
        why = self.contract.obstacle()
        reason = {"reason": {"code": "ContractDisabled", "message": why}} if why else {}
        return Answer({"status": "disabled" if why else "enabled", **reason})

    def document_consent(self, request: Request) -> Answer:
        """Says whether the approvers of a document consent."""
        id = request.parameters["id"]
        if id in self.contract.analyses or id in self.contract.tables:
            return Answer({"status": "enabled"})
        message = f"UserDocument {id} does not exist or has not been accepted."
        return Answer({"status": "disabled", "reason": {"code": "UserDocumentNotAccepted", "message": message}})

    def event(self, request: Request) -> Answer:
        """Records an event."""
        data = request.json()
        about = {"id": request.query.get("id") or self.contract.name, "scope": request.query.get("scope") or ""}
        seqno = self.contract.earlier("event", request.query.get("requestId"), [about, data])
        if seqno is None:
            event = Recorded(self.contract.record(), time.time(), {**about, "data": data})
            self.contract.events.append(event)
            seqno = event.seqno
            self.contract.remember("event", request.query.get("requestId"), [about, data], seqno)
        return Answer(headers={"x-ms-ccf-transaction-id": f"2.{seqno}"})

    def budgets(self, _: Request) -> Answer:
        """Lists the budgets."""
        return Answer(self.contract.shown_budgets())

    def charge(self, request: Request) -> Answer:
        """Charges budgets."""
        body = request.object()
        return Answer(self.contract.charge(amounts_in(body.get("amounts")), body.get("requestId"), {}))

    def run(self, request: Request) -> Answer:
        """Charges a run of an approved analysis."""
        body = request.object()
        run = Run(self.contract, request.parameters["id"], body.get("parameters") or {})
        return Answer({**run.shown(), **self.contract.charge(run.amounts, body.get("requestId"), run.about)})

    # What identifies the clean room. Nobody else takes any of it.

    def token(self, request: Request) -> Answer:
        """Returns a token whose signature proves nothing."""
        wanted = request.query
        if "aud" not in wanted:
            raise invalid("Failed to deserialize query string: missing field `aud`")
        algorithm = wanted.get("alg") or "RS256"
        if algorithm not in {"RS256", "PS256"}:
            raise invalid(f'"{algorithm}" is not a valid alg. Use PS256 or RS256.')
        self.contract.require_consent()
        now = int(time.time())
        claims = {
            "aud": wanted["aud"],
            "exp": now + TOKEN_SECONDS,
            "iss": wanted.get("iss") or ISSUER,
            "jti": secrets.token_hex(16),
            "nbf": now,
            "sub": wanted.get("sub") or self.contract.name,
            "iat": now,
        }
        header = {"alg": algorithm, "typ": "JWT", "kid": "tokens-1"}
        parts = [json.dumps(part).encode() for part in (header, claims)]
        encoded = [base64.urlsafe_b64encode(part).decode().rstrip("=") for part in [*parts, bytes(SIGNATURE)]]
        return Answer({"value": ".".join(encoded)})

    def sign(self, request: Request) -> Answer:
        """Returns a signature that proves nothing."""
        if not request.object().get("payload"):
            raise RefusalError(400, "PayloadMissing", "Payload to sign must be supplied.")
        self.contract.require_consent()
        return Answer({"value": base64.b64encode(bytes(SIGNATURE)).decode()})

    def certificate(self, _: Request) -> Answer:
        """Refuses, as a contract without an authority."""
        raise RefusalError(405, "CANotEnabled", "CA support has not been enabled for this contract.")

    # Results.

    def announce(self, request: Request) -> Answer:
        """Announces a result."""
        id = request.parameters.get("id") or secrets.token_hex(8)
        result = self.contract.announce(id, request.object())
        key = base64.b64encode(result.key).decode()
        return Answer({"resultId": id, "key": key, "commitment": result.commitment})

    def result(self, request: Request) -> Answer:
        """Returns the state of a result."""
        result = self.contract.result(request.parameters["id"])
        return Answer({"id": result.id, "state": result.state, "commitment": result.commitment})


def amounts_in(wanted: Any) -> dict[str, Decimal]:
    """Returns the amounts of a charge."""
    if not isinstance(wanted, dict):
        raise invalid("The request must contain amounts, keyed by budget name.")
    if not wanted:
        raise invalid("amounts is empty. Specify at least one budget and the amount to charge.")
    return {name: amount_of(name, amount) for name, amount in wanted.items()}


def amount_of(name: str, amount: Any) -> Decimal:
    """Returns an amount of a charge."""
    try:
        found = shown_amount(written(amount))
    except (TypeError, ValueError):
        found = Decimal(0)
    if not 0 < found <= MAX_AMOUNT:
        raise invalid(f'The amount for "{name}" must be greater than zero.')
    return found


def opening_of(request: Request) -> str:
    """Returns the key under which the data of a request stays open."""
    return f"{request.path} {request.query.get('open')} {request.query.get('version')}"


def version_of(content: bytes) -> str:
    """Returns a dataset's version. The fake encrypts nothing, so the version is the digest of the content."""
    return hashlib.sha256(content).hexdigest()


def granted_version(content: bytes, requested: str) -> str:
    """Returns a dataset's version, which must be the requested version."""
    granted = version_of(content)
    if requested.lower() in {GRANTED, granted}:
        return granted
    message = (
        f"Version {requested.lower()} was requested, but the owner now grants version {granted}. Request that version, "
        "or ask the owner to grant the previous file again."
    )
    raise RefusalError(400, "DataVersionNotGranted", message)


def part_of(content: bytes, wanted: str | None) -> Answer:
    """Answers with content, or with the range of a request."""
    version = hashlib.sha256(content).hexdigest()[:32]
    headers = {"content-type": "application/octet-stream", "accept-ranges": "bytes", "etag": f'"{version}"'}
    found = re.fullmatch(r"bytes=(\d+)-(\d*)", wanted or "")
    if found is None:
        return Answer(content=content, headers=headers)
    start = int(found[1])
    if start >= len(content):
        return Answer(status=416, headers={**headers, "content-range": f"bytes */{len(content)}"})
    end = min(int(found[2] or len(content) - 1), len(content) - 1)
    headers["content-range"] = f"bytes {start}-{end}/{len(content)}"
    return Answer(content=content[start : end + 1], status=206, headers=headers)


SIDECAR_ROUTES: list[Route] = [
    ("GET", "ready", Sidecar.ready),
    ("POST", "secrets/{id}", Sidecar.secret),
    ("POST", "secrets/{owner}/{name}", Sidecar.secret),
    ("PUT", "secrets/{id}", Sidecar.store),
    ("GET", "data/{id}", Sidecar.data),
    ("GET", "data/{owner}/{name}", Sidecar.data),
    ("DELETE", "data/{id}", Sidecar.close),
    ("DELETE", "data/{owner}/{name}", Sidecar.close),
    ("POST", "outputs/{id}", Sidecar.output),
    ("POST", "outputs/{owner}/{name}", Sidecar.output),
    ("POST", "encrypt", Sidecar.encrypt),
    ("POST", "memberdocuments/{id}", Sidecar.document),
    ("POST", "userdocuments/{id}", Sidecar.user_document),
    ("POST", "userdocuments/{id}/consentcheck/{option}", Sidecar.document_consent),
    ("POST", "contracttext", Sidecar.contract_text),
    ("POST", "members", Sidecar.members),
    ("POST", "consentcheck/{option}", Sidecar.consent),
    ("PUT", "events", Sidecar.event),
    ("GET", "budgets", Sidecar.budgets),
    ("POST", "budgets/charge", Sidecar.charge),
    ("POST", "analyses/{id}/run", Sidecar.run),
    ("GET", "oauth/token", Sidecar.token),
    ("POST", "oauth/token", Sidecar.token),
    ("POST", "signing/sign", Sidecar.sign),
    ("POST", "ca/generateEndorsedCert", Sidecar.certificate),
    ("POST", "results", Sidecar.announce),
    ("PUT", "results/{id}", Sidecar.announce),
    ("POST", "results/{id}", Sidecar.result),
]
