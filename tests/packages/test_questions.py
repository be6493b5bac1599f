"""A question by a real service whose answers are lost: it is asked, charged and answered once, as both audits find."""

from __future__ import annotations

import http.client
import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import tools

if TYPE_CHECKING:
    from collections.abc import Iterator

# Asks as a party, begins as the clean room, and is stopped.
BEGINS = """
import os
from cgs import CleanRoom, Member

ada = Member()
ages = {"type": "integer", "least": 50, "most": 90}
people = {"language": "people_3", "text": "people", "parameters": {"age": ages}, "amounts": {"privacy": "0.25"}}
ada.decide(ada.propose_analysis("trial", "people", people), accept=True)
ada.ask("trial", "people", {"age": 60})
for question in CleanRoom().questions(languages=["people_3"]):
    assert not question.is_begun
    question.begin()
    os._exit(0)
"""

# Is started in its place, and answers. Then its party reviews that.
ANSWERS = """
import assert from "node:assert/strict";
import { CleanRoom, Member } from "cgs";

const room = new CleanRoom();
assert.equal((await room.budgets())[0].unit, "rho");
assert.ok((await room.questions({ wait: 0 }).next()).done, "only a workload that lists people_3 gets the question");
for await (const question of room.questions({ wait: 0, languages: ["sql", "people_3"] })) {
  assert.ok(question.isBegun);
  const { text, parameters, left } = await question.begin();
  await question.answer({ text, ...parameters, left });
}
const ada = new Member();
const [question, ...others] = await ada.questions("trial");
const result = await ada.result("trial", question.id);
await assert.rejects(ada.approve(result), { code: "ResultNotReviewed" });
const answer = await ada.readAnswer(result);
const { state } = await ada.approve(result);
const charges = await ada.spending("trial");
const isItsCharge = charges[0].question === question.id;
console.log(JSON.stringify({ answer, state, others, charges: charges.length, isItsCharge }));
"""


class Losing(BaseHTTPRequestHandler):
    """Passes requests on, and loses the first answer of each kind."""

    to: int
    kinds: set[str]

    def do_POST(self) -> None:
        """Passes a request on."""
        server = http.client.HTTPConnection("127.0.0.1", self.to, timeout=tools.LIMIT)
        body = self.rfile.read(int(self.headers.get("content-length") or 0))
        server.request(self.command, self.path, body, {"content-type": "application/json"})
        answer = server.getresponse()
        content = answer.read()
        kind = self.path.split("/")[-2 if self.command == "PUT" else -1]
        if kind in self.kinds:
            self.kinds.remove(kind)
            return
        self.send_response(answer.status)
        for name in ("content-type", "x-ms-ccf-transaction-id"):
            if value := answer.getheader(name):
                self.send_header(name, value)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST

    def log_message(self, *_: object) -> None:
        """Says nothing."""


@contextmanager
def losing(url: str, *kinds: str) -> Iterator[str]:
    """Returns the URL of a server that passes requests on, and loses the first answers of these kinds."""
    about = {"to": urlsplit(url).port, "kinds": set(kinds)}
    handler = type("LosingThese", (Losing,), about)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
    assert not about["kinds"], "all of these were lost"


def audit(trial: tools.Trial, directory: Path) -> None:
    """Has both audits repeat the ledger, once a member has also rehearsed a recovery."""
    tools.run([tools.CGS, "member", "rehearse"], directory, trial.settings)
    node = Path(trial.about["profiles"]).parent / "node"
    certificate = node / "service_cert.pem"
    recomputed = tools.run(["node", tools.REPOSITORY / "tools/audit/recompute.mjs", node / "ledger"], directory)
    assert "ballots on user documents: 1 signed, 0 unsigned" in recomputed
    report: list[str | Path] = [tools.CGS, "audit", "report", node / "ledger", "--service-cert", certificate]
    audited = tools.run([*report, "--output", "json"], directory)
    assert "approved document “people” with a signed ballot" in audited
    assert '"unit": "rho"' in audited


def test_a_question_counts_once_although_answers_and_a_program_are_lost(
    installed: tools.Installed, tmp_path: Path
) -> None:
    with (
        tools.trial(["--budget", "privacy: rho 2"], tmp_path) as trial,
        losing(trial.settings["CGS_AGENT_URL"], "questions") as agent,
        losing(f"http://127.0.0.1:{trial.settings['GOVERNANCE_PORT']}", "begin", "answer") as sidecar,
    ):
        settings = {"CGS_AGENT_URL": agent, "GOVERNANCE_PORT": str(urlsplit(sidecar).port)}
        installed.run(BEGINS, "python", tmp_path, settings)
        said = json.loads(installed.run(ANSWERS, "node", tmp_path, settings))
        audit(trial, tmp_path)
    assert said["answer"] == {"text": "people", "age": 60, "left": {"privacy": "1.750"}}
    assert (said["state"], said["others"], said["charges"], said["isItsCharge"]) == ("Approved", [], 1, True)
