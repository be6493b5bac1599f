"""The steps with which parties create their keys, join a service and vote, as they take them in the web UI."""

from __future__ import annotations

import os
import re
import signal
from contextlib import suppress
from pathlib import Path

from playwright.sync_api import Page, expect

from servers import wait_until


def make_key(page: Page, name: str, directory: Path) -> Path:
    """Makes the key of a party, and returns the certificate for the founder."""
    expect(page.get_by_role("heading", level=1)).to_have_text("Create your signing key.")
    page.get_by_label("Name of your organisation").fill(name)
    page.get_by_role("button", name="Create the key").click()
    with page.expect_download() as download:
        page.get_by_role("link", name=".pem").click()
    file = directory / download.value.suggested_filename
    download.value.save_as(file)
    assert "PRIVATE" not in file.read_text()
    return file


def invite(founder: Page, name: str, certificate: Path, directory: Path) -> Path:
    """Proposes a member, and returns its invitation. The founder still decides alone."""
    founder.get_by_role("link", name="Members").click()
    founder.get_by_text("An organisation that votes on proposals").click()
    founder.get_by_role("textbox", name="Name").fill(name)
    founder.get_by_label("Member certificate").set_input_files(certificate)
    founder.get_by_role("button", name="Continue").click()
    founder.get_by_role("button", name="Sign: propose to").click()
    founder.get_by_role("link", name="Members").click()
    founder.get_by_role("link", name=name).click()
    with founder.expect_download() as download:
        founder.get_by_role("button", name="Download").click()
    file = directory / download.value.suggested_filename
    download.value.save_as(file)
    return file


def join(page: Page, name: str, invitation: Path | None = None) -> None:
    """Has the page judge the service, and joins. The founder has no invitation."""
    if invitation:
        page.get_by_label("Drop your invitation file here").set_input_files(invitation)
        # With scripts, the choice of a file is enough.
        if page.evaluate("typeof htmx") == "undefined":
            page.get_by_role("button", name="Check", exact=True).click()
    else:
        page.get_by_role("button", name="Check the service").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("its software cannot be verified")
    page.get_by_text("raised no warning").click()
    expect(page.get_by_text("You hold the recovery key that is registered for you.")).to_be_visible()
    with page.expect_download():
        page.get_by_role("button", name="Create and download spare key").click()
    page.get_by_role("checkbox", name="whoever controls the service's machine can read our keys").check()
    page.get_by_role("button", name=f"Sign: join this service as {name}").click()
    expect(page.get_by_role("link", name="Contracts")).to_be_visible()


def approve(page: Page) -> None:
    """Approves the first request of the inbox."""
    page.get_by_role("navigation").get_by_role("link", name="Inbox").click()
    page.wait_for_load_state("domcontentloaded")
    if (whole := page.get_by_role("link", name="Read", exact=True)).is_visible():
        whole.click()
    else:
        page.get_by_text("Approve", exact=True).click()
    page.get_by_role("button", name=re.compile("^Sign: .*approve")).click()


def stop_services(directory: Path) -> None:
    """Ends the nodes that a page has started, which outlive it, and waits until they have closed their files."""
    for process in lock_holders(directory):
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGTERM)
    wait_until("the nodes have exited", lambda: not lock_holders(directory))


def lock_holders(directory: Path) -> set[int]:
    """Returns the processes that have locked a file below a directory."""
    # Only root can read a node's working directory in /proc, so find each node by the lock that it holds on its files.
    files = set()
    for path in directory.rglob("*"):
        with suppress(OSError):
            status = path.stat()
            files.add(f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino}")
    locks = (lock.split()[-4:-2] for lock in Path("/proc/locks").read_text().splitlines())
    return {int(process) for process, file in locks if file in files and int(process) > 0}
