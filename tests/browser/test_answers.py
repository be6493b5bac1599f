"""From an empty service to a reviewed answer. The command line only starts the web UIs and the clean room."""

from __future__ import annotations

import os
import re
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from harness import cgs, running, scratch, user_interface
from looks import faults
from navigation import give_consent, reload
from onboarding import approve, invite, join, make_key, stop_services
from ports import free_port
from servers import target

CONTRACT = "/ui/contracts/study"
DATA = f"{CONTRACT}/data"
# An answer is released some seconds after its question has started.
ANSWER_SECONDS = 60
PATIENTS = 600
TITLE = "Shared patients <by> ward"
SQL = "SELECT ward, COUNT(DISTINCT person) AS people\nFROM claims JOIN patients USING (person)\nGROUP BY ward"
QUERY = "Count people in claims and patients, by patients.ward"
FACTS = (
    "Groups the people by patients.ward.",
    "People [1]: ±14",
    "0.02 of the privacy budget “privacy of people”, whose total is 1 (epsilon 7.8",
)
# The last two try to be more than text.
WARDS = ("Herz und Gefäße", '<b class="planted">', "=1+1")


@dataclass
class Study:
    """Two parties with an accepted contract, a clean room and a table each. Birch works on a phone."""

    directory: Path
    ada: Page
    birch: Page


@pytest.fixture(scope="module")
def study(browser: Browser) -> Iterator[Study]:
    """Ada founds the service, and Birch runs the clean room."""
    directory = scratch("answers")
    tables = directory / "tables"
    tables.mkdir()
    with ExitStack() as stack:
        # The environment of the packages has the query engine's libraries.
        environment = stack.enter_context(pytest.MonkeyPatch.context())
        environment.setenv("PATH", f"{target() / 'packages/venv/bin'}:{os.environ['PATH']}")
        environment.setenv("XDG_DATA_HOME", str(directory / "data"))
        # Many pages wait for the query engine, which takes longer than the default of five seconds on a busy machine.
        expect.set_options(timeout=20_000)
        stack.callback(expect.set_options, timeout=None)
        stack.callback(stop_services, directory / "ada/.services")

        def arrive(name: str, width: int) -> Page:
            address = stack.enter_context(user_interface(directory / name))
            origin = address.partition("/ui")[0]
            context = browser.new_context(base_url=origin, viewport={"width": width, "height": 844})
            stack.enter_context(context)
            context.set_default_timeout(20_000)
            page = context.new_page()
            page.goto(address)
            return page

        ada = arrive("ada", 1280)
        birch = arrive("birch", 390)
        found_service(ada, birch, directory)
        agree_on_contract(ada, birch)
        key = directory / "operator.key"
        cgs("room", "keygen", key)
        admit_host(birch, ada, key.with_suffix(".key.pub"))
        room: list[str | Path] = ["room", "run", "study", "--answers", "--trusted-host-key", key, "--data-dir", tables]
        stack.enter_context(running(directory / "room.log", "--profile-dir", directory / "birch", *room))
        for page, file, encoding in zip((ada, birch), write_tables(directory), ("windows-1252", ""), strict=True):
            publish(page, file, tables, encoding)
        yield Study(directory, ada, birch)


def found_service(ada: Page, birch: Page, directory: Path) -> None:
    """Ada starts and opens a service, and Birch joins it."""
    make_key(ada, "ada", directory)
    ada.get_by_text("Start a service on this machine").click()
    ada.get_by_label("Address that other members use").fill(f"127.0.0.1:{free_port()}")
    ada.get_by_role("button", name="Start the service").click()
    open_inbox(ada)
    ada.get_by_role("link", name="Get started").click()
    join(ada, "ada")
    open_inbox(ada)
    ada.get_by_role("link", name="Propose opening the service").click()
    ada.get_by_role("button", name="Sign: propose to open the service").click()
    join(birch, "birch", invite(ada, "birch", make_key(birch, "birch", directory), directory))


def agree_on_contract(author: Page, other: Page) -> None:
    """Writes a contract from the template for questions, in which Ada reviews the answers and Birch receives them."""
    author.get_by_role("link", name="Contracts").click()
    author.get_by_role("link", name="Write the first draft").click()
    author.get_by_role("textbox", name=re.compile("^Name")).fill("study")
    author.get_by_role("textbox", name="The text").fill("Study\n\nThe parties count their shared patients.")
    for party in ("ada", "birch"):
        author.get_by_label(f"{party} is a party").check()
    author.get_by_label("This contract is for queries on tables").check()
    author.get_by_text("Reviewers, limits and other terms").click()
    author.get_by_label("ada approves results").check()
    author.get_by_label("birch receives results").check()
    author.get_by_role("button", name="Save the draft").click()
    author.get_by_text("Propose", exact=True).click()
    author.get_by_role("button", name=re.compile("^Sign: .* proposes this contract")).click()
    approve(other)


def admit_host(operator: Page, other: Page, public_key: Path) -> None:
    """Allows the operator's machine to run the clean room."""
    operator.goto(DATA)
    operator.get_by_role("link", name="admitted a clean room").click()
    operator.locator("summary", has_text="Admit a trusted host").first.click()
    policy = operator.get_by_role("region", name="Attestation policy")
    policy.locator("[name=operator]").fill("birch")
    policy.get_by_label("Operator's public key").set_input_files(public_key)
    policy.get_by_role("button", name="Continue").click()
    operator.get_by_role("button", name="Sign:").click()
    operator.wait_for_url(re.compile("/ui/proposals/"))
    approve(other)
    other.wait_for_load_state()


def write_tables(directory: Path) -> tuple[Path, Path]:
    """Writes the files of both parties, one as Excel saves it in Germany. Both know two thirds of the people."""
    patients = directory / "patients.csv"
    claims = directory / "claims-export.csv"
    wards = ['"' + ward.replace('"', '""') + '"' for ward in WARDS]
    rows = [f"p{number}@example.com;{wards[number % 3]};{20 + number % 70}" for number in range(PATIENTS)]
    title = ["Klinik am Müllerweg: Patienten;;", ";;"]
    patients.write_text("\r\n".join([*title, "email;ward;age", *rows, ""]), encoding="cp1252")
    people = range(200, PATIENTS + 200)
    days = [f"p{number}@example.com,2025-{number % 12 + 1:02}-15,{number % 900}.50" for number in people]
    # Each person has two claims, so that their amounts have a total.
    claims.write_text("\n".join(["email,day,amount", *days, *days, ""]))
    return patients, claims


def publish(page: Page, file: Path, folder: Path, encoding: str) -> None:
    """Signs a table's description, and delivers its encrypted file to the folder that the clean room reads."""
    page.goto(DATA)
    page.get_by_text("Choose a folder for your encrypted files").click()
    page.get_by_label("Folder").fill(str(folder))
    page.get_by_role("button", name="Use this folder").click()
    page.get_by_label("To add a table").set_input_files(file)
    if encoding:
        form = page.locator("form").filter(has=page.get_by_label("To add a table"))
        form.get_by_text("More options").click()
        form.get_by_label("Character encoding").select_option(encoding)
    page.get_by_role("button", name="Upload", exact=True).click()
    page.get_by_role("radio", name="Yes. No hardware").check()
    # The signature must cover a name that was typed just before.
    name = file.stem.removesuffix("-export")
    page.get_by_label("Table name").fill(name)
    page.get_by_role("button", name="Sign: publish").click()
    expect(page.get_by_text("You have published this table")).to_be_visible()
    expect(page.get_by_role("heading", level=1)).to_have_text(name)


def open_inbox(page: Page) -> None:
    page.get_by_role("navigation").get_by_role("link", name="Inbox").click()


def open_first(page: Page, headline: str) -> None:
    """Opens the item that heads the inbox."""
    open_inbox(page)
    expect(page.get_by_role("heading", level=1)).to_have_text(headline)
    page.get_by_role("link", name="View details").click()


def expect_facts(page: Page, *facts: str) -> None:
    for words in facts:
        expect(page.get_by_role("definition").filter(has_text=words)).to_be_visible()


def check_query(page: Page, text: str) -> None:
    query = page.get_by_role("textbox", name="Query")
    query.fill(text)
    query.press("Control+Enter")


def propose_analysis(birch: Page) -> None:
    """Starts from the first template, rewrites its SQL, and signs the translation under a title of its own."""
    birch.goto(f"{CONTRACT}/analyses")
    birch.get_by_role("link", name="Propose an analysis").click()
    expect(birch.locator(".cards a").first).to_have_text("Overlap")
    expect(birch.locator(".cards li").last).to_contain_text("It needs two tables that can be joined, each with one")
    keep_picture(birch, "templates")
    birch.get_by_role("link", name="Overlap").click()
    heading = birch.get_by_role("heading", level=1)
    sign = birch.get_by_role("button", name="Sign: propose this analysis")
    expect(heading).to_have_text("Overlap of patients with claims")
    expect(birch.get_by_role("region", name="Tables")).to_contain_text(WARDS[1])
    expect(sign).to_be_enabled()
    query = birch.get_by_role("textbox", name="Query")
    query.fill(SQL.replace("patients", "patiens"))
    expect(sign).to_be_disabled()
    birch.get_by_role("button", name="Check query").click()
    expect(birch.get_by_role("alert")).to_contain_text("Line 2, column 18")
    # The marked word selects itself in the query, so that typing replaces it.
    birch.get_by_role("link", name="patiens").click()
    birch.keyboard.insert_text("patients")
    query.press("Control+Enter")
    expect_facts(birch, *FACTS)
    expect(heading).to_have_text("Analysis of claims and patients")
    expect(birch.get_by_role("heading", name="Sample answer from synthetic data")).to_be_visible()
    look(birch, "editor")
    translation = birch.locator(".listing").inner_text()
    birch.get_by_label("Title").fill(TITLE)
    sign.click()
    expect(birch.get_by_text("This analysis is waiting for approval from ada.")).to_be_visible()
    assert birch.locator(".listing").last.inner_text() == translation
    expect(birch.get_by_role("region", name="SQL")).to_contain_text("COUNT(DISTINCT")


def test_two_parties_get_a_reviewed_answer(study: Study) -> None:
    """Birch adjusts a template, Ada approves the analysis and reviews its answer, and Birch reads the answer."""
    ada = study.ada
    birch = study.birch
    propose_analysis(birch)

    # Ada reads the same title, facts and sample answer.
    open_first(ada, f"An analysis needs your approval: {TITLE}.")
    expect(ada.get_by_role("heading", level=1)).to_have_text(TITLE)
    expect_facts(ada, *FACTS)
    expect(ada.get_by_role("heading", name="Sample answer from synthetic data")).to_be_visible()
    keep_picture(ada, "approve")
    ada.get_by_role("button", name="Sign: approve this analysis").click()
    expect(ada.get_by_role("link", name="Run a query")).to_be_visible()

    open_inbox(birch)
    approved = birch.get_by_role("link", name=f"Approved: your analysis {TITLE}")
    approved.click()
    expect_facts(birch, *FACTS, "49 more answers")
    birch.get_by_role("button", name="Sign: run this query").click()
    expect(birch.get_by_role("heading", level=1)).to_have_text(TITLE)
    # The clean room holds the answer back for some seconds, which leaves time to check the question page.
    open_analysis(ada)
    look(ada, "ask")
    expect(birch.get_by_text("waiting for review by other parties")).to_be_visible(timeout=ANSWER_SECONDS * 1000)

    # Ada reads exactly what Birch will.
    open_first(ada, f"An answer needs your review: {TITLE}.")
    ada.get_by_role("button", name="Open the answer").click()
    chart = ada.get_by_role("table").first
    expect(chart).to_contain_text(WARDS[0])
    expect(chart).not_to_contain_text("Share of people")
    expect(ada.get_by_role("table").last).to_contain_text("Share of people")
    look(ada, "review")
    ada.get_by_text("Approve", exact=True).click()
    ada.get_by_role("button", name="Sign: release the answer").click()
    expect(ada.get_by_role("button", name="Sign: release the answer")).to_be_hidden()

    # The question's page moves to the answer by itself.
    expect(birch.get_by_role("button", name="Open the answer")).to_be_visible()
    open_first(birch, f"An answer is ready: {TITLE}.")
    birch.get_by_role("button", name="Open the answer").click()
    answer = birch.get_by_role("table")
    expect(answer).to_have_text(chart.inner_text(), use_inner_text=True)
    expect(birch.get_by_role("heading", level=1)).to_have_text(TITLE)
    expect(birch.locator("#sql")).to_contain_text("GROUP BY")
    keep_picture(birch, "answer")
    check_counts(answer)
    check_spreadsheet(birch)
    check_withdrawal(ada, birch)
    check_stopped_contract(ada, birch)
    open_inbox(birch)
    expect(birch.get_by_role("heading", level=1)).not_to_have_text(TITLE)
    expect(approved).to_be_hidden()


def test_owner_is_warned_about_an_answer_from_its_previous_file(study: Study) -> None:
    """Ada replaces her file, but does not deliver it to the folder that the clean room reads."""
    ada = study.ada

    def use_folder(summary: str, folder: str) -> None:
        ada.goto(DATA)
        ada.get_by_text(summary).click()
        ada.get_by_label("Folder").fill(folder)
        ada.get_by_role("button", name="Use this folder").click()

    use_folder("Your encrypted files go to", "")
    ada.goto(f"{CONTRACT}/tables/patients")
    ada.get_by_label("Drop a CSV file here").set_input_files(study.directory / "patients.csv")
    ada.get_by_label("Stop using the current file now").uncheck()
    ada.get_by_role("button", name="Replace the file").click()
    expect(ada.get_by_text("Queries use the previous file until then")).to_be_visible()
    ada.goto(CONTRACT)
    expect(ada.get_by_role("link", name="Check that the clean room has your latest file for patients")).to_be_visible()

    open_analysis(study.birch)
    study.birch.get_by_role("button", name="Sign: run this query").click()
    study.birch.get_by_role("button", name="Sign: run this query again").click()
    expect(study.birch.get_by_text("waiting for review by other parties")).to_be_visible(timeout=ANSWER_SECONDS * 1000)
    open_first(ada, f"An answer needs your review: {TITLE}.")
    expect(ada.get_by_text("No clean room has read your latest file for patients.")).to_be_visible()
    ada.locator("summary", has_text="Reject").click()
    ada.locator("details[open]").get_by_label("Reason").fill("The data is out of date.")
    ada.get_by_label("Message for the requester").fill("Ask again tomorrow.")
    ada.get_by_role("button", name="Sign: reject").click()
    expect(ada.get_by_text("This answer was rejected")).to_be_visible()
    expect(ada.get_by_role("heading", level=1)).to_have_text(TITLE)
    # Birch's open page reloads by itself.
    expect(study.birch.get_by_text("This answer was rejected")).to_be_visible()
    open_first(study.birch, f"An answer was rejected by ada: {TITLE}.")
    expect(study.birch.get_by_text("Ask again tomorrow.")).to_be_visible()
    expect(study.birch.get_by_role("main")).not_to_contain_text("out of date")

    check_default_refresh_stops_the_previous_file(study)
    use_folder("Choose a folder for your encrypted files", str(study.directory / "tables"))


def check_default_refresh_stops_the_previous_file(study: Study) -> None:
    ada, birch = study.ada, study.birch
    ada.goto(f"{CONTRACT}/tables/patients")
    ada.get_by_label("Drop a CSV file here").set_input_files(study.directory / "patients.csv")
    ada.get_by_role("button", name="Replace the file").click()
    expect(ada.get_by_text("Queries on the table fail until the file is there")).to_be_visible()
    open_analysis(birch)
    birch.get_by_role("button", name="Sign: run this query").click()
    birch.get_by_role("button", name="Sign: run this query again").click()
    expect(birch.get_by_text("The query failed before any budget was used")).to_be_visible()

    with ada.expect_download() as download:
        ada.get_by_role("link", name=re.compile(r"^patients\..+\.age$")).click()
    download.value.save_as(study.directory / "tables" / download.value.suggested_filename)


def test_a_trusted_host_needs_no_deployment(study: Study) -> None:
    page = study.ada
    page.goto(CONTRACT)
    expect(page.get_by_text("of birch can read the data that it receives")).to_be_visible()
    page.get_by_role("link", name="trusted host").click()
    expect(page.get_by_role("region", name="Attestation policy")).to_be_visible()
    expect(page.get_by_role("main")).not_to_contain_text(re.compile("Deployment|Azure|Not verified"))
    page.get_by_role("link", name="Move the clean room to confidential hardware").click()
    expect(page.get_by_text("Propose a deployment and its policy")).to_be_visible()


def test_author_enters_the_bound_of_a_total_and_corrects_a_refused_line(study: Study) -> None:
    """The editor proposes no bound, not even the bound of the column."""
    page = study.birch
    page.goto(f"{CONTRACT}/new-analysis")
    page.get_by_role("link", name="Spend by segment").click()
    most = page.get_by_role("spinbutton", name="to", exact=True)
    sign = page.get_by_role("button", name="Sign: propose this analysis")
    expect(page.get_by_text("Enter the missing bounds")).to_be_visible()
    expect(most).to_have_value("")
    expect(sign).to_be_hidden()
    expect(page.get_by_text("ask for the “Distribution of totals” first")).to_be_visible()
    page.get_by_role("spinbutton", name="from", exact=True).focus()
    page.keyboard.type("0")
    page.keyboard.press("Tab")
    page.keyboard.type("1500.50\n")
    row_loss = "Values of claims.amount outside 0 to"
    expect_facts(page, "outside 0 to 1500.5 counts as the nearest end", row_loss)
    expect(page.locator("#tried")).to_contain_text(row_loss)
    expect(page.locator("#tried")).to_contain_text("(at most 1500.5 per person)")
    # The margin that approvers see is the margin of the answer.
    margin = page.get_by_role("definition").locator("p", has_text="at most 1500.5 per").locator("b").first.inner_text()
    expect(page.locator("#tried")).to_contain_text(re.compile(rf"± ?{margin[1:]}\b"))
    look(page, "spend")

    page.get_by_role("link", name="Edit the translation").click()
    expect(page.get_by_text("Written in the query language")).to_be_visible()
    page.get_by_label("Title").fill("Costs")
    check_query(page, "people in claims\n\ncount claims")
    expect(page.locator("#verdict mark")).to_have_text("count claims")
    expect(page.get_by_role("alert")).to_contain_text("Line 3: The line must limit how many rows")
    expect(sign).to_be_hidden()
    keep_picture(page, "refused")
    check_query(page, "SELECT MAX(amount) FROM claims\nWHERE knid = 'drug'")
    expect(page.locator("#verdict mark")).to_have_text(["MAX", "knid"])
    check_sql_fields(page)
    expect(page.get_by_label("Title")).to_have_value("Costs")


def test_address_of_the_former_form_opens_the_editor_and_lists_its_entries(study: Study) -> None:
    page = study.birch
    page.goto(f"{CONTRACT}/new-analysis?table=patients&by1=patients.ward&from1=<b>&amount=0.050&smallest=25&title=Mine")
    expect(page.get_by_role("textbox", name="Query")).to_have_value(re.compile("FROM patients$"))
    expect(page.get_by_label("Title")).to_have_value("Mine")
    expect(page.get_by_label("Minimum group size")).to_have_value("25")
    expect_facts(page, "0.05 of the privacy budget")
    look(page, "forwarded")
    check_query(page, SQL)
    expect_facts(page, FACTS[0])
    expect(page.get_by_text("were not carried over")).to_contain_text("by1=patients.ward, from1=<b>")


def check_sql_fields(page: Page) -> None:
    """Parameters, bounds and units are fields, whose values appear in the translation."""
    check_query(page, "SELECT SUM(amount) AS cost FROM claims WHERE amount >= $smallest")
    expect(page.get_by_role("alert").first).to_contain_text("for the parameter $smallest")
    page.get_by_label("Lowest value of smallest").focus()
    page.keyboard.type("10")
    page.keyboard.press("Tab")
    page.keyboard.type("50\n")
    expect(page.get_by_text("Enter the missing bounds")).to_be_visible()
    expect(page.get_by_role("button", name="Sign:")).to_be_hidden()
    page.get_by_label("cost in").fill("EUR")
    page.get_by_role("spinbutton", name="from", exact=True).focus()
    page.keyboard.type("0")
    page.keyboard.press("Tab")
    page.keyboard.type("2000\n")
    expect(page.locator(".listing")).to_contain_text('0 to 2000 as "Cost" in "EUR"')
    expect_facts(page, "smallest: 10 to 50", "Cost (at most 2000 per person) [1, 2]: ±")
    with page.expect_popup() as reference:
        page.get_by_role("link", name="SQL reference").click()
    expect(reference.value.get_by_role("heading", name="Bounds")).to_be_visible()
    reference.value.close()


def without_scripts(browser: Browser, page: Page) -> Page:
    """Opens a party's web UI in a browser that has JavaScript turned off."""
    origin = page.url.partition("/ui")[0]
    context = browser.new_context(
        base_url=origin, java_script_enabled=False, storage_state=page.context.storage_state()
    )
    context.set_default_timeout(15_000)
    return context.new_page()


def test_preview_page_leads_back_and_signs(browser: Browser, study: Study) -> None:
    """Without JavaScript, the preview is a page of its own."""
    page = without_scripts(browser, study.birch)
    page.goto(f"{CONTRACT}/new-analysis")
    page.get_by_role("link", name="Readmission").click()
    expect(page.locator(".listing")).to_contain_text("1 to 30 days")
    editor = page.url
    page.get_by_role("button", name="Preview with synthetic data").click()
    expect(page.get_by_role("heading", name="Sample answer from synthetic data")).to_be_visible()
    back = page.get_by_role("link", name="Back to the analysis").get_attribute("href")
    assert back == editor[editor.index("/ui") :]
    page.get_by_role("button", name="Sign: propose this analysis").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Readmission to claims within 30 days")
    proposed = page.url

    # Signing the same analysis again leads to the existing proposal.
    page.goto(editor)
    page.get_by_role("button", name="Sign: propose this analysis").click()
    expect(page).to_have_url(proposed)


def test_a_table_changes_with_its_files(browser: Browser, study: Study) -> None:
    """Birch makes a mistake first, brings a newer file later, and takes the table back. Scripts are not needed."""
    page = without_scripts(browser, study.birch)
    page.goto(DATA)
    # A file of another kind is refused where it was chosen.
    page.get_by_label("To add a table").set_input_files(
        {"name": "visits.pdf", "mimeType": "application/pdf", "buffer": b"%PDF-1.7\n"}
    )
    page.get_by_role("button", name="Upload", exact=True).click()
    expect(page.get_by_role("main")).to_contain_text("visits.pdf is not a CSV file.")
    page.goto(DATA)
    visits = study.directory / "Besuche 2025.csv"
    rows = [f"{number};{number % 28 + 1:02}.03.2025;{number % 50},50" for number in range(1000, 1200)]
    visits.write_text("\r\n".join(["Kundennummer;Tag;Betrag (EUR)", *rows, ""]), encoding="cp1252")
    page.get_by_label("To add a table").set_input_files(visits)
    page.get_by_role("button", name="Upload", exact=True).click()
    looker = study.birch
    looker.goto(page.url)
    look(looker, "describe")
    page.get_by_label("Table name").fill("visits")
    most = page.get_by_role("group", name="Betrag (EUR)").get_by_role("textbox", name="to", exact=True)
    show, sign = (page.get_by_role("button", name=name) for name in ("Update preview", "Sign: publish"))
    most.fill("45")
    sign.click()
    # Without an answer, the table would be published although the only clean room cannot read it.
    expect(page.get_by_role("alert")).to_contain_text("Choose whether their operators may read the data")
    page.get_by_role("radio", name="No. The contract admits no other").check()
    most.fill("40")
    sign.click()
    # What is signed has stood on the page before.
    expect(page.get_by_role("alert")).to_contain_text("The description has changed since the last preview.")
    expect(page.locator("#sheet")).to_contain_text('Column "Betrag (EUR)": 40 values are outside the range 0 to 40')
    most.fill("100")
    show.click()
    sign.click()
    expect(page.get_by_text("The table's current file is")).to_be_visible()

    # The next file has one odd value, which its owner has left out.
    visits.write_text(visits.read_text(encoding="cp1252").replace("\n1000;", "\n1000;0"), encoding="cp1252")
    replace = page.get_by_role("button", name="Replace the file")
    page.get_by_label("Drop a CSV file here").set_input_files(visits)
    page.get_by_role("radio", name="No. The").check()
    replace.click()
    expect(page.get_by_role("alert")).to_contain_text("Tag, line 2:")
    page.get_by_label("Leave out the values").check()
    page.get_by_label("Drop a CSV file here").set_input_files(visits)
    page.get_by_role("radio", name="No. The").check()
    replace.click()
    expect(page.get_by_role("alert")).to_be_hidden()

    page.get_by_text("Withdraw", exact=True).click()
    page.get_by_role("button", name="Pause visits and continue").click()
    page.get_by_role("button", name="Sign: remove visits").click()
    expect(page.get_by_text("You have withdrawn this table.")).to_be_visible()
    looker.goto(page.url)
    look(looker, "table")
    study.ada.goto(DATA)
    expect(study.ada.get_by_role("region", name="Tables")).to_contain_text("withdrawn by birch")


def test_question_about_a_table_is_answered_once(study: Study) -> None:
    """A question stops the signature of the first file and of a later one, and its answer holds from then on."""
    page = study.ada
    fees = study.directory / "fees.csv"

    def write(age: int, symbols: str) -> None:
        rows = [f"p{n}@example.com,{age if n % 40 == 0 else 20 + n % 60},{symbols[n % 2]}{n % 9}" for n in range(400)]
        fees.write_text("\n".join(["email,age,fee", *rows, ""]))

    def replace() -> None:
        page.get_by_label("Drop a CSV file here").set_input_files(fees)
        page.get_by_role("radio", name="No. The").check()
        page.get_by_role("button", name="Replace the file").click()

    write(-99, "$$")
    page.goto(DATA)
    page.get_by_label("To add a table").set_input_files(fees)
    page.get_by_role("button", name="Upload", exact=True).click()
    page.get_by_role("radio", name="No. The").check()
    page.get_by_role("button", name="Sign: publish").click()
    expect(page.get_by_role("alert")).to_contain_text("Answer the questions")
    page.get_by_role("combobox", name="-99").select_option("age=missing:-99")
    expect(page.get_by_label("Column choices")).to_have_value("age=missing:-99")
    page.get_by_role("button", name="Sign: publish").click()
    expect(page.get_by_text("You have published this table")).to_be_visible()

    write(-99, "$¥")
    replace()
    page.get_by_role("combobox", name="currency").select_option("fee=any-unit")
    expect(page.get_by_label("Column choices")).to_have_value("fee=any-unit")
    page.get_by_role("radio", name="No. The").check()
    page.get_by_role("button", name="Sign:").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("fees")
    replace()
    expect(page.get_by_role("heading", level=1)).to_have_text("fees")
    expect(page.get_by_role("alert")).to_be_hidden()


def test_folder_of_parts_is_described_with_its_times(study: Study) -> None:
    """The upload keeps the paths, which contain a column."""
    page = study.ada
    export = study.directory / "clicks"
    for hour, region in (("09", "north"), ("18", "south")):
        (export / f"region={region}").mkdir(parents=True)
        rows = [f"p{number}@example.com,2025-03-01 {hour}:00" for number in range(60)]
        (export / f"region={region}/part-0.csv").write_text("\n".join(["email,seen", *rows, ""]))
    (export / "_SUCCESS").touch()
    page.goto(DATA)
    page.get_by_text("More options").first.click()
    page.get_by_label("Directory with the Parquet or CSV parts").set_input_files(export)
    page.get_by_role("button", name="Upload", exact=True).click()
    sheet = page.locator("#sheet")
    expect(sheet).to_contain_text("“north”, “south” or “other”")
    expect(sheet).to_contain_text("with the time of day")
    page.get_by_role("checkbox", name="Keep the time of day").uncheck()
    expect(sheet).not_to_contain_text("with the time of day")
    page.get_by_label("Person column").select_option(label="region")
    expect(page.get_by_role("group", name="region")).to_contain_text("identifies the person")


def open_analysis(page: Page) -> None:
    """Opens the page for asking a question."""
    page.goto(f"{CONTRACT}/analyses")
    page.get_by_role("region", name="Queries").get_by_role("link", name=TITLE).first.click()


def check_stopped_contract(ada: Page, birch: Page) -> None:
    """No question can be asked while Ada's consent to the contract is withdrawn."""
    ada.goto(CONTRACT)
    consent = ada.get_by_role("region", name="Your consent").get_by_role("switch")
    consent.click()
    expect(ada.get_by_text("Suspended by you.")).to_be_visible()
    open_analysis(birch)
    expect(birch.get_by_text("because ada withdrew consent, which suspends the contract")).to_be_visible()
    expect(birch.get_by_role("button", name="Sign: run this query")).to_be_hidden()
    give_consent(ada)
    expect(consent).to_have_attribute("aria-checked", "true")


def check_withdrawal(approver: Page, reader: Page) -> None:
    """An opened answer disappears while consent to its analysis is withdrawn."""
    open_analysis(approver)
    expect(approver.get_by_text("You approved this analysis")).to_be_visible()
    for is_on in (False, True):
        approver.get_by_role("switch").click()
        expect(approver.get_by_role("switch")).to_have_attribute("aria-checked", str(is_on).lower())
        reload(reader)
        expect(reader.get_by_role("table")).to_have_count(int(is_on))
        expect(reader.get_by_role("link", name="CSV")).to_have_count(int(is_on))


def check_counts(answer: Locator) -> None:
    """Compares the numbers with those of the files. The noise is never eight times its standard deviation."""
    expect(answer).to_contain_text(re.compile(r"± ?14\b"))
    expect(answer.page.locator(".planted")).to_have_count(0)
    for ward in WARDS:
        expected = sum(1 for number in range(200, PATIENTS) if WARDS[number % 3] == ward)
        row = answer.get_by_role("row").filter(has=answer.page.get_by_role("rowheader", name=ward, exact=True))
        people = int(row.locator("td.number b").first.inner_text().replace(",", ""))
        assert abs(people - expected) < 60, f"{ward}: {people} instead of {expected}"


def check_spreadsheet(page: Page) -> None:
    """Texts of a party stay texts in a spreadsheet."""
    with page.expect_download() as download:
        page.get_by_role("link", name="CSV").click()
    lines = download.value.path().read_text().splitlines()
    # The head, the wards, the groups "other" and "no value", and the total.
    assert len(lines) == 4 + len(WARDS)
    assert all(f"{TITLE}. {QUERY}" in line for line in lines[1:]), lines
    assert any(line.startswith('"\'=1+1",') for line in lines), lines
    with page.expect_download() as download:
        page.locator("a[download]").first.click()
    plain = download.value.path().read_text(encoding="utf-8-sig").splitlines()
    assert plain[0] == '"Ward","People","People within","remark","note"'
    assert len(plain) == len(lines) - 1 and any(line.startswith('"\'=1+1",') for line in plain), plain
    with page.expect_download() as download:
        page.get_by_role("link", name="Excel").click()
    with zipfile.ZipFile(download.value.path()) as workbook:
        assert "<t>=1+1</t>" in workbook.read("xl/sharedStrings.xml").decode()


def keep_picture(page: Page, name: str) -> None:
    """Keeps pictures of a page if `CGS_PICTURES` names a folder for them."""
    if folder := os.environ.get("CGS_PICTURES"):
        for colours in ("light", "dark"):
            page.emulate_media(color_scheme="dark" if colours == "dark" else "light")
            page.screenshot(path=Path(folder) / f"{name}-{colours}.png", full_page=True)


def look(page: Page, name: str) -> None:
    """Checks a copy of a page in all widths and colours."""
    keep_picture(page, name)
    copy = page.context.new_page()
    copy.goto(page.url)
    found = faults(copy)
    copy.close()
    assert not found, "\n".join(["", name, *found])
