"""What an owner's vote on an amendment carries over (D189)."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

import pytest

from organisations import CLAIMS, HOST, PATIENTS, Organisation, Partners, partners
from web_pages import Browser

if TYPE_CHECKING:
    from collections.abc import Iterator

PROMPT = "[approve/reject/LATER]"
JOIN = "SELECT count(*) FROM patients JOIN claims USING (patient)\n"


@pytest.fixture(scope="module")
def everybody(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Partners]:
    with partners(tmp_path_factory.mktemp("amendments")) as all_of_them:
        all_of_them.found("ada", "birch", "cedar")
        (all_of_them["ada"].home / "patients.csv").write_text(PATIENTS)
        (all_of_them["birch"].home / "claims.csv").write_text(CLAIMS)
        yield all_of_them


def agree(everybody: Partners, contract: str, purpose: str) -> None:
    """Puts a contract in force with both owners' data."""
    everybody.propose(contract, purpose)
    for owner in ("ada", "birch"):
        everybody[owner].type(f"cgs review {contract}")
    person = " --person patient" if purpose == "queries" else ""
    everybody["ada"].type(f"cgs data provide {contract} patients.csv{person}")
    everybody["birch"].type(f"cgs data provide {contract} claims.csv{person}")


def approve_jobs(everybody: Partners, contract: str, *names: str) -> None:
    for name in names:
        (everybody["birch"].home / f"{name}.sql").write_text(JOIN)
        everybody["birch"].run(f"cgs job propose {contract} {name}.sql --runs 3 --vote")
    everybody["ada"].type(f"cgs review {contract}")


def waiting(member: Organisation, contract: str) -> list[str]:
    return [item["item"] for item in member.json(f"cgs review {contract}")]


def jobs(member: Organisation, contract: str) -> dict[str, str]:
    return {job["name"]: job["state"] for job in member.json(f"cgs job list {contract}")["jobs"]}


def test_d189_fourth_party_costs_each_owner_one_decision_for_each_contract(everybody: Partners) -> None:
    ada, birch, cedar = everybody["ada"], everybody["birch"], everybody["cedar"]
    agree(everybody, "study", "jobs")
    approve_jobs(everybody, "study", "spend")
    agree(everybody, "stats", "queries")
    (birch.home / "wards.txt").write_text("people in patients and claims\nby patients.ward\n")
    birch.run("cgs query propose stats wards.txt --vote")
    ada.type("cgs review stats")
    assert birch.json("cgs query run stats wards")["analysis"] == "stats.wards"

    amend = "cgs contract amend study,stats --add-owner cedar --vote"
    assert "amend each contract in turn" in everybody[HOST].run(f"{amend} --as other", code=2)
    assert "needs --add-owner" in everybody[HOST].run("cgs contract amend study,stats --until 2099-01-01", code=2)
    assert PROMPT not in everybody[HOST].type(amend)
    said = [member.type("cgs review") for member in (cedar, ada, birch, ada, cedar)]
    assert [text.count(PROMPT) for text in said] == [2, 2, 2, 0, 1]
    assert "Your approval carries over" not in said[0]
    for shown in ("New readers of results: cedar", "1. the table patients", "2. the query wards", "3 of 3 runs left"):
        assert shown in said[1]
    assert "carried over to" not in said[1] and said[3].count("carried over to") == 3
    assert jobs(ada, "study-2") == {"spend": "approved"}
    for name in ("patients", "claims", "wards"):
        assert ada.json(f"cgs user-document show stats-2.{name}")["state"] == "Accepted"

    # A monthly script keeps the first name (D188).
    assert birch.json("cgs query propose stats wards.txt")["id"] == "stats.wards"
    assert birch.json("cgs query propose stats wards.txt --name other")["id"] == "stats-2.other"
    again = birch.json("cgs query run stats wards --again")
    assert again["analysis"] == "stats-2.wards"
    last = birch.json("cgs query run stats wards")
    assert (last["id"], last["analysis"]) == (again["id"], "stats-2.wards")


def test_d189_job_keeps_its_spent_runs(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "spent", "jobs")
    approve_jobs(everybody, "spent", "spend")
    everybody.send("*.age", HOST)
    everybody[HOST].start("cgs room run spent", "ready for")
    birch.run("cgs job run spent spend --wait")
    everybody[HOST].run("cgs contract amend spent --until 2099-01-01 --vote")
    assert "2 of 3 runs left" in ada.type("cgs review spent-2")

    # A run that is spent while the vote is open counts too.
    birch.run("cgs job run spent spend --wait")
    assert "1 of 3 runs left" in birch.type("cgs review spent-2")
    assert "sign what you have already chosen to carry over" in ada.run("cgs status")
    assert PROMPT not in ada.type("cgs review spent-2")
    assert "already chosen" not in ada.run("cgs status")
    [job] = ada.json("cgs job list spent-2")["jobs"]
    assert (job["state"], job["runsLeft"]) == ("approved", 1)


def test_d189_declined_withdrawn_and_unseen_jobs_are_not_carried_over(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "some", "jobs")
    approve_jobs(everybody, "some", "declined", "kept", "paused")
    everybody[HOST].run("cgs contract amend some --until 2099-01-01 --vote")
    assert "your answer is not" in ada.type("cgs review some-2", lambda _: "approve except 4")
    assert "1. the job declined" in ada.type("cgs review some-2", lambda _: "approve except 1")
    ada.run("cgs consent withdraw some --document some.paused.job-1")
    approve_jobs(everybody, "some", "unseen")

    # Birch's script signs only the vote, and a script of Ada's does not act on her choices.
    birch.approve("some-2")
    ada.run("cgs review some-2")
    assert jobs(ada, "some-2") == {}
    said = ada.type("cgs review some-2", lambda _: "")
    assert said.count(PROMPT) == 1 and "You signed the job unseen" in said
    assert jobs(ada, "some-2") == {"declined": "draft", "kept": "proposed"}


def test_d189_proposer_is_asked_only_at_a_terminal(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "own", "jobs")
    approve_jobs(everybody, "own", "spend")
    assert "Carry them over" in ada.type("cgs contract amend own --until 2099-01-01 --vote")
    for member in (everybody[HOST], birch):
        member.type("cgs review own-2")
    # This is the command that `cgs status` prints.
    assert PROMPT not in ada.type("cgs review own-2 spend.job-1")
    assert jobs(ada, "own-2") == {"spend": "approved"}

    (ada.home / "other.md").write_text("Only counts leave the clean room.\n")
    assert "carries over to" not in ada.run("cgs contract amend own-2 --file other.md --vote")
    for member in (everybody[HOST], birch):
        member.type("cgs review own-3")
    assert ada.type("cgs review own-3").count(PROMPT) == 1


def test_d189_web_ui_signs_the_choices_of_an_early_vote_with_one_button(everybody: Partners) -> None:
    ada = everybody["ada"]
    agree(everybody, "web", "jobs")
    approve_jobs(everybody, "web", "declined", "kept")
    everybody[HOST].run("cgs contract amend web --until 2099-01-01 --vote")
    browser = Browser(ada)
    page = f"/ui/proposals/{ada.json('cgs contract show web-2')['proposalId']}"
    assert "the job kept, with 3 of 3 runs left" in browser.read(page)
    declined, kept = re.findall(r'<select name="(carry\.\w+)"', browser.source(page))
    browser.submit(page, "vote", vote="yes", **{declined: "no", kept: "yes"})
    assert "is accepted. With your vote" not in browser.read("/ui")

    everybody["birch"].approve("web-2")
    assert "decline the job declined" in browser.read("/ui")
    assert jobs(ada, "web-2") == {}
    browser.submit("/ui", "vote", vote="yes")
    assert jobs(ada, "web-2") == {"declined": "draft", "kept": "proposed"}
    assert "is accepted. With your vote" not in browser.read("/ui")


def amend_after_an_early_vote(everybody: Partners, contract: str) -> None:
    """Replaces a contract, so that Ada has chosen to carry everything over, but has not signed it yet."""
    everybody[HOST].run(f"cgs contract amend {contract} --until 2099-01-01 --vote")
    everybody["ada"].type(f"cgs review {contract}-2")
    everybody["birch"].approve(f"{contract}-2")


@pytest.mark.parametrize("verdict", ["reject", "approve"])
def test_d221_any_ballot_ends_the_choice_for_its_item(everybody: Partners, verdict: str) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, verdict, "jobs")
    approve_jobs(everybody, verdict, "kept", "rows")
    amend_after_an_early_vote(everybody, verdict)
    [file] = ada.home.rglob("carry-over.json")
    both = file.read_text()
    [command] = re.findall(rf"^to {verdict}: +(.*)$", ada.run(f"cgs review {verdict}-2 rows"), re.MULTILINE)
    ada.run(command)
    assert [len(chosen) for chosen in json.loads(file.read_text()).values()] == [1]

    # A restored profile, like another machine, still has the choice. The job returns as a later version.
    file.write_text(both)
    birch.run(f"cgs job propose {verdict}-2 rows.sql --runs 2")
    birch.run(f"cgs job propose {verdict}-2 rows.sql --runs 3 --vote")
    said = ada.type(f"cgs review {verdict}-2", lambda _: "")
    assert re.findall(r"carried over to \S+ the job (\w+)", said) == ["kept"]
    assert jobs(ada, f"{verdict}-2") == {"kept": "proposed", "rows": "proposed"}


def test_d222_rejection_ends_the_lineage_of_a_table_and_a_query(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "line", "queries")
    (birch.home / "wards.txt").write_text("people in patients and claims\nby patients.ward\n")
    for name in ("declined", "kept"):
        birch.run(f"cgs query propose line wards.txt --name {name} --vote")
    ada.type("cgs review line")
    amend_after_an_early_vote(everybody, "line")
    for item in ("patients", "declined"):
        ada.run(f"cgs review line-2 {item} --reject")
    # Any party can erase the rejection from the draft.
    birch.run("cgs user-document delete line-2.declined")
    assert waiting(ada, "line-2") == ["kept"]

    (everybody[HOST].home / "third.md").write_text("Only counts leave the clean room.\n")
    everybody[HOST].run("cgs contract amend line-2 --file third.md --vote")
    for member in (birch, ada):
        member.approve("line-3")
    assert waiting(ada, "line-3") == ["kept"]


def agree_on_queries(everybody: Partners, contract: str) -> None:
    """Puts the queries `declined` and `kept` in force, and proposes a replacement."""
    agree(everybody, contract, "queries")
    (everybody["birch"].home / "wards.txt").write_text("people in patients and claims\nby patients.ward\n")
    for name in ("declined", "kept"):
        everybody["birch"].run(f"cgs query propose {contract} wards.txt --name {name} --vote")
    everybody["ada"].type(f"cgs review {contract}")
    everybody[HOST].run(f"cgs contract amend {contract} --until 2099-01-01 --vote")


def offered_at_next_amendment(everybody: Partners, contract: str) -> list[str]:
    """Returns the queries that Ada's plain approval of the third version would carry over."""
    (everybody[HOST].home / "third.md").write_text("Only counts leave the clean room.\n")
    everybody[HOST].run(f"cgs contract amend {contract}-2 --file third.md --vote")
    return re.findall(r"\d\. the query (\S+)", everybody["ada"].type(f"cgs review {contract}-3", lambda _: ""))


def test_d222_pausing_the_original_does_not_erase_a_decline(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree_on_queries(everybody, "pause")
    assert "2. the query declined" in ada.type("cgs review pause-2", lambda _: "approve except 2")
    birch.run("cgs consent withdraw pause --document pause.declined")
    birch.approve("pause-2")
    assert "declined in" not in ada.type("cgs review pause-2", lambda _: "")
    birch.run("cgs consent give pause --document pause.declined")
    # The decline is either signed now, or still hides the query.
    assert offered_at_next_amendment(everybody, "pause") == ["kept"]


def test_d222_script_leaves_a_declined_query_behind(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree_on_queries(everybody, "early")
    ada.type("cgs review early-2", lambda _: "approve except 2")
    birch.approve("early-2")
    assert "kept" in waiting(ada, "early-2") and "declined" not in waiting(ada, "early-2")


def test_d222_renaming_the_copy_does_not_bypass_a_rejection(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree_on_queries(everybody, "named")
    ada.type("cgs review named-2", lambda _: "approve except 2")
    birch.approve("named-2")
    assert "declined in" in ada.type("cgs review named-2", lambda _: "")
    birch.run("cgs user-document delete named-2.declined")
    birch.type("cgs data provide named-2 claims.csv --name declined --person patient")
    assert offered_at_next_amendment(everybody, "named") == ["kept"]


def test_d208_omitted_column_stays_out_after_another_party_has_used_the_name(everybody: Partners) -> None:
    host, ada, birch = (everybody[name] for name in (HOST, "ada", "birch"))
    everybody.propose("reused", "queries")
    for owner in (ada, birch):
        owner.type("cgs review reused")
    (ada.home / "visits.csv").write_text("patient,ward,nurse\n" + "".join(f"p{n},heart,Orla\n" for n in range(600)))
    description = ada.json("cgs table describe visits.csv --person patient --data ada/visits --contract reused")
    del description["table"]["columns"]["nurse"]
    (ada.home / "visits.json").write_text(json.dumps(description))
    options = "--publish-values --allow-trusted-host"
    ada.run(f"cgs data provide reused visits.csv --description visits.json {options}")
    for contract, owner, file in (("reused-2", birch, "claims.csv"), ("reused-3", ada, "visits.csv")):
        (host.home / "text.md").write_text(f"Only totals leave {contract}.\n")
        host.run("cgs contract amend reused --file text.md --vote")
        for voter in (ada, birch):
            voter.approve(contract)
        owner.run(f"cgs data provide {contract} {file} --name visits --person patient {options}")
    [table] = (data for data in ada.json("cgs data list reused-3") if data["kind"] == "queryTable")
    assert [column["name"] for column in table["columns"]] == ["patient", "ward"]
