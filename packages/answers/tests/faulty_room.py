"""Kills the room before and after its requests, starts it again, and has it fail. Prints what became of each question.

It runs beside `cgs dev` with the analysis `wards`, which it asks each time. The arguments are the address of an agent,
and the ends of the requests at which the room dies.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from cgs import CleanRoom, Member, Refused
from cgs.transport import Endpoint

from answers import room as rooms
from answers.database import Database, RowsError
from answers.people_3.queries import exact

send = Endpoint._once


class KilledError(BaseException):
    """The end of a process."""


def run(end: str = "none", *, before: bool = False) -> bool:
    """Answers all open questions; false if the room has died at the request with this end."""
    is_dead = False

    def once(endpoint: Endpoint, request: Any, *about: Any) -> Any:
        nonlocal is_dead
        is_last = request.target.partition("?")[0].endswith(end)
        is_dead |= is_last and before
        if is_dead:
            raise KilledError
        response = send(endpoint, request, *about)
        if is_last:
            is_dead = True
            response.close()
            raise KilledError
        return response

    room = rooms.Room(CleanRoom(), Path("room"))
    try:
        with patch.object(Endpoint, "_once", once):
            room.run(wait=0)
    except KilledError:
        return False
    finally:
        room.close()
    return True


def fail(why: BaseException) -> Callable[..., None]:
    """Returns a function that raises an error."""

    def raising(*_: object, **__: object) -> None:
        raise why

    return raising


def failures() -> dict[str, AbstractContextManager[Any]]:
    """Returns faults after the charge."""
    damaged = Refused("DataDamaged", "the file is damaged")
    return {
        "rows": patch.object(Database, "load", fail(RowsError("Line 7 has too many tabs."))),
        "data": patch.object(Database, "load", fail(damaged)),
        "time": patch.object(rooms, "exact", partial(exact, seconds=0)),
        "code": patch.object(rooms, "exact", fail(ZeroDivisionError("a row"))),
        "kill": patch.object(rooms, "MOST_ATTEMPTS", 0),
    }


def main() -> None:
    """Asks a question for each kill and each failure."""
    rooms.FIRST_MOMENT = 0.01
    ada = Member(sys.argv[1])
    for number, end in enumerate(sys.argv[2:]):
        for before in (True, False):
            ada.ask("trial", "wards", id=f"{number}-{'before' if before else 'after'}")
            assert not run(end, before=before), f"the room has sent no request that ends with {end}"
            assert run(), "the room was not stopped this time"
    for id, failure in failures().items():
        ada.ask("trial", "wards", id=id)
        with failure:
            run()
    charged = sorted(str(one.question) for one in ada.spending("trial"))
    answers = {one.id: ada.read_answer(one) for one in ada.results("trial")}
    print(json.dumps({"charged": charged, "answers": answers}))


if __name__ == "__main__":
    main()
