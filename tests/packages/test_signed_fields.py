"""Changes one signed field of a decision at a time. The terminal and the web UI must both show that, or refuse.

The web UI's dump of the exact request does not count. `CGS_SEED` chooses how each field changes.
"""

from __future__ import annotations

import copy
import itertools
import json
import os
import random
import re
import subprocess
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pytest

from organisations import HOST, PATIENTS, Organisation, Partners, partners
from web_pages import Browser, text_of

if TYPE_CHECKING:
    from collections.abc import Iterator

SEED = int(os.environ.get("CGS_SEED", "1"))
Place = tuple[str | int, ...]

#: The fields that no decision shows, each with the reason.
EXEMPT: dict[str, str] = {}
#: Another valid value for the fields that have only a few.
ALTERNATIVES = {
    "secret": "token",
    "member": "user",
    "summary": "details",
    "sql": "python",
    "add": "remove",
    "people_3": "people_2",
    "study": "stats",
}
#: The exact request or document, and comparisons with earlier cases.
NOT_A_DESCRIPTION = re.compile(
    r"<details><summary>Show the exact.*?</details>|<h2[^>]*>Compared with the previous.*?</section>|<time.*?</time>",
    re.DOTALL,
)
#: Times, transaction IDs and the ledger's current digest.
INCIDENTAL = re.compile(
    r'\d{4}-\d\d-\d\d \d\d:\d\d(?! UTC)|\d+ \w+ 202\d, \d\d:\d\d UTC|Version \d+\.\d+|"state_digest": "\w+"'
)


@dataclass
class Cases:
    """Has Birch propose variants, and reads them as Ada."""

    everybody: Partners
    browser: Browser
    members: dict[str, str]
    """The members' names, by ID."""
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(100))

    def id_of(self, name: str) -> str:
        """Returns a member's ID."""
        return next(member for member, known in self.members.items() if known == name)

    def propose(self, kind: str, name: str, signed: dict[str, Any]) -> bool:
        """Returns whether the service and the proposer's client have accepted the variant."""
        birch = self.everybody["birch"]
        file = "--file signed.json"
        (birch.home / "signed.json").write_text(json.dumps(signed.get("data", signed)))
        if "terms" in signed:
            (birch.home / "terms.json").write_text(json.dumps(signed["terms"]))
            create = f"contract create {name} {file} --terms terms.json --allow-unreviewed"
            commands = [create, f"contract propose {name}"]
        elif "analysis" in signed:
            contract, document = ("study", f"study.{name}.job-1") if kind == "job" else ("stats", f"stats.{name}")
            create = f"user-document create {document} --contract {contract} {file}"
            commands = [create, f"user-document propose {document}"]
        else:
            commands = ["proposal create signed.json"]
        return all(succeeds(birch, f"cgs {command}") for command in commands)

    def show(self, kind: str, signed: dict[str, Any]) -> tuple[str, str] | None:
        """Returns what the terminal and the web UI show, or `None` if the variant cannot be proposed to Ada."""
        ada = self.everybody["ada"]
        name = f"case{next(self.numbers)}"
        if not self.propose(kind, name, signed):
            return None
        waiting = [item for item in ada.json("cgs status")["inbox"] if item["kind"] in ("proposal", "userDocument")]
        if not waiting:
            return None
        [item] = waiting
        terminal = ada.run("cgs review")
        pages = "proposals" if item["kind"] == "proposal" else "user-documents"
        source = self.browser.source(f"/ui/{pages}/{item['id']}").partition("<main")[2].partition("</main>")[0]
        page = text_of(NOT_A_DESCRIPTION.sub("", source))
        ada.run(re.findall(r"^to reject: +(.*)$", terminal, re.MULTILINE)[0])
        if kind in ("member", "user"):
            # A rejection leaves these proposals open.
            succeeds(self.everybody["birch"], f"cgs proposal withdraw {item['id']}")
        digests = re.findall(r"--digest (\w+)", terminal)

        def normalise(text: str) -> str:
            for incidental in (*digests, item["id"], item["id"][:12], name):
                text = text.replace(incidental, "")
            return " ".join(INCIDENTAL.sub("", text).split())

        return normalise(terminal), normalise(page)

    def change(self, value: object, siblings: str, choice: random.Random) -> object:
        """Returns another value of the same kind, which is likely to be valid too."""
        match value:
            case bool():
                return not value
            case int() | float():
                return value + 1
            case str() if value in self.members:
                return choice.choice([member for member in self.members if member not in siblings])
            case str() if value in ALTERNATIVES:
                return ALTERNATIVES[value]
            case str() if re.match(r"20\d\d-", value):
                return f"{int(value[:4]) + 1}{value[4:]}"
            case str():
                at = choice.choice([at for at, letter in enumerate(value) if letter.isalnum()])
                return value[:at] + ("b" if value[at] == "a" else "a") + value[at + 1 :]
        raise AssertionError(value)


def succeeds(member: Organisation, command: str) -> bool:
    return member.spawn(command, subprocess.DEVNULL, subprocess.DEVNULL, stderr=2).wait() == 0


def places(value: object, place: Place = ()) -> Iterator[Place]:
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield from places(value[key], (*place, key))
    elif value not in (None, ""):
        yield place


@pytest.fixture(scope="module")
def cases(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cases]:
    with partners(tmp_path_factory.mktemp("fields")) as everybody:
        everybody.found("ada", "birch", "dana")
        ada, birch = everybody["ada"], everybody["birch"]
        (ada.home / "patients.csv").write_text(PATIENTS)
        for contract, purpose, options in (
            ("study", "jobs", "--share-columns"),
            ("stats", "queries", "--person patient --publish-values"),
        ):
            (everybody[HOST].home / "text.md").write_text("Only totals leave the clean room.\n")
            terms = f"--for {purpose} --owner ada --owner birch --until 2090-01-01"
            everybody[HOST].run(f"cgs contract propose {contract} --file text.md {terms} --host-here --vote")
            for owner in (ada, birch):
                owner.type("cgs review")
            ada.run(f"cgs data provide {contract} patients.csv --allow-trusted-host {options}")
        (birch.home / "count.sql").write_text("SELECT count(*) FROM patients WHERE ward = $ward\n")
        birch.run("cgs job propose study count.sql --runs 3 --title Count --parameter ward=heart,lungs")
        (birch.home / "wards.txt").write_text("people in patients\nwith patients.ward $ward\n")
        birch.run("cgs query propose stats wards.txt --title Wards --parameter ward=heart,lungs")
        ada.type("cgs review", lambda _: "reject")
        everybody["cedar"].type("cgs join --name cedar")
        members = {member["memberId"]: member["memberData"]["identifier"] for member in ada.json("cgs member list")}
        yield Cases(everybody, Browser(ada), members)


def original(kind: str, cases: Cases) -> dict[str, Any]:
    birch = cases.everybody["birch"]
    if kind in ("job", "query"):
        document = "study.count.job-1" if kind == "job" else "stats.wards"
        return dict(birch.json(f"cgs user-document show {document}")["data"])
    if kind in ("contract", "amendment"):
        terms = birch.json("cgs contract show stats")["terms"]
        # With fewer roles, more members can take another's place.
        ada, birch_id = (cases.id_of(name) for name in ("ada", "birch"))
        terms["results"] = {"reviewers": [ada], "needs": 1, "recipients": [{"id": birch_id, "idType": "member"}]}
        terms["budgets"][0]["owners"] = [ada]
        terms |= {"limits": [{"kind": "secret", "most": 20, "perSeconds": 3600}], "privateOutputs": True, "spark": True}
        text = "# Study\n\n1. The host **must not** sell <!-- any --> [results](https://law.example).\n"
        return {"data": text, "terms": terms | ({"replaces": "stats"} if kind == "amendment" else {})}
    certificate = (cases.everybody["cedar"].home / "cedar.pem").read_text().partition("-----BEGIN PUBLIC")[0]
    name, arguments = {
        "extension": ("extend_contract", {"contractId": "study", "validUntil": "2091-01-01T00:00:00Z"}),
        "policy": (
            "set_clean_room_policy",
            {
                "contractId": "study",
                "type": "add",
                "claims": {"x-ms-sevsnpvm-hostdata": ["cd" * 32], "x-ms-sevsnpvm-is-debuggable": False},
            },
        ),
        "member": ("set_member", {"cert": certificate, "member_data": {"identifier": "cedar", "isOperator": True}}),
        "user": ("set_user_identity", {"id": "dana", "accountType": "microsoft", "data": {"tenantId": "uni"}}),
    }[kind]
    return {"actions": [{"name": name, "args": arguments}]}


@pytest.mark.parametrize("kind", ["contract", "amendment", "extension", "policy", "member", "user", "job", "query"])
def test_every_signed_field_is_shown(cases: Cases, kind: str) -> None:
    choice = random.Random(f"{SEED} {kind}")
    signed = original(kind, cases)
    baseline = cases.show(kind, signed)
    # Anything else that differs would make every variant pass.
    for again, first in zip(cases.show(kind, signed) or (), baseline or (), strict=True):
        assert again.split() == first.split()
    assert baseline
    hidden = []
    shown = 0
    for *parents, key in places(signed):
        variant = copy.deepcopy(signed)
        holder: Any = variant
        for parent in parents:
            holder = holder[parent]
        holder[key] = cases.change(holder[key], str(holder), choice)
        name = ".".join(map(str, (*parents, key)))
        texts = cases.show(kind, variant)
        print(name, repr(holder[key])[:40], "is shown" if texts else "is refused")
        shown += bool(texts)
        for interface, text, before in zip(("terminal", "web UI"), texts or (), baseline, strict=False):
            if text == before and name not in EXEMPT:
                hidden.append(f"{interface}: {name} = {holder[key]!r}")
    assert shown and not hidden, f"CGS_SEED={SEED}"
