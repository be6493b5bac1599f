"""Versions of `CleanRoom` and `Member` for use with `asyncio`."""

from __future__ import annotations

import asyncio
import copy
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING, Any, BinaryIO, Callable, TypeVar

from .clean_room import WAIT, CleanRoom, Consent, FilePath, Result, Secret
from .data import Data
from .job_runs import RunWatch
from .member import POLL_INTERVAL, Contract, Document, Event, Member, Proposal
from .member import WAIT as MEMBER_WAIT
from .member_results import CleanRoomResult
from .questions import AskedQuestion, Inbox, Lease, Question
from .results import Content
from .transport import PIECE, cancelled

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence
    from types import TracebackType

    from pandas import DataFrame  # type: ignore[import, unused-ignore]

    from .amounts import Amount
    from .budgets import Analysis, Budget, Charge, Parameter, Spending
    from .job_runs import JobOutput, JobRun, JobStatement, Milestone, ScriptOutput
    from .jobs import Job, JobLimits, JobSummary, ParameterRange

T = TypeVar("T")
Self = TypeVar("Self", bound="AsyncCleanRoom")
SelfMember = TypeVar("SelfMember", bound="AsyncMember")

THREADS = 16


class Threads:
    """Threads for requests. Each process starts its own with the first one."""

    def __init__(self) -> None:
        self._started: tuple[int, ThreadPoolExecutor] | None = None

    def __reduce__(self) -> tuple[type[Threads], tuple[()]]:
        """Lets other processes have threads of their own."""
        return Threads, ()

    def _pool(self) -> ThreadPoolExecutor:
        if self._started is None or self._started[0] != os.getpid():
            self._started = os.getpid(), ThreadPoolExecutor(THREADS, "cgs")
        return self._started[1]

    async def run(self, call: Callable[..., T], *values: Any, **options: Any) -> T:
        """Returns the result of a call. One that nobody waits for any more is not repeated."""
        stop = threading.Event()
        context = copy_context()
        context.run(cancelled.set, stop)
        work = partial(context.run, partial(call, *values, **options))
        try:
            return await asyncio.get_running_loop().run_in_executor(self._pool(), work)
        except asyncio.CancelledError:
            stop.set()
            raise


class AsyncCleanRoom:
    """An asynchronous version of `CleanRoom`.

    Requests run in a pool of up to 16 threads and are queued when all threads are busy. Cancelling a task stops its
    request from being retried, but a request that has already been sent may still take effect.
    """

    def __init__(self, url: str | None = None, *, contract: str | None = None, wait: float = WAIT) -> None:
        self._room = CleanRoom(url, contract=contract, wait=wait)
        self._threads = Threads()

    def with_timeout(self: Self, seconds: float) -> Self:
        """See `CleanRoom.with_timeout`. Example: `await room.with_timeout(5).secret("ada/password")`."""
        other = copy.copy(self)
        other._room = self._room.with_timeout(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"Async{self._room!r}"

    async def secret(self, name: str) -> Secret:
        """See `CleanRoom.secret`."""
        return await self._threads.run(self._room.secret, name)

    async def store_secret(self, name: str, value: str) -> str:
        """See `CleanRoom.store_secret`."""
        return await self._threads.run(self._room.store_secret, name, value)

    async def open(self, name: str, *, file: str | None = None, version: str | None = None) -> AsyncData:
        """See `CleanRoom.open`. Example: `async with await room.open("ada/patients") as data: ...`."""
        return AsyncData(await self._threads.run(self._room.open, name, file=file, version=version), self._threads)

    async def store_output(self, data: str, location: str, file: FilePath, *, name: str) -> str:
        """See `CleanRoom.store_output`."""
        return await self._threads.run(self._room.store_output, data, location, file, name=name)

    async def encrypt(self, source: FilePath, destination: FilePath, *, recipient: str) -> None:
        """See `CleanRoom.encrypt`."""
        await self._threads.run(self._room.encrypt, source, destination, recipient=recipient)

    async def read(self, name: str, *, file: str | None = None) -> bytes:
        """See `CleanRoom.read`."""
        return await self._threads.run(self._room.read, name, file=file)

    async def files(self, name: str, *, file: str | None = None) -> AsyncIterator[tuple[str, AsyncData]]:
        """See `CleanRoom.files`. Example: `async for path, content in room.files("ada/patients"): ...`."""
        files = self._room.files(name, file=file)
        try:
            while (found := await self._threads.run(next, files, None)) is not None:
                yield found[0], AsyncData(found[1], self._threads)
        finally:
            # A thread may still read, if the task was cancelled.
            with suppress(ValueError):
                files.close()

    async def document(self, name: str) -> Any:
        """See `CleanRoom.document`."""
        return await self._threads.run(self._room.document, name)

    async def user_document(self, name: str) -> Any:
        """See `CleanRoom.user_document`."""
        return await self._threads.run(self._room.user_document, name)

    async def contract_text(self) -> Any:
        """See `CleanRoom.contract_text`."""
        return await self._threads.run(self._room.contract_text)

    async def members(self) -> list[dict[str, Any]]:
        """See `CleanRoom.members`."""
        return await self._threads.run(self._room.members)

    async def consent(self, to: str = "execution", *, document: str | None = None) -> Consent:
        """See `CleanRoom.consent`."""
        return await self._threads.run(self._room.consent, to, document=document)

    async def event(self, data: Any, *, id: str | None = None, scope: str | None = None) -> str | None:
        """See `CleanRoom.event`."""
        return await self._threads.run(self._room.event, data, id=id, scope=scope)

    async def budgets(self) -> list[Budget]:
        """See `CleanRoom.budgets`."""
        return await self._threads.run(self._room.budgets)

    async def charge(
        self, amounts: Mapping[str, Amount], *, purpose: str | None = None, request: str | None = None
    ) -> Charge:
        """See `CleanRoom.charge`."""
        return await self._threads.run(self._room.charge, amounts, purpose=purpose, request=request)

    async def run_analysis(
        self, id: str, parameters: Mapping[str, Parameter] | None = None, *, request: str | None = None
    ) -> Analysis:
        """See `CleanRoom.run_analysis`."""
        return await self._threads.run(self._room.run_analysis, id, parameters, request=request)

    async def questions(
        self,
        *,
        wait: float | None = None,
        languages: Sequence[str] = (),
        interval: float | None = None,
        runner: str | None = None,
    ) -> AsyncIterator[AsyncQuestion]:
        """See `CleanRoom.questions`. Iterate with `async for`, and cancel the task to stop."""
        inbox = Inbox(self._room._sidecar, wait, languages, interval, runner)
        while True:
            question = await self._threads.run(inbox.take)
            if question is not None:
                yield AsyncQuestion(question, self._threads)
                inbox.postpone(question)
            elif inbox.is_over():
                return
            else:
                await asyncio.sleep(inbox.pause())

    async def token(
        self,
        audience: str,
        *,
        subject: str | None = None,
        tenant: str | None = None,
        issuer: str | None = None,
        algorithm: str | None = None,
    ) -> Secret:
        """See `CleanRoom.token`."""
        named = {"subject": subject, "tenant": tenant, "issuer": issuer, "algorithm": algorithm}
        return await self._threads.run(self._room.token, audience, **named)

    async def certificate(
        self, public_key: str, *, subject: str, names: Sequence[str] = (), days: int | None = None
    ) -> str:
        """See `CleanRoom.certificate`."""
        return await self._threads.run(self._room.certificate, public_key, subject=subject, names=names, days=days)

    async def sign(self, payload: bytes) -> bytes:
        """See `CleanRoom.sign`."""
        return await self._threads.run(self._room.sign, payload)

    async def submit(
        self,
        result: Content | FilePath,
        *,
        to: FilePath,
        summary: str,
        name: str | None = None,
        location: str | None = None,
    ) -> Result:
        """See `CleanRoom.submit`."""
        about = {"to": to, "summary": summary, "name": name, "location": location}
        return await self._threads.run(self._room.submit, result, **about)

    async def result(self, id: str) -> Result:
        """See `CleanRoom.result`."""
        return await self._threads.run(self._room.result, id)


class AsyncQuestion:
    """An asynchronous version of `Question`, with the same attributes."""

    def __init__(self, question: Question, threads: Threads) -> None:
        self._question = question
        self._threads = threads
        self.id = question.id
        self.contract = question.contract
        self.analysis = question.analysis
        self.digest = question.digest
        self.parameters = question.parameters
        self.asked_by = question.asked_by
        self.time = question.time

    def __repr__(self) -> str:
        """Returns id, analysis and values."""
        return f"Async{self._question!r}"

    @property
    def is_begun(self) -> bool:
        """See `Question.is_begun`."""
        return self._question.is_begun

    async def claim(self) -> Lease:
        """See `Question.claim`."""
        return await self._threads.run(self._question.claim)

    async def renew(self) -> None:
        """See `Question.renew`."""
        await self._threads.run(self._question.renew)

    async def release(self, code: str | None = None) -> None:
        """See `Question.release`."""
        await self._threads.run(self._question.release, code)

    async def begin(self) -> Analysis:
        """See `Question.begin`."""
        return await self._threads.run(self._question.begin)

    async def answer(self, content: Any) -> None:
        """See `Question.answer`."""
        await self._threads.run(self._question.answer, content)

    async def fail(self, why: str) -> None:
        """See `Question.fail`."""
        await self._threads.run(self._question.fail, why)


class AsyncData:
    """A dataset that is decrypted as it is read. Iterating over it yields chunks of up to 256 KiB."""

    def __init__(self, data: BinaryIO, threads: Threads) -> None:
        self._data = data
        self._threads = threads

    @property
    def granted_version(self) -> str | None:
        """See `Data.granted_version`."""
        return self._data.granted_version if isinstance(self._data, Data) else None

    async def read(self, size: int = -1) -> bytes:
        """Reads up to `size` bytes, or all remaining bytes by default. Returns `b""` at the end of the data."""
        return await self._threads.run(self._data.read, size)

    async def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Moves the read position and returns the new position."""
        return await self._threads.run(self._data.seek, offset, whence)

    async def close(self) -> None:
        """Closes the connection and tells the sidecar to discard the key."""
        await self._threads.run(self._data.close)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yields the data in pieces."""
        while piece := await self.read(PIECE):
            yield piece

    async def __aenter__(self) -> AsyncData:
        """Returns the data."""
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Closes the connection."""
        await self.close()


class AsyncMember:
    """An asynchronous version of `Member`. Requests run in the same way as for `AsyncCleanRoom`."""

    def __init__(self, url: str | None = None, *, token: str | None = None, wait: float = MEMBER_WAIT) -> None:
        self._member = Member(url, token=token, wait=wait)
        self._threads = Threads()

    def with_timeout(self: SelfMember, seconds: float) -> SelfMember:
        """See `Member.with_timeout`. Example: `await ada.with_timeout(5).contract("trial")`."""
        other = copy.copy(self)
        other._member = self._member.with_timeout(seconds)
        return other

    def __repr__(self) -> str:
        """Returns the address."""
        return f"Async{self._member!r}"

    async def name(self) -> str:
        """See `Member.name`."""
        return await self._threads.run(lambda: self._member.name)

    async def contracts(self) -> list[str]:
        """See `Member.contracts`."""
        return await self._threads.run(self._member.contracts)

    async def contract(self, id: str) -> Contract:
        """See `Member.contract`."""
        return await self._threads.run(self._member.contract, id)

    async def draft(self, id: str, data: Any, *, terms: dict[str, Any] | None = None) -> Contract:
        """See `Member.draft`."""
        return await self._threads.run(self._member.draft, id, data, terms=terms)

    async def change(self, draft: Contract, data: Any) -> Contract:
        """See `Member.change`."""
        return await self._threads.run(self._member.change, draft, data)

    async def propose(self, draft: Contract) -> Proposal:
        """See `Member.propose`."""
        return await self._threads.run(self._member.propose, draft)

    async def propose_actions(self, *actions: dict[str, Any]) -> Proposal:
        """See `Member.propose_actions`."""
        return await self._threads.run(self._member.propose_actions, *actions)

    async def proposals(self) -> list[Proposal]:
        """See `Member.proposals`."""
        return await self._threads.run(self._member.proposals)

    async def proposal(self, id: str) -> Proposal:
        """See `Member.proposal`."""
        return await self._threads.run(self._member.proposal, id)

    async def propose_analysis(
        self, contract: str, id: str, analysis: Mapping[str, Any], *, approvers: Sequence[str] = ()
    ) -> Document:
        """See `Member.propose_analysis`."""
        return await self._threads.run(self._member.propose_analysis, contract, id, analysis, approvers=approvers)

    async def document(self, id: str) -> Document:
        """See `Member.document`."""
        return await self._threads.run(self._member.document, id)

    async def decide(self, document: Document, *, accept: bool) -> Document:
        """See `Member.decide`."""
        return await self._threads.run(self._member.decide, document, accept=accept)

    async def vote(self, on: Contract | Proposal, *, accept: bool, file: bytes | None = None) -> Proposal:
        """See `Member.vote`."""
        return await self._threads.run(self._member.vote, on, accept=accept, file=file)

    async def withdraw(self, proposal: Proposal) -> Proposal:
        """See `Member.withdraw`."""
        return await self._threads.run(self._member.withdraw, proposal)

    async def set_consent(self, contract: str, *, given: bool) -> None:
        """See `Member.set_consent`."""
        await self._threads.run(self._member.set_consent, contract, given=given)

    async def store_secret(self, contract: str, name: str, value: str) -> str:
        """See `Member.store_secret`."""
        return await self._threads.run(self._member.store_secret, contract, name, value)

    async def events(
        self, contract: str, *, id: str | None = None, scope: str | None = None, since: int = 1
    ) -> list[Event]:
        """See `Member.events`."""
        return await self._threads.run(self._member.events, contract, id=id, scope=scope, since=since)

    async def follow(
        self,
        contract: str,
        *,
        id: str | None = None,
        scope: str | None = None,
        since: int = 1,
        every: float = POLL_INTERVAL,
    ) -> AsyncIterator[Event]:
        """See `Member.follow`. Example: `async for event in member.follow("trial"): ...`."""
        while True:
            for event in await self.events(contract, id=id, scope=scope, since=since):
                since = event.seqno + 1
                yield event
            await asyncio.sleep(every)

    async def budgets(self, contract: str) -> list[Budget]:
        """See `Member.budgets`."""
        return await self._threads.run(self._member.budgets, contract)

    async def spending(self, contract: str) -> list[Spending]:
        """See `Member.spending`."""
        return await self._threads.run(self._member.spending, contract)

    async def results(self, contract: str) -> list[CleanRoomResult]:
        """See `Member.results`."""
        return await self._threads.run(self._member.results, contract)

    async def result(self, contract: str, id: str) -> CleanRoomResult:
        """See `Member.result`."""
        return await self._threads.run(self._member.result, contract, id)

    async def ask(
        self,
        contract: str,
        analysis: str,
        parameters: Mapping[str, Parameter] | None = None,
        *,
        id: str | None = None,
    ) -> AskedQuestion:
        """See `Member.ask`."""
        return await self._threads.run(self._member.ask, contract, analysis, parameters, id=id)

    async def questions(self, contract: str) -> list[AskedQuestion]:
        """See `Member.questions`."""
        return await self._threads.run(self._member.questions, contract)

    async def read_answer(self, result: CleanRoomResult) -> Any:
        """See `Member.read_answer`."""
        return await self._threads.run(self._member.read_answer, result)

    async def read_frame(self, result: CleanRoomResult) -> DataFrame:
        """See `Member.read_frame`."""
        return await self._threads.run(self._member.read_frame, result)

    async def open_result(self, result: CleanRoomResult, file: Content | FilePath | None = None) -> BinaryIO:
        """See `Member.open_result`. The returned file is in memory, so you can read it without `await`."""
        return await self._threads.run(self._member.open_result, result, file)

    async def save_result(
        self, result: CleanRoomResult, file: Content | FilePath | None = None, *, to: FilePath
    ) -> None:
        """See `Member.save_result`."""
        await self._threads.run(self._member.save_result, result, file, to=to)

    async def approve(
        self, result: CleanRoomResult, reason: str | None = None, *, unread: bool = False
    ) -> CleanRoomResult:
        """See `Member.approve`."""
        return await self._threads.run(self._member.approve, result, reason, unread=unread)

    async def reject(self, result: CleanRoomResult, reason: str) -> CleanRoomResult:
        """See `Member.reject`."""
        return await self._threads.run(self._member.reject, result, reason)

    async def try_job(
        self,
        script: FilePath,
        inputs: Mapping[str, FilePath],
        parameters: Mapping[str, Parameter] | None = None,
        *,
        limits: JobLimits | None = None,
        main: str | None = None,
        include: Sequence[str] = (),
        environment: FilePath | None = None,
        private_outputs: Sequence[str] = (),
        engine: str | None = None,
        workers: int | None = None,
        raw: bool = False,
        sandbox: bool = True,
    ) -> ScriptOutput:
        """See `Member.try_job`. Cancelling the task does not stop the script."""
        project = {"main": main, "include": include, "environment": environment, "private_outputs": private_outputs}
        options = {"limits": limits, "engine": engine, "workers": workers, "raw": raw, "sandbox": sandbox}
        return await self._threads.run(self._member.try_job, script, inputs, parameters, **options, **project)

    async def propose_job(
        self,
        contract: str,
        script: FilePath,
        inputs: Sequence[str] = (),
        *,
        code_inputs: Sequence[str] = (),
        later_versions: Sequence[str] = (),
        parameters: Mapping[str, ParameterRange] | None = None,
        runs: int | None = None,
        name: str | None = None,
        title: str | None = None,
        limits: JobLimits | None = None,
        store: str | None = None,
        main: str | None = None,
        include: Sequence[str] = (),
        environment: FilePath | None = None,
        private_outputs: Sequence[str] = (),
        engine: str | None = None,
        workers: int | None = None,
        error_details: bool = False,
        askers: Sequence[str] = (),
    ) -> Job:
        """See `Member.propose_job`."""
        reads = {"code_inputs": code_inputs, "later_versions": later_versions, "parameters": parameters}
        options = {"runs": runs, "name": name, "title": title, "limits": limits, "store": store, "askers": askers}
        options["error_details"] = error_details
        project = {"main": main, "include": include, "environment": environment, "private_outputs": private_outputs}
        spark = {"engine": engine, "workers": workers}
        return await self._threads.run(
            self._member.propose_job, contract, script, inputs, **reads, **options, **project, **spark
        )

    async def job_key(self, contract: str) -> str:
        """See `Member.job_key`."""
        return await self._threads.run(self._member.job_key, contract)

    async def jobs(self, contract: str) -> list[JobSummary]:
        """See `Member.jobs`."""
        return await self._threads.run(self._member.jobs, contract)

    async def job(self, contract: str, name: str, *, version: int | None = None) -> Job:
        """See `Member.job`."""
        return await self._threads.run(self._member.job, contract, name, version=version)

    async def approve_job(self, job: Job) -> Job:
        """See `Member.approve_job`."""
        return await self._threads.run(self._member.approve_job, job)

    async def reject_job(self, job: Job, reason: str | None = None) -> Job:
        """See `Member.reject_job`."""
        return await self._threads.run(self._member.reject_job, job, reason)

    async def run_job(
        self,
        contract: str,
        name: str,
        parameters: Mapping[str, Parameter] | None = None,
        *,
        version: int | None = None,
        id: str | None = None,
    ) -> JobRun:
        """See `Member.run_job`."""
        return await self._threads.run(self._member.run_job, contract, name, parameters, version=version, id=id)

    async def job_runs(self, contract: str, name: str | None = None) -> list[JobRun]:
        """See `Member.job_runs`."""
        return await self._threads.run(self._member.job_runs, contract, name)

    async def job_run(self, contract: str, id: str) -> JobRun:
        """See `Member.job_run`."""
        return await self._threads.run(self._member.job_run, contract, id)

    async def cancel_run(self, run: JobRun) -> JobRun:
        """See `Member.cancel_run`."""
        return await self._threads.run(self._member.cancel_run, run)

    async def wait_for_run(
        self,
        run: JobRun,
        *,
        until: Milestone = "review",
        timeout: float | None = None,
        progress: Callable[[JobRun], object] | None = None,
    ) -> JobRun:
        """See `Member.wait_for_run`. `progress` is an ordinary function, which is called in the event loop."""
        watch = RunWatch(until, timeout, progress)
        while (pause := watch.next_pause(run := await self.job_run(run.contract, run.id))) is not None:
            await asyncio.sleep(pause)
        return run

    async def job_output(self, run: JobRun, archive: Content | FilePath | None = None) -> JobOutput:
        """See `Member.job_output`."""
        return await self._threads.run(self._member.job_output, run, archive)

    async def job_statement(self, run: JobRun, output: str, archive: Content | FilePath | None = None) -> JobStatement:
        """See `Member.job_statement`."""
        return await self._threads.run(self._member.job_statement, run, output, archive)
