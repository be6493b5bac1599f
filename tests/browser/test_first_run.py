"""Three parties, from a machine without a key to a contract that all have signed."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import cgs, node, scratch, user_interface
from looks import faults
from onboarding import approve, invite, join, make_key, stop_services
from ports import free_port

TEXT = "Purpose. Falls are counted by district.\n\nData. Both parties bring 2025.\n\nDeletion. After 30 days."


@dataclass
class Founding:
    """A new service of Helio Insights, and the pages of three parties, two of which have no key yet."""

    directory: Path
    helio: Page
    ada: Page
    birch: Page


@pytest.fixture(scope="module")
def founding(browser: Browser) -> Iterator[Founding]:
    """Starts the service as its README says."""
    directory = scratch("first-run")
    service, profiles = directory / "service", directory / "helio"
    cgs("node", "init", service, "--founder", "helio", "--address", f"127.0.0.1:{free_port()}")
    cgs("member", "keygen", "helio", "--encryption-key", "--dir", service)
    with ExitStack() as stack:
        address = stack.enter_context(node(service))
        identity: list[str | Path] = [
            "--member-cert",
            service / "helio_cert.pem",
            "--member-key",
            service / "helio_privk.pem",
        ]
        certificate = service / "service_cert.pem"
        cgs("login", "helio", "--url", address, "--service-cert", certificate, *identity, profiles=profiles)

        def arrive(profiles: Path, scripts: bool = True) -> Page:
            context = stack.enter_context(browser.new_context(java_script_enabled=scripts))
            context.set_default_timeout(10_000)
            page = context.new_page()
            page.goto(stack.enter_context(user_interface(profiles)))
            return page

        yield Founding(
            directory, arrive(profiles), arrive(directory / "ada"), arrive(directory / "birch", scripts=False)
        )


def check(page: Page) -> None:
    """Checks the looks of a page that links of a member do not lead to."""
    found = faults(page)
    assert not found, "\n".join(found)
    page.reload()


def write(page: Page, before: str, after: str) -> None:
    """Changes a text that is being edited."""
    text = page.get_by_role("textbox", name="The text")
    text.fill(text.input_value().replace(before, after))
    page.get_by_role("button", name="Save as the next version").click()


def test_a_locked_key_is_asked_for(browser: Browser) -> None:
    """A passphrase that was mistyped leads to no second key."""
    profiles = scratch("locked") / "dana"
    context = browser.new_context()
    context.set_default_timeout(10_000)
    page = context.new_page()
    with user_interface(profiles) as address:
        page.goto(address)
        page.get_by_label("Name of your organisation").fill("Helio Insights, Inc.")
        page.get_by_text("Protect the key with a passphrase").click()
        for label in ("Passphrase", "Confirm passphrase"):
            page.get_by_label(label, exact=True).fill("correct horse")
        page.get_by_role("button", name="Create the key").click()
        expect(page.get_by_role("banner")).to_contain_text("Helio Insights, Inc.")
        digest = page.locator(".hash").first.inner_text()
    (profiles.parent / f"ui-{profiles.name}.log").unlink()
    with user_interface(profiles) as address:
        page.goto(address)
        expect(page.get_by_role("heading", level=1)).to_have_text("Your key is locked.")
        page.get_by_label("Passphrase").fill("correct house")
        page.get_by_role("button", name="Unlock").click()
        expect(page.get_by_role("alert")).to_contain_text("The passphrase is incorrect.")
        check(page)
        page.goto(page.url.partition("/ui")[0] + "/ui/start")
        page.get_by_label("Passphrase").fill("correct horse")
        page.get_by_role("button", name="Unlock").click()
        assert page.locator(".hash").first.inner_text() == digest


def test_from_the_first_run_to_an_accepted_contract(founding: Founding) -> None:
    """Two parties get their keys, join, find a conflict in a draft, and all sign the merged text."""
    directory, helio, ada, birch = founding.directory, founding.helio, founding.ada, founding.birch
    parties = [(ada, "Ada Hospital"), (birch, "Birch Models")]
    helio.get_by_role("link", name="Get started").click()
    join(helio, "helio")
    check(ada)
    certificates = [make_key(page, name, directory) for page, name in parties]
    check(ada)
    invitations = [invite(helio, name, file, directory) for (_, name), file in zip(parties, certificates, strict=True)]
    for (page, name), invitation in zip(parties, invitations, strict=True):
        join(page, name, invitation)
    helio.get_by_role("navigation").get_by_role("link", name="Inbox").click()
    expect(helio.get_by_role("heading", level=1)).to_have_text("Open your service.")
    helio.get_by_role("link", name="Propose opening the service").click()
    helio.get_by_role("button", name="Sign: propose to open the service").click()
    approve(ada)
    approve(birch)
    helio.get_by_role("navigation").get_by_role("link", name="Inbox").click()
    expect(helio.get_by_role("heading", level=1)).to_have_text("Write the first contract.")

    helio.get_by_role("link", name="Contracts").click()
    helio.get_by_role("link", name="Write the first draft").click()
    helio.get_by_role("textbox", name=re.compile("^Name")).fill("falls-by-district")
    helio.get_by_role("textbox", name="The text").fill(TEXT)
    helio.get_by_label("Let results leave without a review").check()
    helio.get_by_role("button", name="Save the draft").click()

    for page in (ada, birch):
        page.get_by_role("link", name="Contracts").click()
        page.get_by_role("link", name="falls-by-district").click()
        page.get_by_role("link", name="Edit", exact=True).click()
    write(ada, "30 days", "14 days")
    write(birch, "30 days", "7 days")
    expect(birch.get_by_role("heading", level=1)).to_contain_text("both changed clause 3")
    birch.get_by_role("radio", name="Theirs").check()
    birch.get_by_role("button", name="Save as the next version").click()

    helio.reload()
    expect(helio.get_by_role("region", name="The text").locator("ins")).to_have_text("14")
    helio.get_by_text("Propose", exact=True).click()
    helio.get_by_role("textbox", name="Reason").fill("As we said on the phone.")
    helio.get_by_role("button", name=re.compile("^Sign: .* proposes this contract")).click()
    ada.get_by_role("navigation").get_by_role("link", name="Inbox").click()
    expect(ada.get_by_text("As we said on the phone.")).to_be_visible()
    approve(ada)
    approve(birch)
    for page in (ada, birch, helio):
        page.get_by_role("link", name="Contracts").click()
        expect(page.get_by_role("row", name="falls-by-district")).to_contain_text("In force")


def test_a_founder_needs_only_the_page(browser: Browser) -> None:
    """The page starts the service, and its inbox names each next step until two members are invited."""
    profiles = scratch("founder") / "founder"
    context = browser.new_context(accept_downloads=True)
    context.set_default_timeout(20_000)
    page = context.new_page()

    def next_step(headline: str, link: str) -> None:
        page.get_by_role("navigation").get_by_role("link", name="Inbox").click()
        expect(page.get_by_role("heading", level=1)).to_have_text(headline)
        page.get_by_role("main").get_by_role("link", name=link).first.click()

    with user_interface(profiles) as address, ExitStack() as services:
        services.callback(stop_services, profiles / ".services")
        page.goto(address)
        page.get_by_label("Name of your organisation").fill("Helio Insights, Inc.")
        page.get_by_role("button", name="Create the key").click()
        page.get_by_text("Start a service on this machine").click()
        page.get_by_label("Address that other members use").fill(f"127.0.0.1:{free_port()}")
        page.get_by_role("button", name="Start the service").click()
        next_step("Your service is running. Join as its first member.", "Get started")
        join(page, "Helio Insights, Inc.")
        next_step("Open your service.", "Propose opening the service")
        page.get_by_role("button", name="Sign: propose to open the service").click()
        for name in ("ada", "birch"):
            cgs("member", "keygen", name, "--encryption-key", "--dir", profiles.parent)
            certificates = [profiles.parent / f"{name}_{kind}.pem" for kind in ("cert", "enc_pubk")]
            if name == "ada":
                next_step("Invite the other members.", "Propose a member")
            else:
                page.get_by_role("link", name="Members").click()
            page.get_by_text("An organisation that votes on proposals").click()
            page.get_by_role("textbox", name="Name").fill(name)
            page.get_by_label("Member certificate").set_input_files(certificates)
            page.get_by_role("button", name="Continue").click()
            page.get_by_role("button", name="Sign: propose to").click()
            page.wait_for_url(re.compile("/ui/proposals/"))
        page.get_by_role("navigation").get_by_role("link", name="Inbox").click()
        expect(page.get_by_role("heading", level=1)).to_have_text(
            re.compile("^Send invitations to (ada and birch|birch and ada)")
        )
        page.get_by_role("link", name="Download the invitations").click()
        page.get_by_role("link", name="birch").click()
        with page.expect_download() as download:
            page.get_by_role("button", name="Download").click()
        assert "service_certificate" in download.value.path().read_text()
