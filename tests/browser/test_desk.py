"""Two lawyers and an engineer of Ada Hospital, at the desk of their company."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from playwright.sync_api import Browser, Page, expect

from company import Company, company
from harness import Consortium, cgs, demonstration, processor_seconds, slowness
from looks import faults
from navigation import give_consent

PHONE, LAPTOP = 390, 1280
MAX_BYTES = 150_000
# As in `test_pages.py`.
MAX_SECONDS = 0.15
# A part of a page asks for changes every three seconds.
LIVE = 10_000


@dataclass
class People:
    """The company, and its people: Lea on a phone without scripts, Lou on another phone, Eve on a laptop."""

    company: Company
    consortium: Consortium
    lea: Page
    lou: Page
    eve: Page


@pytest.fixture(scope="module")
def people(browser: Browser) -> Iterator[People]:
    with demonstration("desk") as consortium, company(consortium, "ada-hospital") as ada:
        yield People(
            ada,
            consortium,
            lea=ada.arrive(browser, "Lea", PHONE, scripts=False),
            lou=ada.arrive(browser, "Lou", PHONE),
            eve=ada.arrive(browser, "Eve", LAPTOP),
        )


def check(page: Page) -> None:
    """Checks size, time and looks of a page."""
    answer = page.goto(page.url)
    assert answer and answer.status == 200
    assert len(answer.body()) < MAX_BYTES
    before = processor_seconds()
    page.request.get(page.url)
    took = processor_seconds() - before
    assert took < MAX_SECONDS or took / slowness() < MAX_SECONDS, f"{page.url} takes {took * 1000:.0f} ms"
    size = page.viewport_size
    assert size
    found = faults(page)
    assert not found, "\n".join([page.url, *found])
    page.set_viewport_size(size)
    page.reload()


def propose(people: People, contract: str) -> None:
    """Has Helio Insights propose a contract, and leads everybody to it."""
    helio = people.consortium
    options = ("--file", "-", "--text", "--allow-unreviewed")
    helio.cgs("helio", "contract", "create", contract, *options, stdin="1. Purpose.\n\n2. Data.\n")
    helio.cgs("helio", "contract", "propose", contract)
    for page in (people.lea, people.lou, people.eve):
        page.goto("/ui")


def approve(page: Page) -> None:
    """Approves the first request of the inbox."""
    page.get_by_text("Approve", exact=True).click()
    page.get_by_role("button", name=re.compile("^Sign: .*approve")).click()


def test_a_signature_takes_two_lawyers(people: People) -> None:
    """An engineer writes and cannot sign. One lawyer asks, and the other one confirms what both have read."""
    lea, lou, eve = people.lea, people.lou, people.eve
    eve.goto("/ui/drafts/new")
    eve.get_by_role("textbox", name=re.compile("^Name")).fill("an-idea")
    eve.get_by_role("textbox", name="The text").fill("Purpose. Falls are counted by district.")
    eve.get_by_label("Let results leave without a review").check()
    eve.get_by_role("button", name="Save the draft").click()
    expect(eve.get_by_role("heading", level=1)).to_contain_text("an-idea")
    propose(people, "falls")
    expect(eve.get_by_role("heading", level=1)).to_contain_text("falls")
    expect(eve.get_by_text("You need signing permission to do this.")).to_be_visible()
    expect(eve.get_by_role("button", name=re.compile("^Sign:"))).to_have_count(0)

    approve(lea)
    expect(lea.get_by_text("once a second person has reviewed")).to_be_visible()
    expect(lea.get_by_role("button", name=re.compile("^Sign:"))).to_have_count(0)
    # Who signs the same is led to the request of the colleague.
    approve(lou)
    expect(lou.get_by_role("heading", level=1)).to_have_text("Lea wants to approve falls.")
    check(lou)
    # It is what awaits the second person, and no longer the first one.
    lea.goto("/ui")
    expect(lea.get_by_role("heading", level=1)).to_contain_text("Your turn in an-idea: read the draft")
    expect(lea.get_by_role("link", name="You want to approve falls")).to_be_visible()
    lou.goto("/ui")
    expect(lou.get_by_role("link", name="Inbox 1")).to_be_visible()
    expect(lou.get_by_role("heading", level=1)).to_have_text("Lea wants to approve falls.")
    check(lou)
    lou.get_by_role("link", name="View details").click()
    lou.get_by_text("Confirm", exact=True).click()
    lou.get_by_role("button", name="Sign: approve falls").click()
    expect(lou.get_by_text("You approved this proposal.")).to_be_visible()
    lou.get_by_text("Lou", exact=True).first.click()
    lou.get_by_role("link", name="Audit log").click()
    expect(lou.get_by_role("main").get_by_role("listitem").first).to_contain_text(
        "Lou signed: approve falls, requested by Lea"
    )
    check(lou)
    lea.goto("/ui")
    expect(
        lea.get_by_role("link", name="Lou confirmed the request to approve falls, and it has been signed")
    ).to_be_visible()


def test_who_has_asked_reads_why_a_colleague_declines(people: People) -> None:
    """One lawyer asks for a signature, and the other one refuses with a reason."""
    lea, lou, eve = people.lea, people.lou, people.eve
    propose(people, "fractures")
    approve(lea)
    lou.goto(lea.url)
    lou.get_by_text("Decline", exact=True).click()
    lou.get_by_label("Reason").fill("The last day is too late.")
    lou.get_by_role("button", name="Close the request").click()
    expect(lou.get_by_role("heading", level=1)).to_have_text("No requests are waiting for a second person.")
    asked = lea.url
    lea.goto("/ui")
    heard = "Lou declined the request to approve fractures: “The last day is too late”."
    expect(lea.get_by_role("heading", level=1)).to_have_text(heard)
    for reader, headline in ((eve, heard), (lea, heard), (eve, "This request is closed.")):
        reader.goto(asked)
        expect(reader.get_by_role("heading", level=1)).to_have_text(headline)
        expect(reader.get_by_role("main").get_by_role("listitem").first).to_contain_text("(The last day is too late.)")
    assert not faults(eve)
    eve.set_viewport_size({"width": LAPTOP, "height": 844})


def test_a_table_is_signed_by_two_people_and_restored_by_consent(people: People) -> None:
    """The second person reads the description as the first one edited it. A newer file alone gives no consent.

    The file is uploaded only once both have signed, and a failed upload is repeated without choosing the file again.
    """
    lea, lou, me, name = people.lea, people.lou, "ada-hospital", "Ada Hospital"
    terms = ["--party", name, "--budget", "privacy: rho 1", "--reviewer", name, "--recipient", name]
    people.consortium.cgs(me, "contract", "create", "wards", "--file", "-", "--text", *terms, stdin="1. Purpose.\n")
    people.consortium.cgs(me, "contract", "propose", "wards", "--vote")
    file = people.consortium.directory.parent / "export.csv"
    file.write_text("email,ward\n" + "".join(f"p{n}@ada.example,{('heart', 'lungs')[n % 2]}\n" for n in range(200)))
    store = people.consortium.directory.parent / "store"
    store.mkdir()
    people.consortium.cgs(me, "data", "store", store)

    lea.goto("/ui/contracts/wards/data")
    # The contract states no purpose, so its usual form takes a file.
    lea.get_by_text("other ways to add data").click()
    lea.get_by_label("To add a table").set_input_files(file)
    lea.get_by_role("button", name="Upload", exact=True).click()
    lea.get_by_label("Table name").fill("patients")
    lea.get_by_role("button", name="Update preview").click()
    lea.get_by_role("button", name="Sign: publish patients").click()
    expect(lea.get_by_text("once a second person has reviewed")).to_be_visible()
    lou.goto(lea.url)
    wants = f"Lea wants to publish the table patients in wards, upload it to {store}."
    expect(lou.get_by_role("heading", level=1)).to_have_text(wants)
    assert not list(store.iterdir())
    expect(lou.get_by_role("main").locator("div.sheet")).to_contain_text("patients contains")
    lou.get_by_text("Confirm", exact=True).click()
    lou.get_by_role("button", name=re.compile("^Sign: publish")).click()

    expect(lou.get_by_role("heading", level=1)).to_have_text("patients")
    (uploaded,) = store.iterdir()
    expect(lou.get_by_text(str(uploaded))).to_be_visible()

    lou.goto("/ui/contracts/wards/tables/patients")
    lou.get_by_text("Withdraw", exact=True).click()
    lou.get_by_role("button", name="Pause patients and continue").click()
    lou.get_by_role("button", name="Sign: remove patients").click()
    expect(lou.get_by_text("You have withdrawn this table.")).to_be_visible()
    # The withdrawal has emptied the folder. A file in its place makes the next upload fail.
    store.rmdir()
    store.touch()
    lou.get_by_label("Drop a CSV file here").set_input_files(file)
    lou.get_by_role("button", name="Restore the table").click()
    expect(lou.get_by_role("alert")).to_contain_text(f"The encrypted file did not reach {store}")
    assert "patients" not in people.consortium.cgs(me, "secret", "list", "wards")
    store.unlink()
    lou.get_by_role("button", name="Try again with export.csv").click()
    expect(lou.get_by_role("heading", name="Give consent again")).to_be_visible()
    expect(lou.get_by_text("You have paused this table.")).to_be_visible()
    lou.get_by_role("button", name="Sign: allow queries on patients again").click()
    expect(lou.get_by_text("You have published this table")).to_be_visible()
    log = (store.parent / "desk/desk/record.jsonl").read_text()
    assert f"replace the file of the table patients in wards, upload it to {store}" in log
    people.consortium.cgs(me, "data", "store", "--remove")
    check_analysis_needs_two_people(people)


def check_analysis_needs_two_people(people: People) -> None:
    """Eve can only draft an analysis of the table. The second lawyer reads its title and what it counts."""
    eve = people.eve
    eve.goto("/ui/contracts/wards/new-analysis")
    eve.get_by_role("link", name="write the query yourself").click(timeout=30_000)
    eve.get_by_text("Examples for these tables").click(timeout=30_000)
    eve.get_by_role("link", name="People in patients by ward").click(timeout=30_000)
    expect(eve.get_by_role("heading", level=1)).to_have_text("People in patients by ward", timeout=30_000)
    expect(eve.get_by_role("button", name="Sign:")).to_be_hidden()
    eve.get_by_role("button", name="Save as a draft").click(timeout=30_000)
    eve.wait_for_url(re.compile("/ui/user-documents/"), timeout=30_000)
    people.lea.goto(eve.url)
    people.lea.get_by_text("Propose", exact=True).click()
    people.lea.get_by_role("button", name=re.compile("^Sign: .*propose")).click()
    expect(people.lea.get_by_text("once a second person has reviewed")).to_be_visible()
    people.lou.goto(people.lea.url)
    for words in ("People in patients by ward", "0.02 of"):
        expect(people.lou.get_by_role("main")).to_contain_text(words)
    people.lou.get_by_text("Confirm", exact=True).click()
    people.lou.get_by_role("button", name=re.compile("^Sign: ")).click()
    people.lou.get_by_role("button", name="Sign: approve this analysis").click()
    people.lea.goto(people.lou.url)
    people.lea.get_by_text("Confirm", exact=True).click()
    people.lea.get_by_role("button", name=re.compile("^Sign: ")).click()
    people.lea.get_by_role("link", name="Run a query").click()
    expect(people.lea.get_by_role("button", name="Sign: run this query")).to_be_visible()
    eve.goto(people.lea.url)
    expect(eve.get_by_role("heading", level=1)).to_have_text("People in patients by ward")
    expect(eve.get_by_role("button", name="Sign: run this query")).to_be_hidden()


def test_the_second_person_reads_the_agreement_before_consent_is_given(people: People, browser: Browser) -> None:
    """Birch has a portal of its own, which requires two people for consent."""
    people.consortium.cgs("birch", "consent", "withdraw", "sepsis-early-warning")
    with company(people.consortium, "birch", "birch-desk", two_people="consent") as birch:
        lea, lou = (birch.arrive(browser, name, LAPTOP) for name in ("Lea", "Lou"))
        lea.goto("/ui/contracts/sepsis-early-warning")
        give_consent(lea)
        lou.goto(lea.url)
        expect(lou.get_by_role("heading", level=1)).to_have_text("Lea wants to give consent for sepsis-early-warning.")
        for section in ("Terms", "Attestation policy"):
            expect(lou.get_by_role("region", name=section)).to_be_visible()
        lou.get_by_text("Confirm", exact=True).click()
        lou.get_by_role("button", name="Sign: give consent").click()
        expect(lou.get_by_role("switch", name="Your consent")).to_be_checked()


def test_d220_trusted_host_is_allowed_by_two_signers(people: People, browser: Browser) -> None:
    """Eve has only the keys role. She cannot allow the host, but can refresh the table once two lawyers have."""
    consortium = people.consortium
    text = consortium.directory.parent / "hosted.md"
    text.write_text("Only totals leave the clean room.\n")
    terms = ["--for", "jobs", "--owner", "Birch Models", "--host-here", "--vote"]
    consortium.cgs("birch", "contract", "propose", "hosted", "--file", text, *terms)
    file = consortium.directory.parent / "visits.csv"
    file.write_text("patient,cost\n1,10\n2,20\n")

    def upload(page: Page) -> None:
        page.goto("/ui/contracts/hosted/data")
        form = page.locator("form", has=page.get_by_role("button", name="Sign: provide this data"))
        form.get_by_label("Data file").set_input_files(file)
        form.get_by_role("radio", name="Yes").check()
        page.get_by_role("button", name="Sign: provide this data").click()
        page.get_by_role("button", name="Sign: provide visits").click()

    with company(consortium, "birch", "birch-keys", engineers="keys") as birch:
        lea, lou, eve = (birch.arrive(browser, name, LAPTOP) for name in ("Lea", "Lou", "Eve"))
        upload(eve)
        expect(eve.get_by_role("alert")).to_contain_text("You need signing permission to allow a trusted host")
        upload(lea)
        expect(lea.get_by_text("once a second person has reviewed")).to_be_visible()
        assert "visits" not in consortium.cgs("birch", "secret", "list", "hosted")
        lou.goto(lea.url)
        expect(lou.get_by_role("heading", level=1)).to_contain_text("allow the trusted host")
        lou.get_by_text("Confirm", exact=True).click()
        lou.get_by_role("button", name="Sign: provide the table").click()
        lou.wait_for_url(re.compile("provided=visits"))
        file.write_text("patient,cost\n1,10\n2,30\n")
        upload(eve)
        eve.wait_for_url(re.compile("provided=visits"))


def test_what_waits_for_a_new_sign_in_is_kept(people: People, browser: Browser) -> None:
    """Lea has signed in too long ago to sign. After a new sign-in she finds what she has written."""
    propose(people, "sleep")
    # Longer than the limit, and less than what clocks may differ.
    people.company.order(age=620)
    lea = people.company.arrive(browser, "Lea", PHONE)
    people.company.order(age=0)
    lea.get_by_text("Reject", exact=True).click()
    lea.get_by_label("Reason").last.fill("Nights are too short.")
    lea.get_by_role("button", name=re.compile("^Sign: .*reject")).click()
    expect(lea.get_by_role("heading", level=1)).to_have_text("Confirm your identity by signing in again.")
    expect(lea.get_by_role("main")).to_contain_text("within the last 10 minutes")
    assert not faults(lea)
    lea.get_by_role("link", name="Sign in again").click()
    people.company.sign_in(lea, "Lea")
    expect(lea.get_by_role("heading", level=1)).to_have_text("You want to reject sleep.")
    expect(lea.get_by_text("Nights are too short.")).to_be_visible()
    assert not faults(lea)
    lea.get_by_role("button", name="Sign: reject sleep").click()
    expect(lea.get_by_text("once a second person has reviewed")).to_be_visible()
    people.lou.goto(lea.url)
    people.lou.get_by_text("Confirm", exact=True).click()
    people.lou.get_by_role("button", name="Sign: reject sleep").click()
    expect(people.lou.get_by_role("heading", level=1)).to_contain_text("sleep")


def test_an_audit_names_who_has_signed(people: People) -> None:
    """The record of the desk has the names, and the time of their sign-in."""
    directory = people.consortium.directory
    record = directory.parent / "desk/desk/record.jsonl"
    service = directory / "node/service_cert.pem"
    words = ["audit", "report", str(directory / "node/ledger"), "--service-cert", str(service), "--record", str(record)]
    report = json.loads(cgs(*words, "--for", "ehds", "--output", "json"))
    named = [
        finding["text"]
        for row in report["checklists"][0]["rows"]
        for finding in row["findings"]
        if finding["fact"] == "people" and finding["answer"] == "shown"
    ]
    lou = re.compile("“Lou” .*, requested by “Lea”, signed in on 20.* signed on behalf of “Ada Hospital”")
    assert any(lou.match(one) for one in named)


def test_nothing_is_signed_without_the_provider(people: People, browser: Browser) -> None:
    """While it does not answer, people read. A false token opens nothing."""
    propose(people, "frailty")
    people.company.order(isDown=True)
    approve(people.lea)
    expect(people.lea.get_by_text("is not responding, so nothing was signed")).to_be_visible()
    # An answer of the provider counts for a second.
    people.lou.wait_for_timeout(1_500)
    people.lou.reload()
    expect(people.lou.get_by_role("status").first).to_contain_text("but you cannot sign or save anything.")
    people.company.order(isDown=False, lie="Lea")
    liar = people.company.arrive(browser, "Eve", PHONE)
    expect(liar.get_by_role("heading", level=1)).to_have_text("You are not signed in.")
    people.company.order(lie=None)
    liar.get_by_role("link", name="Sign in").click()
    expect(liar.get_by_text("Eve", exact=True).first).to_be_visible()


def test_who_leaves_is_out_at_once(people: People) -> None:
    """A colleague who was removed, and one who signs out."""
    lou, eve = people.lou, people.eve
    lou.goto("/ui")
    people.company.order(groups={"Lea": ["legal"], "Eve": ["engineering"]})
    expect(lou.get_by_text("You have been signed out, and this page is no longer updating.")).to_be_visible(
        timeout=LIVE
    )
    lou.goto("/ui/contracts")
    assert lou.url.startswith(people.company.provider)

    eve.get_by_text("Eve", exact=True).first.click()
    eve.get_by_role("button", name="Sign out").click()
    eve.get_by_role("button", name="Leave").click()
    expect(eve.get_by_role("heading", level=1)).to_have_text("You are signed out.")
    check(eve)
    eve.goto("/ui")
    expect(eve.get_by_label("Name")).to_be_visible()
