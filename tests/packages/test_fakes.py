"""The clean rooms in memory of both packages: they answer a program as `cgs dev` does."""

from __future__ import annotations

import json
import re
import subprocess
from typing import TYPE_CHECKING

import pytest

import tools

if TYPE_CHECKING:
    from pathlib import Path

# Prints what comes of each call.
SCENARIO = """
import base64, glob, json, os, sys
from cgs import CgsError, CleanRoom, Member

room, ada = CleanRoom(wait=5), Member(wait=5)

def say(call):
    try:
        found = call()
    except (CgsError, OSError, TypeError, ValueError) as error:
        found = f"{type(error).__name__} {getattr(error, 'status', None)} {error}"
    print(found)

def claims(token):
    header, claims, _ = token.split(".")
    header, claims = (json.loads(base64.urlsafe_b64decode(part + "==")) for part in (header, claims))
    return header, sorted(claims), claims["aud"], claims["sub"], claims["exp"] - claims["iat"]

print("# Secrets and data")
say(lambda: str(room.secret("ada/password")))
say(lambda: room.secret("ada/none"))
say(lambda: room.secret("nobody/password"))
say(lambda: room.secret("none"))
say(lambda: room.store_secret("found", ""))
say(lambda: room.store_secret("found", "x" * 25601))
say(lambda: str(room.secret(room.store_secret("found", "x"))))
say(lambda: room.read("ada/patients"))
stored = glob.glob(os.environ.get("CGS_DATA_DIR", ".") + "/patients.*age") or ["patients.age"]
say(lambda: room.read("ada/patients", file=os.path.basename(stored[0])))
say(lambda: room.read("ada/none"))
say(lambda: room.read("patients"))
say(lambda: room.read("ada/password"))
say(lambda: room.read("nobody/patients"))
say(lambda: [(path, content.read()) for path, content in room.files("ada/folder")])
say(lambda: next(room.files("ada/patients")))
say(lambda: room.document("none"))
say(lambda: room.user_document("none"))
say(room.contract_text)
say(lambda: [member["memberData"]["identifier"] for member in room.members()])

print("# Consent and events")
say(room.consent)
say(lambda: room.consent("logging"))
say(lambda: room.consent("other"))
say(lambda: room.consent(document="none"))
say(lambda: room.event({"rows": 3}))
say(lambda: room.event([1, 2.5, "é"], id="a", scope="b"))
say(lambda: [event.data for event in ada.events("trial")])
say(lambda: [(event.data, event.id, event.scope) for event in ada.events("trial", id="a", scope="b")])
say(lambda: ada.events("none"))

print("# Budgets")
say(lambda: room.charge({"privacy": "0.5"}, purpose="a test"))
say(lambda: room.charge({"privacy": "0.5"}, request="one"))
say(lambda: room.charge({"privacy": "0.5"}, request="one"))
say(lambda: room.charge({"privacy": "0.4"}, request="one"))
say(lambda: room.charge({"privacy": "0.000001"}))
say(lambda: room.charge({"privacy": "1"}))
say(lambda: room.charge({"other": "1"}))
say(lambda: room.charge({"privacy": 0}))
say(lambda: room.charge({}))
say(lambda: room.run_analysis("none"))
say(room.budgets)
say(lambda: ada.budgets("trial"))
say(lambda: ada.budgets("none"))
say(lambda: [(charge.amounts, charge.left, charge.purpose) for charge in ada.spending("trial")])

print("# Analyses")
ages = {"type": "integer", "least": 50, "most": 90}
day = {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}
ward = {"type": "text", "choices": ["north", "east"]}
analysis = {"language": "sql", "text": "SELECT é", "parameters": {"age": ages, "day": day, "ward": ward}}
analysis |= {"smallestGroup": 10, "amounts": {"privacy": "0.25"}}
right = {"age": 60, "day": "2025-06-30", "ward": "north"}
say(lambda: ada.document("ages"))
document = ada.propose_analysis("trial", "ages", analysis)
say(lambda: (document.state, document.contract, document.data == {"analysis": analysis}))
say(lambda: room.run_analysis("ages", right))
say(lambda: ada.decide(document, accept=True).state)
say(lambda: ada.decide(document, accept=True))
say(lambda: room.user_document("ages")["data"] == {"analysis": analysis})
say(lambda: room.consent(document="ages"))
for wrong in ({"age": 91}, {"age": "60"}, {"day": "2026-01-01"}, {"day": None}, {"ward": "south"}, {"bed": 1}):
    say(lambda: room.run_analysis("ages", {**right, **wrong}))
run = room.run_analysis("ages", right, request="two")
say(lambda: (run.text, run.parameters, run.smallest_group, run.amounts, run.left, run.digest, run.is_repeated))
say(lambda: room.run_analysis("ages", right, request="two").is_repeated)
say(lambda: room.run_analysis("ages", right).left)
say(lambda: room.run_analysis("ages", right))
say(lambda: [(charge.analysis, charge.parameters) for charge in ada.spending("trial")][-1])
say(lambda: ada.propose_analysis("trial", "ages", {**analysis, "text": "SELECT *"}))
say(lambda: ada.decide(ada.propose_analysis("trial", "others", analysis), accept=False).state)

me = room.user_document("ages")["approvers"][0]["approverId"]
for wrong in (
    {"text": " "},
    {"bed": 1},
    {"parameters": {"day": {**day, "most": "2025-02-30"}}},
    {"parameters": {"day": {"type": "time"}}},
    {"smallestGroup": 0},
    {"amounts": {"privacy": 0.5}},
    {"amounts": {"privacy": 0}},
    {"amounts": {"other": "1"}},
    {"askers": []},
    {"askers": ["birch"]},
    {"until": "2025-01-01"},
    {"title": "two\\nlines"},
    {"tables": {"patients": "AB" * 32}},
    {"language": "people_1"},
    {"language": "people_2"},
    {"language": "people_3"},
):
    say(lambda: ada.propose_analysis("trial", "wrong", {**analysis, **wrong}))
say(lambda: room.run_analysis("ages", {**right, "day": "2025-02-30"}))
for id, limit in {"asked": {"askers": [me]}, "over": {"until": "2025-01-01T00:00:00Z"}}.items():
    say(lambda: ada.decide(ada.propose_analysis("trial", id, {**analysis, **limit}), accept=True).state)
    say(lambda: room.run_analysis(id, right))
say(lambda: ada.ask("trial", "over", right))

print("# Tokens and signatures")
say(lambda: claims(room.token("sts.amazonaws.com")))
say(lambda: claims(room.token("a", subject="b", algorithm="PS256")))
say(lambda: room.token("a", algorithm="none"))
say(lambda: len(room.sign(b"three patients")))
say(lambda: room.sign(b""))

print("# Results")
weights = bytes(range(256)) * 5000
say(lambda: room.submit(weights, name="weights", to="weights.enc", summary="a test").state)
say(lambda: room.result("none"))
say(lambda: ada.result("trial", "none"))
say(lambda: ada.results("none"))
result = ada.results("trial")[0]
say(lambda: (result.name, result.size, result.approved_by))
result = ada.result("trial", result.id)
say(lambda: (result.name, result.size, result.summary, result.needs))
say(lambda: ada.approve(result))
say(lambda: ada.open_result(result, b"another file"))
say(lambda: ada.open_result(result, open("weights.enc", "rb").read()[:-1]))
say(lambda: ada.open_result(result, "weights.enc").read() == weights)
say(lambda: ada.save_result(result, "weights.enc", to="weights"))
say(lambda: (open("weights", "rb").read() == weights, ada.save_result(result, "weights.enc", to="weights")))
say(lambda: ada.reject(result, ""))
say(lambda: ada.approve(result, "fine").reasons)
say(lambda: ada.approve(result).approved_by)
say(lambda: room.result(result.id).state)
say(lambda: ada.reject(result, "too late"))
say(lambda: ada.open_result(result, "weights.enc").read() == weights)
say(lambda: room.submit(b"", name="empty", to="empty.enc", summary="nothing").state)
empty = next(one for one in ada.results("trial") if one.name == "empty")
say(lambda: ada.reject(empty, "nothing in it").rejected_by)
say(lambda: ada.open_result(empty, "empty.enc"))

print("# Questions")
counts = {"language": "count", "text": "people", "parameters": {"age": ages}, "amounts": {"privacy": "0.01"}}
say(lambda: ada.decide(ada.propose_analysis("trial", "counts", counts), accept=True).state)

def question():
    return next(room.questions(wait=0), None)

say(question)
say(lambda: ada.questions("trial"))
say(lambda: ada.questions("none"))
say(lambda: ada.ask("trial", "none"))
say(lambda: ada.ask("none", "counts", {"age": 60}))
say(lambda: ada.ask("trial", "counts", {"age": 91}))
say(lambda: ada.ask("trial", "counts", {"age": 60}, id="a.b"))
say(lambda: ada.ask("trial", "counts", {"age": 60}, id=result.id))
asked = ada.ask("trial", "counts", {"age": 60}, id="first")
say(lambda: (asked.state, asked.analysis, asked.parameters, asked.asked_by, asked.begun, asked.failure))
say(lambda: ada.ask("trial", "counts", {"age": 60}, id="first") == asked)
say(lambda: ada.ask("trial", "counts", {"age": 61}, id="first"))
first = question()
say(lambda: (first, first.contract, first.asked_by, first.digest == asked.digest, first.is_begun))
say(lambda: first.answer({"people": 3}))
say(lambda: first.fail("other"))
run = first.begin()
say(lambda: (run.text, run.parameters, run.amounts, run.left, run.digest == asked.digest, run.is_repeated))
say(lambda: (first.begin().left, question().is_begun))
say(lambda: first.answer("x" * 524287))
say(lambda: first.answer({"people": 3}))
say(lambda: first.answer({"people": 3}))
say(lambda: first.answer({"people": 4}))
say(first.begin)
say(lambda: ada.ask("trial", "counts", {"age": 62}, id="second").state)
second = question()
say(lambda: second.fail("DataMissing"))
say(lambda: second.fail("DataMissing"))
say(lambda: second.fail("KeyDoesNotOpen"))
say(second.begin)
say(lambda: [(one.id, one.state, one.failure) for one in ada.questions("trial")])
say(lambda: [(charge.analysis, charge.parameters, charge.question) for charge in ada.spending("trial")][-1])
answer = ada.result("trial", "first")
say(lambda: (answer.name, answer.size, answer.summary, answer.location, answer.state, answer.has_content))
say(lambda: ada.approve(answer))
say(lambda: ada.open_result(result))
say(lambda: ada.read_answer(answer))
say(lambda: ada.save_result(answer, to="answer"))
say(lambda: (len(open("answer").read()), ada.approve(answer).state, ada.read_answer(answer)))

print("# Languages")
newer = {"title": "Überblick", "language": "people_3", "text": "people", "tables": {"patients": "ab" * 32}}
newer |= {"amounts": {"gaussian": "0.02"}}
say(lambda: ada.decide(ada.propose_analysis("trial", "newer", newer), accept=True).state)
say(lambda: room.user_document("newer")["signedBy"] == [me])
say(lambda: ada.ask("trial", "newer", id="third").state)
for languages in ([], ["count"], ["count", "people_3"], ["no name"], "people_3"):
    say(lambda: next(room.questions(wait=0, languages=languages), None))
third = next(room.questions(wait=0, languages=["people_3"]))
say(lambda: third.begin().left)
largest = "é" * 262143
say(lambda: (third.answer(largest), ada.read_answer(ada.result("trial", "third")) == largest))

print("# Drafts and votes")
say(lambda: ada.draft("study", {"purpose": "a"}).state)
draft = ada.contract("study")
say(lambda: ada.draft("study", {"purpose": "b"}))
say(lambda: ada.change(draft, {"purpose": "c"}).state)
say(lambda: ada.change(draft, {"purpose": "d"}))
say(lambda: ada.propose(draft))
say(lambda: ada.vote(draft, accept=True))
say(lambda: ada.propose(ada.contract("study")).state)
study = ada.contract("study")
say(lambda: ada.vote(study, accept=True).state)
say(lambda: ada.vote(study, accept=True))
say(lambda: (ada.contract("study").data, ada.contract("study").state))
say(lambda: ada.contract("none"))
say(lambda: ada.vote(ada.propose(ada.draft("other", {"purpose": "f"})), accept=True))
say(lambda: ada.vote(ada.contract("other"), accept=False).state)
import hashlib
ada.propose(ada.draft("lease", {"cgs-pdf": {"name": "a.pdf", "sha256": hashlib.sha256(b"a").hexdigest()}}))
for file in (None, b"b"):
    try:
        print(ada.vote(ada.contract("lease"), accept=True, file=file).state)
    except CgsError as error:
        print(error.code)
say(lambda: ada.vote(ada.contract("lease"), accept=True, file=b"a").state)
say(lambda: ada.contract("other").state)
proposal = ada.propose(ada.contract("other"))
say(lambda: [action["name"] for action in ada.proposal(proposal.id).actions])
say(lambda: ada.withdraw(proposal).state)
say(lambda: ada.withdraw(proposal))
say(lambda: ada.proposal("none"))
say(lambda: ada.change(ada.contract("trial"), "e"))
say(ada.contracts)

print("# Without consent")
say(lambda: ada.set_consent("trial", given=False))
for call in (
    lambda: room.secret("ada/password"),
    lambda: room.secret("ada/none"),
    lambda: room.read("ada/patients"),
    room.consent,
    lambda: room.event("withdrawn"),
    lambda: room.charge({"privacy": "0.001"}),
    lambda: room.token("a"),
    lambda: room.sign(b"a"),
    lambda: room.submit(b"", name="late", to="late.enc", summary="late"),
    lambda: ada.open_result(result, "weights.enc"),
    lambda: ada.set_consent("trial", given=True),
    room.consent,
):
    say(call)
"""

# Runs a program beside a fake, and notes what that has seen.
BESIDE = {
    "python": """
import json, pathlib, subprocess, sys
from cgs.testing import FakeCleanRoom

data = {"ada/patients": b"person\\n1\\n", "ada/folder": "folder"}
budgets = {"budgets": {"privacy": "2", "gaussian": "1"}, "budget_units": {"gaussian": "rho"}}
with FakeCleanRoom(secrets={"ada/password": "x"}, data=data, **budgets) as room:
    subprocess.run(sys.argv[1:], check=True)
    seen = {"releases": room.releases, "events": room.events}
    pathlib.Path("seen.json").write_text(json.dumps(seen))
""",
    "node": """
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { FakeCleanRoom } from "cgs/testing";

const data = { "ada/patients": Buffer.from("person\\n1\\n"), "ada/folder": "folder" };
const budgets = { budgets: { privacy: "2", gaussian: "1" }, budgetUnits: { gaussian: "rho" } };
const room = await FakeCleanRoom.start({ secrets: { "ada/password": "x" }, data, ...budgets });
const [program, ...words] = process.argv.slice(2);
[process.exitCode] = await once(spawn(program, words, { stdio: "inherit" }), "exit");
const { releases, events } = room;
writeFileSync("seen.json", JSON.stringify({ releases, events }));
await room.close();
""",
}

# Reads data in parts, as clients do that continue after a lost connection.
PARTS = """
import http.client, os
from cgs import Member

def ask(method, query, wanted=None):
    server = http.client.HTTPConnection("127.0.0.1", int(os.environ["GOVERNANCE_PORT"]))
    server.request(method, f"/data/ada/patients{query}", headers={"range": wanted} if wanted else {})
    answer = server.getresponse()
    print(answer.status, answer.getheader("content-range"), answer.getheader("accept-ranges"), answer.read()[:9])

ask("GET", "?open=a", "bytes=0-2")
Member().set_consent("trial", given=False)
ask("GET", "?open=a", "bytes=3-")
ask("GET", "?open=a", "bytes=9-")
ask("GET", "?open=a")
ask("DELETE", "?open=a")
ask("GET", "?open=a", "bytes=0-2")
"""
ANSWERS = """
206 bytes 0-2/9 bytes b'per'
206 bytes 3-8/9 bytes b'son\\n1\\n'
416 bytes */9 bytes b''
200 None bytes b'person\\n1\\n'
200 None None b'{}'
403 None None b'{"error":'
"""

# As the calls in Python above.
REVIEW = """
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { CleanRoom, Member } from "cgs";
import { FakeCleanRoom } from "cgs/testing";

const fake = await FakeCleanRoom.start();
const ada = new Member();
const weights = Buffer.alloc(2_500_000, "weights");
const { id } = await new CleanRoom().submit(weights, { to: "weights.enc", name: "weights", summary: "a test" });
const [listed] = await ada.results("trial");
assert.deepEqual([listed.id, listed.name, listed.size], [id, "weights", undefined]);
const result = await ada.result("trial", id);
assert.deepEqual([result.size, result.summary, result.state], [weights.length, "a test", "Pending"]);
await assert.rejects(ada.approve(result), { code: "ResultNotReviewed" });
await assert.rejects(ada.openResult(result, weights), { code: "ResultFileInvalid" });
assert.deepEqual(await ada.openResult(result, "weights.enc"), weights);
assert.deepEqual(await ada.openResult(result, readFileSync("weights.enc")), weights);
await ada.saveResult(result, "weights.enc", "weights");
assert.deepEqual(readFileSync("weights"), weights);
await assert.rejects(ada.saveResult(result, "weights.enc", "weights"), /already exists/);
const approved = await ada.approve(result, { reason: "fine" });
assert.deepEqual([approved.state, approved.approvedBy, approved.reasons], ["Approved", ["ada"], { ada: "fine" }]);
await assert.rejects(ada.reject(result, "late"), { code: "ResultAlreadyDecided" });
await fake.close();
assert.equal(process.env.GOVERNANCE_PORT, undefined);
"""

# Two parties decide, and each can stop the clean room. The same in each language.
PARTIES = {
    "python": """
from cgs import CleanRoom
from cgs.testing import FakeCleanRoom

with FakeCleanRoom(secrets={"birch/b": "1", "ada/a": "2"}) as room:
    ada, birch = room.member("ada"), room.member("birch")
    ada.propose(ada.draft("study", "a text"))
    print(*[member.vote(member.contract("study"), accept=True).state for member in (ada, birch)])
    birch.set_consent("trial", given=False)
    ada.set_consent("trial", given=True)
    print(CleanRoom().consent().is_given)
    birch.set_consent("trial", given=True)
    print(CleanRoom().consent().is_given)
""",
    "node": """
import { CleanRoom } from "cgs";
import { FakeCleanRoom } from "cgs/testing";

const room = await FakeCleanRoom.start({ secrets: { "birch/b": "1", "ada/a": "2" } });
const [ada, birch] = ["ada", "birch"].map((party) => room.member(party));
await ada.propose(await ada.draft("study", "a text"));
const first = await ada.vote(await ada.contract("study"), true);
const second = await birch.vote(await birch.contract("study"), true);
console.log(first.state, second.state);
await birch.setConsent("trial", false);
await ada.setConsent("trial", true);
console.log((await new CleanRoom().consent()).isGiven ? "True" : "False");
await birch.setConsent("trial", true);
console.log((await new CleanRoom().consent()).isGiven ? "True" : "False");
await room.close();
""",
}

# The clean room of the page on agents.
SUBMITS = """
from cgs import CleanRoom
from cgs.testing import FakeCleanRoom

fake = FakeCleanRoom()
fake.__enter__()
CleanRoom().submit(b"layer,weight\\n1,0.5\\n", name="adapter.csv", to="adapter.csv.enc", summary="weights")
"""


def told(said: str) -> list[str]:
    """Returns what a program has said, without the ids, which always differ."""
    plain = re.sub(r"\b2\.[1-9]\d*\b(?! left)", "TRANSACTION", re.sub(r"[0-9a-f]{64}", "MEMBER", said))
    return re.sub(r"\b[0-9a-f]{16}\b", "RESULT", plain).splitlines()


def stage(directory: Path) -> Path:
    """Writes the data and the program."""
    (directory / "folder/deep").mkdir(parents=True)
    (directory / "folder/one.txt").write_text("1")
    (directory / "folder/deep/two.txt").write_text("2")
    (directory / "patients.csv").write_text("person\n1\n")
    (directory / "scenario.py").write_text(SCENARIO)
    return directory


@pytest.fixture(scope="module", autouse=True)
def real(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> subprocess.Popen[str]:
    """Starts the program beside a real sidecar. The other tests run meanwhile."""
    directory = stage(tmp_path_factory.mktemp("real"))
    data = ["--data", "ada/patients=patients.csv", "--data", "ada/folder=folder"]
    given = [*data, "--secret", "ada/password=x", "--budget", "privacy: 2", "--budget", "gaussian: rho 1"]
    return tools.start([tools.CGS, "dev", *given, "--", installed.python, "scenario.py"], directory, {})


@pytest.mark.parametrize("language", ["python", "node"])
def test_data_of_a_fake_stay_open_for_their_parts(language: str, installed: tools.Installed, tmp_path: Path) -> None:
    words = [str(installed.python), "-c", PARTS]
    said = installed.run(BESIDE[language], language, stage(tmp_path), {}, *words)
    assert said.strip() == ANSWERS.strip()


@pytest.mark.parametrize("language", ["python", "node"])
def test_all_parties_of_a_fake_decide(language: str, installed: tools.Installed, tmp_path: Path) -> None:
    assert installed.run(PARTIES[language], language, tmp_path, {}) == "Open Accepted\nFalse\nTrue\n"


def test_members_review_results_in_typescript(installed: tools.Installed, tmp_path: Path) -> None:
    assert installed.run(REVIEW, "node", tmp_path, {}) == ""


def test_the_page_on_agents_reviews_a_result(installed: tools.Installed, tmp_path: Path) -> None:
    page = (tools.REPOSITORY / "docs/members/agent.md").read_text()
    block = re.search(r"^```python [^\n]*\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    assert block
    said = installed.run(SUBMITS + block[1], "python", tmp_path, {}).splitlines()
    assert said[0].endswith("adapter.csv Pending")
    assert said[-1] == "Approved"


@pytest.fixture(scope="module")
def expected(real: subprocess.Popen[str]) -> list[str]:
    """Returns what the program has said there."""
    output, _ = real.communicate(timeout=tools.LIMIT)
    assert real.returncode == 0, output
    said = told(output)
    return said[said.index("# Secrets and data") :]


@pytest.mark.parametrize("language", ["python", "node"])
def test_a_program_gets_the_same_answers_from_a_fake(
    language: str, expected: list[str], installed: tools.Installed, tmp_path: Path
) -> None:
    words = [str(installed.python), "scenario.py"]
    assert told(installed.run(BESIDE[language], language, stage(tmp_path), {}, *words)) == expected
    offered = expected[expected.index("# Languages") + 1 :][:6]
    assert offered == ["Accepted", "True", "Asked", "None", "None", "Question('third', 'newer', {})"]
    assert expected[expected.index("# Drafts and votes") - 1] == "(None, True)", "an answer of 512 KiB arrives"
    seen = json.loads((tmp_path / "seen.json").read_text())
    assert seen["releases"][:3] == ["ada/password", "cleanroom/found", "ada/patients"]
    assert seen["events"] == [{"rows": 3}, [1, 2.5, "é"], "withdrawn"]
