"""A contract's tabs: a busy overview fits one screen, old links arrive, and no page shows an internal name."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from looks import faults, internal_names
from navigation import open_tab
from sample import ANSWER_SECONDS, Sample, sample

CONTRACT = "/ui/contracts/sample"
TABS = ("Overview", "Data", "Analyses", "Results", "Agreement")
MAX_PIXELS = 900
MAX_WORDS = 200
APPROVED = {
    "wards": "Insured patients by ward",
    "regions": "Insured patients by region",
    "ages": "Insured patients over sixty by ward",
    "reach": "Reach of the check-up reminders",
}
PROPOSED = {
    "emergencies": "Emergency stays by region",
    "drugs": "Drug claims by ward",
    "letters": "Reminders by letter and region",
    "devices": "Device claims by region",
}


def propose(simulation: Sample, name: str, title: str) -> None:
    """Has Birch propose and approve an analysis, without the time that a check of its text would take."""
    text = 'people in patients and claims\nby patients.ward as "Ward"'
    analysis = {"language": "people_3", "title": title, "text": text, "amounts": {"privacy of people": "0.02"}}
    document = f"sample.{name}"
    options = ["--contract", "sample", "--file", "-", "--approver", "ada", "--approver", "birch"]
    simulation.cgs("birch", "user-document", "create", document, *options, stdin=json.dumps({"analysis": analysis}))
    simulation.cgs("birch", "user-document", "propose", document)
    approve(simulation, "birch", name)


def approve(simulation: Sample, party: str, name: str) -> None:
    simulation.approve(party, "sample", f"sample.{name}")


@pytest.fixture(scope="module")
def origin(browser: Browser) -> Iterator[str]:
    """Returns Ada's web UI, for a contract with five tables, nine analyses, four results and five tasks."""
    with sample("workspace") as simulation:
        for name, title in (APPROVED | PROPOSED).items():
            propose(simulation, name, title)
        for name in APPROVED:
            approve(simulation, "ada", name)
            simulation.cgs("birch", "query", "run", "sample", name)
        deadline = time.monotonic() + ANSWER_SECONDS * len(APPROVED)
        while simulation.cgs("ada", "result", "list", "sample").lower().count("pending") < len(APPROVED):
            assert time.monotonic() < deadline, simulation.cgs("ada", "query", "list", "sample")
            time.sleep(1)
        birch = browser.new_page()
        birch.goto(simulation.link)
        link = birch.get_by_role("link", name="Continue as ada").get_attribute("href") or ""
        birch.close()
        yield link.partition("/ui")[0]


@pytest.fixture
def page(browser: Browser, origin: str) -> Page:
    page = browser.new_context(base_url=origin, viewport={"width": 1280, "height": 400}).new_page()
    page.goto(CONTRACT)
    return page


def test_the_overview_of_a_busy_contract_fits_one_screen(page: Page) -> None:
    """Both figures include the page's header and footer, and the simulation's banner."""
    tasks = page.get_by_role("region", name="Your tasks")
    expect(tasks.get_by_role("link")).to_have_text(
        ["Review 4 results", *[re.compile("^Decide on “")] * 2, "2 more in your inbox"]
    )
    results = page.get_by_role("region", name="Latest results")
    expect(results.get_by_role("listitem")).to_contain_text(["Awaiting your review"] * 3)
    expect(results).to_contain_text(APPROVED["reach"])
    expect(page.get_by_role("region", name="Answers left").get_by_role("listitem")).to_contain_text(["46 answers"] * 3)
    expect(page.get_by_role("switch", name="Your consent")).to_be_checked()
    pixels = page.evaluate("document.documentElement.scrollHeight")
    words = len(page.inner_text("body").split())
    print(f"{pixels} pixels, {words} words")
    assert pixels <= MAX_PIXELS and words <= MAX_WORDS


def test_a_contract_for_queries_shows_only_what_queries_need(page: Page) -> None:
    open_tab(page, "Data")
    expect(page.get_by_role("region", name="Tables").get_by_role("listitem")).to_have_count(5)
    expect(page.locator("input[type=file]:visible")).to_have_count(1)
    expect(page.get_by_label("To add a table")).to_be_visible()
    open_tab(page, "Analyses")
    expect(page.get_by_role("main").get_by_role("heading", level=2)).to_have_text(["Queries"])


@pytest.mark.parametrize("tab", TABS)
def test_each_tab_is_accessible(page: Page, tab: str) -> None:
    open_tab(page, tab)
    expect(page.locator(".tabs [aria-current]")).to_have_text(tab)
    assert not faults(page)


def test_links_to_sections_reach_their_tabs(page: Page) -> None:
    for old, new in [
        ("#tables", "/data#tables"),
        ("#secrets", "/data#secrets"),
        ("#questions", "/analyses#questions"),
        ("#results", "/results#results"),
        ("#terms", "/agreement#terms"),
        ("#policy", "/agreement#policy"),
        ("#proof", "/agreement#proof"),
        ("#progress", "#progress"),
    ]:
        page.goto("/ui")
        page.goto(CONTRACT + old, wait_until="commit")
        expect(page).to_have_url(CONTRACT + new)
        expect(page.locator(":target")).to_be_in_viewport()
    page.goto(f"{CONTRACT}#clause-0", wait_until="commit")
    expect(page).to_have_url(f"{CONTRACT}/agreement#clause-0")


def test_without_scripts_a_link_to_a_section_offers_its_tab(browser: Browser, origin: str) -> None:
    page = browser.new_context(base_url=origin, java_script_enabled=False).new_page()
    page.goto(f"{CONTRACT}#terms")
    page.get_by_role("link", name="Continue to Agreement").click()
    expect(page.get_by_role("region", name="Terms")).to_be_visible()


def test_pages_about_queries_show_no_internal_names(page: Page) -> None:
    tabs = [f"{CONTRACT}/{tab.lower()}" for tab in TABS[1:]]
    forms = [f"{CONTRACT}/new-analysis", f"{CONTRACT}/new-analysis?table=patients", "/ui/drafts/new?after=sample"]
    analyses = ["/ui/user-documents/sample.emergencies", f"{CONTRACT}/analyses/sample.wards"]
    for path in ["/ui", CONTRACT, *tabs, f"{CONTRACT}/tables/stays", *forms, *analyses]:
        response = page.goto(path)
        assert response and response.ok
        assert not internal_names(page), path
    page.goto(CONTRACT)
    page.get_by_role("link", name="Review 4 results").click()
    page.get_by_role("button", name="Open the answer").click()
    expect(page.get_by_role("table")).to_be_visible()
    assert not internal_names(page)
