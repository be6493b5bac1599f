"""Questions, which are requests to run an approved analysis, as seen by members and by the workload."""

from __future__ import annotations

import logging
import signal
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from .budgets import Analysis, analysis_of
from .errors import ConsentMissing, Refused, Unavailable
from .transport import Endpoint, get, path

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from types import TracebackType

log = logging.getLogger("cgs")

POLL_INTERVAL = 2.0
FIRST_PAUSE = 10.0
LONGEST_PAUSE = 640.0
PARTY_MISSING = "PartyMissing"
ALREADY_BEGUN = "QuestionBegun"


@dataclass(frozen=True)
class AskedQuestion:
    """A question as seen by a member. Its state is `Asked`, `Begun`, `Answered`, `Failed` or `Expired`."""

    id: str
    """The question's ID, which is also the ID of the result that answers it."""
    contract: str
    state: str
    analysis: str
    """The ID of the analysis document."""
    parameters: dict[str, Any]
    digest: str
    """The SHA-256 digest of the analysis document at the time the question was asked."""
    asked_by: str
    """The name of the member that asked the question."""
    time: str
    begun: str | None = None
    """The time at which a clean room started on the question and charged the budgets."""
    failure: str | None = None
    """An error code, such as `DataMissing`, if the clean room could not start. In that case, nothing was charged."""


def asked_question_of(contract: str, found: Any) -> AskedQuestion:
    """Takes the members of an answer."""
    return AskedQuestion(
        get(found, "id", str),
        contract,
        get(found, "state", str),
        get(found, "analysis", str),
        get(found, "parameters", dict),
        get(found, "digest", str),
        found.get("byName") or get(found, "by", str),
        get(found, "time", str),
        found.get("begun"),
        found.get("failure"),
    )


class Question:
    """A question as seen by the workload: an approved analysis and the parameter values that a party chose."""

    id: str
    """The question's ID, which is also the ID of the result that answers it."""
    contract: str
    analysis: str
    """The ID of the analysis document."""
    digest: str
    """The SHA-256 digest of the analysis document at the time the question was asked."""
    parameters: dict[str, Any]
    asked_by: str
    """The ID of the member that asked the question."""
    time: str
    is_begun: bool
    """Whether the budgets have been charged, either by this process or by another that stopped before answering."""

    def __init__(self, sidecar: Endpoint, found: Any) -> None:
        self._sidecar = sidecar
        self.id = get(found, "id", str)
        self.contract = get(found, "contractId", str)
        self.analysis = get(found, "analysis", str)
        self.digest = get(found, "digest", str)
        self.parameters = get(found, "parameters", dict)
        self.asked_by = get(found, "by", str)
        self.time = get(found, "time", str)
        self.is_begun = get(found, "state", str) == "Begun"

    def __repr__(self) -> str:
        """Returns id, analysis and values."""
        return f"Question({self.id!r}, {self.analysis!r}, {self.parameters!r})"

    def begin(self) -> Analysis:
        """Charges the budgets and returns the analysis to run. Call this method before you read any rows.

        A question is charged only once and has only one answer, so a workload that was interrupted can safely call
        `begin` again and repeat the computation.
        """
        found = self._tell("begin", {})
        self.is_begun = True
        return replace(analysis_of(found), is_repeated=False)

    def answer(self, content: Any) -> None:
        """Submits the answer for review. The answer can be any JSON value of up to 512 KiB.

        Only the first answer is accepted. Any later answer that differs from it is refused with the code
        `QuestionAnswered`.
        """
        self._tell("answer", {"answer": content})

    def fail(self, why: str) -> None:
        """Reports that the question cannot be answered.

        If you have not called `begin`, the `why` argument must be an error code such as `DataMissing`. In that case, no
        budget is charged. The error code is visible to everyone. After you call `begin`, the `why` argument can be any
        message. The message is submitted as the answer `{"failure": why}`, which only the reviewers can distinguish
        from a successful answer.
        """
        if not self.is_begun:
            try:
                self._tell("fail", {"code": why})
                return
            except Refused as error:
                if error.code != ALREADY_BEGUN:
                    raise
                # The answer to `begin` was lost.
                self.is_begun = True
        self.answer({"failure": why})

    def _tell(self, what: str, body: dict[str, Any]) -> Any:
        # The service recognises each of these requests, so all can be repeated.
        return self._sidecar.ask("POST", path("questions", self.id, what), body).value


def questions(
    sidecar: Endpoint, wait: float | None, languages: Sequence[str] = (), interval: float | None = None
) -> Iterator[Question]:
    """Yields open questions as they come, until none has come for `wait` seconds."""
    inbox = Inbox(sidecar, wait, languages, interval)
    with Stop() as stop:
        while not stop.is_told:
            with stop.at_once():
                while (question := inbox.take()) is None:
                    if inbox.is_over():
                        return
                    time.sleep(inbox.pause())
            yield question
            inbox.postpone(question)


class Inbox:
    """The open questions of a clean room. One that was left without an answer comes again, each time later."""

    def __init__(
        self, sidecar: Endpoint, wait: float | None, languages: Sequence[str] = (), interval: float | None = None
    ) -> None:
        if isinstance(languages, str):
            raise TypeError(f"languages must be a list of names, such as [{languages!r}]")
        if interval is not None and not interval > 0:
            raise ValueError(f"the interval must be a positive number of seconds, not {interval!r}")
        self._interval = interval or POLL_INTERVAL
        self._sidecar = sidecar
        self._languages = list(languages)
        self._wait = wait
        self._since = time.monotonic()
        self._left: dict[str, Left] = {}
        self._obstacle: Unavailable | Refused | None = None

    def take(self) -> Question | None:
        """Asks once, and returns the earliest question that is due."""
        try:
            found = open_questions(self._sidecar, self._languages)
        except (Unavailable, Refused) as why:
            if not is_passing(why):
                raise
            if self._obstacle is None or self._obstacle.code != why.code:
                log.warning("waiting for questions: %s", why)
            self._obstacle = why
            return None
        self._obstacle = None
        # Those that are no longer open are forgotten.
        self._left = {question.id: self._left[question.id] for question in found if question.id in self._left}
        now = time.monotonic()
        return next((question for question in found if self._is_due(question, now)), None)

    def _is_due(self, question: Question, now: float) -> bool:
        left = self._left.get(question.id)
        return left is None or left.until <= now

    def is_over(self) -> bool:
        """Returns whether no question has come in time. Fails if that may have another reason."""
        if self._wait is None or time.monotonic() - self._since < self._wait:
            return False
        if self._obstacle is not None:
            raise self._obstacle
        return True

    def pause(self) -> float:
        """Returns the seconds until the next request."""
        if self._wait is None:
            return self._interval
        return min(max(self._since + self._wait - time.monotonic(), 0), self._interval)

    def postpone(self, question: Question) -> None:
        """Has a question wait that the program has had, if it is still open."""
        earlier = self._left.get(question.id)
        pause = FIRST_PAUSE if earlier is None else min(2 * earlier.pause, LONGEST_PAUSE)
        self._since = time.monotonic()
        self._left[question.id] = Left(pause, self._since + pause)


def open_questions(sidecar: Endpoint, languages: Sequence[str] = ()) -> list[Question]:
    """Returns the questions without an answer, the earliest first."""
    found = sidecar.ask("GET", path("questions", languages=",".join(languages) or None)).list("value")
    return sorted((Question(sidecar, one) for one in found), key=lambda question: question.time)


def is_passing(why: Unavailable | Refused) -> bool:
    """Returns whether questions may come later although they cannot be read now."""
    return isinstance(why, (Unavailable, ConsentMissing)) or why.code == PARTY_MISSING


@dataclass(frozen=True)
class Left:
    """The pause of a question that was left without an answer."""

    pause: float
    until: float


class StoppedError(BaseException):
    """Ends the wait for a question."""


class Stop:
    """The request to stop, SIGTERM, which ends the wait for a question at once, and a computation never.

    The program of a container needs this: the first process of one ignores the signal otherwise.
    """

    def __init__(self) -> None:
        self.is_told = False
        self._is_waiting = False

    def __enter__(self) -> Stop:
        """Listens, unless the program does so itself."""
        is_main = threading.current_thread() is threading.main_thread()
        if is_main and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
            signal.signal(signal.SIGTERM, self._tell)
        return self

    def _tell(self, *_: object) -> None:
        self.is_told = True
        # The second one ends the program.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if self._is_waiting:
            raise StoppedError

    @contextmanager
    def at_once(self) -> Iterator[None]:
        """Has the signal interrupt what is done here."""
        self._is_waiting = True
        try:
            yield
        finally:
            self._is_waiting = False

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        """Listens no more."""
        # Another thread may close the generator.
        with suppress(ValueError):
            if signal.getsignal(signal.SIGTERM) == self._tell:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
        return kind is StoppedError
