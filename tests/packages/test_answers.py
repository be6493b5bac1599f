"""The program that answers questions: a contract from its tables to an approved answer."""

from __future__ import annotations

import json
import re
import signal
from pathlib import Path

import pytest

import tools

TABLE = {
    "data": "ada/patients",
    "budget": "privacy of people",
    "person": {"column": "person", "kind": "id"},
    "rows": "one",
    "columns": {"ward": {"type": "text", "choices": ["heart", "lungs"]}},
}
ANALYSIS = {
    "language": "people_3",
    "text": "people in patients\nby patients.ward",
    "smallestGroup": 10,
    "amounts": {"privacy of people": "10"},
}
CHANGING = re.compile(r'"(time|uptime|begun|request|commitment|question|left)":("[^"]*"|{[^}]*})')
"""Members of records that differ for each question."""
AGREEMENT = """
set -eu
ada() { cgs --profile ada "$@"; }
for document in trial.patients wards; do
    ada user-document create $document --contract trial --file $document.json --approver ada
    ada user-document propose $document
    ada review trial $document | sed -n "s/^to approve: //p" | sh -e
done
"""
ASK_UNTIL_BEGUN = """
import time
from cgs import Member
ada = Member()
ada.ask("trial", "wards", id="by-room-run")
while any(question.state == "Asked" for question in ada.questions("trial")):
    time.sleep(0.2)
"""


def public_records(ledger: Path, question: str) -> list[tuple[str, str, int]]:
    """Returns what a ledger tells everybody about a question, without ids, times and random numbers."""
    listed = tools.run([tools.CGS, "ledger", "show", ledger, "--table", "cgs", "--output", "json"], ledger)
    records = []
    for entry in map(json.loads, listed.splitlines()):
        for table in entry["tables"]:
            for write in table["writes"]:
                # Removed keys have no value.
                value = write["value"] or ""
                if write["key"] == question or f'"question":"{question}"' in value:
                    records.append((table["name"], CHANGING.sub("", value), entry["private_bytes"]))
    return records


def check_room_run(installed: tools.Installed, trial: tools.Trial, directory: Path) -> None:
    """Has `cgs room run` answer a question, and stops it once the question has been charged."""
    evidence = tools.REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
    options: list[str | Path] = ["--attestation-report", evidence, "--data-dir", trial.about["data"], "--port", "0"]
    words: list[str | Path] = [tools.CGS, "room", "run", "trial", "--answers", "--work-dir", "work", *options]
    room = tools.start(words, directory, trial.settings)
    try:
        tools.run([installed.python, "-c", ASK_UNTIL_BEGUN], directory, trial.settings)
        assert "--work-dir" in tools.run(words, directory, trial.settings, code=1)
    finally:
        room.send_signal(signal.SIGINT)
        said, _ = room.communicate(timeout=tools.LIMIT)
    assert room.returncode == 0, said
    assert "✓ data ada/patients" in said
    assert "answered query by-room-run" in said
    assert not (directory / "work/answers-room/rows").exists()


def test_a_faulty_room_charges_once_and_answers_once(installed: tools.Installed, tmp_path: Path) -> None:
    rows = "".join(f"{number}\t{'heart' if number % 3 else 'lungs'}\n" for number in range(900))
    (tmp_path / "patients.tsv").write_text("person\tward\n" + rows)
    (tmp_path / "trial.patients.json").write_text(json.dumps({"table": TABLE}))
    (tmp_path / "wards.json").write_text(json.dumps({"analysis": ANALYSIS}))
    budget = "privacy of people: rho 200; only approved analyses"
    with tools.trial(["--data", "ada/patients=patients.tsv", "--budget", budget], tmp_path) as trial:
        tools.run(["bash", "-c", AGREEMENT], tmp_path, trial.settings)
        trial.hide_governance(tmp_path)
        program = tools.REPOSITORY / "packages/answers/tests/faulty_room.py"
        words: list[str | Path] = [installed.python, program, trial.settings["CGS_AGENT_URL"], "begin", "answer"]
        found = json.loads(tools.run(words, tmp_path, trial.settings).splitlines()[-1])
        check_room_run(installed, trial, tmp_path)
        ledger = Path(trial.about["profiles"]).parent / "node/ledger"
        records = {question: public_records(ledger, question) for question in found["answers"]}
    killed = ["0-after", "0-before", "1-after", "1-before"]
    failed = ["code", "data", "kill", "rows", "time"]
    assert found["charged"] == sorted(found["answers"]) == [*killed, *failed]
    for question in killed:
        heart, lungs, *_ = found["answers"][question]["measures"][0]["values"]
        # The noise reaches 5 in fewer than one of 10^9 tests.
        assert abs(heart - 600) < 5
        assert abs(lungs - 300) < 5
    for question in failed:
        assert found["answers"][question]["failure"]
        # Asked, begun with its charge, and answered with its result.
        assert len(records[question]) == 5
        assert records[question] == records["code"]


def check_first_query(output: str) -> None:
    """Checks the margins, the answer and the remaining budget in the output of `first_query.sh`."""
    written, _, answers = output.partition("submitted query")
    assert "Preview from synthetic rows" in written
    # The author sees these lines when checking and when proposing, and then each approver sees them.
    margins = "Claimed (at most 3000 per person) [1, 2]: ±55,000", "People [1]: ±21"
    for line in ("Counts the people who are in patients and in claims.", *margins):
        assert written.count(line) == 4, written
    for ward, people in (("heart", 722), ("lungs", 500)):
        reviewed, among_all, opened = re.findall(rf"^{ward} +([\d,]+ ± [\d,]{{5,}})", answers, re.MULTILINE)
        assert reviewed == among_all == opened
        # The query does not ask for the number of people, so only the reviewer is shown it.
        [(count, margin)] = re.findall(rf"^{ward} +[\d,]+ ± [\d,]{{5,}} +(\d+) ± (\d+)\b", answers, re.MULTILINE)
        # Gaussian noise exceeds three times its margin in fewer than one of 10^8 answers.
        assert abs(int(count) - people) < 3 * int(margin), output
    assert "Costs by ward\n\nQuery: sample.costs youngest=40" in output
    assert "Claimed (EUR)" in answers
    assert "privacy of people: rho 1 (epsilon 7.8 at delta 10⁻⁶), 0.98 left" in output


@pytest.mark.usefixtures("installed")
def test_two_parties_ask_and_read_an_answer(tmp_path: Path) -> None:
    script = tools.REPOSITORY / "tests/packages/answers.sh"
    files = tmp_path / "tmp"
    files.mkdir()
    words: list[str | Path] = [tools.CGS, "dev", "--answers", "--", "bash", script]
    output = tools.run(words, tmp_path, {"TMPDIR": str(files), "XDG_DATA_HOME": str(tmp_path)})
    first, _, said = output.partition("END OF FIRST QUERY")
    check_first_query(first)
    for channel, people in (("letter", 303), ("app", 506)):
        [(count, margin)] = re.findall(rf"^checkups .* {channel} +(\d+) ± (\d+)\b", said, re.MULTILINE)
        assert abs(int(count) - people) < 3 * int(margin), said
    # Nobody is in the group "other", which every proposed description has.
    assert not re.search(r"(Herz|Lunge) +too few to show", said), said
    answer = json.loads((tmp_path / "answer.json").read_text())["answer"]
    [by] = answer["by"]
    assert by["heading"] == "stays.Station"
    counts, sums, _ = answer["measures"]
    # Each person has two claims, of 199.5 on average. Gaussian noise exceeds three times its margin in fewer than one
    # of 10^8 answers.
    for ward, people in (("Herz", 400), ("Lunge", 200)):
        group = by["labels"].index(ward)
        assert abs(counts["values"][group] - people) < 3 * counts["within"], said
        assert abs(sums["values"][group] - people * 399) < 3 * sums["within"], said
    assert (counts["within"], sums["within"], sums["bounds"]) == (7, 5900, {"least": 0, "most": 1000})
    assert "Query: trial.cost born=1940-01-01" in said
    amount = json.loads((tmp_path / "claims.json").read_text())["table"]["columns"]["amount"]
    assert answer["rowBounds"] == {"claims.amount": {"least": 0, "most": amount["most"]}}
    assert answer["rowLimits"] == {"claims": 1000}
    # Both approvers are warned, and so is the reader of the answer.
    unwrapped = " ".join(said.split())
    for loss in (
        "A value of total claims.amount outside 0 to 1000 counts as the nearest end.",
        f"Values of claims.amount outside 0 to {amount['most']} count as the nearest end.",
        "Of each person in claims, at most the earliest 1000 rows can be used, so later dates can be missing.",
    ):
        assert unwrapped.count(loss) >= 3, said
    assert not list(files.iterdir()), "cgs dev has left files"
