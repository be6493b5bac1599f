"""The room: takes the questions of the parties, and answers each once."""

from __future__ import annotations

import logging
import os
import shutil
import time
import traceback
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cgs import CgsError, CleanRoom, ConsentMissing, DataIncomplete, NotFound, Question, Refused, Unavailable
from cgs.errors import is_outage
from cgs.waiting import announce

from . import __version__
from .agreed import AcceptedTables, Described, RefusalError, agreed
from .approved import Approved, BudgetError
from .database import Database, QueryError, RowsError
from .loading import needs_sha256
from .opened import OpenedFiles
from .people_3.noise import load_opendp
from .people_3.plan import LANGUAGE
from .people_3.queries import MOST_SECONDS, exact

if TYPE_CHECKING:
    from cgs.data import Data

    from .tables import Table

log = logging.getLogger("answers")

FIRST_MOMENT = 5.0
"""Seconds from the charge to the release of an answer on very small files."""
LOADED_PER_SECOND = 8 << 20
COUNTED_PER_SECOND = 64 << 20
"""Bytes of a file for which the release time allows a second. One processor handles more than twice as many."""
WORK_PER_SECOND = 5
"""Units of work for which the release time allows a second, because a long statement is slow even on tiny files."""
MOST_FIXED_SECONDS = 60
MOST_ATTEMPTS = 5
"""How often a question is computed if the room is stopped meanwhile, or its data are interrupted."""
RETIRED_LANGUAGES = ("people_1", "people_2")
"""The engine takes their waiting questions only to fail them, because no workload can begin them."""
WAITING_EVENT = "answers-waiting"
"""ID of the event that tells the parties that questions are waiting for an owner's services or a release limit."""
LIMIT_REACHED = "LimitReached"
DATA_ARRIVING = "DataArriving"
STOPPED = (
    f"The query was abandoned after {MOST_ATTEMPTS} attempts, because the clean room stopped or could not read "
    "all of the data. Give the clean room more memory, or encrypt the data again."
)


class Room:
    """Answers questions on the rows that the parties bring, which it keeps in a folder of its own."""

    def __init__(self, room: CleanRoom, folder: Path) -> None:
        self._room = room
        self._opened = OpenedFiles(room)
        self._attempts = Attempts(folder / "attempts")
        self._folder = folder / "rows"
        # A room that was killed has left its files.
        shutil.rmtree(self._folder, ignore_errors=True)
        self._folder.mkdir(parents=True, mode=0o700)
        self._rows = Database(self._folder, memory=memory() // 2, threads=len(os.sched_getaffinity(0)))
        self._loaded: dict[str, tuple[Table, str | None, bool]] = {}
        """The description, the data version and the kind of identifier hash of each loaded table."""
        self._reported: dict[str, tuple[str, str | None]] = {}
        """The code and step of the last event about an owner's service, by the names of data that are unavailable."""

    def run(self, *, wait: float | None = None) -> None:
        """Answers questions until the program is told to stop, or until none has come for `wait` seconds."""
        # During the first question, the import could make the work overrun the release time.
        load_opendp()
        self._announce()
        for question in self._room.questions(wait=wait, languages=[LANGUAGE, *RETIRED_LANGUAGES]):
            if not self._folder.is_dir():
                raise SystemExit(f"{self._folder} was deleted. Start the query engine again")
            try:
                self._settle(question)
            # It comes again if it is still open, after the others.
            except CgsError as why:
                log.warning("query %s has not been answered yet: %s", question.id, why)
            except Exception as why:
                log.error("query %s has not been answered yet. %s", question.id, fault(why))

    def close(self) -> None:
        """Removes all rows."""
        self._rows.close()
        shutil.rmtree(self._folder, ignore_errors=True)

    def _announce(self) -> None:
        """Tells the parties that the room is there, and never how many rows it has."""
        ready = {"ready": "answers", "version": __version__, "languages": [LANGUAGE], "features": ["show"]}
        announce(self._room, ready, "answers")
        log.info("ready for queries")

    def _settle(self, question: Question) -> None:
        """Answers a question, or says why it cannot be begun.

        The host reads the log and sees when a request is sent. So both are the same for every answer.
        """
        approved = None
        try:
            accepted = AcceptedTables(self._room, question.contract)
            approved = agreed(self._room, question, accepted)
            content = self._content(question, approved, accepted)
        except RefusalError as why:
            if not question.is_begun:
                log.warning("query %s cannot be answered: %s", question.id, why)
                question.fail(why.code)
                return
            # The question is paid for, and can still get its numbers if the consent or the data return.
            if why.code == "ConsentMissing" or self._attempts.add(question.id) <= MOST_ATTEMPTS:
                log.warning("query %s has not been answered yet: %s", question.id, why)
                return
            # Without the analysis, the length of its answers is unknown.
            content = approved.filled_up(failure(why.text)) if approved else failure(why.text)
        try:
            question.answer(content)
        except ConsentMissing:
            # Consent was withdrawn during the computation, which is no reason to give the question up.
            self._attempts.forget(question.id)
            raise
        self._attempts.forget(question.id)
        log.info("answered query %s", question.id)

    def _content(self, question: Question, approved: Approved, accepted: AcceptedTables) -> dict[str, Any]:
        """Returns the answer to a question at its release time. Raises `RefusalError` before anything is charged."""
        try:
            approved.check_units({budget.name: budget.unit for budget in self._room.budgets()})
        except BudgetError as why:
            raise RefusalError("BudgetNotCharged", why.text) from None
        described = [accepted.described(name) for name in approved.plan.tables]
        tables = list(approved.plan.described.values())
        with ExitStack() as files:
            opened = [files.enter_context(self._open(one)) for one in described]
            pairs = zip(tables, opened, strict=True)
            new = [data for table, data in pairs if not self._is_loaded(table, data, needs_sha256(tables))]
            planned = release_time([data.size or 0 for data in opened], [data.size or 0 for data in new], approved.work)
            # This charges the budgets. No row was read before.
            question.begin()
            # The host can delay the requests up to here, and must not move the release time by that.
            charged = time.monotonic()
            is_given_up = self._attempts.add(question.id) > MOST_ATTEMPTS
            content = approved.filled_up(failure(STOPPED) if is_given_up else self._computed(approved, tables, opened))
            # Closing the files sends requests, which must not show when the work ended.
            time.sleep(until_moment(time.monotonic() - charged, planned))
            return content

    def _computed(self, approved: Approved, tables: list[Table], opened: list[Data]) -> dict[str, Any]:
        """Returns an answer for every fault that the rows can cause: only its reviewers can tell it from a number."""
        try:
            if self._rows.is_crowded():
                self._forget_others(tables)
            for table, data in zip(tables, opened, strict=True):
                self._load(table, data, needs_sha256(tables))
            answer = approved.mechanism.private_answer(exact(self._rows, approved.plan))
            return approved.dated(answer, {table.name: data.date for table, data in zip(tables, opened, strict=True)})
        except Refused as why:
            # These refusals can end, and the question is paid for. None of them depends on the rows.
            if is_obstacle(why) or is_outage(why) or isinstance(why, ConsentMissing):
                raise
            return failure(str(why))
        except (RowsError, QueryError) as why:
            return failure(str(why))
        except (DataIncomplete, Unavailable):
            # The data were interrupted, which is no secret. The question comes again.
            raise
        except Exception as why:
            return failure(fault(why))

    def _load(self, table: Table, data: Data, uses_sha256: bool) -> None:
        """Loads the rows of a table, unless they are there."""
        if self._is_loaded(table, data, uses_sha256):
            return
        self._loaded.pop(table.name, None)
        self._rows.drop(table.name)
        self._rows.load(table, data, uses_sha256=uses_sha256)
        self._loaded[table.name] = (table, data.version, uses_sha256)

    def _is_loaded(self, table: Table, data: Data, uses_sha256: bool) -> bool:
        """Returns whether the database has the rows of this version of the data."""
        is_same = bool(data.version) and self._loaded.get(table.name) == (table, data.version, uses_sha256)
        return is_same and self._rows.has(table.name)

    def _forget_others(self, tables: list[Table]) -> None:
        """Forgets the rows that a question does not read."""
        for name in self._loaded.keys() - {table.name for table in tables}:
            del self._loaded[name]
            self._rows.drop(name)

    def _open(self, described: Described) -> Data:
        """Opens the data of a table. Their rows are read later."""
        name = described.table.data
        try:
            data = self._room.open(described.data)
        except CgsError as why:
            if is_obstacle(why):
                self._report(name, why)
            # The question stays open, and comes again.
            if is_obstacle(why) or is_outage(why) or not isinstance(why, Refused):
                raise
            raise RefusalError(failure_code(why), f"{name}: {why}") from None
        if data.raw.description not in (None, *described.digests):
            data.close()
            raise RefusalError("InputReplaced", f"{name} has a new file, whose description its owner has yet to sign")
        self._reported.pop(name, None)
        self._opened.report(described.table.name, data.version)
        return data

    def _report(self, name: str, why: CgsError) -> None:
        """Tells the parties once who must act.

        Events are public, so this one omits the error's message, which can contain the addresses of private services.
        """
        if self._reported.get(name) == (why.code, why.step):
            return
        owner = name.partition("/")[0]
        if why.step:
            cause = f"{why.step} failed. {owner} must check its key service, its storage and its grant"
        elif why.code == DATA_ARRIVING:
            cause = "its encrypted file has not reached the clean room yet"
        else:
            cause = "the contract's key release limit has been reached. Wait for its next period, or raise the limit"
        message = f"Questions are waiting for {name}, because {cause}. The clean room's log has the details."
        with suppress(CgsError):
            self._room.event({"data": name, "code": why.code, "step": why.step, "message": message}, id=WAITING_EVENT)
            self._reported[name] = (why.code, why.step)


class Attempts:
    """How often each question was begun without an answer. The files last as long as the disk of the clean room."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        folder.mkdir(parents=True, exist_ok=True)

    def add(self, question: str) -> int:
        """Counts one more, and returns the number."""
        with (self._folder / question).open("ab") as file:
            file.write(b".")
            return file.tell()

    def forget(self, question: str) -> None:
        """Forgets a question that has its answer."""
        (self._folder / question).unlink(missing_ok=True)


def is_obstacle(why: CgsError) -> bool:
    """Returns whether a question must wait for an owner's services or file, or for a limit to allow its keys."""
    return bool(why.step) or why.code in (LIMIT_REACHED, DATA_ARRIVING)


def failure_code(why: Refused) -> str:
    """Returns the code with which a question fails if its data cannot be opened."""
    if isinstance(why, NotFound):
        return "DataMissing"
    is_withheld = isinstance(why, ConsentMissing) or why.code == "TrustedHostNotAllowed"
    return "ConsentMissing" if is_withheld else "KeyDoesNotOpen"


def failure(why: str) -> dict[str, Any]:
    """Returns the answer that says why there is no number."""
    return {"failure": why}


def fault(why: Exception) -> str:
    """Returns where the program has a fault, without the text of the error, which can quote a row."""
    place = traceback.extract_tb(why.__traceback__)[-1]
    return f"Internal error in the query engine: {type(why).__name__} in {place.name}, line {place.lineno}."


def release_time(sizes: list[int], sizes_to_load: list[int], work: int = 1) -> float:
    """Returns the seconds from the charge to the release of an answer, for files with these sizes in bytes.

    Each size is rounded up to a power of two by itself. If the total were rounded, a party could find the exact size of
    another party's file by changing its own. `work` is `Approved.work`.
    """
    counted, loaded = (sum(1 << size.bit_length() for size in some) for some in (sizes, sizes_to_load))
    fixed = FIRST_MOMENT + min(work // WORK_PER_SECOND, MOST_FIXED_SECONDS)
    return fixed + loaded / LOADED_PER_SECOND + min(work * counted / COUNTED_PER_SECOND, MOST_SECONDS)


def until_moment(passed: float, planned: float) -> float:
    """Returns the seconds until an answer leaves: at the planned time, which is doubled if the work overran it."""
    moment = planned
    while moment < passed:
        moment *= 2
    return moment - passed


def memory() -> int:
    """Returns the memory of the clean room in bytes."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    try:
        return min(machine, int(Path("/sys/fs/cgroup/memory.max").read_text()))
    except (OSError, ValueError):
        # There is no limit.
        return machine
