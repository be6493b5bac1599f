"""A whole pilot, in which the partner types only `cgs ui` and follows its inbox."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from harness import cgs, scratch, user_interface
from looks import faults, internal_names
from navigation import open_tab
from onboarding import approve, join, make_key, stop_services
from ports import free_port
from servers import binary

TEXT = "# Pilot\n\nPurpose: count the visits of 2025.\n"
ROWS = "patient,ward\nP-1041,cardiology\nP-1042,oncology\nP-1043,cardiology\n"
# Its arguments are the cgs program, a directory to work in, and the encrypted file.
WORKLOAD = """set -e
cd "$2"
"$1" data open ada/visits "$3" --to - | grep -c cardiology > count.txt
"$1" result submit count.txt --summary "visits in cardiology" --inline
"""


@dataclass
class Pilot:
    """The web UIs of the provider, Helio, and of its partner, Ada."""

    directory: Path
    helio: Page
    ada: Page

    def provider(self, *words: str | Path) -> str:
        """Runs a command as the provider."""
        return cgs(*words, profiles=self.directory / "helio")

    def download(self, control: Locator) -> Path:
        """Saves the file that a link or button leads to."""
        with control.page.expect_download() as download:
            control.click()
        file = self.directory / "downloads" / download.value.suggested_filename
        download.value.save_as(file)
        return file


@pytest.fixture
def pilot(browser: Browser) -> Iterator[Pilot]:
    directory = scratch("pilot")
    with ExitStack() as stack:
        stack.callback(stop_services, directory / "helio/.services")

        def arrive(name: str) -> Page:
            address = stack.enter_context(user_interface(directory / name))
            page = stack.enter_context(browser.new_context()).new_page()
            page.set_default_timeout(20_000)
            page.goto(address)
            return page

        yield Pilot(directory, arrive("helio"), arrive("ada"))


def test_a_partner_needs_only_the_web_ui(pilot: Pilot) -> None:
    found_service(pilot)
    admit_partner(pilot)
    agree_on_contract(pilot)
    run_workload(pilot, provide_data(pilot))
    review_result(pilot)
    withdraw_and_audit(pilot)


def follow_inbox(page: Page, headline: str, link: str = "View details") -> None:
    page.get_by_role("navigation").get_by_role("link", name="Inbox").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(headline)
    page.get_by_role("link", name=link).click()


def expect_progress(page: Page, text: str) -> None:
    """Opens the contract's page, and checks its checklist."""
    page.get_by_role("link", name="Contracts").click()
    page.get_by_role("link", name="pilot").click()
    expect(page.get_by_role("region", name="Your tasks")).to_contain_text(text)


def found_service(pilot: Pilot) -> None:
    helio = pilot.helio
    make_key(helio, "helio", pilot.directory)
    helio.get_by_text("Start a service on this machine").click()
    helio.get_by_label("Address that other members use").fill(f"127.0.0.1:{free_port()}")
    helio.get_by_role("button", name="Start the service").click()
    helio.get_by_role("link", name="Get started").click()
    join(helio, "helio")
    follow_inbox(helio, "Open your service.", "Propose opening the service")
    helio.get_by_role("button", name="Sign: propose to open the service").click()


def admit_partner(pilot: Pilot) -> None:
    """Both sides see the same request code and the same service fingerprint."""
    helio, ada = pilot.helio, pilot.ada
    request = make_key(ada, "ada", pilot.directory)
    code = ada.locator("#request-code").inner_text()
    assert re.fullmatch(r"([0-9a-f]{4}-){5}[0-9a-f]{4}", code)
    follow_inbox(helio, "Invite the other members.", "Propose a member")
    helio.get_by_text("An organisation that votes on proposals").click()
    helio.get_by_role("textbox", name="Name").fill("ada")
    helio.get_by_label("Member certificate").set_input_files(request)
    helio.get_by_role("button", name="Continue").click()
    expect(helio.get_by_text(code)).to_be_visible()
    helio.get_by_role("button", name="Sign: propose to").click()
    follow_inbox(helio, "Send the invitation to ada.", "Download the invitation")
    invitation = pilot.download(helio.get_by_role("button", name="Download"))
    fingerprint = helio.get_by_role("region", name="Invitation").locator(".hash").text_content()
    assert fingerprint
    ada.get_by_label("Drop your invitation file here").set_input_files(invitation)
    expect(ada.get_by_role("region", name="Compare by telephone")).to_contain_text(fingerprint)
    expect(ada.get_by_role("region", name="Compare by telephone")).to_contain_text(code)
    expect(ada.get_by_role("heading", level=2).first).to_have_text("Compare by telephone")
    checks = ada.get_by_role("region", name="What was checked")
    expect(checks.get_by_text("No protection.")).to_be_visible()
    expect(checks.locator(".ok:visible")).to_have_count(0)
    expect(checks.locator("details :is(.unsure, .no)")).to_have_count(0)
    ada.get_by_role("link", name="Choose another file").click()
    ada.wait_for_load_state()
    join(ada, "ada", invitation)


def agree_on_contract(pilot: Pilot) -> None:
    ada, text, key = pilot.ada, pilot.directory / "pilot.md", pilot.directory / "operator.key"
    text.write_text(TEXT)
    terms = ["--party", "helio", "--party", "ada", "--reviewer", "ada", "--recipient", "helio"]
    pilot.provider("contract", "create", "pilot", "--file", text, *terms)
    follow_inbox(ada, "Your turn in pilot: read the draft")
    expect(ada.get_by_role("heading", level=1)).not_to_contain_text("#")
    expect(ada.get_by_role("region", name="The text").get_by_role("heading", name="Pilot", exact=True)).to_be_visible()
    assert not internal_names(ada)
    pilot.provider("contract", "propose", "pilot", "--vote")
    expect_progress(pilot.helio, "Waiting for ada to read the proposal and vote.")
    approve(ada)
    expect_progress(ada, "Propose an attestation policy")
    pilot.provider("room", "keygen", key)
    pilot.provider("policy", "propose", "pilot", "--trusted-host", f"{key}.pub", "--operator", "helio", "--vote")
    approve(ada)
    expect_progress(ada, "helio can read the data")
    assert not faults(ada)
    ada.reload()


def provide_data(pilot: Pilot) -> Path:
    """Returns the encrypted file, which the partner sends to the provider."""
    ada, rows = pilot.ada, pilot.directory / "visits.csv"
    rows.write_text(ROWS)
    follow_inbox(ada, "Your turn in pilot: provide data that the host's operator may read.")
    form = ada.locator("form", has=ada.get_by_label("Data file"))
    form.get_by_label("Data file").set_input_files(rows)
    form.get_by_label("Data set name").fill("visits")
    expect(ada.locator("input[type=file]:visible")).to_have_count(1)
    form.get_by_role("group", name="trusted host of helio").get_by_role("radio", name="Yes").check()
    form.get_by_role("button", name="Sign: provide this data").click()
    expect(ada.get_by_role("main")).to_contain_text("You have provided visits")
    encrypted = pilot.download(ada.get_by_role("link", name="Download the encrypted file"))
    assert b"cardiology" not in encrypted.read_bytes()
    expect_progress(ada, "Waiting for helio to start the clean room.")
    return encrypted


def run_workload(pilot: Pilot, encrypted: Path) -> None:
    assert "your turn in pilot: start the clean room" in pilot.provider("status")
    directory = pilot.directory
    words: list[str | Path] = ["--profile-dir", directory / "helio", "room", "run", "pilot"]
    words += ["--trusted-host-key", directory / "operator.key", "--data-dir", encrypted.parent]
    cgs(*words, "--", "sh", "-c", WORKLOAD, "workload", binary(), directory, encrypted)


def review_result(pilot: Pilot) -> None:
    ada = pilot.ada
    opened = pilot.directory / "released.txt"
    expect_progress(ada, "Review the result")
    ada.get_by_role("link", name="review the result").click()
    ada.wait_for_url(re.compile("/results/"))
    assert pilot.download(ada.get_by_role("button", name="Open count.txt")).read_text() == "2\n"
    ada.get_by_text("Approve", exact=True).click()
    ada.get_by_role("button", name="Sign: release").click()
    expect_progress(ada, "No result awaits review")
    pilot.provider("result", "open", "pilot", "count.txt", "--to", opened)
    assert opened.read_text() == "2\n"


def withdraw_and_audit(pilot: Pilot) -> None:
    ada = pilot.ada
    ada.get_by_role("switch").click()
    expect(ada.get_by_text("You have withdrawn consent")).to_be_visible()
    assert "Suspended by ada" in pilot.provider("status", "pilot")
    open_tab(ada, "Agreement")
    ada.get_by_role("link", name="Audit report").click()
    ada.get_by_role("button", name="Generate the report").click()
    report = pilot.download(ada.get_by_role("link", name="Report", exact=True))
    expect(ada.get_by_role("main")).not_to_contain_text("The audit found")
    assert "visits" in report.read_text()
