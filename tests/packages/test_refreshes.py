"""After a refresh, a command gives the new figure or stops (D245, D246)."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

import pytest

from organisations import HOST, Organisation, Partners, partners

if TYPE_CHECKING:
    from collections.abc import Iterator

DATED = r"Computed from mailings of \d{4}-\d\d-\d\d \d\d:\d\d"
QUERIES = {
    "reach": "SELECT campaign, count(*) AS people FROM mailings GROUP BY campaign",
    "payers": "SELECT count(*) FROM mailings WHERE fee = 1",
    "people": "SELECT count(*) FROM mailings WHERE date_diff('year', DATE '2020-01-01', sent) > 0",
}


@pytest.fixture(scope="module")
def everybody(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Partners]:
    with partners(tmp_path_factory.mktemp("refreshes")) as all_of_them:
        all_of_them.found("ada", "birch")
        all_of_them["ada"].delivers = all_of_them["birch"].delivers = True
        for contract, purpose in (("study", "jobs"), ("stats", "queries")):
            all_of_them.propose(contract, purpose)
            for owner in ("ada", "birch"):
                all_of_them[owner].type(f"cgs review {contract}")
        all_of_them[HOST].run("cgs room start")
        yield all_of_them


def export(owner: Organisation, campaigns: range, *, has_fee: bool = True) -> None:
    """Writes a file in which each campaign has 300 people."""
    rows = [f"p{campaign}-{n},{campaign},2025-03-03" for campaign in campaigns for n in range(300)]
    lines = ["person,campaign,sent" + ",fee" * has_fee, *(row + ",1" * has_fee for row in rows)]
    (owner.home / "mailings.csv").write_text("\n".join(lines) + "\n")


def release(everybody: Partners, command: str, decision: str = "approve") -> None:
    """Has Birch request a result, on which both owners decide."""
    everybody["birch"].run(command)
    for owner in ("ada", "birch"):
        everybody[owner].type("cgs review", lambda _: decision)


def test_d246_refresh_stops_exactly_the_queries_that_it_would_falsify(everybody: Partners) -> None:
    ada, birch, helio = everybody["ada"], everybody["birch"], everybody[HOST]
    export(ada, range(9, 11))
    ada.type("cgs data provide stats mailings.csv --person person")
    for name, sql in QUERIES.items():
        (ada.home / f"{name}.sql").write_text(sql)
        ada.run(f"cgs query propose stats {name}.sql --rho 0.1 --vote")
    birch.type("cgs review stats")
    release(everybody, "cgs query run stats people --review")
    assert "already submitted" in birch.run("cgs query run stats people")

    # The screen, JSON and an export have the same notes.
    notes = helio.json("cgs result open stats people")["notes"]
    helio.run("cgs result open stats people --export people.csv")
    for shown in (" ".join(notes), (helio.home / "people.csv").read_text(), helio.run("cgs result open stats people")):
        assert re.search(DATED, shown)
        assert "subtracts calendar years" in " ".join(shown.split())

    export(ada, range(9, 13), has_fee=False)
    assert "--column fee=removed" in ada.run("cgs data provide stats mailings.csv --widen", code=1)
    ada.run("cgs data provide stats mailings.csv --column fees=removed", code=2)
    said = ada.run("cgs data provide stats mailings.csv --widen --column fee=removed")
    assert set(re.findall(r"(\w+) stops until", said)) == {"reach", "payers"}
    for name, cause in (("reach", "mailings.campaign now ranges"), ("payers", "mailings.fee has been removed")):
        assert cause in birch.run(f"cgs query run stats {name}", code=5)
    assert "--again" in birch.run("cgs query run stats people", code=5)
    release(everybody, "cgs query run stats people --again --review")
    assert round(helio.json("cgs result open stats people")["answer"]["measures"][0]["values"][0], -2) == 1200

    assert ada.json("cgs query propose stats reach.sql --rho 0.1 --vote")["id"] == "stats.reach.v2"
    birch.type("cgs review stats")
    release(everybody, "cgs query run stats reach --review")
    answer = helio.json("cgs result open stats reach")["answer"]
    groups = dict(zip(answer["by"][0]["labels"], answer["measures"][0]["values"], strict=True))
    assert [round(groups[campaign], -2) for campaign in ("10", "11", "12")] == [300] * 3


def test_d245_fewer_parties_cannot_take_over_the_name_of_a_query(everybody: Partners) -> None:
    ada, birch, helio = everybody["ada"], everybody["birch"], everybody[HOST]
    export(ada, range(9, 11))
    ada.type("cgs data provide stats mailings.csv --person person --name letters")
    (ada.home / "all.sql").write_text("SELECT count(*) FROM letters")
    ada.run("cgs query propose stats all.sql --name model --rho 0.05")
    (ada.home / "copy.json").write_text(json.dumps(ada.json("cgs user-document show stats.model")["data"]))

    def approve() -> None:
        for party in (ada, birch, helio):
            party.type("cgs review stats")

    for id, approvers in (("stats.all", ("ada", "birch", HOST)), ("stats.all.v2", ("ada", "birch"))):
        ada.run(f"cgs user-document create {id} --contract stats --file copy.json")
        ada.run(f"cgs user-document propose {id} --approver {' --approver '.join(approvers)}")
    approve()
    assert "approved stats.all.v2" in birch.run("cgs query run stats all", code=2)
    release(everybody, "cgs query run stats stats.all.v2 --review")

    # An ordinary proposal includes the earlier approvers.
    ada.run("cgs query propose stats all.sql --rho 0.04")
    approve()
    assert "approved stats.all.v2" in helio.run("cgs result open stats all", code=2)
    release(everybody, "cgs query run stats all --review")
    assert "stats.all.v3" in helio.run("cgs result open stats all")


def test_d245_name_opens_only_the_newest_run_and_only_a_success_exits_with_0(everybody: Partners) -> None:
    ada, birch, helio = everybody["ada"], everybody["birch"], everybody[HOST]
    export(ada, range(9, 11))
    ada.type("cgs data provide study mailings.csv")
    (birch.home / "count.sql").write_text("SELECT if(count(*) > 600, error('too many'), count(*)) FROM mailings")
    birch.run("cgs job propose study count.sql --runs 3 --later-versions ada/mailings --vote")
    ada.type("cgs review study")
    release(everybody, "cgs job run study count --wait")
    first = helio.json("cgs result open study count --to first")
    assert re.search(DATED, " ".join(first["notes"]))
    assert list(json.loads((helio.home / "first/run.json").read_text())["inputDates"]) == ["mailings"]

    release(everybody, "cgs job run study count --wait", "reject")
    assert f"result open study {first['resultId']}" in helio.run("cgs result open study count --to second", code=1)
    assert not (helio.home / "second").exists()

    export(ada, range(9, 13))
    ada.run("cgs data provide study mailings.csv")
    release(everybody, "cgs job run study count --wait")
    assert "has not succeeded" in helio.run("cgs result open study count", code=13)


def test_d245_name_that_is_another_querys_id_is_refused(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    export(ada, range(9, 11))
    ada.type("cgs data provide stats mailings.csv --person person --name flyers")
    (ada.home / "twin.sql").write_text("SELECT count(*) FROM flyers")
    ada.run("cgs query propose stats twin.sql --rho 0.01 --vote")
    (ada.home / "twin.json").write_text(json.dumps(ada.json("cgs user-document show stats.twin")["data"]))
    ada.run("cgs user-document create twin --contract stats --file twin.json")
    ada.run("cgs user-document propose twin --approver ada --approver birch")
    for party in (ada, birch):
        party.type("cgs review stats")
    assert "twin is ambiguous" in birch.run("cgs query run stats twin", code=2)
    release(everybody, "cgs query run stats stats.twin --review")


def export_households(everybody: Partners) -> None:
    """Writes 600 households for Ada and 400 of them for Birch, whose system writes the IDs differently."""
    homes = [f"{n},{n % 3}" for n in range(1, 601)]
    (everybody["ada"].home / "homes.csv").write_text("\n".join(["household,rooms", *homes, ""]))
    views = [f"HH-{n:06},{n % 5}" for n in range(1, 401)]
    (everybody["birch"].home / "views.csv").write_text("\n".join(["household,minutes", *views, ""]))
    (everybody["birch"].home / "overlap.sql").write_text("SELECT count(*) FROM homes JOIN views USING (household)")


def test_d248_query_is_neither_proposed_nor_run_on_keys_that_cannot_match(everybody: Partners) -> None:
    ada, birch, helio = everybody["ada"], everybody["birch"], everybody[HOST]
    export_households(everybody)
    assert "look like 9..." in ada.type("cgs data provide stats homes.csv --person household")
    provide = "cgs data provide stats views.csv --person household --publish-values"
    assert "household=integer+prefix:hh-" in birch.run(provide, code=1)
    birch.type(f"{provide} --column household=shape:hh-099999")
    assert "like hh-099999" in helio.run("cgs data list stats")
    assert "integer+prefix:hh-" in birch.run("cgs query propose stats overlap.sql --rho 0.05 --vote", code=1)

    birch.run("cgs data provide stats views.csv --column household=integer+prefix:HH-")
    birch.run("cgs query propose stats overlap.sql --rho 0.05 --vote")
    ada.type("cgs review stats")
    birch.run("cgs data provide stats views.csv")
    release(everybody, "cgs query run stats overlap --review")
    assert round(helio.json("cgs result open stats overlap")["answer"]["measures"][0]["values"][0], -2) == 400

    (ada.home / "homes.csv").write_text((ada.home / "homes.csv").read_text().replace("\n", "\nC")[:-1])
    assert "household=integer+prefix:c" in ada.run("cgs data provide stats homes.csv", code=1)
    ada.run("cgs data provide stats homes.csv --column household=shape:c9...")
    assert "would not match" in birch.run("cgs query run stats overlap --again", code=5)
    ada.run("cgs data provide stats homes.csv --column household=no-shape+shape:any")
    assert "like c9" not in helio.run("cgs data list stats")


def test_d248_refresh_names_exactly_the_jobs_that_it_breaks_and_they_spend_no_run(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    export_households(everybody)
    ada.type("cgs data provide study homes.csv --share-columns")
    assert "household=integer+prefix:HH-" in birch.run("cgs data provide study views.csv --share-columns", code=1)
    birch.type("cgs data provide study views.csv --share-columns --column household=integer+prefix:HH-")
    (birch.home / "rooms.sql").write_text("SELECT sum(rooms) FROM homes JOIN views USING (household)")
    for name in ("overlap", "rooms"):
        birch.run(f"cgs job propose study {name}.sql --runs 1 --later-versions ada/homes --vote")
    ada.type("cgs review study")

    said = ada.run("cgs data provide study homes.csv --column rooms=removed")
    assert re.findall(r"(\w+) \(version", said) == ["rooms"]
    assert "no run was spent" in birch.run("cgs job run study rooms", code=5)
    ada.run("cgs data provide study homes.csv --column rooms=integer --share-columns")
    said = ada.run("cgs data provide study homes.csv --column rooms=double")
    assert re.findall(r"(\w+) \(version.*wrong results", said) == ["rooms"]
    release(everybody, "cgs job run study rooms --wait")
    everybody[HOST].run("cgs result open study rooms --to rooms")
    assert (everybody[HOST].home / "rooms/outputs/result.csv").read_text().split()[-1] == "400.0"
