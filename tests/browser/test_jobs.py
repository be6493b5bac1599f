"""From a script to a released output and its statement, with the real job runner."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import cgs, running, scratch, target
from looks import faults
from ports import free_port

BWRAP = Path(os.environ.get("CGS_BWRAP") or "/usr/bin/bwrap")
START_SECONDS = 180.0
RUN_SECONDS = 60.0
MARKUP = "<img class=planted src=x>"
SCRIPT = f"""\
import csv, cgs_job  # {MARKUP} \u202e
ages = [int(row["age"]) for row in csv.DictReader(cgs_job.inputs["patients"].open())]
count = sum(age >= cgs_job.parameters["age"] for age in ages)
(cgs_job.outputs / "count.csv").write_text(f"group,people\\n{MARKUP},{{count}}\\n")
(cgs_job.outputs / "<i>.html").write_text("{MARKUP}")
print("\\x1b[2J{MARKUP}")
"""
LONG_FILE = '(cgs_job.outputs / "long.txt").write_text("x" * 70_000 + "end")'


@dataclass
class Trial:
    """Two parties with a data set each. Birch works on a phone without JavaScript."""

    directory: Path
    ada: Page
    birch: Page


@pytest.fixture
def trial(browser: Browser, monkeypatch: pytest.MonkeyPatch) -> Iterator[Trial]:
    """Starts `cgs dev --jobs`, and opens each party's link."""
    directory = scratch("jobs")
    log = directory / "dev.log"
    (directory / "patients.csv").write_text("id,age\n1,30\n2,65\n3,80\n")
    (directory / "claims.csv").write_text("id,cost\n2,100\n")
    # The environment of the packages has the job libraries.
    monkeypatch.setenv("PATH", f"{target() / 'packages/venv/bin'}:{os.environ['PATH']}:{BWRAP.parent}")
    data = ["--data", "ada/patients=patients.csv", "--data", "birch/claims=claims.csv"]

    def arrive(link: str, width: int, scripts: bool) -> Page:
        context = browser.new_context(
            base_url=link, viewport={"width": width, "height": 844}, java_script_enabled=scripts
        )
        context.set_default_timeout(20_000)
        page = context.new_page()
        page.goto(link)
        return page

    words = ["dev", "--jobs", *data, "--dir", "dev", "--port", str(free_port())]
    with running(log, *words, directory=directory) as process:
        deadline = time.monotonic() + START_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            if links := re.search(r"ada: (http://\S+)\s+birch: (http://\S+)\n", log.read_text()):
                yield Trial(directory, arrive(links[1], 1280, True), arrive(links[2], 390, False))
                return
            time.sleep(0.05)
        raise AssertionError(f"cgs dev --jobs did not start:\n{log.read_text()}")


def press(page: Page, button: str) -> None:
    page.get_by_role("button", name=button).click()


def follow_inbox(page: Page, headline: str) -> None:
    """Opens the first item of the inbox."""
    page.goto("/ui")
    expect(page.get_by_role("heading", level=1)).to_have_text(headline)
    page.get_by_role("link", name="View details").click()


def run(page: Page, age: str) -> None:
    """Starts a run from the page of an approved version, and waits for its output."""
    page.get_by_role("link", name="Run or pause the job").click()
    page.get_by_role("spinbutton", name="age").fill(age)
    press(page, "Sign: run this job")
    deadline = time.monotonic() + RUN_SECONDS
    while "/results/" not in page.url:
        assert time.monotonic() < deadline, page.inner_text("main")
        time.sleep(0.1)
        page.reload()


def download(page: Page, file: str, link: str) -> Path:
    """Follows a link beside an output file, and returns the downloaded file."""
    with page.expect_download() as started:
        page.locator("header", has_text=file).get_by_role("link", name=link).click()
    return started.value.path()


def test_a_script_is_approved_run_and_reviewed(trial: Trial) -> None:
    propose_and_run(trial.ada, trial.birch)
    review(trial.ada, trial.birch)
    statement = download(trial.birch, "count.csv", "Statement")
    assert "count.csv" in cgs("receipt", "verify", statement, profiles=trial.directory / "dev/profiles", profile="ada")
    pause_and_resume(trial.ada, trial.birch)
    run_next_version(trial.ada, trial.birch)
    open_stored_output(trial.ada, trial.directory)


def propose_and_run(ada: Page, birch: Page) -> None:
    """Birch's mistake keeps the uploaded script and the choices, and Ada reads the script as it will run."""
    birch.get_by_role("link", name="Propose a job").click()
    birch.get_by_label("Script file").set_input_files(
        {"name": "count.py", "mimeType": "text/plain", "buffer": SCRIPT.encode()}
    )
    birch.get_by_label("patients").select_option(label="Current version only")
    birch.get_by_label("Parameters").fill("age=90..18")
    press(birch, "Check the job")
    expect(birch.get_by_role("alert")).to_contain_text("Write it as 18..90")
    expect(birch.get_by_label("Or paste the script")).to_have_value(SCRIPT)
    birch.get_by_label("Parameters").fill("age=18..90")
    press(birch, "Check the job")
    press(birch, "Sign: propose this job")
    expect(birch.get_by_text("waiting for approval from ada")).to_be_visible()

    follow_inbox(ada, "A job needs your approval: count, version 1.")
    expect(ada.get_by_role("region", name="Risks")).to_contain_text("U+202E on line 1")
    lines = ada.get_by_role("region", name="The script").get_by_role("listitem")
    assert lines.all_inner_texts() == SCRIPT.replace("\u202e", "\\u{202e}").splitlines()
    press(ada, "Sign: approve this job")
    birch.reload()
    run(birch, "60")


def review(ada: Page, birch: Page) -> None:
    """An approval needs the output to be opened, and everything that the script wrote stays text."""
    follow_inbox(ada, "A job's output needs your review: count, version 1 (age = 60).")
    ada.locator("summary", has_text="Approve").click()
    press(ada, "Sign: release the output")
    expect(ada.get_by_role("alert")).to_contain_text("You have not opened the output yet.")
    for reviewer in (ada, birch):
        press(reviewer, "Open the output")
        expect(reviewer.get_by_text("This page shows every file and both logs in full.")).to_be_visible()
        expect(reviewer.get_by_role("cell")).to_have_text([MARKUP, "2"])
        expect(reviewer.locator("pre")).to_have_text([MARKUP, f"\\u{{1b}}[2J{MARKUP}"])
        expect(reviewer.locator("main :is(img, i)")).to_have_count(0)
        reviewer.locator("summary", has_text="Approve").click()
        press(reviewer, "Sign: release the output")
    follow_inbox(birch, "A job's output is ready: count, version 1 (age = 60).")
    press(birch, "Open the output")
    expect(birch.get_by_role("link", name="Inbox", exact=True)).to_be_visible()
    assert download(birch, "<i>.html", "Download").read_text() == MARKUP
    assert not faults(ada)


def pause_and_resume(ada: Page, birch: Page) -> None:
    """A pause also locks an output that is already open."""
    ada.get_by_role("link", name="Run again").click()
    expect(ada.get_by_text("All approved runs have been used.")).to_be_visible()
    ada.get_by_role("switch").click()
    expect(ada.get_by_role("switch")).not_to_be_checked()
    birch.reload()
    expect(birch.get_by_role("cell")).to_have_count(0)
    ada.get_by_role("switch").click()
    expect(ada.get_by_role("switch")).to_be_checked()


def run_next_version(ada: Page, birch: Page) -> None:
    """The next version writes more than a page shows, to a file on the host."""
    birch.get_by_role("link", name="Script").click()
    birch.get_by_role("link", name="propose the next version").click()
    birch.get_by_label("Or paste the script").fill(SCRIPT + LONG_FILE)
    birch.get_by_text("Limits and output store").click()
    birch.get_by_label("Output in KiB").fill("512")
    birch.get_by_label("Output store").select_option("host")
    press(birch, "Check the job")
    press(birch, "Sign: propose this job")
    ada.goto(urlsplit(birch.url).path)
    changes = ada.get_by_role("region", name="Changes")
    expect(changes).to_contain_text("Since version 1, which you signed")
    expect(changes.locator("li ins")).to_have_text(LONG_FILE)
    expect(changes.locator("dd ins")).to_contain_text(["512 KiB", "clean room's host"])
    assert not faults(ada)
    press(ada, "Sign: approve this job")
    run(ada, "18")


def open_stored_output(ada: Page, directory: Path) -> None:
    """Only the run's own file opens, and the download has what the preview omits."""
    ada.get_by_label("Encrypted file").set_input_files(directory / "claims.csv")
    press(ada, "Open the output")
    expect(ada.get_by_role("heading", level=1)).to_have_text("The output could not be opened.")
    ada.get_by_role("link", name="Back to the run").click()
    [archive] = (directory / "dev/outputs").iterdir()
    ada.get_by_label("Encrypted file").set_input_files(archive)
    press(ada, "Open the output")
    expect(ada.get_by_text("This page does not show the whole output.")).to_be_visible()
    assert download(ada, "long.txt", "Download").read_text() == "x" * 70_000 + "end"
