"""HTTP to a sidecar or an agent: time limits, repetitions, no redirects, and no proxies."""

from __future__ import annotations

import copy
import http.client
import io
import json
import logging
import re
import selectors
import shutil
import socket
import threading
import time
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from decimal import Decimal
from typing import TYPE_CHECKING, Any, BinaryIO, Callable, TypeVar
from urllib.parse import quote, urlencode, urlsplit

from .background_upload import BackgroundUpload
from .errors import CgsError, DataIncomplete, Refused, Unavailable, refusal

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

T = TypeVar("T")
E = TypeVar("E", bound="Endpoint")

log = logging.getLogger("cgs")

CONNECT_TIMEOUT = 5.0
ANSWER_TIMEOUT = 130.0
"""Longer than a sidecar takes, which answers within two minutes."""
FORGET_TIMEOUT = 1.0
MAX_ANSWER = 64 << 20
PIECE = 256 << 10
FIRST_PAUSE = 0.05
LONGEST_PAUSE = 2.0
NOTICE_AFTER = 1.0
SIGNAL_CHECK = 0.5
IDLE = 2.0
"""Time after which a server is asked whether it is ready before it gets a request that cannot be repeated."""
TRANSACTION = "x-ms-ccf-transaction-id"
SIDECAR_PROCESS = "x-cgs-sidecar-process"
"""Names the sidecar that has received locked data. It is sent back, so that a restarted one refuses this program."""
HEADER_VALUE = re.compile(r"[\t -~\x80-\xff]*")
# A later request may succeed.
TRANSIENT = frozenset({"EventsNotLoaded", "ServiceNotReady", "ServiceUnreachable"})
# Nothing was done, or nothing that a repeated request would do again.
UNDONE = frozenset(
    {
        "AwaitingOwner",
        "EvidenceMissing",
        "NodeBehind",
        "NotReady",
        "PrimaryNotFound",
        "RecoveryNotConfirmed",
        "ServiceNotReady",
        "ServiceResuming",
        "SessionCapExhausted",
        "TooManyPendingTransactions",
        "TooManyReleases",
        "TooManyRequests",
        "TransactionCommitAttemptsExceedLimit",
    }
)
OUTCOME_UNKNOWN = "OutcomeUnknown"

attachments: dict[int | None, dict[str, str]] = {}
"""The `SIDECAR_PROCESS` header for each port. All clients share it, because one can submit what another has read."""

cancelled: ContextVar[threading.Event | None] = ContextVar("cancelled", default=None)
"""Set once nobody waits for the request of this context, so that it is not sent again."""


def get(found: Any, name: str, kind: type[T]) -> T:
    """Returns a member of an answer that must have this type."""
    value = found.get(name) if isinstance(found, dict) else None
    if not isinstance(value, kind):
        raise Refused("AnswerInvalid", f"The response field {name!r} is missing or is not of type {kind.__name__}")
    return value


@dataclass(frozen=True)
class Answer:
    """The JSON of an answer, and the transaction that recorded the request."""

    value: Any = field(repr=False)
    transaction: str | None

    def text(self, name: str) -> str:
        """Returns a member that must be a text."""
        return get(self.value, name, str)

    def list(self, name: str) -> list[Any]:
        """Returns a member that must be a list."""
        return get(self.value, name, list)


def path(*segments: str, **query: str | None) -> str:
    """Joins segments to a path, each encoded, with the parameters that are given."""
    for segment in segments:
        if segment in {"", ".", ".."}:
            raise ValueError(f"{segment!r} is not a valid name")
    joined = "".join(f"/{quote(segment, safe='')}" for segment in segments)
    given = {name: value for name, value in query.items() if value is not None}
    return f"{joined}?{urlencode(given, quote_via=quote)}" if given else joined


def encoded(value: Any) -> bytes:
    """Returns a value as JSON, also the numbers, arrays and dates of numpy and pandas."""
    return json.dumps(value, allow_nan=False, default=plain).encode()


def plain(value: Any) -> Any:
    """Returns numbers, arrays and dates of numpy and pandas, and amounts, as JSON has them."""
    if isinstance(value, Decimal):
        return str(value)
    for convert in ("tolist", "isoformat"):
        if hasattr(value, convert):
            return getattr(value, convert)()
    raise TypeError(f"cannot convert {type(value).__name__} to JSON. Use strings, numbers, lists and dictionaries")


def file_headers(file: BinaryIO) -> dict[str, str]:
    """Returns the headers of a request whose body is a file."""
    return {"content-type": "application/octet-stream", "content-length": str(file.seek(0, io.SEEK_END))}


def await_response(incoming: socket.socket) -> None:
    """Waits for a response until the socket's timeout, in short steps.

    If a signal arrives just before a system call blocks, Python runs its handler only once that call has returned.
    """
    deadline = time.monotonic() + (incoming.gettimeout() or ANSWER_TIMEOUT)
    with selectors.DefaultSelector() as selector:
        selector.register(incoming, selectors.EVENT_READ)
        while not selector.select(min(SIGNAL_CHECK, deadline - time.monotonic())):
            if time.monotonic() >= deadline:
                raise socket.timeout("timed out")


class Endpoint:
    """An HTTP server, to which each request has a connection of its own. Threads and processes can share it."""

    def __init__(
        self, url: str, *, unreachable: str, headers: dict[str, str], wait: float, ready: str | None = None
    ) -> None:
        try:
            parts = urlsplit(url)
            self._server = (parts.hostname or "", parts.port)
        except ValueError as why:
            raise ValueError(f"{url!r} is not a valid server URL: {why}") from None
        if parts.scheme not in {"http", "https"} or not parts.hostname or parts.path.strip("/") or parts.query:
            raise ValueError(f"{url!r} is not a valid server URL. Use a URL such as http://127.0.0.1:8300")
        for name, value in headers.items():
            # The error of `http.client` quotes the value, which can be the token of an agent.
            if not HEADER_VALUE.fullmatch(value):
                raise ValueError(f"{name}: the value contains characters that are not allowed in an HTTP header")
        self.url = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
        self._is_secure = parts.scheme == "https"
        self._headers = headers
        self._unreachable = unreachable
        self._wait = wait
        self._ready = ready
        self._answered = -IDLE
        self._limit: float | None = None
        self._knows_ids = False

    @property
    def wait(self) -> float:
        """Longest time in seconds to wait for a server that does not answer yet."""
        return self._wait if self._limit is None else min(self._wait, self._limit)

    def limited(self: E, seconds: float) -> E:
        """Returns the same server, whose calls take this time at most."""
        if not seconds > 0:
            raise ValueError(f"the timeout must be a positive number of seconds, not {seconds!r}")
        other = copy.copy(self)
        other._limit = seconds
        return other

    def without_retries(self: E) -> E:
        """Returns the same server, to which each request is sent only once."""
        other = copy.copy(self)
        other._wait = 0
        return other

    def ask(
        self,
        method: str,
        target: str,
        body: Any = None,
        *,
        repeat: bool = True,
        look: str = "",
        has_id: bool = False,
    ) -> Answer:
        """Sends a request until it is answered, or the time to wait is over. A body in bytes is JSON already.

        Unless it may be repeated, it is sent again only if nothing was done, or if it has an id by which the server
        recognises it. `look` says where its effect can be seen.
        """
        content = body if body is None or isinstance(body, bytes) else encoded(body)
        clock = Clock(self.wait, self._limit)
        if not repeat and self._ready and time.monotonic() - self._answered > IDLE:
            self._send(Request("GET", self._ready), self._whole, clock)
        return self._send(Request(method, target, content, {}, repeat, has_id, look), self._whole, clock)

    def fetch(self, target: str, headers: Mapping[str, str] | None = None) -> http.client.HTTPResponse:
        """Returns an answer whose body is read as it comes."""
        request = Request("GET", target, None, headers or {})
        return self._send(request, lambda response: response, Clock(self.wait, self._limit))

    def upload(self, target: str, file: BinaryIO) -> Answer:
        """Posts a file without reading it into memory. The request must be safe to repeat."""
        request = Request("POST", target, None, file_headers(file), file=file)
        return self._send(request, self._whole, Clock(self.wait, self._limit))

    def transform(self, target: str, source: BinaryIO, destination: BinaryIO) -> None:
        """Posts a file, and writes the response to `destination` while the file is still being sent."""
        if self._is_secure:
            # Two threads cannot share a TLS connection.
            raise ValueError(f"this request needs the sidecar's own http:// address, not {self.url}")

        def save(response: http.client.HTTPResponse) -> None:
            destination.seek(0)
            destination.truncate()
            with Body(response) as body:
                shutil.copyfileobj(body, destination, PIECE)

        with closing(BackgroundUpload(source)) as upload:
            request = Request("POST", target, None, file_headers(source), upload=upload)
            self._send(request, save, Clock(self.wait, self._limit))

    def tell(self, method: str, target: str) -> None:
        """Sends a request once whose answer does not matter."""
        with suppress(CgsError), self._once(Request(method, target), Attempt(), Clock(0, FORGET_TIMEOUT)):
            pass

    def _send(self, request: Request, take: Callable[[http.client.HTTPResponse], T], clock: Clock) -> T:
        """Returns what `take` makes of the answer, if that is a success."""
        pause = FIRST_PAUSE
        is_noticed = False
        lost: CgsError | None = None
        stop = cancelled.get() or threading.Event()
        while True:
            if stop.is_set():
                raise Unavailable("Cancelled", "The request was cancelled")
            attempt = Attempt()
            try:
                taken = take(self._once(request, attempt, clock))
                self._answered = time.monotonic()
                return taken
            except Refused as why:
                if lost is not None and request.look:
                    text = f"{why.message.rstrip('.')}. A previous attempt received no response and may have succeeded"
                    raise type(why)(why.code, f"{text}. To check, run {request.look}", why.status) from lost
                raise
            except (DataIncomplete, Unavailable) as why:
                error = self._lost(why) if isinstance(why, DataIncomplete) else why
            lost = error if attempt.is_sent else lost
            self._knows_ids |= attempt.knows_ids
            may_repeat = not attempt.is_sent or request.repeat or (request.has_id and self._knows_ids)
            waited = clock.passed()
            delay = max(pause, attempt.retry_after)
            if waited + delay > clock.wait or not may_repeat or stop.is_set():
                if lost is not None and request.look:
                    counts_once = request.has_id and (request.repeat or self._knows_ids)
                    raise unknown(error, request.look, counts_once=counts_once)
                raise error
            if waited > NOTICE_AFTER and not is_noticed:
                log.warning("waiting up to %.0f s: %s", clock.wait, error)
                is_noticed = True
            stop.wait(delay)
            pause = min(2 * pause, LONGEST_PAUSE)

    def _once(self, request: Request, attempt: Attempt, clock: Clock) -> http.client.HTTPResponse:
        kind = http.client.HTTPSConnection if self._is_secure else http.client.HTTPConnection
        connection = kind(*self._server, timeout=clock.left(CONNECT_TIMEOUT), blocksize=PIECE)
        headers = {"accept": "*/*", "connection": "close", **self._headers, **request.headers}
        headers.update(attachments.get(self._server[1], {}))
        if request.content is not None:
            headers["content-type"] = "application/json"
        if request.file is not None:
            request.file.seek(0)
        try:
            connection.connect()
            incoming = connection.sock
            incoming.settimeout(clock.left(ANSWER_TIMEOUT))
            attempt.is_sent = True
            connection.request(request.method, request.target, request.file or request.content, headers)
            if request.upload is not None:
                request.upload.start(incoming)
            await_response(incoming)
            response = connection.getresponse()
            incoming.settimeout(min(ANSWER_TIMEOUT, self._limit or ANSWER_TIMEOUT))
        except (OSError, http.client.HTTPException) as why:
            connection.close()
            raise self._lost(why) from None
        if process := response.getheader(SIDECAR_PROCESS):
            attachments.setdefault(self._server[1], {SIDECAR_PROCESS: process})
        if response.status in {200, 206}:
            return response
        with response:
            raise self._refusal(response, attempt)

    def _lost(self, why: Exception) -> Unavailable:
        if self._limit and isinstance(why, socket.timeout):
            return Unavailable("Timeout", f"{self.url} did not respond within {self._limit:g} s")
        return Unavailable(self._unreachable, f"{self.url} is unreachable ({why or type(why).__name__})")

    def _refusal(self, response: http.client.HTTPResponse, attempt: Attempt) -> Refused | Unavailable:
        """Makes an error of an answer. Redirects are not followed: secrets come from the server that was asked."""
        status = response.status
        error: Any = None
        try:
            error = json.loads(self._read(response))["error"]
            code, message = str(error["code"]), str(error["message"])
        except (ValueError, KeyError, TypeError, DataIncomplete):
            code, message = "AnswerInvalid", f"{self.url} responded with status {status}"
        step = error.get("step") if isinstance(error, dict) else None
        step = step if isinstance(step, str) else None
        if status not in {503, 504} and code not in TRANSIENT:
            return refusal(code, message, status, step)
        is_unsent = isinstance(error, dict) and error.get("isSent") is False
        attempt.is_sent = not is_unsent and code not in UNDONE
        # Earlier sidecars say neither, and ignore the ids of events.
        attempt.knows_ids = is_unsent or code == OUTCOME_UNKNOWN
        seconds = response.getheader("retry-after") or ""
        attempt.retry_after = float(seconds) if seconds.isdecimal() else 0.0
        return Unavailable(code, message, status, step)

    def _whole(self, response: http.client.HTTPResponse) -> Answer:
        with response:
            content = self._read(response)
        transaction = response.getheader(TRANSACTION)
        if not content:
            return Answer(None, transaction)
        try:
            return Answer(json.loads(content), transaction)
        except ValueError:
            # The parser's error could quote a secret.
            raise Refused("AnswerInvalid", f"{self.url} did not respond with JSON", response.status) from None

    def _read(self, response: http.client.HTTPResponse) -> bytes:
        with io.BufferedReader(Body(response)) as body:
            content = body.read(MAX_ANSWER + 1)
        if len(content) > MAX_ANSWER:
            raise Refused("AnswerInvalid", f"The response from {self.url} is longer than {MAX_ANSWER} bytes")
        return content


@dataclass(frozen=True)
class Request:
    """A request, and what is known about its repetition."""

    method: str
    target: str
    content: bytes | None = field(default=None, repr=False)
    headers: Mapping[str, str] = field(default_factory=dict)
    repeat: bool = True
    has_id: bool = False
    look: str = ""
    file: BinaryIO | None = field(default=None, repr=False)
    """The body, if it is too large for `content`."""
    upload: BackgroundUpload | None = field(default=None, repr=False)
    """The body, if the server responds while it is still receiving."""


@dataclass
class Attempt:
    """What is known about a request that has failed."""

    is_sent: bool = False
    """Whether it may have been carried out."""
    knows_ids: bool = False
    """Whether the server recognises a repeated event."""
    retry_after: float = 0.0


class Clock:
    """The time of a call, in seconds."""

    def __init__(self, wait: float, limit: float | None) -> None:
        self.wait = wait
        self._limit = limit
        self._started = time.monotonic()

    def passed(self) -> float:
        """Returns the time since the call began."""
        return time.monotonic() - self._started

    def left(self, most: float) -> float:
        """Returns the time for a step, which is never zero, since a socket would take that for another mode."""
        return most if self._limit is None else max(min(most, self._limit - self.passed()), 0.001)


def unknown(why: CgsError, look: str, *, counts_once: bool) -> Unavailable:
    """Returns the error of a request that may have been carried out, whatever the last attempt was told."""
    message = why.message.rstrip(".")
    if why.code == OUTCOME_UNKNOWN:
        # The sidecar has said what that means.
        return Unavailable(why.code, f"{message}. To check, run {look}", why.status)
    again = "It is safe to retry within ten minutes" if counts_once else "Do not retry until you have checked"
    text = f"{message}. The request may have succeeded. To check, run {look}. {again}"
    return Unavailable(OUTCOME_UNKNOWN, text, why.status)


@contextmanager
def early_ends() -> Iterator[None]:
    """Makes one error of all that end the body of an answer early."""
    try:
        yield
    except (OSError, http.client.HTTPException) as why:
        raise DataIncomplete(f"The response ended prematurely ({type(why).__name__})") from None


class Body(io.RawIOBase):
    """The body of an answer. One that ends early is an error, which `http.client` does not notice in every case."""

    def __init__(self, response: http.client.HTTPResponse) -> None:
        super().__init__()
        self._response = response
        length = response.getheader("content-length")
        self._length = int(length) if length and length.isdecimal() else None
        self.left = self._length
        """The bytes that are still to come, if their number is known."""

    def readable(self) -> bool:
        """Returns true."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Reads the next bytes, none at the end."""
        if self.left == 0:
            return 0
        with early_ends():
            count = self._response.readinto(buffer)
        if self.left is not None:
            if count == 0 and len(buffer) > 0:
                raise self.early_end()
            self.left -= count
        return count

    def readall(self) -> bytes:
        """Reads all that is left, at once if its length is known."""
        if self.left is None:
            return super().readall()
        content = self.rest()
        if self.left:
            raise self.early_end()
        return content

    def rest(self) -> bytes:
        """Returns what still comes of a body with a known length. `left` then says how much is missing."""
        content = b""
        if self.left:
            with early_ends():
                try:
                    content = self._response.read()
                except http.client.IncompleteRead as why:
                    content = why.partial
            self.left -= len(content)
        return content

    def early_end(self) -> DataIncomplete:
        """Returns the error of a body that has ended early."""
        return DataIncomplete(f"The response ended prematurely at byte {(self._length or 0) - (self.left or 0)}")

    def close(self) -> None:
        """Closes the connection."""
        if not self.closed:
            self._response.close()
        super().close()
