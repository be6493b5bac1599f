"""What a party reads before it signs: changes since its last reading, missing signatures, and the file of a lawyer."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import Consortium, demonstration

LIVE = 10_000
TEXT = "1. Thirty days notice.\n\n2. The data stay in Zurich.\n\n3. Ada pays.\n"


@pytest.fixture(scope="module")
def consortium() -> Iterator[Consortium]:
    with demonstration("reading") as consortium:
        yield consortium


def arrive(browser: Browser, consortium: Consortium, profile: str, timezone: str = "Europe/Zurich") -> Page:
    """Opens the page of a member in a browser of its own."""
    context = browser.new_context(
        base_url=consortium.page(profile).removesuffix("/ui"), timezone_id=timezone, accept_downloads=True
    )
    context.set_default_timeout(10_000)
    return context.new_page()


def draft(page: Page, name: str, text: str, parties: tuple[str, ...] = (), sealed: bool = False) -> None:
    """Writes the first version of a contract."""
    page.goto("/ui/drafts/new")
    page.get_by_role("textbox", name=re.compile("^Name")).fill(name)
    page.get_by_role("textbox", name="The text").fill(text)
    for party in parties:
        page.get_by_role("checkbox", name=f"{party} is a party").check()
    page.get_by_role("checkbox", name="Seal the text").set_checked(sealed)
    page.get_by_label("Let results leave without a review").check()
    page.get_by_role("button", name="Save the draft").click()


def change(page: Page, name: str, before: str, after: str) -> None:
    """Saves the next version of a draft."""
    page.goto(f"/ui/contracts/{name}/edit")
    text = page.get_by_role("textbox", name="The text")
    text.fill(text.input_value().replace(before, after))
    page.get_by_role("button", name="Save as the next version").click()
    page.wait_for_url(re.compile(f"/ui/contracts/{name}"))


def propose(page: Page, name: str) -> None:
    """Signs a proposal of the draft as it stands."""
    page.goto(f"/ui/contracts/{name}")
    page.get_by_text("Propose", exact=True).click()
    page.get_by_role("button", name=re.compile("^Sign: .* proposes")).click()
    page.wait_for_url(re.compile("/ui/proposals/"))


def test_changes_since_a_party_has_read_a_text_are_marked(browser: Browser, consortium: Consortium) -> None:
    """In the vote, in the draft after a veto, and in the next vote."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(birch, "lease", TEXT)
    change(ada, "lease", "Thirty", "Three")
    propose(ada, "lease")
    birch.goto("/ui")
    expect(birch.get_by_role("main").locator("ins")).to_have_text("Three")
    expect(birch.get_by_role("main").locator("del")).to_have_text("Thirty")
    birch.get_by_text("Reject", exact=True).click()
    birch.get_by_role("textbox", name="Reason").fill("Three days are too few.")
    birch.get_by_role("button", name=re.compile("^Sign: .* rejects")).click()

    ada.goto("/ui/contracts/lease")
    expect(ada.get_by_role("region", name="Previous proposal")).to_contain_text("Three days are too few.")
    change(birch, "lease", "Ada pays", "Birch pays")
    ada.goto("/ui/contracts/lease")
    expect(ada.get_by_role("region", name="The text").locator("ins")).to_have_text("Birch")
    # The marks stay until there is another version.
    ada.reload()
    expect(ada.get_by_role("region", name="The text").locator("ins")).to_have_text("Birch")


def test_changes_of_others_are_marked_after_they_were_merged(browser: Browser, consortium: Consortium) -> None:
    """Who has saved the merged text has not read the changes of the others in it."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(ada, "merged", TEXT)
    birch.goto("/ui/contracts/merged/edit")
    change(ada, "merged", "Thirty", "Sixty")
    text = birch.get_by_role("textbox", name="The text")
    text.fill(text.input_value().replace("Ada pays", "Birch pays"))
    birch.get_by_role("button", name="Save as the next version").click()
    expect(birch.get_by_role("region", name="The text").locator("ins")).to_contain_text(["Sixty", "Birch"])
    propose(ada, "merged")
    birch.goto("/ui/proposals/" + ada.url.rpartition("/")[2])
    expect(birch.get_by_role("main").locator("ins")).to_contain_text(["Sixty", "Birch"])


def test_changes_of_a_sealed_text_are_marked(browser: Browser, consortium: Consortium) -> None:
    """Nobody keeps the earlier words, so the clause is marked as a whole."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(ada, "sealed", TEXT, ("Ada Hospital", "Birch Models"), sealed=True)
    birch.goto("/ui/contracts/sealed")
    expect(birch.get_by_role("main").locator("ins")).to_have_count(0)
    change(ada, "sealed", "Thirty", "Three")
    propose(ada, "sealed")
    birch.goto("/ui/proposals/" + ada.url.rpartition("/")[2])
    expect(birch.get_by_role("main").locator("ins")).to_have_text("Three days notice.")


def test_a_form_that_is_sent_twice_counts_once(browser: Browser, consortium: Consortium) -> None:
    """A double click saves one draft and makes one proposal, and says so."""
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/drafts/new")
    ada.get_by_role("textbox", name=re.compile("^Name")).fill("twice")
    ada.get_by_role("textbox", name="The text").fill(TEXT)
    ada.get_by_label("Let results leave without a review").check()
    ada.get_by_role("button", name="Save the draft").dblclick()
    expect(ada.get_by_role("heading", level=1)).to_have_text("twice")
    ada.get_by_text("Propose", exact=True).click()
    ada.get_by_role("button", name=re.compile("^Sign: .* proposes")).dblclick()
    expect(ada.get_by_role("heading", level=1)).to_contain_text("You are proposing to agree on the contract twice")
    ada.goto("/ui/propose/recovery-shares")
    ada.get_by_role("button", name="Sign: propose to").dblclick()
    expect(ada.get_by_role("heading", level=1)).to_contain_text("You are proposing to create new recovery shares")
    ada.goto("/ui")
    mine = ada.get_by_role("region", name="Your proposals")
    expect(mine.get_by_role("link", name="Create new recovery shares")).to_have_count(1)


def test_a_delegation_says_what_it_gives_away(browser: Browser, consortium: Consortium) -> None:
    option = "autoapprove-constitution-proposal"
    consortium.cgs("helio", "option", "enable", option, "--vote", "--accept", "custom-rules")
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/proposals")
    ada.get_by_role("link", name="Let operators change rules without a vote").first.click()
    meaning = ada.get_by_role("region", name="What this means")
    expect(meaning).to_contain_text("can replace the rules without a vote, which lets them change anything")


def test_only_parties_are_asked(browser: Browser, consortium: Consortium) -> None:
    """A contract of two members offers the third one no signature, and counts the two."""
    ada, helio = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "helio"))
    draft(ada, "of-two", TEXT, ("Ada Hospital", "Birch Models"))
    propose(ada, "of-two")
    expect(ada.get_by_role("main")).to_contain_text("Signed by 1 of 2.")
    helio.goto("/ui/proposals/" + ada.url.rpartition("/")[2])
    expect(helio.get_by_role("heading", level=1)).to_contain_text("of-two")
    expect(helio.get_by_role("button", name=re.compile("^Sign"))).to_have_count(0)


def test_an_end_is_one_day_for_all(browser: Browser, consortium: Consortium) -> None:
    """The chosen day is the last one, in every time zone."""
    york = arrive(browser, consortium, "birch", "America/New_York")
    york.goto("/ui/drafts/new")
    york.get_by_role("textbox", name=re.compile("^Name")).fill("ends")
    york.get_by_role("textbox", name="The text").fill(TEXT)
    york.get_by_label("Last day").fill("2099-06-30")
    york.get_by_label("Let results leave without a review").check()
    york.get_by_role("button", name="Save the draft").click()
    expect(york.get_by_role("region", name="Terms")).to_contain_text("The last day is 30 June 2099")
    terms = consortium.cgs("ada-hospital", "contract", "show", "ends", "--output", "json")
    assert "2099-07-01T00:00:00Z" in terms


def test_purpose_survives_editing_and_its_change_is_marked(
    browser: Browser, consortium: Consortium, tmp_path: Path
) -> None:
    """The purpose is stored with the text, but is shown with the terms. The parties then see each other's data sets."""
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/drafts/new")
    ada.get_by_role("textbox", name=re.compile("^Name")).fill("for-jobs")
    ada.get_by_role("textbox", name="The text").fill(TEXT)
    ada.get_by_label("Ada Hospital is a party").check()
    ada.get_by_label("This contract is for jobs").check()
    expect(ada.get_by_label("Privacy budget")).to_be_hidden()
    ada.get_by_role("button", name="Save the draft").click()
    terms = ada.get_by_role("region", name="Terms")
    expect(terms).to_contain_text("Jobs, so tables are imported")
    ada.goto("/ui/contracts/for-jobs/edit")
    text = ada.get_by_role("textbox", name="The text")
    expect(text).to_have_value(TEXT)
    text.fill(TEXT + "\n4. Birch counts.\n")
    ada.get_by_role("button", name="Save as the next version").click()
    expect(ada.get_by_role("main")).to_contain_text("Birch counts.")
    expect(terms).to_contain_text("Jobs, so tables are imported")
    expect(ada.get_by_role("main")).not_to_contain_text("cgs-purpose")

    birch = arrive(browser, consortium, "birch")
    birch.goto("/ui/contracts/for-jobs")
    ada.get_by_role("link", name="Edit the terms").click()
    ada.get_by_label("This contract is for queries on tables").check()
    ada.get_by_role("button", name="Save as the next version").click()
    expect(terms).to_contain_text("privacy of people")
    birch.reload()
    expect(birch.get_by_role("region", name="Terms").locator("del")).to_contain_text("Jobs")
    birch.goto("/ui/contracts/for-jobs/versions")
    expect(birch.get_by_text("Purpose:")).to_have_text("Purpose: jobs queries")

    propose(ada, "for-jobs")
    shown = consortium.cgs("ada-hospital", "contract", "show", "for-jobs", "--output", "json")
    assert '"purpose": "queries"' in shown
    notes = tmp_path / "notes.bin"
    notes.write_text("notes")
    consortium.cgs("ada-hospital", "data", "provide", "for-jobs", str(notes), "--raw", "--to", str(tmp_path))
    ada.goto("/ui/contracts/for-jobs/data")
    expect(ada.get_by_role("region", name="Provided data")).to_contain_text("Ada Hospital/notes: file")


def test_a_contract_for_jobs_has_one_form_that_imports_and_refreshes_a_table(
    browser: Browser, consortium: Consortium, tmp_path: Path
) -> None:
    me, name = "ada-hospital", "Ada Hospital"
    terms = ["--for", "jobs", "--party", name, "--reviewer", name, "--recipient", name]
    consortium.cgs(me, "contract", "create", "imports", "--file", "-", "--text", *terms, stdin=TEXT)
    consortium.cgs(me, "contract", "propose", "imports", "--vote")
    ada = arrive(browser, consortium, me)
    ada.goto("/ui/contracts/imports/data")
    file = tmp_path / "visits.csv"
    for rows in ("1,heart\n", "1,heart\n2,lungs\n"):
        file.write_text(f"patient,ward\n{rows}")
        expect(ada.locator("input[type=file]:visible")).to_have_count(1)
        ada.get_by_label("Data file").set_input_files(file)
        ada.get_by_role("button", name="Sign: provide this data").click()
        ada.get_by_role("button", name="Sign: provide visits").click()
        expect(ada.get_by_text("You have provided visits.")).to_be_visible()
        expect(ada.get_by_role("link", name="Download the encrypted file")).to_be_visible()


def test_an_open_inbox_gets_a_new_request(browser: Browser, consortium: Consortium) -> None:
    """The request at the top stays there alone, the new one appears below it, and the title counts both."""
    ada = arrive(browser, consortium, "ada-hospital")
    for name in ("first", "second"):
        consortium.cgs("helio", "contract", "create", name, "--file", "-", "--text", "--allow-unreviewed", stdin=TEXT)
    consortium.cgs("helio", "contract", "propose", "first")
    ada.goto("/ui")
    expect(ada.get_by_role("heading", level=1)).to_contain_text("first")
    count = int(re.findall(r"\((\d+)\)", ada.title())[0])
    consortium.cgs("helio", "contract", "propose", "second")
    waiting = ada.get_by_role("region", name="Also waiting for you")
    expect(waiting).to_contain_text("second", timeout=LIVE)
    expect(waiting).not_to_contain_text("first")
    expect(ada).to_have_title(re.compile(rf"\({count + 1}\)"))
    expect(ada.get_by_role("navigation").get_by_role("link", name="Inbox")).to_contain_text(str(count + 1))
    ada.goto("/ui/inbox/waiting?find=second")
    expect(ada.get_by_role("row")).to_have_count(2)


def test_a_lawyer_changes_the_text_in_a_file(browser: Browser, consortium: Consortium) -> None:
    """The file comes back as a change of the version that it was made from, merged with what others wrote."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(ada, "by-file", TEXT)
    with ada.expect_download() as download:
        ada.get_by_role("link", name=".txt").click()
    file = consortium.directory.parent / download.value.suggested_filename
    file.write_text(download.value.path().read_text().replace("Thirty", "Sixty"))
    change(birch, "by-file", "Zurich", "Basel")
    ada.goto("/ui/contracts/by-file/edit")
    ada.get_by_text("Import a file").click()
    ada.get_by_label("Edited file").set_input_files(file)
    ada.get_by_role("button", name="Import", exact=True).click()
    expect(ada.get_by_role("status")).to_contain_text("1 of 3 clauses changed.")
    ada.get_by_role("button", name="Save as the next version").click()
    text = ada.get_by_role("region", name="The text")
    expect(text).to_contain_text("Sixty days notice.")
    expect(text).to_contain_text("Basel")


def test_a_contract_in_a_file_is_shown_by_its_name_and_needs_a_copy(browser: Browser, consortium: Consortium) -> None:
    ada = arrive(browser, consortium, "ada-hospital")
    files = [consortium.directory.parent / name for name in ("Lease.docx", "Lease.pdf")]
    for file in files:
        file.write_bytes(file.name.encode() * 250_000)
    draft(ada, "in-a-file", TEXT)
    for file in files:
        ada.goto("/ui/contracts/in-a-file/edit")
        if file == files[0]:
            ada.get_by_text("Import a file").click()
        ada.get_by_label("Edited file").set_input_files(file)
        ada.get_by_role("button", name="Import", exact=True).click()
        expect(ada.get_by_role("status")).to_contain_text("send each party a copy")
        ada.get_by_role("button", name="Save as the next version").click()
        expect(ada.get_by_role("region", name="The text")).to_contain_text(f"The file {file.name}, which cgs neither")

    ada.goto("/ui/drafts/new")
    ada.get_by_text("Import a file").click()
    ada.get_by_label("A text file").set_input_files(files[1])
    ada.get_by_role("button", name="Import", exact=True).click()
    expect(ada.get_by_role("main")).not_to_contain_text("cgs-pdf")
    ada.get_by_label("Let results leave without a review").check()
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("region", name="The text")).to_contain_text(
        hashlib.sha256(files[1].read_bytes()).hexdigest()
    )


def test_a_draft_that_stays_keeps_its_comments(browser: Browser, consortium: Consortium) -> None:
    """The service removes no contract that has an annex."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(ada, "annexed", TEXT)
    birch.goto("/ui/contracts/annexed")
    birch.get_by_text("Write a comment").click()
    birch.get_by_label("Your comment").fill("Which prices?")
    birch.get_by_role("button", name="Save the comment").click()
    ada.goto("/ui/drafts/new?kind=document&contract=annexed")
    ada.get_by_role("textbox", name=re.compile("^Name")).fill("annex")
    ada.get_by_role("textbox", name="The text").fill("Prices")
    ada.get_by_role("button", name="Save the draft").click()

    def remove(address: str) -> None:
        ada.goto(address)
        ada.get_by_text("Remove", exact=True).click()
        ada.get_by_role("button", name=re.compile("^Remove version")).click()

    remove("/ui/contracts/annexed")
    expect(ada.get_by_role("alert")).to_contain_text("would inherit document 'annex'")
    ada.goto("/ui/contracts/annexed")
    expect(ada.get_by_role("region", name="Comments")).to_contain_text("Which prices?")
    remove("/ui/documents/annex")
    remove("/ui/contracts/annexed")
    expect(ada.get_by_role("heading", name="Contracts", level=2)).to_be_visible()
    birch.goto("/ui/contracts/annexed")
    expect(birch.get_by_role("heading", level=1)).to_contain_text("Ada Hospital removed this draft (today")
    birch.get_by_role("link", name="Recreate the draft").click()
    expect(birch.get_by_role("textbox", name="The text")).to_have_value(TEXT)


def test_the_owner_of_data_stores_their_key(browser: Browser, consortium: Consortium) -> None:
    """Another value of the same name is not replaced unasked."""
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/contracts/sepsis-early-warning/data")

    def store(key: bytes) -> None:
        ada.get_by_label(re.compile("^Name")).fill("falls")
        file = {"name": "key.bin", "mimeType": "application/octet-stream", "buffer": key}
        ada.get_by_label("Key file").set_input_files(file)  # type: ignore[arg-type]
        ada.get_by_role("button", name="Store key").click()

    ada.get_by_text("other ways to add data").click()
    store(bytes(range(200, 232)))
    expect(ada.get_by_text("Your key falls has been stored.")).to_be_visible()
    ada.get_by_text("other ways to add data").click()
    store(bytes(range(32)))
    expect(ada.get_by_role("alert")).to_contain_text("a different key with this name")
    ada.get_by_role("checkbox", name="Replace").check()
    store(bytes(range(32)))
    expect(ada.get_by_text("Your key falls has been stored.")).to_be_visible()


def test_a_deployment_is_proposed_with_its_policy(browser: Browser, consortium: Consortium) -> None:
    """The page compares the template with the contract before the signature, and the voters read the same words."""
    helio, ada = (arrive(browser, consortium, profile) for profile in ("helio", "ada-hospital"))
    agreed = consortium.cgs("helio", "deployment", "spec", "show", "sepsis-early-warning", "--output", "json")
    other = f"trainer:1.4@sha256:{'12' * 32}"
    template = re.sub("trainer:1.4@sha256:[0-9a-f]{64}", other, json.dumps(json.loads(agreed)["data"]))
    tokens = {"type": "add", "policyType": "jwt", "claims": {"oid": ["9d0c5f6e-1c8c-4f0e-8f0b-3a1d2e4c5b6a"]}}

    def choose(*files: tuple[str, str]) -> None:
        helio.goto("/ui/contracts/sepsis-early-warning/agreement")
        helio.get_by_text("Propose a deployment and its policy").click()
        chosen = [{"name": name, "mimeType": "application/json", "buffer": text.encode()} for name, text in files]
        helio.get_by_label("Template and policy").set_input_files(chosen)  # type: ignore[arg-type]
        helio.get_by_role("button", name="Continue").click()

    choose(("other.json", '{"a": 1}'))
    expect(helio.get_by_role("main")).to_contain_text("other.json is not a template or a policy")
    choose(("template.json", template), ("tokens.json", json.dumps(tokens)))
    helio.get_by_role("button", name="Sign: propose to").click()
    helio.wait_for_url(re.compile("/ui/proposals/"))
    proposal = helio.url.rpartition("/")[2]
    ada.goto(f"/ui/proposals/{proposal}")
    for said in ("but the contract specifies", "at least one of these 2 lists", "A client with a token"):
        expect(ada.get_by_role("main")).to_contain_text(said)
    consortium.cgs("helio", "proposal", "withdraw", proposal)


def test_an_accepted_contract_has_a_next_version(browser: Browser, consortium: Consortium) -> None:
    """Text and terms in force are there, and it replaces the earlier one."""
    end = ("--until", "2029-01-01", "--vote")
    made = consortium.cgs("helio", "contract", "amend", "sepsis-early-warning", *end, "--output", "json")
    for party in ("ada-hospital", "birch"):
        consortium.approve(party, re.findall(r"[0-9a-f]{64}", made)[0])
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/contracts/sepsis-early-warning/agreement")
    ada.get_by_role("link", name="Draft a new version").click()
    expect(ada.get_by_label("Contract to replace")).to_have_value("sepsis-early-warning")
    expect(ada.get_by_label("Last day")).to_have_value("2028-12-31")
    ada.get_by_label("Let results leave without a review").check()
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("heading", level=1)).to_have_text("sepsis-early-warning-2")
    ada.goto("/ui/contracts?find=birch&state=draft")
    expect(ada.get_by_role("link", name="sepsis-early-warning-2")).to_be_visible()


def test_a_long_draft_leads_to_its_changes(browser: Browser, consortium: Consortium) -> None:
    """Without scripts: the changed clauses come first, each leads to the next one, and the rest is one press away."""
    text = "\n\n".join(f"{number}. Clause {number} has some words." for number in range(1, 100))
    options = ("--file", "-", "--text", "--allow-unreviewed")
    made = consortium.cgs("helio", "contract", "create", "long", *options, stdin=text)
    version = re.findall(r"version (\d+\.\d+)", made)[0]
    context = browser.new_context(base_url=consortium.page("birch").removesuffix("/ui"), java_script_enabled=False)
    birch = context.new_page()
    birch.goto("/ui/contracts/long")
    for number in (7, 90):
        text = text.replace(f"Clause {number} has", f"Clause {number} lacks")
    replaced = ("contract", "update", "long", "--version", version, "--file", "-", "--text")
    consortium.cgs("helio", *replaced, stdin=text)
    birch.goto("/ui/contracts/long")
    read = birch.get_by_role("region", name="The text")
    expect(read).to_contain_text("2 of 99 clauses have changed since you read")
    expect(read.get_by_text("Clause 50 has")).to_be_hidden()
    read.get_by_role("link", name="Go to the first change").click()
    read.get_by_role("link", name="Next change").click()
    expect(read.locator("li:target ins")).to_have_text("lacks")
    read.get_by_text("Show the full text").click()
    expect(read.get_by_text("Clause 50 has")).to_be_visible()


def test_a_clause_is_discussed_where_it_stands(browser: Browser, consortium: Consortium) -> None:
    """The link at a clause begins a comment on it, which has answers until it is settled."""
    ada, birch = (arrive(browser, consortium, profile) for profile in ("ada-hospital", "birch"))
    draft(ada, "", "Miete von Daten für Zürich\n\n" + TEXT)
    # The title makes a name.
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("heading", level=1)).to_contain_text("miete-von-daten-fuer-zuerich")
    birch.goto("/ui/contracts/miete-von-daten-fuer-zuerich")
    birch.get_by_role("link", name="Comment on clause 2").click()
    birch.get_by_label("Your comment").fill("Which building?")
    birch.get_by_role("button", name="Save the comment").click()
    ada.reload()
    clause = ada.get_by_role("region", name="The text").locator("li", has_text="The data stay in Zurich.")
    expect(clause).to_contain_text("Birch Models")
    clause.get_by_text("Reply or resolve").click()
    clause.get_by_label("Your reply").fill("The old one.")
    clause.get_by_role("button", name="Resolve").click()
    birch.reload()
    birch.get_by_text("Resolved: Birch Models").click()
    expect(birch.get_by_text("The old one.")).to_be_visible()
    # Only the author removes a comment.
    birch.get_by_role("button", name="Remove the comment").click()
    expect(birch.get_by_text("Which building?")).to_have_count(0)


def test_a_contract_names_its_annexes(browser: Browser, consortium: Consortium) -> None:
    """Who reads or archives the contract does not miss what was agreed later."""
    name = "sepsis-early-warning"
    consortium.cgs("helio", "document", "create", "prices", "--contract", name, "--file", "-", "--text", stdin=TEXT)
    made = consortium.cgs("helio", "document", "propose", "prices", "--vote", "--output", "json")
    for party in ("ada-hospital", "birch"):
        consortium.approve(party, re.findall(r"[0-9a-f]{64}", made)[0])
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto(f"/ui/contracts/{name}/agreement")
    annex = ada.get_by_role("listitem").filter(has=ada.get_by_role("link", name="prices"))
    expect(annex).to_contain_text("agreed on")
    statement = ada.get_by_role("button", name="Download a signed statement")
    expect(statement).to_be_visible()
    ada.emulate_media(media="print")
    expect(annex).to_be_visible()
    expect(statement).to_be_hidden()


def test_a_printed_draft_shows_its_date_once(browser: Browser, consortium: Consortium) -> None:
    """The full date replaces the relative time that the screen shows."""
    ada = arrive(browser, consortium, "ada-hospital")
    draft(ada, "printed", TEXT)
    relative, full = ada.locator("article .at time"), ada.locator("article .at .paper")
    expect(relative).to_be_visible()
    expect(full).to_be_hidden()
    ada.emulate_media(media="print")
    expect(relative).to_be_hidden()
    expect(full).to_be_visible()
