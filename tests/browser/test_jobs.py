"""From a script to a released output and its statement, with the real job runner."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urljoin, urlsplit

import pytest
from playwright.sync_api import Browser, FilePayload, Page, expect

from harness import cgs, running, scratch
from looks import faults
from navigation import give_consent, open_tab, reload
from ports import free_port

BWRAP = Path(os.environ.get("CGS_BWRAP") or "/usr/bin/bwrap")
START_SECONDS = 180.0
RUN_SECONDS = 60.0
BACKGROUND = "element => getComputedStyle(element).backgroundColor"
MARKUP = "<img class=planted src=x>"
SCRIPT = f"""\
import cgs_job  # {MARKUP} \u202e
ages = cgs_job.table("patients").age.tolist()
count = sum(age >= cgs_job.parameters["age"] for age in ages)
(cgs_job.outputs / "count.csv").write_text(f"group,people\\n{MARKUP},{{count}}\\n")
(cgs_job.outputs / "<i>.html").write_text("{MARKUP}")
print("\\x1b[2J{MARKUP}")
"""
LONG_FILE = '(cgs_job.outputs / "long.txt").write_text("x" * 70_000 + "end")'
CELL = """\
import time, cgs_job
from lib import report
time.sleep(cgs_job.parameters["pause"])
report.write(cgs_job.outputs)
"""
# The table, the model and two images exceed the part of a stored file that the web UI keeps in memory.
REPORT = """\
from PIL import Image
def write(folder):
    (folder / "scores.csv").write_text("id,score\\n" + "".join(f"{n},0.{n}\\n" for n in range(1, 12_001)))
    (folder / "model.txt").write_text("weight\\n" * 10_000)
    (folder / "chart.svg").write_text("<svg onload='alert(1)'/>")
    chart = Image.linear_gradient("L").resize((400, 200))
    chart.save(folder / "chart.png", compress_level=0)
    chart.save(folder / "photo.jpg", comment="patient 3", progressive=True)
    (folder / "padded.png").write_bytes((folder / "chart.png").read_bytes() + b"1,30")
    Image.new("1", (9000, 1)).save(folder / "wide.png")
"""


@dataclass
class Trial:
    """Two parties with a data set each. Birch works on a phone without JavaScript."""

    directory: Path
    ada: Page
    birch: Page


@pytest.fixture
def trial(browser: Browser, monkeypatch: pytest.MonkeyPatch, options: list[str]) -> Iterator[Trial]:
    """Starts `cgs dev --jobs`, and opens each party's link."""
    directory = scratch("jobs")
    log = directory / "dev.log"
    (directory / "patients.csv").write_text("id,age\n1,30\n2,65\n3,80\n")
    (directory / "claims.csv").write_text("id,cost\n2,100\n")
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{BWRAP.parent}")
    data = ["--data", "ada/patients=patients.csv", "--data", "birch/claims=claims.csv"]

    def arrive(link: str, width: int, scripts: bool) -> Page:
        context = browser.new_context(
            base_url=link, viewport={"width": width, "height": 844}, java_script_enabled=scripts
        )
        context.set_default_timeout(20_000)
        page = context.new_page()
        page.goto(link)
        return page

    words = ["dev", "--jobs", *options, *data, "--dir", "dev", "--port", str(free_port())]
    with running(log, *words, directory=directory) as process:
        links = process.wait_for_log(r"ada: (http://\S+)\s+birch: (http://\S+)\n", START_SECONDS)
        yield Trial(directory, arrive(links[1], 1280, True), arrive(links[2], 390, False))


def press(page: Page, button: str) -> None:
    page.get_by_role("button", name=button).click()


def follow_inbox(page: Page, headline: str) -> None:
    """Opens the first item of the inbox."""
    page.goto("/ui")
    expect(page.get_by_role("heading", level=1)).to_have_text(headline)
    page.get_by_role("link", name="View details").click()


def decide(page: Page, verb: str, button: str) -> None:
    page.locator("summary", has_text=verb).click()
    press(page, button)


def upload(name: str, text: str) -> FilePayload:
    return {"name": name, "mimeType": "text/plain", "buffer": text.encode()}


def reload_until(page: Page, is_ready: Callable[[], bool]) -> None:
    deadline = time.monotonic() + RUN_SECONDS
    while not is_ready():
        assert time.monotonic() < deadline, page.inner_text("main")
        time.sleep(0.2)
        reload(page)


def start(page: Page, value: str) -> None:
    """Starts a run of a job with one parameter."""
    page.get_by_role("spinbutton").fill(value)
    press(page, "Sign: run this job")


def run(page: Page, value: str, link: str = "Run or pause the job") -> None:
    """Follows a link to an approved version, starts a run and waits for its output."""
    page.get_by_role("link", name=link).click()
    start(page, value)
    reload_until(page, lambda: "/results/" in page.url)


def download(page: Page, file: str, link: str) -> Path:
    """Follows a link beside an output file, and returns the downloaded file."""
    with page.expect_download() as started:
        page.locator("header", has_text=file).get_by_role("link", name=link).click()
    return started.value.path()


@pytest.mark.parametrize("options", [[]])
def test_a_script_is_approved_run_and_reviewed(trial: Trial) -> None:
    propose_and_run(trial.ada, trial.birch)
    review(trial.ada, trial.birch)
    statement = download(trial.birch, "count.csv", "Statement")
    assert "count.csv" in cgs("receipt", "verify", statement, profiles=trial.directory / "dev/profiles", profile="ada")
    pause_and_resume(trial.ada, trial.birch)
    run_next_version(trial.ada, trial.birch)
    open_stored_output(trial.ada, trial.directory)
    move_to_spark(trial.birch)


def propose_and_run(ada: Page, birch: Page) -> None:
    """Birch's mistake keeps the uploaded script and the choices, and Ada reads the script as it will run."""
    open_tab(birch, "Analyses")
    expect(birch.get_by_role("main").get_by_role("heading", level=2)).to_have_text(["Jobs"])
    birch.get_by_role("link", name="Propose a job", exact=True).click()
    birch.get_by_label("Script file").set_input_files(upload("count.py", SCRIPT))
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
    expect(ada.get_by_role("heading", level=2).first).to_have_text("The script")
    expect(ada.get_by_role("link", name="Read the risks")).to_be_in_viewport()
    expect(ada.get_by_role("region", name="The script").get_by_role("listitem").first).to_be_in_viewport()
    approve, reject = (ada.locator(".verb", has_text=verb).evaluate(BACKGROUND) for verb in ("Approve", "Reject"))
    assert approve != reject
    lines = ada.get_by_role("region", name="The script").get_by_role("listitem")
    assert lines.all_inner_texts() == SCRIPT.replace("\u202e", "\\u{202e}").splitlines()
    decide(ada, "Approve", "Sign: approve this job")
    reload(birch)
    run(birch, "60")


def review(ada: Page, birch: Page) -> None:
    """An approval needs the output to be opened, and everything that the script wrote stays text."""
    follow_inbox(ada, "A job's output needs your review: count, version 1 (age = 60).")
    output = urlsplit(ada.url).path
    ada.locator("summary", has_text="Approve").click()
    press(ada, "Sign: release the output")
    expect(ada.get_by_role("alert")).to_contain_text("You have not opened the output yet.")
    for reviewer in (ada, birch):
        if reviewer is birch:
            # The requester can open the output only now.
            reload(birch)
        press(reviewer, "Open the output")
        expect(reviewer.get_by_text("This page shows every file and both logs in full.")).to_be_visible()
        expect(reviewer.get_by_role("cell")).to_have_text([MARKUP, "2"])
        expect(reviewer.locator("pre")).to_have_text([MARKUP, f"\\u{{1b}}[2J{MARKUP}"])
        expect(reviewer.locator("main :is(img, i)")).to_have_count(0)
        reviewer.locator("summary", has_text="Approve").click()
        press(reviewer, "Sign: release the output")
    # An output that a member has read and approved leaves its inbox.
    birch.goto(urljoin(birch.url, output))
    expect(birch.get_by_role("link", name="Inbox", exact=True)).to_be_visible()
    # The requester's approval has left the output open.
    expect(birch.get_by_role("button", name="Open the output")).to_have_count(0)
    assert download(birch, "<i>.html", "Download").read_text() == MARKUP
    assert not faults(ada)


def pause_and_resume(ada: Page, birch: Page) -> None:
    """A pause also locks an output that is already open."""
    ada.get_by_role("link", name="Run again").click()
    expect(ada.get_by_text("All approved runs have been used.")).to_be_visible()
    ada.get_by_role("switch").click()
    expect(ada.get_by_role("switch")).not_to_be_checked()
    reload(birch)
    expect(birch.get_by_role("cell")).to_have_count(0)
    ada.get_by_role("switch").click()
    expect(ada.get_by_role("switch")).to_be_checked()

    # So does a withdrawal of consent to the whole contract.
    reload(birch)
    expect(birch.get_by_role("cell")).to_have_count(2)
    overview = ada.context.new_page()
    overview.goto(urljoin(ada.url, "/ui/contracts/trial"))
    overview.get_by_role("switch", name="Your consent").click()
    expect(overview.get_by_text("You have withdrawn consent")).to_be_visible()
    reload(birch)
    expect(birch.get_by_role("cell")).to_have_count(0)
    give_consent(overview)
    expect(overview.get_by_role("switch", name="Your consent")).to_be_checked()
    overview.close()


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
    reload(birch)
    run(birch, "18")
    ada.goto(urlsplit(birch.url).path)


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
    ada.get_by_role("link", name="Read all 9 pages").click()
    ada.get_by_label("Page", exact=True).fill("9")
    press(ada, "Go")
    expect(ada.locator("pre")).to_contain_text("xend")
    ada.get_by_role("link", name="Back to the run").click()
    assert download(ada, "long.txt", "Download").read_text() == "x" * 70_000 + "end"


def move_to_spark(birch: Page) -> None:
    """Default limits and libraries follow the engine, and the preview states the additional risk."""
    birch.get_by_role("link", name="Script").click()
    birch.get_by_role("link", name="propose the next version").click()
    birch.get_by_label("Engine").select_option("spark")
    birch.get_by_label("Spark workers").fill("8")
    birch.get_by_label("Libraries").select_option("")
    press(birch, "Check the job")
    expect(birch.get_by_role("region", name="Risks").locator("b", has_text="how much traffic flows")).to_be_visible()
    changes = birch.get_by_role("region", name="Changes").locator("dd ins")
    expect(changes).to_contain_text(["on 9 runners", "spark, from the lock file", "1800 seconds"])
    expect(birch.get_by_label("Spark workers")).to_have_value("8")


@pytest.mark.parametrize("options", [["--allow-private-outputs"]])
def test_a_project_is_rejected_cancelled_and_released_to_one_party(trial: Trial) -> None:
    propose_project(trial.birch)
    reject_and_revise(trial.ada, trial.birch)
    block_and_cancel(trial.ada, trial.birch)
    run(trial.birch, "0", "Run again")
    [archive] = (trial.directory / "dev/outputs").iterdir()
    trial.ada.goto(urlsplit(trial.birch.url).path)
    open_archive(trial.ada, archive)
    review_images(trial.ada)
    review_table(trial.ada)
    approval = trial.ada.locator("summary", has_text="Approve")
    expect(approval).to_contain_text(re.compile("birch can read .* private outputs as soon as you approve, even if"))
    release_private_output(trial, archive)


def open_archive(page: Page, archive: Path) -> None:
    page.get_by_label("Encrypted file").set_input_files(archive)
    press(page, "Open the output")


def propose_project(birch: Page) -> None:
    """A missing library is refused, and the form keeps every uploaded file."""
    open_tab(birch, "Analyses")
    decide(birch, "Receive a private output", "Show my public key")
    key = birch.locator("pre").inner_text()
    birch.go_back()
    birch.get_by_role("link", name="Propose a job", exact=True).click()
    notebook = {"cells": [{"cell_type": "code", "source": CELL, "outputs": [{"text": "sample row"}]}]}
    birch.get_by_label("Script file").set_input_files(upload("train.ipynb", json.dumps(notebook)))
    birch.get_by_text("Additional files").click()
    files = [upload("__init__.py", ""), upload("report.py", "import torch\n"), upload("old.py", f"# {MARKUP}\u202e\n")]
    birch.get_by_label("Add or replace files").set_input_files(files)
    birch.get_by_label("Their folder").fill("lib")
    birch.get_by_label("Libraries").select_option("standard")
    for data in ("patients", "claims"):
        birch.get_by_label(data).select_option("pinned")
    birch.get_by_label("Parameters").fill("pause=0..500")
    birch.get_by_label("Number of runs").fill("2")
    birch.get_by_text("Private outputs", exact=True).click()
    birch.get_by_label("Files for one party").fill("model.txt=birch:80KiB")
    birch.get_by_text("Limits and output store").click()
    birch.get_by_label("Output in KiB").fill("512")
    birch.get_by_label("Output store").select_option("host")
    press(birch, "Check the job")
    expect(birch.get_by_role("alert")).to_contain_text("lib/report.py, line 1")
    birch.get_by_label("Add or replace files").set_input_files(upload("report.py", REPORT))
    press(birch, "Check the job")
    assert "sample row" not in birch.content()
    expect(birch.get_by_label("Files for one party")).to_have_value(f"model.txt=birch:80KiB:{key}")
    press(birch, "Sign: propose this job")


def reject_and_revise(ada: Page, birch: Page) -> None:
    """The author learns the reason, and the next version differs only in the file that the author removes."""
    follow_inbox(ada, "A job needs your approval: train, version 1.")
    expect(ada.get_by_role("region", name="Risks").locator("b", has_text="model.txt")).to_be_visible()
    expect(ada.get_by_role("region", name="What it allows")).to_contain_text("standard")
    expect(ada.get_by_role("region", name="Where it runs")).to_contain_text("does not protect the inputs")
    expect(ada.locator("h2 bdi")).to_have_text(["train.py", "lib/__init__.py", "lib/old.py", "lib/report.py"])
    expect(ada.get_by_role("region", name="lib/old.py").get_by_role("listitem")).to_have_text(f"# {MARKUP}\\u{{202e}}")
    ada.locator("summary", has_text="Reject").click()
    ada.get_by_label("Reason").fill(f"Remove {MARKUP}")
    press(ada, "Sign: reject this job")
    follow_inbox(birch, "ada rejected version 1 of the job train.")
    expect(birch.locator("blockquote")).to_contain_text(f"Remove {MARKUP}")
    expect(birch.get_by_role("region", name="Next steps").locator(".verb")).to_have_text(["Remove"])
    birch.get_by_role("link", name="propose the next version").click()
    birch.locator("summary", has_text="lib/old.py").click()
    birch.get_by_label("Remove lib/old.py").check()
    press(birch, "Check the job")
    changes = birch.get_by_role("region", name="Changes")
    expect(changes.get_by_role("heading", level=3)).to_have_text(["Removed: lib/old.py"])
    expect(changes.locator("dt")).to_have_text(["Files, before", "Files, now"])
    press(birch, "Sign: propose this job")
    ada.goto(urlsplit(birch.url).path)
    for owner in (ada, birch):
        decide(owner, "Approve", "Sign: approve this job")


def block_and_cancel(ada: Page, birch: Page) -> None:
    """An owner blocks the other party's run, and then cancels it."""
    birch.get_by_role("link", name="Run or pause the job").click()
    job = urlsplit(birch.url).path
    start(birch, "500")
    reload_until(birch, birch.get_by_text("The script is running").is_visible)
    ada.goto(job)
    ada.get_by_role("switch").click()
    ada.locator("li", has_text="Blocked").get_by_role("link").click()
    expect(ada.get_by_role("main")).to_contain_text(re.compile(r"This run is blocked\.\s+.*ada"))
    decide(ada, "Cancel", "Sign: cancel this run")
    reload(birch)
    expect(birch.get_by_text("cancelled by ada after it had started")).to_be_visible()
    ada.goto(job)
    ada.get_by_role("switch").click()
    expect(ada.get_by_text("Cancelled by ada")).to_be_visible()


def review_images(ada: Page) -> None:
    """Only bounded PNG and JPEG files are drawn, and the page reports what else they contain."""
    expect(ada.locator("main img")).to_have_count(3)
    for image in ada.locator("main img").all():
        image.scroll_into_view_if_needed()
        expect(image).to_have_js_property("naturalWidth", 400)
    expect(ada.locator(".alarm li")).to_contain_text(["padded.png", "scores.csv", "wide.png"])
    for name, text in [
        ("padded.png", "4 bytes after the end of the image"),
        ("photo.jpg", "patient 3"),
        ("wide.png", "this image exceeds"),
        ("chart.svg", "<svg onload='alert(1)'/>"),
    ]:
        expect(ada.locator(".entry", has_text=name)).to_contain_text(text)
    served = ada.request.get(f"{file_address(ada, 'padded.png')}/image")
    headers = [served.headers[name] for name in ("content-type", "cache-control", "x-content-type-options")]
    assert headers == ["image/png", "no-store", "nosniff"]
    assert served.body() + b"1,30" == download(ada, "padded.png", "Download").read_bytes()
    for name in ("chart.svg", "wide.png"):
        assert ada.request.get(f"{file_address(ada, name)}/image").status == 404
    assert ada.evaluate("document.body.scrollHeight") < 5000
    assert not faults(ada)


def file_address(page: Page, name: str) -> str | None:
    return page.locator("header", has_text=name).get_by_role("link", name="Download").get_attribute("href")


def review_table(ada: Page) -> None:
    for number in (0, 121):
        assert ada.request.get(f"{file_address(ada, 'scores.csv')}/view?page={number}").status == 404
    ada.get_by_role("link", name="Read all 120 pages").click()
    ada.get_by_label("Page", exact=True).fill("119")
    press(ada, "Go")
    ada.get_by_role("link", name="Next page").click()
    expect(ada.locator("td:first-child")).to_have_text([str(row) for row in range(11_901, 12_001)])
    expect(ada.get_by_role("link", name="Next page")).to_have_count(0)
    ada.get_by_role("link", name="Back to the run").click()


def release_private_output(trial: Trial, archive: Path) -> None:
    """Only Birch gets the model, and a pause locks every view of the output."""
    ada, birch = trial.ada, trial.birch
    expect(ada.get_by_text("model.txt is not shown, because only birch can read it.")).to_be_visible()
    decide(ada, "Approve", "Sign: release the output")
    reload(birch)
    open_archive(birch, archive)
    decide(birch, "Approve", "Sign: release the output")
    assert download(birch, "model.txt", "Download").read_text() == "weight\n" * 10_000
    statement = download(birch, "model.txt", "Statement")
    assert "model.txt" in cgs("receipt", "verify", statement, profiles=trial.directory / "dev/profiles", profile="ada")
    model, chart = file_address(birch, "model.txt"), file_address(birch, "chart.png")
    assert [ada.request.get(f"{model}{view}").status for view in ("", "/view", "/statement")] == [404] * 3
    ada.get_by_role("link", name="Run again").click()
    ada.get_by_role("switch").click()
    expect(ada.get_by_role("switch")).not_to_be_checked()
    assert [birch.request.get(address).status for address in (f"{model}/view", f"{chart}/image")] == [409] * 2
