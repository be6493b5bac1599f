"""The runner's loop: claims the waiting runs in turn, and answers each once.

The host reads the log and sees the requests. Nothing here may therefore log, or choose a request, according to a
script's outcome or output.
"""

from __future__ import annotations

import errno
import logging
import math
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar

from cgs import CgsError, CleanRoom, Question, Refused
from cgs.errors import is_outage
from cgs.questions import GROUP_FORMING
from cgs.waiting import WaitLog, announce

from . import __version__
from .answer import build_answer
from .approval import CONSENT_MISSING, NOT_UNDERSTOOD, RefusalError, approved_job
from .archive import write_failure
from .capacity import InputSize, file_bytes, memory_bytes
from .execution import execute
from .job import LANGUAGE, PROJECT_LANGUAGE, SPARK_LANGUAGE, Job, JobInput, OwnerStore
from .lease import MAX_OUTAGE_SECONDS, Lease, once_countersigned
from .libraries import LockError
from .model import MIB, ObstacleError, RunRecord, RunStoppedError
from .other_environments import OtherEnvironments, Runtime
from .private_outputs import PrivateOutput
from .refusals import AttemptLimitError, FileNotReadyError, failure_code, opening, starting
from .source_check import misleading_files
from .staging import InvalidArchiveError, stage_directory, stage_file
from .stores import store_in_answer, store_on_host, store_with_owner
from .workspace import Workspace, has_space

if TYPE_CHECKING:
    from cgs.data import Data

    from .group.members import Leader
    from .group.pool import Pool
    from .libraries import Libraries
    from .sandbox import Sandbox

log = logging.getLogger("cgs_jobs")

T = TypeVar("T")

POLL_SECONDS = 0.25
FIRST_PAUSE = 5
"""Seconds until a failed delivery is repeated."""
MAX_ATTEMPTS = 5
"""How often a started run is attempted before its result is a runner error."""
FILE_WAIT_SECONDS = 300
"""How long a run waits for a refreshed file. Each attempt needs the key, whose release counts once in ten minutes."""
REMEMBERED_INPUTS = 2000
REMEMBERED_REPORTS = 100
ABANDONED = (
    f"The run was abandoned after {MAX_ATTEMPTS} attempts. The runner stopped, could not read the approved inputs or "
    "could not deliver the output. The clean room's log has the details."
)
TAKEN = ("QuestionClaimed", "QuestionCancelled", "QuestionAnswered")
"""The codes with which a claim is refused if the run was taken or ended after it had been listed."""
STARTING = "RunnersStarting"
"""The code of a report that the parties are shown as progress, and not as an obstacle."""
SPACE_MISSING = "SpaceMissing"
TOO_SMALL = "The inputs and the output do not fit into the runner's directory. The operator must enlarge it."
TOO_LITTLE_MEMORY = (
    "The inputs and the job's limits do not fit into the runner's memory. The operator must add memory, or the job "
    "needs lower limits for memory and scratch space."
)


class JobRoom:
    """Runs the jobs of one contract."""

    def __init__(
        self,
        room: CleanRoom,
        sandbox: Sandbox,
        workspace: Workspace,
        output_dir: Path | None = None,
        libraries: Libraries | None = None,
        *,
        pool: Pool | None = None,
        others: OtherEnvironments | None = None,
    ) -> None:
        self._room = room
        self._sandbox = sandbox
        self._workspace = workspace
        self._output_dir = output_dir
        self._libraries = libraries
        self._others = others
        self._languages = [LANGUAGE, PROJECT_LANGUAGE] if libraries else [LANGUAGE]
        self._pool = pool
        if pool:
            self._languages = [SPARK_LANGUAGE] if pool.is_exclusive else [*self._languages, SPARK_LANGUAGE]
        self._input_sizes: dict[JobInput, InputSize] = {}
        self._reported: deque[tuple[str, str]] = deque(maxlen=REMEMBERED_REPORTS)
        self._file_deadlines: dict[str, float] = {}

    def serve(self, *, wait: float | None = None, on_ready: Callable[[], None] | None = None) -> None:
        """Runs jobs until the process is told to stop, or until no run has arrived for `wait` seconds."""
        self._announce()
        if on_ready:
            on_ready()
        runner = self._workspace.runner_id
        for question in self._room.questions(
            wait=wait, languages=self._languages, interval=POLL_SECONDS, runner=runner
        ):
            if not self._workspace.private.is_dir():
                raise SystemExit(f"{self._workspace.private} was deleted. Start the job runner again")
            if self._pool and question.forming is not None:
                self._assist(question, self._pool)
                continue
            # A run that remains open is delivered again, after the other runs.
            lease = None
            try:
                if lease := self._claim(question):
                    with lease:
                        self._settle(question, lease)
            except Exception as why:
                code = self._explain(question, why)
                if lease:
                    lease.release(code)

    def _assist(self, question: Question, pool: Pool) -> None:
        """Works in another runner's group, after the same checks as for a run of its own. Only the leader reports."""
        try:
            job = approved_job(self._room, question)
            sandbox = self._sandbox_for(question, job)
            self._require_space(job, [])
            pool.assist(self._room, question, job, sandbox)
        except (CgsError, RefusalError, RunStoppedError) as why:
            log.warning("not working on run %s: %s", question.id, why)
        except Exception as why:
            log.error("not working on run %s. %s", question.id, describe_fault(why))

    def _explain(self, question: Question, why: Exception) -> str | None:
        """Logs why a run remains open. If the parties must be told, reports it and returns the code."""
        if isinstance(why, CgsError) and why.step:
            # The error's message can contain the addresses of private services, so the parties do not get it.
            problem = f"The run is waiting, because {why.step} failed. The data's owner must check its service."
            why = ObstacleError(why.code, problem, str(why))
        elif isinstance(why, OSError) and why.errno == errno.ENOSPC:
            why = ObstacleError(SPACE_MISSING, TOO_SMALL)
        if isinstance(why, ObstacleError):
            log.warning("run %s is waiting: %s", question.id, why)
            self._report(question, why.code, why.problem)
            return why.code
        if isinstance(why, RunStoppedError):
            log.warning("run %s was stopped, and its files were deleted: %s", question.id, why)
        elif isinstance(why, Refused) and why.code == GROUP_FORMING:
            log.info("run %s gives way to another run, whose group is forming", question.id)
        elif isinstance(why, (CgsError, RefusalError)):
            log.warning("run %s has no result yet: %s", question.id, why)
        elif isinstance(why, OSError):
            # The whole message can include the name of a file inside an input.
            log.warning("run %s has no result yet: %s", question.id, why.strerror or type(why).__name__)
        else:
            log.error("run %s has no result yet. %s", question.id, describe_fault(why))
        return why.code if isinstance(why, RefusalError) and why.code != CONSENT_MISSING else None

    def _announce(self) -> None:
        about: dict[str, Any] = {"ready": "jobs", "version": __version__, "languages": self._languages, "unpacks": True}
        if self._libraries:
            about |= {"environment": self._libraries.to_json(), "modules": sorted(self._libraries.modules)}
        if self._libraries and self._others:
            default = self._others.default
            if default.digest != self._libraries.digest:
                about["environment"] = default.to_json()
                del about["modules"]
            digests = {self._libraries.digest, *(lock.digest for lock in self._others.locks)}
            about["otherEnvironments"] = sorted(digests - {default.digest})
        announce(self._room, about, "jobs")
        log.info("ready for jobs")

    def _claim(self, question: Question) -> Lease | None:
        """Returns the lease of a run, unless the run is taken or cannot start."""
        try:
            return Lease(question)
        except Refused as why:
            if code := failure_code(why):
                self._refuse(question, RefusalError(code, str(why)))
            elif why.code not in TAKEN:
                raise
            return None

    def _settle(self, question: Question, lease: Lease) -> None:
        """Answers a run, or reports why it cannot start."""
        try:
            job = approved_job(self._room, question)
            self._run(question, job, lease, self._sandbox_for(question, job))
        except RefusalError as why:
            # The service counts a key release for every attempt at a Spark run.
            if isinstance(why, FileNotReadyError) and not job.workers and self._can_wait_for_file(question):
                raise ObstacleError("DataMissing", why.problem, why.details) from None
            self._refuse(question, why)

    def _can_wait_for_file(self, question: Question) -> bool:
        deadlines, now = self._file_deadlines, time.monotonic()
        if len(deadlines) > REMEMBERED_INPUTS:
            del deadlines[next(iter(deadlines))]
        return now < deadlines.setdefault(question.id, now + FILE_WAIT_SECONDS)

    def _refuse(self, question: Question, why: RefusalError) -> None:
        if question.is_begun:
            # The run has been counted, and can still get its output if the consent or the data return.
            if why.code != CONSENT_MISSING:
                self._workspace.count_attempt(question.id)
            raise why
        log.warning("run %s cannot start: %s", question.id, why)
        question.fail(why.code)

    def _sandbox_for(self, question: Question, job: Job) -> Sandbox:
        """Returns a sandbox that contains the job's libraries and no others."""
        # Spark runs from the runner's own packages.
        if self._others and not job.workers and (lock := self._others.find(job.environment)):
            if self._others.must_install(lock):
                self._report(question, STARTING, "The runner is installing the job's libraries, which it does once.")
            try:
                runtime = self._others.open(lock, self._sandbox)
            except LockError as why:
                problem = "The runner could not install the job's libraries. The operator must check its log."
                raise ObstacleError("LibrariesMissing", problem, f"The job's libraries are missing: {why}.") from None
        elif job.environment is None:
            return self._sandbox
        elif self._libraries and self._libraries.to_json() == job.environment:
            runtime = Runtime(self._sandbox, self._libraries.modules)
        else:
            problem = "The job needs other libraries than this runner has, and waits for a runner that has them."
            raise ObstacleError("EnvironmentMismatch", problem)
        if job.environment and (misleading := next(misleading_files(job.script, runtime.modules), None)):
            raise RefusalError(NOT_UNDERSTOOD, str(misleading))
        return runtime.sandbox

    def _run(self, question: Question, job: Job, lease: Lease, sandbox: Sandbox) -> None:
        with self._workspace.run_directory() as directory:
            archive = directory / "archive.tar"
            store = self._store(question, job, lease, archive)
            with archive.open("xb") as file:
                try:
                    versions, record = self._attempt(question, job, lease, file, sandbox)
                except AttemptLimitError:
                    log.warning("run %s is abandoned after %d attempts", question.id, MAX_ATTEMPTS)
                    versions = {one.identifier: one.version for one in job.inputs}
                    record = write_failure(file, job.limits, ABANDONED)
            stored = despite_outage(lambda: once_countersigned(lease.checkpoint, store))
            answer = build_answer(question.digest, versions, record, stored, len(job.private_outputs))
        despite_outage(lambda: question.answer(answer))
        self._workspace.forget_attempts(question.id)
        log.info("answered run %s", question.id)

    def _store(self, question: Question, job: Job, lease: Lease, archive: Path) -> Callable[[], dict[str, Any]]:
        """Returns the function that stores the archive once it is complete."""
        store = job.store
        directory = self._output_dir
        if store == "service":
            return lambda: store_in_answer(archive)
        if isinstance(store, OwnerStore):
            return with_consent(lease, lambda: store_with_owner(archive, question.id, store, self._room))
        if directory is None:
            problem = "The job stores its output on the host. The operator must restart the runner with --output-dir."
            raise ObstacleError("OutputDirMissing", problem)
        if not has_space(directory, job.limits.archive_bytes):
            raise ObstacleError(SPACE_MISSING, "The runner's output directory is full. The operator must free space.")
        return with_consent(lease, lambda: store_on_host(archive, question.id, directory))

    def _attempt(
        self, question: Question, job: Job, lease: Lease, archive: BinaryIO, sandbox: Sandbox
    ) -> tuple[dict[str, str], RunRecord]:
        """Starts the run and executes the script. Returns the versions of the inputs, and what became of the script."""
        if question.is_begun and self._workspace.attempts(question.id) >= MAX_ATTEMPTS:
            raise AttemptLimitError
        if job.workers:
            if self._pool is None:
                raise RefusalError(NOT_UNDERSTOOD, "this runner did not ask for Spark jobs")
            self._require_space(job, [])
            with self._pool.lead(self._room, question, job, lease) as (leader, versions, dates):
                self._begin(question, job, lease, versions)
                return versions, self._execute(
                    question, job, {}, archive, leader.checkpoint, sandbox=sandbox, dates=dates, leader=leader
                )
        with self._workspace.run_directory() as directory:
            with ExitStack() as files:
                opened = self._open_inputs(job, files, lease)
                versions = {one.identifier: str(opened[one].granted_version) for one in job.inputs}
                dates = {one.identifier: opened[one].date for one in job.inputs}
                self._begin(question, job, lease, versions)
                try:
                    inputs = {one.file_name: stage(one, data, directory, lease) for one, data in opened.items()}
                except InvalidArchiveError as why:
                    return versions, write_failure(archive, job.limits, str(why))
            return versions, self._execute(
                question, job, inputs, archive, lease.checkpoint, sandbox=sandbox, dates=dates
            )

    def _begin(self, question: Question, job: Job, lease: Lease, versions: dict[str, str]) -> None:
        once_countersigned(lease.checkpoint, lambda: begin(question, job))
        about = {"run": question.id, "job": question.analysis, "inputs": versions}
        self._room.event({**about, "message": "The clean room is executing the script."}, id="jobs-run")
        log.info("executing run %s of %s", question.id, question.analysis)

    def _execute(
        self,
        question: Question,
        job: Job,
        inputs: dict[str, Path],
        archive: BinaryIO,
        checkpoint: Callable[[], None],
        *,
        sandbox: Sandbox,
        dates: dict[str, str | None],
        leader: Leader | None = None,
    ) -> RunRecord:
        private_outputs = [
            PrivateOutput(name, terms.size_kib, partial(self._room.encrypt, recipient=terms.key))
            for name, terms in job.private_outputs.items()
        ]
        try:
            return execute(
                job.script_with(question.parameters),
                inputs,
                job.limits,
                archive,
                sandbox=sandbox,
                private_outputs=private_outputs,
                checkpoint=checkpoint,
                seat=leader.seat if leader else None,
                leader=leader,
                input_dates=dates,
            )
        except RunStoppedError:
            raise
        except Exception as why:
            # A script may have provoked the fault, so only the reviewers can learn of it.
            archive.seek(0)
            archive.truncate()
            return write_failure(archive, job.limits, describe_fault(why))

    def _open_inputs(self, job: Job, files: ExitStack, lease: Lease) -> dict[JobInput, Data]:
        """Opens the inputs if they fit. Each costs a key release, so whatever failed last time is tried first."""
        sizes = self._input_sizes
        if len(sizes) > REMEMBERED_INPUTS:
            sizes.clear()
        self._require_space(job, [sizes[one] for one in job.inputs if one in sizes and not one.allows_later_versions])
        opened = {}
        for one in sorted(job.inputs, key=lambda one: one in sizes):
            sizes.pop(one, None)
            opened[one] = files.enter_context(once_countersigned(lease.checkpoint, partial(self._open, one)))
            sizes[one] = InputSize.of(one, opened[one])
        self._require_space(job, [sizes[one] for one in job.inputs])
        return opened

    def _open(self, one: JobInput) -> Data:
        """Opens the approved version of an input, for which the service records a key release."""
        with opening(one):
            return self._room.open(one.secret_id, version="granted" if one.allows_later_versions else one.version)

    def _require_space(self, job: Job, inputs: list[InputSize]) -> None:
        needed = file_bytes(job, inputs)
        if not has_space(self._workspace.private, needed):
            raise ObstacleError(SPACE_MISSING, TOO_SMALL, f"The run needs {needed} bytes in {self._workspace.private}.")
        limit = self._workspace.memory_limit
        if limit and (needed := memory_bytes(job, inputs, self._workspace)) > limit:
            details = f"The run needs at least {math.ceil(needed / MIB)} MiB, and the limit is {limit // MIB} MiB."
            raise ObstacleError(SPACE_MISSING, TOO_LITTLE_MEMORY, details)

    def _report(self, question: Question, code: str, problem: str) -> None:
        """Tells the parties once why a run is waiting."""
        if (question.id, code) not in self._reported:
            with suppress(CgsError):
                self._room.event({"run": question.id, "code": code, "message": problem}, id="jobs-waiting")
                self._reported.append((question.id, code))


def stage(one: JobInput, data: BinaryIO, directory: Path, lease: Lease) -> Path:
    """Copies an input into `directory`, unless the run is stopped first."""
    return (stage_directory if one.is_directory else stage_file)(data, directory / one.file_name, lease.checkpoint)


def begin(question: Question, job: Job) -> None:
    """Has the service count the run, unless an earlier attempt has. No row is read before this."""
    with starting():
        counted = question.begin()
    if (counted.digest, counted.text, counted.parameters) != (question.digest, job.script.text, question.parameters):
        raise RefusalError(NOT_UNDERSTOOD, "the service started a different job than the one that the runner checked")


def describe_fault(why: Exception) -> str:
    """Returns where the runner has a bug, without the exception's message, which could quote a row."""
    place = traceback.extract_tb(why.__traceback__)[-1]
    return f"Internal error in the job runner: {type(why).__name__} in {place.name}, line {place.lineno}."


def with_consent(lease: Lease, store: Callable[[], T]) -> Callable[[], T]:
    """Returns a function that calls `store` only if nobody has withdrawn consent during the run."""

    def checked() -> T:
        lease.confirm()
        return store()

    return checked


def despite_outage(deliver: Callable[[], T]) -> T:
    """Repeats a request while a service is unavailable, because the alternative is to execute the script again."""
    deadline = math.inf
    waiting = WaitLog("cannot deliver an output yet")
    while True:
        try:
            delivered = deliver()
        except CgsError as why:
            deadline = min(deadline, time.monotonic() + MAX_OUTAGE_SECONDS)
            if not is_outage(why) or time.monotonic() >= deadline:
                raise
            waiting.failed(why)
            time.sleep(FIRST_PAUSE)
        else:
            waiting.succeeded()
            return delivered
