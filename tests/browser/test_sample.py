"""The first run: from `cgs dev --answers` to a reviewed answer about its sample tables."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, expect

from looks import faults
from navigation import open_tab
from sample import ANSWER_SECONDS, README_OPTIONS, Sample, readme_query, sample

# Opening the printed link counts as an action.
MOST_ACTIONS = 6


@pytest.fixture(scope="module")
def simulation() -> Iterator[Sample]:
    with sample("sample") as simulation:
        yield simulation


def test_the_sample_is_answered_and_reviewed_in_six_actions(browser: Browser, simulation: Sample) -> None:
    """One person opens the link that `cgs dev --answers` prints, and then only follows what the pages say."""
    context = browser.new_context(viewport={"width": 1280, "height": 844})
    context.set_default_timeout(15_000)
    page = context.new_page()
    banner = page.get_by_role("complementary", name="Simulation")
    actions = [simulation.link]

    def press(what: Locator) -> None:
        actions.append(what.inner_text())
        what.click()

    page.goto(simulation.link)
    expect(banner).to_contain_text("Next: birch runs the sample query, and then ada reviews the answer.")
    press(page.get_by_role("button", name="Sign: run this query"))
    expect(banner).to_contain_text("Next: ada reviews an answer.", timeout=ANSWER_SECONDS * 1000)
    press(banner.get_by_role("link", name="Continue as ada"))
    press(page.get_by_role("button", name="Open the answer"))
    press(page.get_by_text("Approve", exact=True))
    press(page.get_by_role("button", name="Sign: release the answer"))
    expect(page.get_by_text("Approved by ada")).to_be_visible()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Insurance claims by ward")
    wards = page.locator("tbody").get_by_role("rowheader")
    expect(wards).to_contain_text(["heart", "lungs", "bones", "skin", "no value"])
    expect(page.locator("th.number").first).to_have_text(
        re.compile(r"^Amount claimed \(EUR\) \(at most \d+ per person\) \[1\]$")
    )
    assert len(actions) <= MOST_ACTIONS, actions

    expect(banner).to_contain_text("Next: birch reads a released answer.")
    page.get_by_role("link", name="Show all figures, unrounded").click()
    page.get_by_role("table").get_by_role("link", name="People", exact=True).click()
    expect(page.locator("th[aria-sort=descending]")).to_have_text("People [1]")
    expect(wards.last).to_have_text("eyes")
    page.emulate_media(media="print")
    for caveat in ("Query: sample.spending", "What was computed", "Margin of error:"):
        expect(page.get_by_text(caveat)).to_be_visible()
    page.emulate_media(media="screen")
    assert not faults(page)

    # The policy of a simulation is one remark, without an alarm or claims to decipher.
    page.get_by_role("link", name="sample", exact=True).click()
    expect(page.get_by_role("region", name="Clean room activity")).to_contain_text("it is ready for queries")
    for tab in ("Results", "Overview", "Data", "Analyses", "Agreement"):
        open_tab(page, tab)
        for text in ("did:x509", "Any program can run", '"ready"', "no keys released", "cgs deployment generate"):
            assert text not in page.get_by_role("main").inner_text()
    expect(page.get_by_text("This clean room is simulated")).to_be_visible()


def test_the_readme_query_is_accepted_for_the_sample_tables(simulation: Sample) -> None:
    simulation.propose("readme", readme_query(), *README_OPTIONS)
