"""One table of decisions, each of which the terminal and the web UI must describe with the same facts."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from organisations import CLAIMS, HOST, PATIENTS, partners
from web_pages import Browser

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True)
class Decision:
    kind: str
    #: What leads to the decision, each with the member that runs it.
    commands: list[tuple[str, str]]
    facts: list[str]


def contract(name: str, purpose: str) -> tuple[str, str]:
    owners = "--owner ada --owner birch"
    return HOST, f"cgs contract propose {name} --file text.md --for {purpose} {owners} --host-here --vote"


BUDGET = "privacy of people: rho 2"
DECISIONS = [
    Decision(
        "proposal",
        [contract("study", "jobs")],
        [
            "Only totals leave the clean room.",
            "ada, birch and helio (only they vote",
            "released only after ada and birch have approved it",
            '"helio" (key',
            "any requester reads it last, and the others could keep a copy",
        ],
    ),
    Decision(
        "job",
        [
            ("ada", "cgs data provide study patients.csv --allow-trusted-host --share-columns"),
            ("birch", "cgs job propose study count.sql --runs 3 --later-versions ada/patients"),
        ],
        [
            "SELECT count(*) FROM patients",
            "SQL, in DuckDB",
            " or later.",
            "At most 3 runs",
            "Only birch can start a run",
            "ada, birch and helio.",
        ],
    ),
    Decision(
        "result",
        [(HOST, "cgs room run study"), ("birch", "cgs job run study count --wait")],
        ["trusted host", "helio can read all files and the log"],
    ),
    Decision(
        "proposal",
        [(HOST, f"cgs policy propose study --host-data {'ab' * 32} --vote")],
        ["ab" * 32],
    ),
    Decision(
        "proposal",
        [contract("stats", "queries")],
        ["privacy of people: rho 1", "protects ada and birch"],
    ),
    Decision(
        "query",
        [
            ("ada", "cgs data provide stats patients.csv --allow-trusted-host --person patient --publish-values"),
            ("birch", "cgs query propose stats wards.txt --rho 0.05"),
        ],
        ["by patients.ward", "Groups the people by patients.ward", "each answer uses rho 0.05"],
    ),
    Decision(
        "proposal",
        [(HOST, f"cgs contract amend stats --file other.md --until 2099-01-01 --budget '{BUDGET}' --vote")],
        [
            "Changes to the text of stats",
            "Anything may leave.",
            "Changes to the terms of stats",
            "the last day is 31 December 2098",
            "privacy of people carries over",
            BUDGET,
        ],
    ),
    Decision(
        "proposal",
        [(HOST, "cgs member invite cedar.pem --code CODE")],
        ["CODE", "cedar receives a recovery share", "nothing is accepted without its vote"],
    ),
]


def normalised(text: str) -> str:
    return " ".join(text.lower().split())


def test_terminal_and_web_ui_show_the_same_facts(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found("ada", "birch")
        everybody["cedar"].type("cgs join --name cedar")
        everybody.send("cedar.pem", HOST)
        code = everybody.codes["cedar"]
        for name, file, text in [
            (HOST, "text.md", "Only totals leave the clean room.\n"),
            (HOST, "other.md", "Anything may leave.\n"),
            ("ada", "patients.csv", PATIENTS),
            ("birch", "claims.csv", CLAIMS),
            ("birch", "count.sql", "SELECT count(*) FROM patients\n"),
            ("birch", "wards.txt", "people in patients\nby patients.ward\n"),
        ]:
            (everybody[name].home / file).write_text(text)
        ada = everybody["ada"]
        browser = Browser(ada)
        missing = []
        for decision in DECISIONS:
            for name, command in decision.commands:
                if command.startswith("cgs room run"):
                    everybody[name].start(command, "ready for")
                else:
                    everybody[name].run(command.replace("CODE", code))
                everybody.send("*.age", HOST)
            if decision.kind == "result":
                # The digest of a result is known without reading it.
                [result] = ada.json("cgs result list study")
                unread = f"cgs review study {result['id']} --approve --digest {result['commitment']}"
                assert "have not been shown" in ada.run(unread, code=1)
            [item] = ada.json("cgs review")
            assert item["kind"] == decision.kind
            [listed] = [entry for entry in ada.json("cgs status")["inbox"] if item["item"] in entry["id"]]
            page = {"proposal": "proposals", "result": f"contracts/{item['contract']}/results"}
            shown = {
                "terminal": ada.run("cgs review"),
                "web UI": browser.read(f"/ui/{page.get(decision.kind, 'user-documents')}/{listed['id']}"),
            }
            for place, text in shown.items():
                facts = [fact.replace("CODE", code) for fact in decision.facts]
                if place == "web UI":
                    # Pages state the same amounts without naming their unit.
                    facts = [fact.replace("rho ", "") for fact in facts]
                    assert BUDGET not in text
                    assert not re.search(r"\s--[a-z]", text), text
                # Ada has accepted a service without a TEE and the trusted host, and controls its own input.
                assert not re.search("copy of the service|ada can replace|The job can run on a trusted host", text), (
                    text
                )
                missing += [f"{place}: {fact}\n{text}" for fact in facts if normalised(fact) not in normalised(text)]

            if decision.kind == "job":
                detailed = ada.run("cgs review --verbose")
                assert "ada can replace it with any file" in detailed and '"helio", can read ada/patients' in detailed

            # A script signs only what has this digest.
            [approve] = re.findall(r"^to approve: (.*)$", shown["terminal"], re.MULTILINE)
            assert "nothing was signed" in ada.run(approve.replace(item["digest"], "0" * 64), code=5)
            if "policy" in decision.commands[0][1]:
                ada.run(approve.partition(" --approve")[0] + " --reject")
                continue
            ada.run(approve)
            # Leave anything that is carried over unsigned, so that the next decision is the only one.
            if "amend" not in decision.commands[0][1]:
                everybody["birch"].type("cgs review")
        assert not missing, "\n".join(missing)


def test_owner_carries_a_job_over_in_the_web_ui(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found("ada", "birch")
        ada, birch = everybody["ada"], everybody["birch"]
        (ada.home / "patients.csv").write_text(PATIENTS)
        (ada.home / "count.sql").write_text("SELECT count(*) FROM patients\n")
        everybody.propose("study", "jobs")
        for owner in (ada, birch):
            owner.type("cgs review")
        ada.run("cgs data provide study patients.csv --allow-trusted-host")
        ada.run("cgs job propose study count.sql --runs 3 --vote")
        everybody[HOST].run("cgs contract amend study --until 2099-01-01 --vote")
        for owner in (ada, birch):
            [vote] = re.findall(r"^to approve: (.*)$", owner.run("cgs review"), re.MULTILINE)
            owner.run(vote)

        browser = Browser(ada)
        [link] = re.findall(r'href="([^"]*carry=count)"', browser.source("/ui/contracts/study-2"))
        assert link in browser.source("/ui")
        shown = browser.read(link)
        assert "approved under study" in shown and "SELECT count(*) FROM patients" in shown
        browser.submit(link, "propose-job")
        assert "Awaiting your approval" in browser.read(link)


def test_rejected_contract_is_revised_after_a_restart(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found("ada", "birch")
        helio, ada = everybody[HOST], everybody["ada"]
        everybody.propose("study", "jobs")
        ada.type("cgs review", lambda _: "reject")
        assert "not as agreed" in helio.run("cgs log --contract study")

        for command, field in (("stop", "stopped"), ("start", "started")):
            assert [helio.json(f"cgs service {command}")[field] for _ in range(2)] == [True, False]

        # A majority must confirm the restart, which any command does.
        ada.run("cgs status")
        (helio.home / "text.md").write_text("Only counts leave the clean room.\n")
        helio.run(contract("study", "jobs")[1])
        shown = ada.run("cgs review")
        assert "Only counts leave" in shown and "trusted host" in shown


def test_review_offers_every_confirmation_of_a_recovery(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody.found("ada", "birch")
        helio, ada, birch = everybody[HOST], everybody["ada"], everybody["birch"]
        (helio.home / "text.md").write_text("Only totals leave the clean room.\n")
        helio.run(contract("study", "jobs")[1] + " --limit 'secrets: 3'")
        for owner in (ada, birch):
            owner.type("cgs review")
        helio.run("cgs service backup backup")
        # Only Birch sees a transaction that the backup lacks.
        birch.run("cgs consent withdraw study")
        helio.run("cgs service stop")
        helio.run(f"cgs service recover new --from backup --address {everybody.address}")
        helio.start("env -C new cgs node --config node.json", "run: serving")

        helio.run("cgs service recover --no-wait", 6)
        assert "cgs member recover" in ada.run("cgs review", 6)
        assert "[y/N]" not in ada.type("cgs review study --reject", code=6)
        for member in (ada, helio):
            assert "submitted your recovery share" in member.type("cgs review")
        # The service has opened during Helio's command, but after Ada's.
        assert "to confirm" not in helio.run("cgs review")
        assert "to confirm the recovery" in ada.run("cgs review")
        assert "you have acknowledged" in ada.type("cgs review")

        birch.type("cgs review", code=11)
        shown = birch.type("cgs review --accept-rollback")
        assert shown.index("consent to contract study") < shown.index("[y/N]") < shown.index("no longer withheld")
        for member in (ada, birch, helio):
            assert "to confirm" not in member.run("cgs review")
