"""What both packages do when answers are lost, servers restart or programs stop waiting. The sidecar plays a script."""

from __future__ import annotations

import io
import json
import tarfile
import time
from typing import TYPE_CHECKING

import pytest

import tools
from scripted import CALL, CUT, LEFT, READY, Programs, refusal, sidecar

if TYPE_CHECKING:
    from pathlib import Path

CHARGED = (200, b'{"left": {"privacy": 500}, "transactionId": "2.1", "repeated": true}')


def test_a_charge_is_repeated_under_one_id_until_it_is_answered(programs: Programs) -> None:
    with sidecar(None, CUT, (503, refusal("PrimaryNotFound")), CHARGED) as played:
        said = programs.call(
            played, 'room.charge({"privacy": "0.5"}).is_repeated', '(await room.charge({ privacy: "0.5" })).isRepeated'
        )
    assert said == "false", "nobody has seen the answers before"
    assert len(played.seen) == 4
    assert len({body for _, _, body in played.seen}) == 1


def test_d243_program_keeps_naming_the_sidecar_that_gave_it_locked_data(programs: Programs) -> None:
    def attached(process: bytes) -> bytes:
        return b"HTTP/1.1 200 OK\r\nx-cgs-sidecar-process: " + process + b'\r\ncontent-length: 13\r\n\r\n{"value":"v"}'

    with sidecar(attached(b"first"), attached(b"second"), (409, refusal("SidecarRestarted"))) as played:
        said = programs.call(
            played,
            '[CleanRoom().secret("a"), room.secret("b"), room.secret("c")]',
            '[await new CleanRoom().secret("a"), await room.secret("b"), await room.secret("c")]',
        )
    assert said.startswith("SidecarRestarted: ")
    assert played.processes == [None, "first", "first"]


def test_a_charge_that_may_have_been_made_is_not_called_refused(programs: Programs) -> None:
    with sidecar(None, (503, refusal("PrimaryNotFound"))) as played:
        said = programs.call(
            played,
            'CleanRoom(wait=1).charge({"privacy": "0.5"})',
            'await new CleanRoom(undefined, { wait: 1 }).charge({ privacy: "0.5" })',
        )
    assert said.startswith("OutcomeUnknown: ")
    assert "`cgs contract spending`" in said


def test_a_program_that_repeats_a_charge_itself_is_told_so(programs: Programs) -> None:
    with sidecar(CHARGED) as played:
        said = programs.call(
            played,
            'room.charge({"privacy": "0.5"}, request="job 7").is_repeated',
            '(await room.charge({ privacy: "0.5" }, undefined, "job 7")).isRepeated',
        )
    assert said == "true"
    assert json.loads(played.seen[0][2])["requestId"] == "job 7"


def test_what_may_have_been_done_is_not_repeated_and_the_error_says_where_to_look(programs: Programs) -> None:
    with sidecar(READY, None) as played:
        said = programs.call(played, 'room.event({"rows": 1})', "await room.event({ rows: 1 })")
    assert said.startswith("OutcomeUnknown: ")
    assert "`cgs event list`" in said
    assert played.paths() == ["/ready", "/events"]


def test_a_lost_vote_on_a_document_is_looked_up_there(programs: Programs) -> None:
    with sidecar(None) as played:
        url = f"http://127.0.0.1:{played.settings['GOVERNANCE_PORT']}"
        document = '__import__("cgs").Document("d", "c", None, "2.1", "Proposed", "p")'
        said = programs.call(
            played,
            f'Member("{url}").decide({document}, accept=True)',
            f'await new Member("{url}").decide({{ id: "d", proposal: "p" }}, true)',
        )
    assert said.startswith("OutcomeUnknown: ")
    assert "`cgs user-document show`" in said
    assert played.paths() == ["/userdocuments/d/vote_accept"]


def test_an_event_waits_for_a_service_that_restarts(programs: Programs) -> None:
    busy = (503, refusal("PrimaryNotFound"))
    with sidecar((503, refusal("NotReady")), READY, busy, (200, b"")) as played:
        assert programs.call(played, 'room.event({"rows": 1})', "await room.event({ rows: 1 })") == "null"
    assert played.paths() == ["/ready", "/ready", "/events", "/events"]


def test_events_that_are_still_loaded_are_awaited(programs: Programs) -> None:
    with sidecar((202, refusal("EventsNotLoaded")), (200, b'{"value": []}')) as played:
        url = f"http://127.0.0.1:{played.settings['GOVERNANCE_PORT']}"
        assert programs.call(played, f'Member("{url}").events("c")', f'await new Member("{url}").events("c")') == "[]"


OWNER_ERRORS = {
    "python": """
from cgs import CgsError, CleanRoom
for _ in range(3):
    try:
        CleanRoom(wait=0).open("ada/patients")
    except CgsError as error:
        print(type(error).__name__, error.step, error, sep=" | ")
""",
    "node": """
import { CleanRoom } from "cgs";
for (let count = 0; count < 3; count++) {
  await new CleanRoom(undefined, { wait: 0 })
    .open("ada/patients")
    .catch((error) => console.log([error.constructor.name, error.step, error.message].join(" | ")));
}
""",
}


def test_a_failure_at_an_owners_service_has_its_step_and_no_other_advice(programs: Programs) -> None:
    errors = [
        (403, "OwnerServiceRefused", "Refused"),
        (404, "DataNotFound", "NotFound"),
        (503, "OwnerServiceUnavailable", "Unavailable"),
    ]
    about = {"message": "Ask ada.", "step": "reading"}
    script = [(status, json.dumps({"error": {"code": code, **about}}).encode()) for status, code, _ in errors]
    with sidecar(*script) as played:
        program = OWNER_ERRORS[programs.language]
        said = programs.installed.run(program, programs.language, programs.directory, played.settings)
    assert said.splitlines() == [f"{kind} | reading | {code}: Ask ada." for _, code, kind in errors]


OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = b"transfer-encoding: chunked\r\n\r\n"


def test_answers_are_read_in_each_form_that_http_has(programs: Programs) -> None:
    forms = [
        b'HTTP/1.0 200 OK\r\n\r\n{"value": "v"}',
        OK + CHUNKED + b'5;name=x\r\n{"val\r\nA\r\nue":   "v"\r\n1\r\n}\r\n0\r\ntrailer: t\r\n\r\n',
        b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b'Content-Length:14\r\n\r\n{"value": "v"}beyond the end',
    ]
    with sidecar(*forms) as played:
        call = 'room.secret("ada/s")'
        said = programs.call(played, f"[{call} for _ in range(3)]", f"[await {call}, await {call}, await {call}]")
    assert json.loads(said) == ["v", "v", "v"]


def test_data_whose_last_chunk_is_missing_are_incomplete(programs: Programs) -> None:
    for cut in (b"5\r\nrow 1\r\n", b"5\r\nrow", b"5"):
        with sidecar(OK + CHUNKED + cut) as played:
            said = programs.call(played, 'len(room.read("ada/table"))', '(await room.read("ada/table")).length')
        assert said.startswith("DataIncomplete: "), cut


@pytest.mark.parametrize("name", ["", "..", "../members", "./a"])
def test_a_name_that_leads_elsewhere_is_refused(programs: Programs, name: str) -> None:
    with sidecar(CHARGED) as played:
        assert programs.call(played, f'room.secret("{name}")', f'await room.secret("{name}")').endswith(
            "is not a valid name"
        )
    assert not played.seen


def test_a_wrong_port_is_named(programs: Programs) -> None:
    with sidecar(CHARGED) as played:
        played.settings["GOVERNANCE_PORT"] = "http://room"
        assert programs.call(played, "None", "null").startswith("GOVERNANCE_PORT must be a port number")


def test_a_result_that_cannot_be_written_is_not_announced(programs: Programs) -> None:
    (programs.directory / "there").touch()
    cases = {
        '"hunter2"': ("new", "a string is treated as a path"),
        "b'1'": ("there", "already exists"),
        "b'2'": ("absent/new", "is not a directory"),
    }
    for result, (to, expected) in cases.items():
        with sidecar(CHARGED) as played:
            content = result if result.startswith('"') else "new Uint8Array(1)"
            said = programs.call(
                played,
                f'room.submit({result}, to="{to}", name="r", summary="")',
                f'await room.submit({content}, {{ to: "{to}", name: "r", summary: "" }})',
            )
        assert expected in said.lower()
        assert "hunter2" not in said
        assert not played.seen


NO_LINKS = {
    "python": """
import os
def refuse(*_):
    raise PermissionError("no links")
os.link = refuse
""",
    "node": """
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
fs.link = () => Promise.reject(new Error("no links"));
syncBuiltinESMExports();
""",
}


def test_results_are_written_to_storage_without_links(programs: Programs) -> None:
    key = json.dumps({"resultId": "r", "key": "A" * 43 + "=", "commitment": "c", "state": "Pending"}).encode()
    with sidecar((200, key)) as played:
        program = CALL[programs.language].replace(
            "CALL",
            'room.submit(b"1", to="r.enc", name="r", summary="").state'
            if programs.language == "python"
            else '(await room.submit(Buffer.from("1"), { to: "r.enc", name: "r", summary: "" })).state',
        )
        program = NO_LINKS[programs.language] + program
        said = programs.installed.run(program, programs.language, programs.directory, played.settings)
    assert said == '"Pending"\n'
    assert [file.name for file in programs.directory.iterdir()] == ["r.enc"]
    assert (programs.directory / "r.enc").stat().st_size == 40 + 1 + 16


def test_a_folder_of_which_one_file_is_enough_holds_no_connection(programs: Programs) -> None:
    folder = io.BytesIO()
    with tarfile.open(fileobj=folder, mode="w") as archive:
        for name in ("first", "second"):
            entry = tarfile.TarInfo(f"folder/{name}")
            entry.size = 8 << 20
            archive.addfile(entry, io.BytesIO(bytes(entry.size)))
    with sidecar((200, folder.getvalue()), LEFT) as played:
        said = programs.call(
            played,
            '[next(path for path, _ in room.files("ada/folder")), room.secret("ada/later")]',
            """await (async () => {
              let first;
              for await ({ path: first } of room.files("ada/folder")) break;
              return [first, await room.secret("ada/later")];
            })()""",
        )
    assert json.loads(said) == ["first", "left"]


# Only in Python.

VALUES = """
import datetime, decimal, numpy, pandas
from cgs import CleanRoom
room = CleanRoom()
room.event({
    "count": numpy.int64(3),
    "means": pandas.Series([1.5, 2.0]),
    "left": decimal.Decimal("0.500"),
    "day": datetime.date(2025, 1, 2),
})
for value in (float("nan"), object()):
    try:
        room.event(value)
    except (TypeError, ValueError) as error:
        print(error)
try:
    room.open("ada/patients").seek(0)
except OSError as error:
    print(error)
"""


def test_events_take_values_of_numpy_and_pandas(installed: tools.Installed, tmp_path: Path) -> None:
    with sidecar((200, b"")) as played:
        said = installed.run(VALUES, "python", tmp_path, played.settings)
    assert json.loads(played.seen[1][2]) == {"count": 3, "means": [1.5, 2.0], "left": "0.500", "day": "2025-01-02"}
    assert "not JSON compliant" in said
    assert "cannot convert object to JSON" in said
    assert "io.BytesIO(room.read(...))" in said


TASKS = """
import asyncio, os, pickle, time
from cgs import AsyncCleanRoom, AsyncMember, Refused

async def main():
    room = pickle.loads(pickle.dumps(AsyncCleanRoom()))
    try:
        await asyncio.wait_for(room.secret("ada/absent"), 0.3)
    except asyncio.TimeoutError:
        # The child would write what is still in the buffer, too.
        print("cancelled", flush=True)
    return room

started = time.monotonic()
room = asyncio.run(main())
child = os.fork()
if child == 0:
    try:
        asyncio.run(asyncio.wait_for(room.secret("ada/absent"), 0.3))
    except asyncio.TimeoutError:
        print("cancelled in a child", flush=True)
    os._exit(0)
os.waitpid(child, 0)
print(pickle.loads(pickle.dumps(Refused("A", "b"))), AsyncMember("http://127.0.0.1:1"))
"""


def test_tasks_can_be_cancelled_also_in_child_processes(installed: tools.Installed, tmp_path: Path) -> None:
    started = time.monotonic()
    with sidecar((503, refusal("TooManyRequests"))) as played:
        said = installed.run(TASKS, "python", tmp_path, played.settings)
    assert said.splitlines()[-3:] == ["cancelled", "cancelled in a child", "A: b. AsyncMember('http://127.0.0.1:1')"]
    assert time.monotonic() - started < 20, "the program waits for the threads of its requests"


LATE = """
import asyncio
from cgs import AsyncCleanRoom

async def main():
    try:
        await asyncio.wait_for(AsyncCleanRoom().event("late"), 0.3)
    except asyncio.TimeoutError:
        print("cancelled")

asyncio.run(main())
"""


def test_a_cancelled_task_sends_nothing_afterwards(installed: tools.Installed, tmp_path: Path) -> None:
    # The sidecar says after two seconds that it is ready.
    with sidecar(LEFT, (200, b"")) as played:
        assert installed.run(LATE, "python", tmp_path, played.settings) == "cancelled\n"
    assert played.paths() == ["/ready"]


# Only in Node.js.

SIGNAL = """
const { CleanRoom, Member } = require("cgs");
const started = performance.now();
(async () => {
  for (const call of [
    (options) => new CleanRoom(undefined, options).secret("ada/absent"),
    (options) => new Member(`http://127.0.0.1:${process.env.GOVERNANCE_PORT}`, options).contracts(),
  ]) {
    await call({ signal: AbortSignal.timeout(200) }).catch((error) => console.log(error.name));
  }
  console.log(performance.now() - started < 5000);
})();
"""


def test_a_signal_ends_requests_of_commonjs_programs(installed: tools.Installed, tmp_path: Path) -> None:
    program = installed.node / "signal.cjs"
    program.write_text(SIGNAL)
    with sidecar((503, refusal("TooManyRequests"))) as played:
        said = tools.run(["node", program], tmp_path, played.settings)
    assert said.splitlines() == ["TimeoutError", "TimeoutError", "true"]
