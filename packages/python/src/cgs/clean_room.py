"""The clean room's side: what the contract grants to a program, from the sidecar that runs beside it."""

from __future__ import annotations

import base64
import copy
import os
import secrets
import tarfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar, Union

from .amounts import Amount, warn_about_integers, written
from .budgets import Analysis, Budget, Charge, Parameter, analysis_of, budget_of, charge_of
from .data import Data, address, opened
from .errors import Refused, Unavailable
from .once import Unanswered
from .questions import Question, questions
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
    """A text that does not show in tracebacks, logs of variables and consoles. `print` and `str.format` show it."""

    __slots__ = ()

    def __repr__(self) -> str:
        """Hides the text."""
        return "<secret>"


@dataclass(frozen=True)
class Consent:
    """Whether all parties consent. It is true or false by itself: `if room.consent(): ...`."""

    is_given: bool
    reason: str | None = None

    def __bool__(self) -> bool:
        """Returns whether it is given."""
        return self.is_given


@dataclass(frozen=True)
class Result:
    """A result for its reviewers: `Pending`, `Approved` or `Rejected`."""

    id: str
    state: str


class CleanRoom:
    """The sidecar of this clean room, as `cgs sidecar` serves it, or `cgs dev` for a trial.

    Without a URL it is at the port that `GOVERNANCE_PORT` names on this machine, or else at 8300. Nothing is sent
    before the first request. A request waits up to `wait` seconds for a sidecar or service that does not answer yet.
    Threads can share a clean room.
    """

    def __init__(self, url: str | None = None, *, contract: str | None = None, wait: float = WAIT) -> None:
        port = os.environ.get("GOVERNANCE_PORT") or DEFAULT_PORT
        if not url and not port.isdecimal():
            raise ValueError(f"GOVERNANCE_PORT is {port!r}, and no port, such as {DEFAULT_PORT}")
        self._sidecar = Endpoint(
            url or f"http://127.0.0.1:{port}",
            unreachable="SidecarUnreachable",
            headers={PREFIX_HEADER: path("app", "contracts", contract)} if contract else {},
            wait=wait,
            ready=path("ready"),
        )
        self._unanswered = Unanswered()

    def with_timeout(self: Self, seconds: float) -> Self:
        """Returns this clean room with a time limit for each call: `room.with_timeout(5).secret("ada/password")`.

        A call that takes longer raises `Unavailable`, with the code `Timeout` or that of the last answer. For data, the
        limit is that of opening them and of each read, for `submit` that of each request.
        """
        other = copy.copy(self)
        other._sidecar = self._sidecar.limited(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"CleanRoom({self._sidecar.url!r})"

    # What the parties have stored.

    def secret(self, name: str) -> Secret:
        """Returns a secret: `OWNER/NAME`, or the id that `cgs secret put` has printed.

        One that was stored with `--base64` comes as that text: `base64.b64decode(room.secret(...))`. Raises `NotFound`
        if there is none, and `ConsentMissing` if a party has withdrawn its consent, as all releases do.
        """
        return Secret(self._sidecar.ask("POST", path("secrets", *name.split("/", 1))).text("value"))

    def store_secret(self, name: str, value: str) -> str:
        """Stores a secret for the clean rooms of the contract, and returns its id."""
        return self._sidecar.ask("PUT", path("secrets", name), {"value": value}).text("secretId")

    def open(self, name: str, *, file: str | None = None) -> Data:
        """Opens data that a member has encrypted and granted: `OWNER/NAME`, or the id of their key.

        Returns a file that is decrypted while it is read, in little memory. `pandas`, `pyarrow` and `zipfile` take it,
        also for Parquet, since it can seek. Where several files have the name, `file` is the one in the folder of the
        sidecar. A folder is a tar archive: see `files`. Close the file, or use `with`: the sidecar keeps the key of an
        open one for ten minutes after the last read, and later reads count as another release.

        A transfer that is interrupted continues. Reading raises `DataIncomplete` if the data end early, and `Refused`
        with the code `DataDamaged` if the file is damaged.
        """
        return opened(self._sidecar, address(name, file, secrets.token_hex(16)))

    def _reopen(self, name: str, opening: str) -> Data:
        """Opens data as one of several files that share an opening."""
        return opened(self._sidecar, address(name, None, opening), is_shared=True)

    def read(self, name: str, *, file: str | None = None) -> bytes:
        """Returns data as `open` does, as a whole."""
        with self.open(name, file=file) as data:
            return data.read()

    def files(self, name: str, *, file: str | None = None) -> Generator[tuple[str, BinaryIO], None, None]:
        """Yields the files of an encrypted folder, each with its path. Read each before the next one."""
        with self.open(name, file=file) as data:
            try:
                archive = tarfile.open(fileobj=data, mode="r|")  # noqa: SIM115
            except tarfile.ReadError:
                raise ValueError(f"{name} is a file, and no folder: use open") from None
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
        """Returns a document that the members have accepted."""
        return self._sidecar.ask("POST", path("memberdocuments", name)).value

    def user_document(self, name: str) -> Any:
        """Returns a document that its approvers have accepted."""
        return self._sidecar.ask("POST", path("userdocuments", name)).value

    def contract_text(self) -> Any:
        """Returns the text of a contract that only its parties and their clean rooms read."""
        return self._sidecar.ask("POST", path("contracttext")).value

    def members(self) -> list[dict[str, Any]]:
        """Returns the members of the service."""
        return self._sidecar.ask("POST", path("members")).list("value")

    # What the parties allow, and what they see.

    def consent(self, to: str = "execution", *, document: str | None = None) -> Consent:
        """Returns whether the parties, or the approvers of a document, consent.

        They consent to `execution`, `logging` and `telemetry` apart from each other.
        """
        target = path("userdocuments", document, "consentcheck", to) if document else path("consentcheck", to)
        answer = self._sidecar.ask("POST", target)
        reason = answer.value.get("reason") if isinstance(answer.value, dict) else None
        message = reason.get("message") if isinstance(reason, dict) else reason
        return Consent(answer.text("status") == "enabled", message)

    def event(self, data: Any, *, id: str | None = None, scope: str | None = None) -> str | None:
        """Records an event, any JSON, which the parties read with `cgs event list`. Returns the id of its transaction.

        Numbers and arrays of numpy and pandas become those of JSON. If the answer is lost, the event may have been
        recorded, and `Unavailable` has the code `OutcomeUnknown`. The same event, recorded again within ten minutes,
        then counts once. Sidecars of earlier releases record it twice.
        """
        content = encoded(data)
        with self._unanswered.id_for(f"{id!r} {scope!r} {content!r}") as request:
            target = path("events", id=id, scope=scope, requestId=request)
            look = "`cgs event list`"
            return self._sidecar.ask("PUT", target, content, repeat=False, has_id=True, look=look).transaction

    # What the program spends.

    def budgets(self) -> list[Budget]:
        """Returns the budgets of the contract."""
        return [budget_of(one) for one in self._sidecar.ask("GET", path("budgets")).list("budgets")]

    def charge(
        self, amounts: Mapping[str, Amount], *, purpose: str | None = None, request: str | None = None
    ) -> Charge:
        """Charges budgets, all or none: `room.charge({"privacy of vitals-2025": "0.5"})`.

        Charge before you compute: nothing is given back. Each call counts, unless both name the same `request` within
        ten minutes: then read `is_repeated`. The parties read the purpose, unless results of the contract leave by
        approval only.

        If the answer is lost, the charge may have been made, and `Unavailable` has the code `OutcomeUnknown`. Compute
        nothing then. The next call with the same amounts and purpose within ten minutes counts once with the lost one.
        """
        warn_about_integers(amounts)
        body: dict[str, Any] = {"amounts": {name: written(amount) for name, amount in amounts.items()}}
        if purpose is not None:
            body["purpose"] = purpose
        return charge_of(self._charge(path("budgets", "charge"), body, request))

    def run_analysis(
        self, id: str, parameters: Mapping[str, Parameter] | None = None, *, request: str | None = None
    ) -> Analysis:
        """Charges the budgets for a run of an approved analysis, and returns what to run.

        It is refused unless the owners of these budgets have approved the analysis, and its ranges allow the
        parameters. Run the text that is returned, once: another run is another call. `request` is as for `charge`.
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

    def questions(self, *, wait: float | None = None) -> Iterator[Question]:
        """Yields the questions of the parties as they come: `for question in room.questions(): ...`.

        `question.begin()` returns what to run, and `question.answer(...)` ends it. One that is left without an answer
        comes again, first after ten seconds, also if another program had begun with it. It asks every two seconds, and
        goes on after an outage. SIGTERM ends it once the present question is done. With `wait`, it ends when no
        question has come for so many seconds.
        """
        return questions(self._sidecar, wait)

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
        """Returns an ID token for a cloud or another relying party, valid for five minutes.

        Its subject is the contract unless another is named. The algorithm is `RS256`, which all clouds take, or
        `PS256`.
        """
        target = path("oauth", "token", aud=audience, sub=subject, tenantId=tenant, iss=issuer, alg=algorithm)
        return Secret(self._sidecar.ask("GET", target).text("value"))

    def certificate(self, public_key: str, *, subject: str, names: Sequence[str] = (), days: int | None = None) -> str:
        """Returns a certificate of the contract's authority for a public key, both in PEM.

        `subject` is such as `CN=room`, and `names` has those for TLS, such as `dNSName:room.example`.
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
        """Returns a signature with the key of the service (RSASSA-PSS with SHA-256)."""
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
        """Announces a result to its reviewers, and writes it encrypted to the new file `to`.

        `result` is the content, in bytes, or the path of a file. Only the reviewers, and after their approval the
        recipients, get the key: store the file where they can fetch it, and tell them by `location`. `summary` is what
        they read first.
        """
        target = Path(to)
        source = Source(result)
        if not (name or source.name):
            raise ValueError("name the result: a content has no file name")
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
                message = "The result was announced again with another key: submit it again"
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
        """Returns the state of a result."""
        return Result(id, self._sidecar.ask("POST", path("results", id)).text("state"))
