"""The workload API, which gives access to a contract's secrets, data and other resources through the sidecar."""

from __future__ import annotations

import base64
import copy
import os
import secrets
import tarfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar, Union

from .amounts import Amount, refuse_integers, written
from .budgets import Analysis, Budget, Charge, Parameter, analysis_of, budget_of, charge_of
from .data import Data, address, opened, require_version
from .errors import Refused, Unavailable
from .once import Unanswered
from .questions import Question, questions
from .ranges import RangeReader
from .results import Content, Draft, Source, check_target
from .transport import OUTCOME_UNKNOWN, Answer, Endpoint, encoded, path

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Mapping, Sequence

FilePath = Union[str, "os.PathLike[str]"]

DEFAULT_PORT = "8300"
WAIT = 60.0
PREFIX_HEADER = "x-ms-ccr-governance-api-path-prefix"
DRAIN = 1 << 20

Self = TypeVar("Self", bound="CleanRoom")


class Secret(str):
    """A string whose value is hidden in tracebacks, variable dumps and interactive consoles. `print` and `str.format`
    still reveal the value.
    """

    __slots__ = ()

    def __repr__(self) -> str:
        """Hides the text."""
        return "<secret>"


@dataclass(frozen=True)
class Consent:
    """The result of a consent check. In Python, the object is truthy if all parties consent, so you can write
    `if room.consent(): ...`.
    """

    is_given: bool
    reason: str | None = None
    code: str | None = field(default=None, compare=False, repr=False)
    """In Python, the reason's error code, such as `ContractDisabled`."""

    def __bool__(self) -> bool:
        """Returns whether it is given."""
        return self.is_given


@dataclass(frozen=True)
class Result:
    """A result that has been submitted for review. Its state is `Pending`, `Approved` or `Rejected`."""

    id: str
    state: str


class CleanRoom:
    """A client for the clean room's sidecar. Start the sidecar with `cgs sidecar`, or with `cgs dev` for local testing.

    By default, the client connects to the local port given by `GOVERNANCE_PORT`, or to port 8300 if that variable is
    not set. It does not connect until the first request. If the sidecar or the service is not responding yet, each
    request waits for up to `wait` seconds. A client can be shared between threads.
    """

    def __init__(self, url: str | None = None, *, contract: str | None = None, wait: float = WAIT) -> None:
        port = os.environ.get("GOVERNANCE_PORT") or DEFAULT_PORT
        if not url and not port.isdecimal():
            raise ValueError(f"GOVERNANCE_PORT must be a port number such as {DEFAULT_PORT}, but is {port!r}")
        self._sidecar = Endpoint(
            url or f"http://127.0.0.1:{port}",
            unreachable="SidecarUnreachable",
            headers={PREFIX_HEADER: path("app", "contracts", contract)} if contract else {},
            wait=wait,
            ready=path("ready"),
        )
        self._unanswered = Unanswered()

    def with_timeout(self: Self, seconds: float) -> Self:
        """Returns a copy of the client that applies a timeout to each call.

        For example, `room.with_timeout(5).secret("ada/password")` raises `Unavailable` after five seconds. The error's
        code is either `Timeout` or the code from the last response. When you read data, the timeout applies separately
        to opening the file and to each read. For `submit`, the timeout applies to each request.
        """
        other = copy.copy(self)
        other._sidecar = self._sidecar.limited(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"CleanRoom({self._sidecar.url!r})"

    # What the parties have stored.

    def secret(self, name: str) -> Secret:
        """Returns the secret identified by `OWNER/NAME`, or by the ID that `cgs secret put` printed.

        A secret that was stored with `--base64` is returned in encoded form, so decode it with
        `base64.b64decode(room.secret(...))`.

        Raises `NotFound` if the secret does not exist. As with every key release, the call raises `ConsentMissing` if a
        party has withdrawn consent.
        """
        return Secret(self._sidecar.ask("POST", path("secrets", *name.split("/", 1))).text("value"))

    def store_secret(self, name: str, value: str) -> str:
        """Stores a secret for the contract's clean rooms and returns its ID."""
        return self._sidecar.ask("PUT", path("secrets", name), {"value": value}).text("secretId")

    def open(self, name: str, *, file: str | None = None, version: str | None = None) -> Data:
        """Opens a dataset that a member has encrypted and granted to the contract.

        `name` is either `OWNER/NAME` or the ID of the data key. If several files in the sidecar's data directory match
        the name, use `file` to select one. An encrypted directory is returned as a tar archive, which you can unpack
        with the `files` method.

        The data is decrypted as you read it, so memory use stays low. The returned file is seekable, so you can pass it
        to `pandas`, `pyarrow` or `zipfile`, even for formats such as Parquet that need random access. Close the file
        when you are done, or use a `with` block. While the file is open, the sidecar keeps the data key for ten minutes
        after the last read. If you read again after the key has been discarded, the read counts as a new key release.

        A grant usually covers later files too. To read only the exact file that the owner granted last, set `version`
        to that file's root digest or to `"granted"`. The error code is `DataVersionNotGranted` if the grant has another
        version or none, `DataExchanged` if the host supplies another file, and `DataVersionUnsupported` if the sidecar
        is too old to check versions.

        Interrupted transfers resume automatically. Reading raises `DataIncomplete` if the data ends prematurely, or
        `Refused` with the code `DataDamaged` if the file is corrupt.

        If the owner's key service or storage fails, the error is `Refused` with the code `OwnerServiceRefused`,
        `NotFound` with the code `DataNotFound`, or `Unavailable` with the code `OwnerServiceUnavailable`. The error's
        `step` identifies what failed, and its message says how the owner can fix it.
        """
        data = opened(self._sidecar, address(name, file, secrets.token_hex(16), version))
        if version is not None:
            require_version(data, version)
        return data

    def store_output(self, data: str, location: str, file: FilePath, *, name: str) -> str:
        """Uploads an encrypted file to a data owner's folder for job outputs, and returns the new object's name.

        `data` identifies the owner's grant, in the same way as `name` does for `open`. `location` is the folder's
        address that the parties approved. The object's name is `name` followed by a random suffix of fixed length, so
        no existing object is replaced. The file is uploaded as it is, so you must encrypt it first.

        The error code is `OutputsNotAllowed` unless the owner granted the data with `--job-outputs`, and
        `OutputStoreChanged` if the grant now has another folder. Failures of the storage are reported as for `open`.
        """
        target = path("outputs", *data.split("/", 1), location=location, name=name)
        with Path(file).open("rb") as content:
            return self._sidecar.upload(target, content).text("file")

    def encrypt(self, source: FilePath, destination: FilePath, *, recipient: str) -> None:
        """Encrypts a file of up to 1 GiB to the age public key `recipient`, and writes the new file `destination`.

        The sidecar streams the file, and contacts no other server. The encrypted size depends only on the size of
        `source`. If the call fails, it leaves no file behind.
        """
        with Path(source).open("rb") as plain, Path(destination).open("xb") as encrypted:
            try:
                self._sidecar.transform(path("encrypt", recipient=recipient), plain, encrypted)
                encrypted.flush()
            except BaseException:
                Path(destination).unlink()
                raise

    def _open_ranges(self, name: str, version: str) -> RangeReader:
        """Opens an exact version for the job runner, which reads the ranges that Spark asks for."""
        return RangeReader(self._sidecar, name, version)

    def _reopen(self, name: str, opening: str, part: str | None = None) -> Data:
        """Opens data as one of several files that share an opening."""
        return opened(self._sidecar, address(name, None, opening, part=part), is_shared=True)

    def read(self, name: str, *, file: str | None = None) -> bytes:
        """Reads an entire dataset into memory. The arguments are the same as for `open`."""
        with self.open(name, file=file) as data:
            return data.read()

    def files(self, name: str, *, file: str | None = None) -> Generator[tuple[str, BinaryIO], None, None]:
        """Yields the path and content of each file in an encrypted directory.

        In Python, finish reading each file before you advance to the next.
        """
        with self.open(name, file=file) as data:
            try:
                archive = tarfile.open(fileobj=data, mode="r|")  # noqa: SIM115
            except tarfile.ReadError:
                raise ValueError(f"{name} is a file, not a directory. Use `open` instead") from None
            with archive:
                for entry in archive:
                    content = archive.extractfile(entry) if entry.isfile() else None
                    if content is not None:
                        # The first part is the name of the folder.
                        yield entry.name.partition("/")[2], content  # type: ignore[misc]
            # Only the end shows that nothing is missing.
            while data.read(DRAIN):
                pass

    def document(self, name: str) -> Any:
        """Returns an accepted member document."""
        return self._sidecar.ask("POST", path("memberdocuments", name)).value

    def user_document(self, name: str) -> Any:
        """Returns a user document that its approvers have accepted."""
        return self._sidecar.ask("POST", path("userdocuments", name)).value

    def contract_text(self) -> Any:
        """Returns the contract's sealed text, which only the parties and their clean rooms can read."""
        return self._sidecar.ask("POST", path("contracttext")).value

    def members(self) -> list[dict[str, Any]]:
        """Returns the list of consortium members."""
        return self._sidecar.ask("POST", path("members")).list("value")

    # What the parties allow, and what they see.

    def consent(self, to: str = "execution", *, document: str | None = None) -> Consent:
        """Checks whether the parties currently consent.

        If you pass `document`, the method checks that document's approvers instead.

        Consent is tracked separately for `execution`, `logging` and `telemetry`.
        """
        target = path("userdocuments", document, "consentcheck", to) if document else path("consentcheck", to)
        answer = self._sidecar.ask("POST", target)
        reason = answer.value.get("reason") if isinstance(answer.value, dict) else None
        message = reason.get("message") if isinstance(reason, dict) else reason
        code = reason.get("code") if isinstance(reason, dict) else None
        return Consent(answer.text("status") == "enabled", message, code)

    def event(self, data: Any, *, id: str | None = None, scope: str | None = None) -> str | None:
        """Records an audit event and returns its transaction ID.

        `data` can be any JSON value, and the parties can read it with `cgs event list`. In Python, NumPy and pandas
        numbers and arrays are converted automatically.

        If the response is lost, the call raises `Unavailable` with the code `OutcomeUnknown`, and the event may or may
        not have been recorded. Retrying the same event within ten minutes does not create a duplicate, unless the
        sidecar is too old to deduplicate events.
        """
        content = encoded(data)
        with self._unanswered.id_for(f"{id!r} {scope!r} {content!r}") as request:
            target = path("events", id=id, scope=scope, requestId=request)
            look = "`cgs event list`"
            return self._sidecar.ask("PUT", target, content, repeat=False, has_id=True, look=look).transaction

    # What the program spends.

    def budgets(self) -> list[Budget]:
        """Returns the contract's budgets."""
        return [budget_of(one) for one in self._sidecar.ask("GET", path("budgets")).list("budgets")]

    def charge(
        self, amounts: Mapping[str, Amount], *, purpose: str | None = None, request: str | None = None
    ) -> Charge:
        """Charges one or more budgets atomically, as in `room.charge({"privacy of vitals-2025": "0.5"})`.

        Always charge the budgets before you run the computation. Charges are never refunded. Every call is charged,
        unless it repeats the `request` ID of a call made in the last ten minutes. For a repeated call, `is_repeated` is
        true. The parties can read `purpose`, except in contracts that require results to be approved before they leave
        the clean room.

        If the response is lost, the call raises `Unavailable` with the code `OutcomeUnknown`. The charge may or may not
        have been made, so do not start computing. If you retry with the same amounts and purpose within ten minutes,
        the budgets are charged only once.
        """
        refuse_integers(amounts)
        body: dict[str, Any] = {"amounts": {name: written(amount) for name, amount in amounts.items()}}
        if purpose is not None:
            body["purpose"] = purpose
        return charge_of(self._charge(path("budgets", "charge"), body, request))

    def run_analysis(
        self, id: str, parameters: Mapping[str, Parameter] | None = None, *, request: str | None = None
    ) -> Analysis:
        """Charges the budgets for one run of an approved analysis and returns the analysis to run.

        The request is refused unless the budget owners have approved the analysis and the parameters are within the
        approved ranges. Run the returned analysis only once, and call this method again for each additional run. The
        `request` argument works the same way as in `charge`.
        """
        return analysis_of(self._charge(path("analyses", id, "run"), {"parameters": dict(parameters or {})}, request))

    def _charge(self, target: str, body: dict[str, Any], request: str | None) -> Any:
        """Sends a request that counts once, however often the connection is lost."""
        if request:
            return self._ask_to_charge(target, body, request)
        with self._unanswered.id_for(f"{target} {encoded(body)!r}") as id:
            answer = self._ask_to_charge(target, body, id)
        if isinstance(answer, dict):
            # Nobody has seen the answer to an earlier attempt.
            answer["repeated"] = False
        return answer

    def _ask_to_charge(self, target: str, body: dict[str, Any], request: str) -> Any:
        asked = {**body, "requestId": request}
        return self._sidecar.ask("POST", target, asked, has_id=True, look="`cgs contract spending`").value

    def questions(
        self,
        *,
        wait: float | None = None,
        languages: Sequence[str] = (),
        interval: float | None = None,
        runner: str | None = None,
    ) -> Iterator[Question]:
        """Yields the parties' queries as they arrive.

        For each query, call `question.begin()` to get the analysis to run, and then `question.answer(...)` to
        complete it. An unanswered query is delivered again, even if another workload process has already started on
        it. The first redelivery happens after ten seconds.

        The iterator polls every two seconds and resumes after an outage. On SIGTERM, it stops once the current query
        has been handled. If `wait` is set, the iterator also stops when no query has arrived for that many seconds.
        In Python, `interval` sets another number of seconds between polls.

        If you list the analysis `languages` that the workload understands, it receives only queries in those
        languages. Otherwise, it receives all queries except those in `people_3` and the runs of jobs.

        In Python, a job runner passes 32 random hexadecimal digits as `runner`, and calls `question.claim()` first.
        It then receives no run that another runner holds.
        """
        return questions(self._sidecar, wait, languages, interval, runner)

    # What identifies the clean room to others.

    def token(
        self,
        audience: str,
        *,
        subject: str | None = None,
        tenant: str | None = None,
        issuer: str | None = None,
        algorithm: str | None = None,
    ) -> Secret:
        """Returns an ID token for a cloud provider or another relying party. The token is valid for five minutes.

        The subject defaults to the contract. The algorithm is either `RS256`, which all cloud providers accept, or
        `PS256`.
        """
        target = path("oauth", "token", aud=audience, sub=subject, tenantId=tenant, iss=issuer, alg=algorithm)
        return Secret(self._sidecar.ask("GET", target).text("value"))

    def certificate(self, public_key: str, *, subject: str, names: Sequence[str] = (), days: int | None = None) -> str:
        """Requests a certificate for a public key from the contract's certificate authority.

        The key and the certificate are both PEM-encoded. `subject` is a distinguished name such as `CN=room`, and
        `names` lists the subject alternative names for TLS, such as `dNSName:room.example`.
        """
        wanted: dict[str, Any] = {
            "publicKey": public_key,
            "subjectName": subject,
            "subjectAlternateNames": list(names),
        }
        if days is not None:
            wanted["validityPeriodDays"] = days
        return self._sidecar.ask("POST", path("ca", "generateEndorsedCert"), wanted).text("cert")

    def sign(self, payload: bytes) -> bytes:
        """Signs a payload with a key held by the service (RSASSA-PSS with SHA-256) and returns the signature."""
        body = {"payload": base64.b64encode(payload).decode()}
        return base64.b64decode(self._sidecar.ask("POST", path("signing", "sign"), body).text("value"))

    # Results that leave by approval.

    def submit(
        self,
        result: Content | FilePath,
        *,
        to: FilePath,
        summary: str,
        name: str | None = None,
        location: str | None = None,
    ) -> Result:
        """Submits a result for review and writes an encrypted copy to the new file `to`.

        `result` is either the content as bytes or a file path. The decryption key is released only to the reviewers
        and, once they approve, to the recipients. Store the encrypted file where both groups can download it, and pass
        its address as `location`. `summary` is the first thing that the reviewers see.
        """
        target = Path(to)
        source = Source(result)
        if not (name or source.name):
            raise ValueError("`name` is required when the result is passed as bytes")
        check_target(target)
        size, digest = source.measure()
        about: dict[str, Any] = {"name": name or source.name, "digest": digest, "size": size, "summary": summary}
        if location is not None:
            about["location"] = location
        # Nothing is announced that cannot be written.
        with Draft(target, size) as draft:
            answer = self._announce(draft, about)
            draft.write(base64.b64decode(answer.text("key")), source, (size, digest))
            state = self._sidecar.ask("POST", path("results", draft.id))
            if state.text("commitment") != answer.text("commitment"):
                draft.is_announced = False
                message = "The result was resubmitted with a different key. Submit it again"
                raise Refused("ResultAlreadyAnnounced", message)
            draft.publish()
        return Result(answer.text("resultId"), state.text("state"))

    def _announce(self, draft: Draft, about: dict[str, Any]) -> Answer:
        """Announces a result. With an id of its own, that can be repeated."""
        draft.is_announced = True
        try:
            return self._sidecar.ask("PUT", path("results", draft.id), about, has_id=True, look="`cgs result list`")
        except Unavailable as why:
            draft.is_announced = why.code == OUTCOME_UNKNOWN
            raise
        except Refused as why:
            # The cause is an earlier attempt without an answer.
            draft.is_announced = why.__cause__ is not None
            if why.code != "ResultAlreadyAnnounced" or not draft.is_inherited:
                raise
        # The id is that of another result.
        draft.renew()
        return self._announce(draft, about)

    def result(self, id: str) -> Result:
        """Returns the review state of a submitted result."""
        return Result(id, self._sidecar.ask("POST", path("results", id)).text("state"))
