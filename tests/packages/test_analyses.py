"""Budgets and approved analyses: by both packages, and in the clean room of `examples/approved-analyses`."""

from __future__ import annotations

import json
import re
import shutil
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any

import pytest

import tools

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

EXAMPLE = tools.REPOSITORY / "examples/approved-analyses"
TEXT = "SELECT person, 'all' FROM people WHERE age <= $oldest"

# The same in each language: prints the same lines.
CHARGES = {
    "python": """
from decimal import Decimal
from cgs import CgsError, CleanRoom
room = CleanRoom()
for amount in (0.5, "0.0000000001", "1e3", "-1"):
    try:
        room.charge({"python": amount})
    except (TypeError, ValueError) as error:
        print(error)
print(*room.charge({"python": "0.5"}, purpose="a test").left.values())
print(*room.charge({"python": "0.25"}).left.values(), *room.charge({"python": Decimal("0.25")}).left.values())
try:
    room.charge({"python": "1.001"})
except CgsError as error:
    print(error)
print(*[f"{one.left} of {one.most}" for one in room.budgets() if one.name == "python"])
print(room.charge({"python": "0.000001"}).left["python"])
""",
    "node": """
import { CgsError, CleanRoom } from "cgs";
const room = new CleanRoom();
for (const amount of [0.5, "0.0000000001", "1e3", "-1"]) {
  await room.charge({ node: amount }).catch((error) => console.log(error.message));
}
console.log((await room.charge({ node: "0.5" }, "a test")).left.node);
console.log((await room.charge({ node: "0.25" })).left.node, (await room.charge({ node: "0.250" })).left.node);
await room.charge({ node: "1.001" }).catch((error) => console.log(error.message));
console.log(...(await room.budgets()).filter(({ name }) => name === "node").map((one) => `${one.left} of ${one.most}`));
console.log((await room.charge({ node: "0.000001" })).left.node);
""",
}

# Passes integers as amounts, then a decimal string.
INTEGERS = {
    "python": """
from cgs import CleanRoom, Member
from cgs.testing import FakeCleanRoom
with FakeCleanRoom(budgets={"privacy": "2", "money": "2"}):
    for call in (
        lambda: CleanRoom().charge({"privacy": 1}),
        lambda: Member().propose_analysis("trial", "n", {"language": "sql", "text": "1", "amounts": {"money": 250}}),
        lambda: FakeCleanRoom(budgets={"time": 2}),
    ):
        try:
            call()
        except TypeError as error:
            print(error)
    print("left", CleanRoom().charge({"privacy": "1"}).left["privacy"])
""",
    "node": """
import { CleanRoom, Member } from "cgs";
import { FakeCleanRoom } from "cgs/testing";
const fake = await FakeCleanRoom.start({ budgets: { privacy: "2", money: "2" } });
const say = (error) => console.log(error.message);
await new CleanRoom().charge({ privacy: 1 }).catch(say);
await new Member().proposeAnalysis("trial", "n", { language: "sql", text: "1", amounts: { money: 250 } }).catch(say);
await FakeCleanRoom.start({ budgets: { time: 2 } }).catch(say);
console.log("left", (await new CleanRoom().charge({ privacy: "1" })).left.privacy);
await fake.close();
""",
}

# Ada and Birch agree on an analysis, with their agents.
AGREEMENT = {
    "python": """
import sys
from cgs import CgsError, CleanRoom, Member
text, *agents = sys.argv[1:]
ada, birch = map(Member, agents)
room = CleanRoom()

def run(**parameters):
    try:
        analysis = room.run_analysis("ages-python", parameters)
        print(analysis.text == text, analysis.parameters, *analysis.amounts.values(), *analysis.left.values())
    except CgsError as error:
        print(error.code)

parameters = {"oldest": {"type": "integer", "least": 50, "most": 90}}
approved = {"language": "sql", "text": text, "parameters": parameters, "amounts": {"ages-python": "0.4"}}
print(ada.decide(ada.propose_analysis("trial", "ages-python", approved), accept=True).state)
run(oldest=70)
print(birch.decide(birch.document("ages-python"), accept=True).state)
run(oldest=70)
run(oldest=91)
run(oldest=70, youngest=1)
try:
    ada.propose_analysis("trial", "ages-python", {**approved, "text": "SELECT * FROM people"})
except CgsError as error:
    print("unchanged", error.status)
birch.set_consent("trial", given=False)
run(oldest=70)
birch.set_consent("trial", given=True)
run(oldest=50)
run(oldest=50)
print(*[(one.analysis, one.parameters["oldest"]) for one in birch.spending("trial") if one.analysis == "ages-python"])
""",
    "node": """
import { CleanRoom, Member } from "cgs";
const [text, ...agents] = process.argv.slice(2);
const [ada, birch] = agents.map((agent) => new Member(agent));
const room = new CleanRoom();

async function run(parameters) {
  try {
    const { text: found, parameters: bound, amounts, left } = await room.runAnalysis("ages-node", parameters);
    const shown = JSON.stringify(bound).replaceAll('"', "'").replace(":", ": ");
    console.log(found === text ? "True" : "False", shown, ...Object.values(amounts), ...Object.values(left));
  } catch (error) {
    console.log(error.code);
  }
}

const parameters = { oldest: { type: "integer", least: 50, most: 90 } };
const approved = { language: "sql", text, parameters, amounts: { "ages-node": "0.4" } };
console.log((await ada.decide(await ada.proposeAnalysis("trial", "ages-node", approved), true)).state);
await run({ oldest: 70 });
console.log((await birch.decide(await birch.document("ages-node"), true)).state);
await run({ oldest: 70 });
await run({ oldest: 91 });
await run({ oldest: 70, youngest: 1 });
await ada
  .proposeAnalysis("trial", "ages-node", { ...approved, text: "SELECT * FROM people" })
  .catch((error) => console.log("unchanged", error.status));
await birch.setConsent("trial", false);
await run({ oldest: 70 });
await birch.setConsent("trial", true);
await run({ oldest: 50 });
await run({ oldest: 50 });
const runs = (await birch.spending("trial")).filter(({ analysis }) => analysis === "ages-node");
console.log(...runs.map(({ analysis, parameters }) => `('${analysis}', ${parameters.oldest})`));
""",
}


@pytest.fixture(scope="module")
def trial(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[tools.Trial, Path]]:
    """Returns a clean room with budgets, and its folder."""
    assert installed.python.exists()
    directory = tmp_path_factory.mktemp("trial")
    budgets = [
        f"--budget={name}: {most}" for name, most in (("python", 2), ("node", 2), ("ages-python", 1), ("ages-node", 1))
    ]
    parties = ["--secret", "ada/a=1", "--secret", "birch/b=2"]
    with tools.trial([*budgets, *parties], directory) as trial:
        yield trial, directory


@pytest.fixture(scope="module")
def light(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Returns a folder for `PYTHONPATH` that hides scikit-learn, since OpenDP takes seconds to import it."""
    directory = tmp_path_factory.mktemp("light")
    (directory / "sklearn.py").write_text("raise ModuleNotFoundError('hidden', name='sklearn')")
    return str(directory)


class Lossy(BaseHTTPRequestHandler):
    """Passes requests to the sidecar, and loses each first answer to a charge."""

    sidecar = ""
    seen: set[bytes]

    def do_POST(self) -> None:
        """Passes a request on."""
        body = self.rfile.read(int(self.headers.get("content-length") or 0))
        headers = {"content-type": "application/json"}
        asked = urllib.request.Request(self.sidecar + self.path, body or None, headers, method=self.command)
        try:
            with urllib.request.urlopen(asked) as answer:
                status, content = answer.status, answer.read()
        except urllib.error.HTTPError as refusal:
            status, content = refusal.code, refusal.read()
        if body and body not in self.seen:
            self.seen.add(body)
            self.close_connection = True
            return
        self.send_response(status)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST

    def log_message(self, *_: object) -> None:
        """Says nothing."""


@pytest.mark.parametrize("language", ["python", "node"])
def test_charges_are_exact_and_count_once_although_each_answer_is_lost(
    trial: tuple[tools.Trial, Path], installed: tools.Installed, language: str
) -> None:
    running, directory = trial
    handler = type("Lossy", (Lossy,), {"sidecar": running.about["sidecar"], "seen": set()})
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        settings = running.settings | {"GOVERNANCE_PORT": str(server.server_port)}
        said = installed.run(CHARGES[language], language, directory, settings).splitlines()
        server.shutdown()
    assert said[0].startswith('0.5 is not an exact amount. Use a decimal such as "0.5"')
    assert all("is not a valid amount" in line for line in said[1:4])
    assert said[4:6] == ["1.500", "1.250 1.000"]
    assert said[6].startswith("BudgetExhausted: ")
    assert "1.000" in said[6]
    assert said[7:] == ["1.000 of 2.000", "0.999999"]


@pytest.mark.parametrize("language", ["python", "node"])
def test_integer_amounts_are_refused(installed: tools.Installed, tmp_path: Path, language: str) -> None:
    said = installed.run(INTEGERS[language], language, tmp_path, {})
    assert "left 1.000" in said
    refused = re.findall(r'integer amount (\d+) for the budget .(\w+). .* or "([0-9.]+)" for thousandths', said)
    assert refused == [("1", "privacy", "0.001"), ("250", "money", "0.250"), ("2", "time", "0.002")], said


@pytest.mark.parametrize("language", ["python", "node"])
def test_only_what_all_owners_have_approved_runs(
    trial: tuple[tools.Trial, Path], installed: tools.Installed, language: str
) -> None:
    running, directory = trial
    agents = [member["agent"] for member in running.about["members"]]
    said = installed.run(AGREEMENT[language], language, directory, running.settings, TEXT, *agents)
    assert said.splitlines() == [
        "Proposed",
        "UserDocumentNotAccepted",
        "Accepted",
        "True {'oldest': 70} 0.400 0.600",
        "ParameterNotApproved",
        "ParameterNotApproved",
        "unchanged 405",
        "ContractDisabled",
        "True {'oldest': 50} 0.400 0.200",
        "BudgetExhausted",
        f"('ages-{language}', 70) ('ages-{language}', 50)",
    ]


# Nobody can approve a text alone, and the program runs none that charges nothing, since it could add no noise.
FREE = """
echo '{"analysis": {"language": "sql", "text": "SELECT person, person FROM people"}}' > free.json
cgs --profile birch user-document create free --contract trial --file free.json --approver birch || true
agree free
ask '{"analysis": "free", "parameters": {}}' || true
"""
# The analysis of the reference page.
SHOWN = """
agree shown
answer=$(ask '{"analysis": "shown", "parameters": {"ward": "heart", "since": "2025-07-01", "youngest": 40}}')
cgs --profile ada review trial "$answer" --file "$answer.enc" --to reviewed-months.json
cat reviewed-months.json && echo
cgs --profile ada contract spending trial
"""
STEPS = """
agree() {
    cgs --profile birch user-document create "$1" --contract trial --file "$1.json"
    cgs --profile birch user-document propose "$1"
    for party in ada birch; do
        approve $party trial "$1"
    done
}
ask() {
    cgs --profile birch secret put trial question --value "$1" --replace > stored
    python3 analyse.py
}
"""


def shown_analysis() -> str:
    """Returns the analysis that the reference page shows."""
    page = (tools.REPOSITORY / "docs/reference/files.md").read_text()
    block = re.search(r"^## Analyses\n.*?^```json\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    assert block
    return block[1]


def test_the_example_answers_by_approved_analyses_only(installed: tools.Installed, tmp_path: Path, light: str) -> None:
    assert installed.python.exists()
    shutil.copytree(EXAMPLE.parent, tmp_path / "examples")
    example = tmp_path / "examples" / EXAMPLE.name
    with (example / "steps.sh").open("a") as steps:
        steps.write(f"{STEPS}{FREE}cat > shown.json <<'END'\n{shown_analysis()}END\n{SHOWN}")
    said = tools.run([example / "run.sh"], tmp_path, {"TMPDIR": str(tmp_path), "PYTHONPATH": light})
    answers = [json.loads(line) for line in said.splitlines() if line.startswith('{"counts": ')]
    assert len(answers) == 2, said
    counts = answers[0]["counts"]
    assert counts["few refills"] > 2 * counts["most refills"], said
    assert (round(answers[0]["noiseScale"], 3), answers[0]["threshold"]) == (4.0, 69)
    assert sorted(answers[1]["counts"], key=int) == ["7", "8", "9", "10", "11", "12"]
    assert "ParameterNotApproved" in said
    assert "must be approved by all parties to the contract" in said
    assert "free cannot run, and nothing was charged: it does not charge the budget 'privacy of people'" in said
    assert "0.000001 of delta (0.000008 left), 0.5 of privacy of people (1 left), by the analysis shown" in said


# Runs the program of the example for each case, and prints how it ends and what is left of the budgets.
ENDS = """
import json, runpy, sys
from cgs import CleanRoom
from cgs.testing import FakeCleanRoom

read = CleanRoom.user_document
tables = {"ada/patients": b"person,age,day\\n1,50,2025-03-01\\n", "birch/claims": b"person,refills\\n1,0.5\\n"}
program, *cases = sys.argv[1:]
for case in map(json.loads, cases):
    question = json.dumps(case.get("question", {"analysis": "one", "parameters": {}}))
    analysis = {"language": "sql", "text": "SELECT person, age FROM people", **case["analysis"]}
    CleanRoom.user_document = lambda *of, earlier=case.get("earlier"): earlier or read(*of)
    budgets = case.get("budgets", {"privacy of people": "2"})
    given = {"secrets": {"birch/question": question}, "data": tables, "budgets": budgets}
    with FakeCleanRoom(**given, analyses={"one": analysis}):
        end = ""
        try:
            runpy.run_path(program)
        except SystemExit as why:
            end = str(why)
        print(json.dumps([end, *[str(budget.left) for budget in CleanRoom().budgets()]]))
"""
SINCE = {"since": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}}
AMOUNTS = {"privacy of people": "0.5"}
# What is approved, the given parameters, and a part of the reason why that cannot run.
CANNOT_RUN: list[tuple[dict[str, Any], dict[str, Any], str]] = [
    ({"text": "select ward, count(*) from vitals group by ward"}, {}, "SELECT person, GROUP FROM people WHERE"),
    ({"text": "SELECT person, count(*) OVER () FROM people"}, {}, "cannot use WINDOW"),
    ({"text": "SELECT person, ward FROM people"}, {}, 'column "ward" not found'),
    ({"text": "SELECT person, age FROM people WHERE age > $least"}, {}, "least"),
    ({"text": "SELECT person, month(day) FROM people"}, {}, "month(VARCHAR)"),
    ({"text": "SELECT person, 1 FROM people WHERE age = 1 AND age > 'x'"}, {}, "Could not convert"),
    ({"text": "SELECT person, 1 FROM people WHERE day > $since", "parameters": SINCE}, {"since": "May"}, "a date"),
    ({"language": "duckdb_1_0"}, {}, "duckdb_1_0"),
    ({"amounts": {}}, {}, "does not charge the budget 'privacy of people'"),
]


def ends(installed: tools.Installed, directory: Path, light: str, cases: list[dict[str, Any]]) -> list[list[str]]:
    """Returns for each case what the program says at its end, and what is left of the budgets."""
    words = [json.dumps({**case, "analysis": {"amounts": AMOUNTS, **case.get("analysis", {})}}) for case in cases]
    settings = {"PYTHONPATH": f"{light}:{EXAMPLE}"}
    said = tools.run([installed.python, "-c", ENDS, EXAMPLE / "analyse.py", *words], directory, settings)
    return [json.loads(line) for line in said.splitlines() if line.startswith("[")]


def test_what_the_example_cannot_run_is_not_charged(installed: tools.Installed, tmp_path: Path, light: str) -> None:
    cases = [
        {"analysis": analysis, "question": {"analysis": "one", "parameters": parameters}}
        for analysis, parameters, _ in CANNOT_RUN
    ]
    *found, unreadable = ends(installed, tmp_path, light, [*cases, {"question": "one"}])
    for (end, left), (_, _, reason) in zip(found, CANNOT_RUN, strict=True):
        assert end.startswith("one cannot run, and nothing was charged: "), end
        assert reason in end
        assert left == "2.000"
    assert unreadable[0].startswith("the question must have the form")
    assert unreadable[1] == "2.000"


def test_the_example_charges_delta_if_there_is_a_budget(installed: tools.Installed, tmp_path: Path, light: str) -> None:
    both = {"privacy of people": "2", "delta": "0.000010"}
    charging = {"amounts": {**AMOUNTS, "delta": "0.000001"}}
    without, charged = ends(installed, tmp_path, light, [{"budgets": both}, {"budgets": both, "analysis": charging}])
    assert "does not charge the budget 'delta'" in without[0]
    assert without[1:] == ["2.000", "0.00001"]
    assert charged == ["", "1.500", "0.000009"]


def test_the_example_runs_no_other_text_than_it_checked(installed: tools.Installed, tmp_path: Path, light: str) -> None:
    analysis = {"language": "sql", "text": "SELECT person, 1 FROM people", "amounts": AMOUNTS}
    ((end, left),) = ends(installed, tmp_path, light, [{"earlier": {"data": {"analysis": analysis}}}])
    assert end.startswith("one was charged but did not run, because a different version")
    assert left == "1.500"


# Each has a fault that would break the promise to those in the table.
REFUSED = [
    "SELECT person, (SELECT count(*) FROM people) FROM people",
    "SELECT person, count(*) OVER () FROM people",
    "SELECT person, stats(age) FROM people",
    "SELECT person, rowid FROM people",
    "SELECT person, sleep_ms(age) FROM people",
    "SELECT person, 1 FROM people WHERE person IN (SELECT max(person) FROM people)",
    "SELECT person, 1 FROM people LIMIT 20",
    "SELECT person, 1 FROM people p JOIN people q USING (person)",
    "SELECT person, 1 FROM people UNION ALL SELECT 1, 1",
    "SELECT max(person) AS person, 1 FROM people",
    "FROM read_csv('/etc/hostname')",
    "SELECT person, 1 FROM people; DROP VIEW people",
]

COUNTS = """
import sys
import pandas, private_counts
people = pandas.DataFrame({"person": [*range(1000), *range(1000), None], "age": range(2001)})


def groups(text, given):
    return private_counts.Query(people, {"language": "sql", "text": text}, given).groups()


for text in sys.argv[2:]:
    try:
        print(groups(text, {}))
    except ValueError as error:
        print("refused:", error)
print(len(groups(sys.argv[1], {"oldest": 1500})))
# Fails for one person.
print(len(groups("SELECT person, 1 FROM people WHERE age + 9223372036854774808 > 0", {})))
# With this noise, a group of 15 could show that a single person is in it.
print(private_counts.Noise(1.0, 1e-6, 10).count([*["a"] * 500, *["b"] * 15]))
"""


def test_each_person_counts_once_and_alone(installed: tools.Installed, tmp_path: Path, light: str) -> None:
    settings = {"PYTHONPATH": f"{light}:{EXAMPLE}"}
    said = tools.run([installed.python, "-c", COUNTS, TEXT, *REFUSED], tmp_path, settings).splitlines()
    assert len([line for line in said if line.startswith("refused: ")]) == len(REFUSED), said
    assert said[-3:-1] == ["1000", "1000"]
    found = re.fullmatch(r"\{'a': (\d+)\}", said[-1])
    assert found, said
    assert 470 < int(found[1]) < 530
