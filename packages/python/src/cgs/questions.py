"""Questions, which are requests to run an approved analysis, as seen by members and by the workload."""

from __future__ import annotations

import os
import signal
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from .budgets import Analysis, analysis_of
from .errors import SERVICE_CHANGES, ConsentMissing, Refused, Unavailable, is_outage
from .groups import GroupStatus, group_status_of
from .transport import Endpoint, get, path
from .waiting import WaitLog

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from types import TracebackType

POLL_INTERVAL = 2.0
FIRST_PAUSE = 10.0
LONGEST_PAUSE = 640.0
PARTY_MISSING = "PartyMissing"
ALREADY_BEGUN = "QuestionBegun"
CLAIMED = "QuestionClaimed"
GROUP_FORMING = "GroupForming"
SPARK_LANGUAGE = "job_3"
CLAIMED_PAUSE = 1.0
RENEWAL_TIMEOUT = 10.0


@dataclass(frozen=True)
class AskedQuestion:
    """A query as seen by a member.

    Its state is `Asked`, `Begun`, `Answered`, `Failed` or `Expired`. A job's run can also be `Cancelled`.
    """

    id: str
    """The query's ID, which is also the ID of the result that answers it."""
    contract: str
    state: str
    analysis: str
    """The ID of the analysis document."""
    parameters: dict[str, Any]
    digest: str
    """The SHA-256 digest of the analysis document at the time the query was submitted."""
    asked_by: str
    """The name of the member that submitted the query."""
    time: str
    begun: str | None = None
    """The time at which a clean room started on the query and charged the budgets."""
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


@dataclass(frozen=True)
class Lease:
    """One runner's exclusive right to execute a job's run. It lasts 90 seconds unless it is renewed."""

    attempt: int
    """The number of this claim. The service refuses requests for earlier attempts."""
    started: int
    """The number of earlier attempts that called `begin`."""


class Question:
    """A query as seen by the workload: an approved analysis and the parameter values that a party chose."""

    id: str
    """The query's ID, which is also the ID of the result that answers it."""
    contract: str
    analysis: str
    """The ID of the analysis document."""
    digest: str
    """The SHA-256 digest of the analysis document at the time the query was submitted."""
    parameters: dict[str, Any]
    asked_by: str
    """The ID of the member that submitted the query."""
    time: str
    is_begun: bool
    """Whether the budgets have been charged, either by this process or by another that stopped before answering."""
    forming: int | None
    """The attempt for which another runner is forming a group that this runner can `join`."""

    def __init__(self, sidecar: Endpoint, found: Any, runner: str | None = None) -> None:
        self._sidecar = sidecar
        self._runner = runner
        self._holder: dict[str, Any] = {}
        self._is_claimed_elsewhere = False
        self.id = get(found, "id", str)
        self.contract = get(found, "contractId", str)
        self.analysis = get(found, "analysis", str)
        self.digest = get(found, "digest", str)
        self.parameters = get(found, "parameters", dict)
        self.asked_by = get(found, "by", str)
        self.time = get(found, "time", str)
        self.is_begun = get(found, "state", str) == "Begun"
        self.forming = found.get("forming")

    def __repr__(self) -> str:
        """Returns id, analysis and values."""
        return f"Question({self.id!r}, {self.analysis!r}, {self.parameters!r})"

    def claim(self) -> Lease:
        """Reserves a job's run for the `runner` that was passed to `CleanRoom.questions`. A claim counts no run.

        Raises `Refused` with the code `QuestionClaimed` if another runner holds the run.
        """
        if self._runner is None:
            raise ValueError("to claim a query, pass `runner` to `CleanRoom.questions`")
        try:
            found = self._sidecar.ask("POST", path("questions", self.id, "claim"), {"runner": self._runner}).value
        except Refused as why:
            self._is_claimed_elsewhere = why.code == CLAIMED
            raise
        lease = Lease(get(found, "attempt", int), get(found, "started", int))
        self._holder = {"runner": self._runner, "attempt": lease.attempt}
        # Another runner may have started the run since it was listed.
        self.is_begun |= lease.started > 0
        return lease

    def renew(self) -> None:
        """Extends the lease, provided that all parties still consent. You can call this method from another thread.

        The request is sent once, and raises `Unavailable` after ten seconds at most. Stop the run if the call raises
        `ConsentMissing`, or `Refused` with a code such as `QuestionCancelled` or `LeaseLost`.
        """
        if not self._holder:
            raise ValueError("the query has no lease to renew. Call `claim` first")
        sidecar = self._sidecar.limited(RENEWAL_TIMEOUT).without_retries()
        sidecar.ask("POST", path("questions", self.id, "renew"), self._holder)

    def join(self, address: str, certificate: str) -> GroupStatus:
        """Takes a seat in the group for a Spark job's run: as its leader after `claim`, or else as a worker.

        Repeat the call to follow the group's progress, and to check that all parties still consent. It is sent once and
        fails like `renew`, or with the code `GroupForming`, `GroupFull` or `GroupMismatch`.
        """
        if not self._holder and self.forming is None:
            raise ValueError("no group is forming for the query. To lead one, call `claim` first")
        seat = {"runner": self._runner, "attempt": self.forming, "address": address, "certificate": certificate}
        sidecar = self._sidecar.limited(RENEWAL_TIMEOUT).without_retries()
        try:
            return group_status_of(sidecar.ask("POST", path("questions", self.id, "join"), seat | self._holder).value)
        except Refused as why:
            self._is_claimed_elsewhere = why.code == GROUP_FORMING
            raise

    def release(self, code: str | None = None) -> None:
        """Gives up the lease, if there is one, so that any runner can claim the run.

        `code`, such as `SpaceMissing`, tells the members why the run is blocked. It is public.
        """
        if self._holder:
            self._tell("release", {} if code is None else {"code": code})

    def begin(self) -> Analysis:
        """Charges the budgets and returns the analysis to run. Call this method before you read any rows.

        A query is charged only once and has only one answer, so a workload that was interrupted can safely call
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
        """Reports that the query cannot be answered.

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
        return self._sidecar.ask("POST", path("questions", self.id, what), {**body, **self._holder}).value


def questions(
    sidecar: Endpoint,
    wait: float | None,
    languages: Sequence[str] = (),
    interval: float | None = None,
    runner: str | None = None,
) -> Iterator[Question]:
    """Yields open questions as they come, until none has come for `wait` seconds."""
    inbox = Inbox(sidecar, wait, languages, interval, runner)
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
        self,
        sidecar: Endpoint,
        wait: float | None,
        languages: Sequence[str] = (),
        interval: float | None = None,
        runner: str | None = None,
    ) -> None:
        if isinstance(languages, str):
            raise TypeError(f"languages must be a list of names, such as [{languages!r}]")
        if interval is not None and not interval > 0:
            raise ValueError(f"the interval must be a positive number of seconds, not {interval!r}")
        self._interval = interval or POLL_INTERVAL
        self._sidecar = sidecar
        self._languages = list(languages)
        self._runner = runner
        self._wait = wait
        self._since = time.monotonic()
        self._left: dict[str, Left] = {}
        self._waiting = WaitLog("waiting for queries")

    def take(self) -> Question | None:
        """Asks once, and returns the earliest question that is due."""
        try:
            found = open_questions(self._sidecar, self._languages, self._runner)
        except (Unavailable, Refused) as why:
            if not is_passing(why):
                raise
            self._waiting.failed(why)
            return None
        self._waiting.succeeded()
        now = time.monotonic()
        # A run is unlisted while another runner holds it. Its pause must outlast that, or two runners that face the
        # same obstacle would take turns without pausing.
        listed = {question.id for question in found}
        # A Spark run is also unlisted while the group of any other run forms.
        hidden = LONGEST_PAUSE if SPARK_LANGUAGE in self._languages else 0.0
        self._left = {
            id: left for id, left in self._left.items() if id in listed or now < left.until + max(left.pause, hidden)
        }
        # The members of an incomplete group are idle, so filling it comes first.
        due = (question for question in found if self._is_due(question, now))
        return min(due, key=lambda question: question.forming is None, default=None)

    def _is_due(self, question: Question, now: float) -> bool:
        left = self._left.get(question.id)
        return left is None or left.until <= now or question.forming not in (None, left.forming)

    def is_over(self) -> bool:
        """Returns whether no question has come in time. Fails if that may have another reason."""
        if self._wait is None or time.monotonic() - self._since < self._wait:
            return False
        if self._waiting.reason is not None:
            raise self._waiting.reason
        return True

    def pause(self) -> float:
        """Returns the seconds until the next request."""
        interval, reason = self._interval, self._waiting.reason
        if reason is not None and reason.code in SERVICE_CHANGES:
            # Each request can make the sidecar verify the service again.
            interval = max(interval, POLL_INTERVAL)
        if self._wait is None:
            return interval
        return min(max(self._since + self._wait - time.monotonic(), 0), interval)

    def postpone(self, question: Question) -> None:
        """Has a question wait that the program has had, if it is still open."""
        earlier = self._left.get(question.id)
        previous = earlier.pause if earlier else 0.0
        self._since = time.monotonic()
        if question._is_claimed_elsewhere:
            self._left[question.id] = Left(previous, self._since + CLAIMED_PAUSE)
            return
        pause = min(2 * previous or FIRST_PAUSE, LONGEST_PAUSE)
        self._left[question.id] = Left(pause, self._since + pause, question.forming)


def open_questions(sidecar: Endpoint, languages: Sequence[str] = (), runner: str | None = None) -> list[Question]:
    """Returns the questions without an answer, in the order in which to take them."""
    found = sidecar.ask("GET", path("questions", languages=",".join(languages) or None, runner=runner)).list("value")
    listed = [Question(sidecar, one, runner) for one in found]
    # The service lets Spark runs take turns. Otherwise an early run that needs too many runners would block later ones.
    return listed if SPARK_LANGUAGE in languages else sorted(listed, key=lambda question: question.time)


def is_passing(why: Unavailable | Refused) -> bool:
    """Returns whether questions may come later although they cannot be read now."""
    return is_outage(why) or isinstance(why, ConsentMissing) or why.code == PARTY_MISSING


@dataclass(frozen=True)
class Left:
    """The pause of a question that was left without an answer."""

    pause: float
    until: float
    forming: int | None = None
    """The attempt whose group the runner has considered. The pause does not apply to joining a later one."""


class StoppedError(BaseException):
    """Ends the wait for a question."""


def exit_on_sigterm() -> None:
    """Lets SIGTERM end a container's first process, for which the kernel discards signals that have no handler.

    While `questions()` is running, the first signal still waits for the current question.
    """
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, _exit)


def _exit(number: int, _frame: object) -> None:
    os._exit(128 + number)


class Stop:
    """The request to stop, SIGTERM, which ends the wait for a question at once, and a computation never.

    The program of a container needs this: the first process of one ignores the signal otherwise.
    """

    def __init__(self) -> None:
        self.is_told = False
        self._is_waiting = False
        self._previous = signal.getsignal(signal.SIGTERM)

    def __enter__(self) -> Stop:
        """Listens, unless the program does so itself."""
        is_main = threading.current_thread() is threading.main_thread()
        if is_main and self._previous in (signal.SIG_DFL, _exit):
            signal.signal(signal.SIGTERM, self._tell)
        return self

    def _tell(self, *_: object) -> None:
        self.is_told = True
        # The second one ends the program.
        signal.signal(signal.SIGTERM, self._previous)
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
                signal.signal(signal.SIGTERM, self._previous)
        return kind is StoppedError
