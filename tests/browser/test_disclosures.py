"""What more people could read than before, and private keys: the page asks first, and says who."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import Consortium, demonstration
from test_reading import arrive, draft

SECRET = "1. Four million euros.\n"
PARTIES = ("Ada Hospital", "Helio Insights")


@pytest.fixture(scope="module")
def consortium() -> Iterator[Consortium]:
    with demonstration("disclosures") as consortium:
        yield consortium


def has_text(consortium: Consortium, profile: str, kind: str, name: str) -> bool:
    """Returns whether a member can read the secret in a contract or document."""
    return "Four million" in consortium.cgs(profile, kind, "show", name)


def test_a_sealed_text_is_opened_by_an_answer_only(browser: Browser, consortium: Consortium) -> None:
    """A tick that is missing discloses nothing, and neither does another party."""
    ada = arrive(browser, consortium, "ada-hospital")
    draft(ada, "merger", SECRET, PARTIES, sealed=True)

    def save_terms() -> None:
        ada.get_by_role("button", name="Save as the next version").click()

    ada.goto("/ui/contracts/merger/terms")
    ada.get_by_role("checkbox", name="Seal the text").uncheck()
    ada.get_by_label("Last day").fill("2100-01-31")
    save_terms()
    expect(ada.get_by_role("heading", level=1)).to_have_text("Allow everyone to read this text?")
    expect(ada.get_by_role("main")).to_contain_text("Birch Models")
    assert not has_text(consortium, "birch", "contract", "merger")
    ada.get_by_role("button", name="Keep it sealed").click()
    ada.wait_for_url(re.compile("/ui/contracts/merger#terms"))
    expect(ada.get_by_role("main")).to_contain_text("31 January 2100")
    assert not has_text(consortium, "birch", "contract", "merger")

    ada.goto("/ui/contracts/merger/terms")
    ada.get_by_role("checkbox", name="Birch Models is a party").check()
    save_terms()
    expect(ada.get_by_role("heading", level=1)).to_have_text("Allow Birch Models to read this text?")
    assert not has_text(consortium, "birch", "contract", "merger")
    ada.get_by_role("button", name="Let Birch Models read it").click()
    ada.wait_for_url(re.compile("/ui/contracts/merger#terms"))
    assert has_text(consortium, "birch", "contract", "merger")


def test_an_annex_to_a_sealed_contract_says_who_reads_it(browser: Browser, consortium: Consortium) -> None:
    """It is written after a tick, or as a sealed contract of the same parties."""
    ada = arrive(browser, consortium, "ada-hospital")
    draft(ada, "lease", SECRET, PARTIES, sealed=True)

    def fill(page: Page, name: str) -> None:
        page.get_by_role("textbox", name=re.compile("^Name")).fill(name)
        page.get_by_role("textbox", name="The text").fill(SECRET)

    ada.goto("/ui/contracts/lease")
    ada.get_by_role("link", name="Add an annex").click()
    expect(ada.get_by_role("main")).to_contain_text("annexes are visible to all members")
    fill(ada, "prices")
    # Without the tick of the page, as of one that was loaded before the contract was sealed.
    ada.get_by_role("checkbox", name="Allow all members to read").evaluate("box => box.removeAttribute('required')")
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("alert")).to_contain_text("Tick the box to allow this")
    ada.get_by_role("checkbox", name="Allow all members to read").check()
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("heading", level=1)).to_have_text("prices")
    assert has_text(consortium, "birch", "document", "prices")

    ada.goto("/ui/drafts/new?kind=document&contract=lease")
    ada.get_by_role("link", name="create it as a sealed contract").click()
    expect(ada.get_by_role("checkbox", name="Helio Insights is a party")).to_be_checked()
    fill(ada, "sealed-prices")
    ada.get_by_label("Let results leave without a review").check()
    ada.get_by_role("button", name="Save the draft").click()
    expect(ada.get_by_role("heading", level=1)).to_have_text("sealed-prices")
    assert not has_text(consortium, "birch", "contract", "sealed-prices")


def test_the_key_of_a_company_is_no_key_of_data(browser: Browser, consortium: Consortium) -> None:
    """Other private keys are stored once somebody says that they are meant."""
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/contracts/sepsis-early-warning/data")
    ada.get_by_text("other ways to add data").click()

    def store(file: Path) -> None:
        ada.get_by_label(re.compile("^Name")).fill("patients")
        ada.get_by_label("Key file").set_input_files(file)
        ada.get_by_role("button", name="Store key").click()

    for own in ("ada-hospital_privk.pem", "ada-hospital_enc_privk.pem"):
        store(consortium.directory / "keys" / own)
        expect(ada.get_by_role("alert")).to_contain_text("the private key for the member Ada Hospital")

    directory = consortium.directory / "server-key"
    directory.mkdir()
    consortium.cgs("ada-hospital", "member", "keygen", "server", "--dir", directory)
    store(directory / "server_privk.pem")
    expect(ada.get_by_role("alert")).to_contain_text("This looks like a private key")
    ada.get_by_role("checkbox", name="to receive this private key").check()
    store(directory / "server_privk.pem")
    expect(ada.get_by_text("Your key patients has been stored.")).to_be_visible()
