"""The steps of a whole collaboration, which members can take in any front end, and what each step must achieve."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

from effects import State
from member import Member
from ports import free_port

TEXT = "# Study\n\nOnly totals leave the clean room.\n"
ANNEX = "# Protocol\n\nThe parties compare wards.\n"
JOB = "SELECT sum(amount) AS spent FROM patients JOIN claims USING (patient)\n"
QUERY = "SELECT count(DISTINCT patient) AS people FROM patients JOIN claims USING (patient)\n"
CLAIMS = "patient,amount\n" + "".join(f"p{n},{n % 300}\n" for n in range(300, 900))


def patients(count: int) -> str:
    return "patient,ward\n" + "".join(f"p{n},{'heart' if n % 3 else 'lungs'}\n" for n in range(count))


class Collaboration:
    """Helio founds the service and hosts the clean rooms. Helio and Ada own data, and Birch joins later."""

    def __init__(self, helio: Member, ada: Member, birch: Member) -> None:
        self.helio, self.ada, self.birch = helio, ada, birch
        self.members = [helio]
        self.node = Path()

    def steps(self) -> Iterator[str]:
        """Takes one step at a time, and yields its name."""
        self.node = self.helio.found(f"127.0.0.1:{free_port()}")
        yield "helio has founded the service"
        yield from self.admit(self.ada)
        yield from self.agree()
        yield from self.provide_data()
        with self.helio.clean_room("study"):
            yield from self.run_job()
        with self.helio.clean_room("stats"):
            yield from self.run_query()
        yield from self.refresh()
        yield from self.admit(self.birch)
        yield from self.amend()
        yield from self.rotate_key()
        yield from self.withdraw_and_remove()

    def admit(self, newcomer: Member) -> Iterator[str]:
        request = newcomer.request_admission()
        self.helio.admit(newcomer, request)
        yield f"helio has proposed {newcomer.name}"
        for voter in self.members[1:]:
            assert newcomer.code in voter.review()
        newcomer.join(self.helio.invite(newcomer, request))
        self.members.append(newcomer)
        yield f"{newcomer.name} has joined"

    def agree(self) -> Iterator[str]:
        """A contract for queries has a budget, and so refuses jobs."""
        helio, ada = self.helio, self.ada
        for contract, purpose in (("study", "jobs"), ("stats", "queries")):
            helio.propose_contract(contract, purpose, helio.write("text.md", TEXT), ada)
            yield f"helio has proposed {contract}"
            assert "Only totals leave the clean room." in ada.review()
            helio.complete_contract(contract, ada)
            yield f"{contract} is in force"
        helio.propose_annex("study", "protocol", helio.write("protocol.md", ANNEX))
        yield "helio has proposed an annex"
        assert "The parties compare wards." in ada.review()
        yield "the annex is agreed"

    def provide_data(self) -> Iterator[str]:
        helio, ada = self.helio, self.ada
        ada.provide_data("study", ada.write("patients.csv", patients(600)))
        yield "ada has provided data"
        helio.provide_data("study", helio.write("claims.csv", CLAIMS))
        yield "helio has provided data"
        ada.publish_table("stats", ada.home / "patients.csv")
        helio.publish_table("stats", helio.home / "claims.csv")
        yield "both have published a table"

    def run_job(self) -> Iterator[str]:
        helio, ada = self.helio, self.ada
        helio.propose_job("study", helio.write("spend.sql", JOB), ["ada/patients", "helio/claims"], runs=2)
        yield "helio has proposed a job"
        assert JOB.strip() in ada.review()
        yield "the job is approved"
        yield from self.release_output("study", sum(range(300)))

    def release_output(self, contract: str, spent: int) -> Iterator[str]:
        self.helio.run_job(contract, "spend")
        yield f"the job has run in {contract}"
        # The requester reads last.
        for reviewer in reversed(self.members):
            assert re.search(rf"spent\W+{spent}\b", reviewer.review())
            yield f"{reviewer.name} has approved the output in {contract}"

    def run_query(self) -> Iterator[str]:
        helio, ada = self.helio, self.ada
        ada.propose_query("stats", ada.write("overlap.sql", QUERY))
        yield "ada has proposed a query"
        assert QUERY.strip() in helio.review()
        yield "the query is approved"
        ada.run_query("stats", "overlap")
        yield "the query has run"
        for reviewer in (helio, ada):
            # The noise exceeds four margins of error less than once in 10^14 answers.
            people, margin = map(int, re.findall(r"(\d+)\s+± ?(\d+)", reviewer.review())[0])
            assert abs(people - 300) < 4 * margin < 100
            yield f"{reviewer.name} has approved the answer"

    def refresh(self) -> Iterator[str]:
        file = self.ada.write("patients.csv", patients(700))
        self.ada.provide_data("study", file)
        self.ada.refresh_table("stats", file)
        yield "ada has refreshed her data"

    def amend(self) -> Iterator[str]:
        helio, ada, birch = self.members
        for contract in ("study", "stats"):
            helio.add_party(contract, birch)
            yield f"helio has proposed to add birch to {contract}"
            shown = birch.review()
            assert bool(re.search(r"Annexes that carry over\W+protocol", shown)) == (contract == "study")
            ada.review()
            yield f"{contract}-2 is in force"
            # Ada has signed her choices with the deciding vote. Helio's could not be signed before it.
            helio.review()
            yield f"helio has carried its items over to {contract}-2"
        assert QUERY.strip() in birch.review()
        yield "birch has approved the query"
        # This run needs the policy, the refreshed data and the job to have carried over.
        with helio.clean_room("study-2"):
            yield from self.release_output("study-2", sum(range(300)) + sum(range(100)))

    def rotate_key(self) -> Iterator[str]:
        """The deciding vote must generate each key."""
        keys = []
        for change in ("enable", "rotate"):
            self.helio.propose_token_key(change)
            yield f"helio has proposed to {change} the token signing key"
            self.birch.review()
            self.ada.review()
            site = self.helio.home / change
            self.helio.ask("oidc", "export", site, "--issuer", "https://tokens.example")
            [published] = site.rglob("keys")
            [key] = json.loads(published.read_text())["keys"]
            keys.append(key["n"])
            yield f"ada has cast the deciding vote to {change} it"
        assert keys[0] != keys[1]

    def withdraw_and_remove(self) -> Iterator[str]:
        self.birch.withdraw_consent("stats-2")
        yield "birch has withdrawn consent"
        self.ada.remove_data("study-2", "patients")
        assert notices(self.helio) == {("ContractDisabled", "stats-2", "birch"), ("SecretNotFound", "study-2", "ada")}
        yield "ada has removed her data"

    def check_ledger(self, state: State) -> None:
        """Checks the effects that two equally wrong ledgers could lack."""
        members = sorted(state["ccf.gov.members.info"])
        assert len(members) == 3
        for contract in ("study", "stats"):
            terms = state["ccf.gov.accepted_contracts"][f"{contract}-2"]["terms"]
            assert terms["replaces"] == contract
            assert sorted(terms["parties"]) == sorted(terms["results"]["reviewers"]) == members
            policy = state[f"ccf.gov.policies.cleanroom-{contract}"]
            assert policy["trusted-host-operator"] and state[f"ccf.gov.policies.cleanroom-{contract}-2"] == policy
        documents = state["accepted_user_documents"].values()
        carried = [kind for item in documents if item["contractId"] == "stats-2" for kind in item["data"]]
        assert sorted(carried) == ["analysis", "table", "table"]
        assert list(state["cgs.budgets"].values()) == [{"spent": 20}]
        assert state["cgs.deleted_secrets"]["study-2"]["secretId"].endswith("_patients")


def notices(member: Member) -> set[tuple[str, str, str]]:
    return {(item["id"], item["contract"], item["byName"]) for item in member.ask("status")["inbox"]}
