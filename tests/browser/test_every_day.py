"""What members do with contracts, each at the page of their own agent."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import Consortium, cgs, clean_room, demonstration
from navigation import give_consent

CONTRACT = "/ui/contracts/sepsis-early-warning"
# A part of a page asks for changes every three seconds.
LIVE = 10_000


@dataclass
class People:
    """The pages of three members: on a phone, in a browser without scripts, and on a desk."""

    consortium: Consortium
    ada: Page
    birch: Page
    helio: Page


@pytest.fixture(scope="module")
def people(browser: Browser) -> Iterator[People]:
    with demonstration("every-day") as consortium:
        yield People(
            consortium,
            ada=arrive(browser, consortium, "ada-hospital", width=390),
            birch=arrive(browser, consortium, "birch", scripts=False),
            helio=arrive(browser, consortium, "helio"),
        )


def arrive(browser: Browser, consortium: Consortium, profile: str, width: int = 1280, scripts: bool = True) -> Page:
    """Opens the page of a member in a browser of its own."""
    address = consortium.page(profile)
    context = browser.new_context(
        base_url=address.removesuffix("/ui"),
        viewport={"width": width, "height": 844},
        java_script_enabled=scripts,
    )
    context.set_default_timeout(10_000)
    page = context.new_page()
    page.goto("/ui")
    return page


def test_a_withdrawn_consent_is_seen_at_once(people: People) -> None:
    """The demonstration ends with a consent withdrawn by Ada Hospital, who gives it back and withdraws it again."""
    for page in (people.ada, people.birch, people.helio):
        page.goto(CONTRACT)
    mine, others = (page.get_by_role("switch", name="Your consent") for page in (people.ada, people.helio))
    note = people.helio.get_by_text("Ada Hospital withdrew consent, so no keys are being released.")
    withdrawn = people.ada.get_by_text("You have withdrawn consent")
    expect(withdrawn).to_be_visible()
    # The overview shows neither the terms nor the policy, so it cannot give consent.
    expect(mine).to_have_count(0)
    expect(note).to_be_visible()
    activity = people.helio.context.new_page()
    activity.goto(f"{CONTRACT}/results")
    announced = activity.get_by_role("status")
    expect(announced).to_be_empty()
    element = announced.element_handle()
    give_consent(people.ada)
    expect(mine).to_be_checked()
    expect(note).to_be_hidden(timeout=LIVE)
    mine.click()
    expect(withdrawn).to_be_visible()
    expect(note).to_be_visible(timeout=LIVE)
    expect(others).to_be_checked()
    # Screen readers follow an element only as long as it stays in the page.
    expect(announced).to_contain_text("Ada Hospital withdrew consent.", timeout=LIVE)
    assert element.evaluate("element => element.isConnected")
    # Without scripts, a page shows the present state when it is loaded.
    people.birch.reload()
    expect(people.birch.get_by_text("Ada Hospital withdrew consent, so no keys are being released.")).to_be_visible()


def test_d56_a_form_from_before_a_withdrawal_gives_no_consent(people: People) -> None:
    """Birch's browser runs no scripts, so its page does not change when the consent is withdrawn again elsewhere."""
    page = people.birch
    page.goto(CONTRACT)
    switch = page.get_by_role("switch", name="Your consent")
    withdrawn = page.get_by_text("You have withdrawn consent")
    switch.click()
    expect(withdrawn).to_be_visible()
    other_tab = page.context.new_page()
    other_tab.goto(f"{CONTRACT}/agreement")
    give_consent(page)
    expect(switch).to_be_checked()
    switch.click()
    expect(withdrawn).to_be_visible()
    other_tab.get_by_role("switch", name="Your consent").click()
    expect(other_tab.get_by_text("You withdrew your consent to contract")).to_be_visible()
    other_tab.close()
    page.reload()
    expect(withdrawn).to_be_visible()
    give_consent(page)
    expect(switch).to_be_checked()


def test_a_veto_ends_a_proposal_with_its_reason(people: People) -> None:
    """Ada Hospital rejects on the first page, and the proposer reads why."""
    options = ("--file", "-", "--text", "--allow-unreviewed")
    people.consortium.cgs("helio", "contract", "create", "falls", *options, stdin="1. Purpose.\n\n2. Data.\n")
    people.consortium.cgs("helio", "contract", "propose", "falls")
    people.helio.goto("/ui")
    people.ada.goto("/ui")
    expect(people.ada.get_by_role("heading", level=1)).to_contain_text("falls")
    people.ada.get_by_text("Reject", exact=True).click()
    people.ada.get_by_role("textbox", name="Reason").fill("The second site is missing.")
    people.ada.get_by_role("button", name=re.compile("^Sign: .* rejects")).click()
    expect(people.ada.get_by_text("The second site is missing.")).to_be_visible()
    decided = people.helio.get_by_role("region", name="Recent decisions")
    expect(decided).to_contain_text("falls", timeout=LIVE)
    decided.get_by_role("link", name="falls").first.click()
    expect(people.helio.get_by_text("The second site is missing.")).to_be_visible()


def test_a_result_leaves_after_its_review(people: People) -> None:
    """Two parties open the file on their pages and approve; the second one also receives it."""
    consortium, directory = people.consortium, people.consortium.directory.parent
    plain, locked = directory / "weights.csv", directory / "weights.csv.enc"
    plain.write_text("row,weight\n1,0.25\n")
    consortium.cgs("ada-hospital", "consent", "give", "sepsis-early-warning")
    with clean_room(consortium, "sepsis-early-warning") as room:
        address = room.address.removeprefix("http://")
        cgs("result", "submit", plain, "--summary", "weights", "--to", locked, "--sidecar", address)
    for page in (people.birch, people.ada):
        page.goto(CONTRACT)
        page.get_by_role("link", name="Review the result").click()
        page.get_by_label("Encrypted file").set_input_files(locked)
        with page.expect_download() as download:
            page.get_by_role("button", name="Open weights.csv").click()
        assert download.value.path().read_text() == plain.read_text()
        page.get_by_text("Approve", exact=True).click()
        page.get_by_role("button", name="Sign: release weights.csv").click()
    expect(people.ada.get_by_text("weights.csv has been approved for release")).to_be_visible()


def test_d160_the_policys_warnings_are_shown_where_data_is_provided(people: People) -> None:
    for tab in ("", "/data"):
        people.helio.goto(CONTRACT + tab)
        expect(people.helio.get_by_text("Any program can run in the clean room")).to_be_visible()


def test_d160_the_overview_announces_changes_without_marking_them_as_seen(people: People) -> None:
    page = people.helio
    page.goto(f"{CONTRACT}/agreement")
    for option in ("logging", "telemetry"):
        enable = ("option", "enable", option, "--contract", "sepsis-early-warning", "--vote", "--output", "json")
        proposal = json.loads(people.consortium.cgs("helio", *enable))["proposal"]["proposalId"]
        for other in ("birch", "ada-hospital"):
            people.consortium.approve(other, proposal)
        page.goto(CONTRACT)
        expect(page.get_by_text("The agreement has changed recently.")).to_be_visible()
    page.get_by_role("link", name="See the changes").click()
    expect(page.get_by_role("region", name="What's new").locator("ins")).to_contain_text(["logs", "telemetry"])
