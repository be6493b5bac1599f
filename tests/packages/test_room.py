"""What programs get in a clean room by both packages, and what when something is wrong."""

from __future__ import annotations

import ast
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING

import pytest

import tools
from ports import free_port

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

# The same in each language: prints a line for each of them.
EVERYTHING = {
    "python": """
import asyncio, io, pandas, pyarrow.csv, pyarrow.parquet
from cgs import AsyncCleanRoom, AsyncMember, CleanRoom
room = CleanRoom()
print([(path, len(file.read())) for path, file in room.files("ada/folder")])
print(len(room.read("birch/table")))
try:
    next(room.files("birch/table"))
except ValueError as error:
    print(error)
print(room.submit("table.csv", to="table.enc", summary="a table").state)
print(room.submit(b"", name="empty", to="empty.enc", summary="nothing").state)
with room.open("birch/table") as data:
    assert pyarrow.csv.read_csv(data).num_rows == 200_000
table = io.BytesIO(room.read("ada/parquet"))
assert pandas.read_parquet(table).shape == (3, 1)

async def main():
    room = AsyncCleanRoom()
    assert await asyncio.gather(*[room.secret("ada/password")] * 1) == ["hunter2"]
    async with await room.open("birch/table") as data:
        assert sum([len(piece) async for piece in data]) == len(await room.read("birch/table"))
    assert [len(await content.read()) async for _, content in room.files("ada/folder")] == [4, 1]
    await room.event("seen")
    async for event in AsyncMember().follow("trial"):
        assert event.data == "seen"
        break
asyncio.run(main())
""",
    "node": """
import { CleanRoom } from "cgs";
const room = new CleanRoom();
const files = [];
for await (const { path, content } of room.files("ada/folder")) files.push(`('${path}', ${content.length})`);
console.log(`[${files.join(", ")}]`);
console.log((await room.read("birch/table")).length);
await room.files("birch/table").next().catch((error) => console.log(error.message));
console.log((await room.submit("table.csv", { to: "table-2.enc", name: "table-2", summary: "a table" })).state);
console.log((await room.submit(new Uint8Array(), { to: "empty-2.enc", name: "empty-2", summary: "nothing" })).state);
""",
}

ONE_SECRET = {
    "python": """
from cgs import CgsError, CleanRoom
room = CleanRoom(wait=1)
try:
    print(room.secret("ada/password"), room.read("birch/table"))
except CgsError as error:
    print(type(error).__name__, error)
""",
    "node": """
import { CleanRoom } from "cgs";
const room = new CleanRoom(undefined, { wait: 1 });
try {
  console.log(await room.secret("ada/password"), await room.read("birch/table"));
} catch (error) {
  console.log(error.name, error.message);
}
""",
}


@pytest.fixture(params=["python", "node"])
def language(request: pytest.FixtureRequest) -> str:
    """Runs a test in each language."""
    return str(request.param)


@pytest.fixture(scope="module")
def trial(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[tools.Trial, Path]]:
    """Returns a clean room with the data of two parties, and its folder."""
    directory = tmp_path_factory.mktemp("trial")
    folder = directory / "folder"
    # Longer than the field for names in a tar archive.
    deep = folder / ("d" * 80) / ("e" * 80)
    deep.mkdir(parents=True)
    (deep / "é.txt").write_text("deep")
    (folder / "first.txt").write_text("1")
    rows = "\n".join(str(number) for number in range(200_000))
    (directory / "table.csv").write_text(f"number\n{rows}\n")
    write = "import pandas; pandas.DataFrame({'a': [1, 2, 3]}).to_parquet('three.parquet')"
    tools.run([installed.python, "-c", write], directory)
    given = ["--data", "ada/folder=folder", "--data", "birch/table=table.csv", "--data", "ada/parquet=three.parquet"]
    with tools.trial([*given, "--secret", "ada/password=hunter2"], directory) as trial:
        yield trial, directory


def test_data_and_results_pass_unchanged(
    trial: tuple[tools.Trial, Path], installed: tools.Installed, language: str
) -> None:
    running, directory = trial
    said = installed.run(EVERYTHING[language], language, directory, running.settings).splitlines()
    deep = f"{'d' * 80}/{'e' * 80}/é.txt"
    assert ast.literal_eval(said[0]) == [(deep, 4), ("first.txt", 1)]
    assert said[1] == str((directory / "table.csv").stat().st_size)
    assert said[2].endswith("a file, not a directory. Use `open` instead")
    assert said[3:] == ["Pending", "Pending"]
    end = "" if language == "python" else "-2"
    for name, source in ((f"table{end}", "table.csv"), (f"empty{end}", None)):
        cgs = ["cgs", "--profile", "ada"]
        known = "table.csv" if name == "table" else name
        to = directory / f"{name}.reviewed"
        tools.run([*cgs, "review", "trial", known, "--file", f"{name}.enc", "--to", to], directory, running.settings)
        assert to.read_bytes() == ((directory / source).read_bytes() if source else b"")


def test_a_clean_room_without_consent_gets_nothing(
    trial: tuple[tools.Trial, Path], installed: tools.Installed, language: str
) -> None:
    running, directory = trial
    consent = ["cgs", "--profile", "birch", "consent"]
    tools.run([*consent, "withdraw", "trial"], directory, running.settings)
    try:
        said = installed.run(ONE_SECRET[language], language, directory, running.settings)
    finally:
        tools.run([*consent, "give", "trial"], directory, running.settings)
    assert said.partition(" ")[2].startswith("ContractDisabled: ")
    assert "`cgs consent show`" in said
    assert "hunter2" not in said


class Server(BaseHTTPRequestHandler):
    """A sidecar with the fault that the path of its server names."""

    fault: Callable[[Server], None]

    def do_POST(self) -> None:
        """Answers."""
        type(self).fault(self)

    do_GET = do_POST

    def answer(self, status: int, body: bytes, **headers: str) -> None:
        """Sends an answer."""
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Says nothing."""


REFUSAL = json.dumps({"error": {"code": "TooManyRequests", "message": "Nothing was asked."}}).encode()


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (lambda server: server.answer(200, b'{"value": "hun', content_length="40"), "Unavailable SidecarUnreachable: "),
        (lambda server: server.answer(200, b"hunter2"), "Refused AnswerInvalid: "),
        (lambda server: server.answer(302, b"", location="/elsewhere"), "Refused AnswerInvalid: "),
        (lambda server: server.answer(200, b'{"other": "hunter2"}'), "Refused AnswerInvalid: "),
        (lambda server: server.answer(503, REFUSAL, retry_after="5"), "Unavailable TooManyRequests: "),
    ],
    ids=["cut", "text", "redirect", "other", "busy"],
)
def test_a_faulty_answer_is_an_error_without_its_content(
    fault: Callable[[Server], None], expected: str, installed: tools.Installed, language: str, tmp_path: Path
) -> None:
    handler = type("Faulty", (Server,), {"fault": fault})
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        settings = {"GOVERNANCE_PORT": str(server.server_port)}
        said = installed.run(ONE_SECRET[language], language, tmp_path, settings)
        server.shutdown()
    assert said.startswith(expected)
    assert "hun" not in said


FIRST_QUESTION = {
    "python": "import cgs\nprint(next(cgs.CleanRoom().questions(wait=60, interval=0.01)).id)",
    "node": 'import { CleanRoom } from "cgs";\n'
    "for await (const { id } of new CleanRoom().questions({ wait: 60 })) { console.log(id); break; }",
}


def test_a_server_error_does_not_end_the_wait_for_questions(
    installed: tools.Installed, language: str, tmp_path: Path
) -> None:
    question = dict.fromkeys(("id", "contractId", "analysis", "digest", "by", "time"), "first")
    answers: list[tuple[int, object]] = [
        (500, {"error": {"code": "InternalError", "message": "A passing fault."}}),
        (502, {"error": {"code": "ServiceNotProven", "message": "The service has a new key."}}),
        (200, {"value": [{**question, "parameters": {}, "state": "Asked"}]}),
    ]

    def respond(server: Server) -> None:
        status, body = answers.pop(0)
        server.answer(status, json.dumps(body).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), type("Faulty", (Server,), {"fault": respond})) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        said = installed.run(FIRST_QUESTION[language], language, tmp_path, {"GOVERNANCE_PORT": str(server.server_port)})
        server.shutdown()
    assert said.endswith("first\n")


def test_an_absent_sidecar_is_named_with_the_command_that_starts_it(
    installed: tools.Installed, language: str, tmp_path: Path
) -> None:
    said = installed.run(ONE_SECRET[language], language, tmp_path, {"GOVERNANCE_PORT": str(free_port())})
    assert said.startswith("Unavailable SidecarUnreachable: ")
    assert "`cgs sidecar`" in said


def test_both_packages_give_the_same_advice() -> None:
    files = ("python/src/cgs/errors.py", "typescript/src/errors.ts")
    line = re.compile(r'^    "\w+": ".*",$', re.MULTILINE)
    advice = [line.findall((tools.REPOSITORY / "packages" / file).read_text()) for file in files]
    assert len(advice[0]) > 20
    assert advice[0] == advice[1]
    codes = (tools.REPOSITORY / "docs/reference/errors.md").read_text()
    own = {"AgentUnreachable", "DataIncomplete", "SidecarUnreachable"}
    named = {one.split('"')[1] for one in advice[0]}
    assert not {code for code in named - own if f"`{code}`" not in codes}
