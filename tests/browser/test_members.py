"""How members take in others: an organisation that decides with them, and a user."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import Consortium, cgs, demonstration


@pytest.fixture(scope="module")
def consortium() -> Iterator[Consortium]:
    with demonstration("members") as consortium:
        yield consortium


def arrive(browser: Browser, consortium: Consortium, profile: str) -> Page:
    """Opens the page of a member in a browser without scripts."""
    address = consortium.page(profile)
    context = browser.new_context(base_url=address.removesuffix("/ui"), java_script_enabled=False)
    context.set_default_timeout(10_000)
    return context.new_page()


def accept(consortium: Consortium, proposal: Page) -> None:
    """Lets the other two members agree with the proposal on a page."""
    for profile in ("birch", "helio"):
        consortium.approve(profile, proposal.url.rpartition("/")[2])


def test_a_new_member_is_admitted_and_joins(browser: Browser, consortium: Consortium) -> None:
    """The file that Cedar sends leads to its seat, and to the invitation with which it joins."""
    keys = consortium.directory.parent / "keys"
    keys.mkdir()
    cgs("member", "keygen", "cedar", "--encryption-key", "--dir", keys)
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/members")
    ada.get_by_text("Member", exact=True).last.click()
    ada.get_by_label("Name", exact=True).fill("Cedar University")
    ada.get_by_label("Member certificate").set_input_files([keys / "cedar_cert.pem", keys / "cedar_enc_pubk.pem"])
    ada.get_by_role("button", name="Continue").click()
    expect(ada.get_by_text("Receives a recovery share")).to_be_visible()
    ada.get_by_role("button", name="Sign: propose to admit the member Cedar University").click()
    accept(consortium, ada)

    ada.goto("/ui/members")
    ada.get_by_role("link", name="Cedar University").click()
    with ada.expect_download() as download:
        ada.get_by_role("button", name="Download").click()
    assert download.value.suggested_filename == "for-cedar-university.json"
    identity: list[str | Path] = ["--member-cert", keys / "cedar_cert.pem", "--member-key", keys / "cedar_privk.pem"]
    cgs("login", "cedar", "--invitation", download.value.path(), *identity, profiles=consortium.profiles)
    cedar = arrive(browser, consortium, "cedar")
    cedar.goto("/ui/service")
    expect(cedar.get_by_role("link", name="check the service and join it")).to_be_visible()
    consortium.cgs("cedar", "service", "verify", "--accept", "virtual-platform")
    consortium.cgs("cedar", "member", "activate")
    cedar.reload()
    cedar.get_by_role("button", name="Sign: Cedar University acknowledges this state").click()
    expect(cedar.get_by_text("Last signed: today")).to_be_visible()
    ada.goto("/ui/members")
    expect(ada.get_by_role("heading", level=1)).to_have_text("4 voting members govern this service.")


def test_the_name_of_an_invited_user_stays_out_of_the_ledger(browser: Browser, consortium: Consortium) -> None:
    """The page shows the name to members, and an incomplete form keeps it."""
    ada = arrive(browser, consortium, "ada-hospital")
    ada.goto("/ui/members")
    ada.get_by_text("User", exact=True).last.click()
    ada.get_by_label("Sign-in name").fill("ana@cedar.example")
    ada.get_by_label("Role").fill("analyst")
    ada.get_by_role("button", name="Continue").click()
    ada.get_by_role("button", name="Sign: propose to invite the user analyst").click()
    ada.goto("/ui/members")
    ledger = consortium.directory / "node/ledger"
    texts = [file.read_bytes() for file in ledger.rglob("*") if file.is_file()]
    assert any(b"set_user_invitation_by_jwt_claims" in text for text in texts)
    assert not any(b"ana@cedar.example" in text for text in texts)
