"""Forms a group through the service, which attests every member and records the roster."""

from __future__ import annotations

import logging
import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from cgs import CgsError, Refused
from cgs.errors import is_outage

from ..approval import CONSENT_MISSING, RefusalError
from ..lease import ConsentWatch, Lease, once_countersigned
from ..model import ObstacleError, RunStoppedError
from ..refusals import joining, opening
from .members import INPUT_UNREADABLE, Leader, Member, Worker
from .roster import Peer

if TYPE_CHECKING:
    from cgs import CleanRoom, Question
    from cgs.groups import GroupStatus
    from cgs.ranges import RangeReader

    from ..engine import Engine
    from ..job import Job
    from ..sandbox import Sandbox

log = logging.getLogger("cgs_jobs")

#: Each poll can need a new attestation report, and hosts limit their rate.
POLL_SECONDS = 1.0
_DISSOLVED = "LeaseLost"
#: How long a request is repeated while the service is unavailable, which is as long as a group can take to form.
_RETRY_SECONDS = 60


@dataclass(frozen=True)
class Pool:
    """A runner's means to take part in groups."""

    engine: Engine
    listener: socket.socket
    #: Whether the runner leaves the jobs for a single runner to others.
    is_exclusive: bool = False

    @contextmanager
    def lead(
        self, room: CleanRoom, question: Question, job: Job, lease: Lease
    ) -> Iterator[tuple[Leader, dict[str, str], dict[str, str | None]]]:
        """Provides a leader whose workers have opened the inputs, and their versions and dates. No run is counted."""
        with ExitStack() as readers, closing(Leader(self.engine, self.listener)) as leader:
            leader.check_consent = lease.checkpoint
            with joining():
                roster = _wait_for_workers(question, leader)
            leader.gather(roster)
            sources = _open(room, job, {}, leader, readers)
            versions = {one.identifier: sources[one.file_name].version for one in job.inputs}
            leader.prepare(sources, versions)
            yield leader, versions, {one.identifier: sources[one.file_name].date for one in job.inputs}

    def assist(self, room: CleanRoom, question: Question, job: Job, sandbox: Sandbox) -> None:
        """Works for the leader of a group that is forming, if a seat is still free."""
        with ExitStack() as resources, closing(Worker(self.engine, self.listener)) as worker:
            try:
                status = _join(question, worker)
            except Refused as why:
                if why.code in ("GroupFull", _DISSOLVED):
                    return
                raise
            log.info("joined run %s of %s as worker %d", question.id, question.analysis, status.member)
            watch = ConsentWatch(lambda: question.join(worker.peer.address, worker.peer.certificate))
            worker.check_consent = resources.enter_context(watch).checkpoint
            try:
                versions = worker.follow(status.member, Peer(*status.leader), lambda: _join(question, worker).digest)
                worker.prepare(_open(room, job, versions, worker, resources))
                if not _join(question, worker).is_begun:
                    raise RunStoppedError("the service has not counted this attempt")
                log.info("executing run %s as worker %d", question.id, status.member)
                worker.work(job.script_with(question.parameters), job.limits, sandbox)
            except Exception as why:
                worker.abort(_for_leader(why))
                raise
        log.info("finished working on run %s", question.id)


def _wait_for_workers(question: Question, leader: Leader) -> list[Peer]:
    status = _join(question, leader)
    log.info("forming a group of %d runners for run %s", status.size, question.id)
    while not status.roster:
        time.sleep(POLL_SECONDS)
        try:
            status = _join(question, leader)
        except Refused as why:
            if why.code != _DISSOLVED:
                raise
            problem = (
                f"The job needs {status.size} runners, a leader and its workers, but only {status.joined} joined. The "
                "run waits until enough are idle. The operator can add runners, or the job can use fewer workers."
            )
            raise ObstacleError("WorkersMissing", problem) from None
    return [Peer(*member) for member in status.roster]


def _join(question: Question, member: Member) -> GroupStatus:
    deadline = time.monotonic() + _RETRY_SECONDS
    while True:
        try:
            return question.join(member.peer.address, member.peer.certificate)
        except CgsError as why:
            if not is_outage(why) or time.monotonic() >= deadline:
                raise
            time.sleep(1)


def _open(
    room: CleanRoom, job: Job, versions: Mapping[str, str], member: Member, resources: ExitStack
) -> dict[str, RangeReader]:
    """Opens the inputs. `versions` has the leader's choice for those whose later versions are approved."""
    readers = {}
    for one in job.inputs:
        version = versions.get(one.identifier, "granted") if one.allows_later_versions else one.version
        with opening(one):
            reader = once_countersigned(member.check_consent, partial(room._open_ranges, one.secret_id, version))
        readers[one.file_name] = resources.enter_context(closing(reader))
    return readers


def _for_leader(why: Exception) -> Exception:
    """Returns a worker's error in a form that the leader can report to the parties."""
    if isinstance(why, RefusalError) and why.code != CONSENT_MISSING:
        problem = f"A worker cannot open an input ({why.code}). The operator must give every runner the current files."
        return ObstacleError(INPUT_UNREADABLE, problem)
    return RunStoppedError() if isinstance(why, (RefusalError, Refused)) else why
