"""An owner's file and a job's large output go through the service's machine, and nobody handles an encrypted file."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from harness import cgs, running, scratch, user_interface
from looks import faults
from navigation import open_tab
from onboarding import stop_services
from ports import free_port
from servers import binary, wait_until
from test_jobs import BWRAP, START_SECONDS, download, press, upload

TRUST = "--accept virtual-platform"
# The service itself stores outputs of up to 352 KiB.
ROWS = "patient,age\n" + "".join(f"p{n:05},{n % 90}\n" for n in range(50_000))


def run(member: str, line: str) -> str:
    return cgs(*line.split(), profiles=Path.cwd() / member)


@pytest.fixture
def ada(browser: Browser, monkeypatch: pytest.MonkeyPatch) -> Iterator[Page]:
    """The web UI of the only owner in an accepted contract for jobs, which Helio hosts in the current directory."""
    directory = scratch("delivery")
    monkeypatch.setenv("CGS_BIN", str(binary()))
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{BWRAP.parent}")
    monkeypatch.chdir(directory)
    with ExitStack() as stack:
        stack.callback(stop_services, directory / "service")
        create = f"service create --name helio --address 127.0.0.1:{free_port()} {TRUST} --output json"
        service = json.loads(run("helio", create))
        code = json.loads(run("ada", "join --name ada --output json"))["code"]
        run("helio", f"member invite ada.pem --code {code}")
        from_the_call = f"--fingerprint {service['fingerprint']} --code helio={service['code']}"
        run("ada", f"join ada-invitation.json {TRUST} {from_the_call}")
        Path("text.md").write_text("Ada reviews whatever leaves the clean room.\n")
        run("helio", "contract propose study --file text.md --for jobs --owner ada --host-here --vote")
        [digest] = re.findall(r"--approve --digest (\w+)", run("ada", "review study"))
        run("ada", f"review study --approve --digest {digest}")
        link = stack.enter_context(user_interface(directory / "ada"))
        page = stack.enter_context(browser.new_context(base_url=link)).new_page()
        page.set_default_timeout(20_000)
        page.goto(link)
        yield page


def test_d186_file_and_large_output_are_delivered(ada: Page) -> None:
    deliver_table(ada)
    upload_lost_file(ada)
    download_output(ada)


def provide(ada: Page, rows: str) -> None:
    form = ada.locator("form", has=ada.get_by_role("button", name="Sign: provide this data"))
    form.get_by_label("Data file").set_input_files(upload("patients.csv", rows))
    form.get_by_role("group", name="trusted host of helio").get_by_role("radio", name="Yes").check()
    press(ada, "Sign: provide this data")
    press(ada, "Sign: provide patients")


def deliver_table(ada: Page) -> None:
    ada.goto("/ui/contracts/study/data")
    delivery = ada.get_by_role("region", name="Delivery")
    expect(delivery).to_contain_text("Its host can keep copies of deleted files")
    question = ada.get_by_role("checkbox", name="Deliver my encrypted files")
    question.check()
    provide(ada, "patient,age\np00001,40\np00002,41\n")
    expect(delivery).to_contain_text("The files that you provide from now on go through the service's machine.")
    expect(question).to_have_count(0)

    # A file that was provided for sending by hand cannot be delivered afterwards.
    press(ada, "Send later files myself")
    expect(delivery).to_contain_text("You send each file")
    provide(ada, "patient,age\np00001,40\np00002,42\n")
    expect(ada.get_by_role("link", name="Download the encrypted file")).to_be_visible()
    press(ada, "Deliver through the service's machine")
    expect(delivery).to_contain_text("The service's machine cannot take patients")

    provide(ada, ROWS)
    expect(ada.get_by_text("The table has 50,000 rows.")).to_be_visible()
    expect(delivery).not_to_contain_text("cannot take")
    expect(ada.get_by_text("The encrypted file goes through the service's machine.")).to_be_visible()
    expect(ada.get_by_role("link", name="Download the encrypted file")).to_have_count(0)
    assert not faults(ada)


def upload_lost_file(ada: Page) -> None:
    [stored] = Path("service/files").glob("*.file")
    stored.unlink()
    ada.goto("/ui/contracts/study")
    expect(ada.get_by_role("region", name="Your tasks")).to_contain_text(".age to the service's machine")
    open_tab(ada, "Data")
    press(ada, "Upload the missing files")
    wait_until("the file is stored again", stored.exists)
    expect(ada.get_by_role("button", name="Upload the missing files")).to_have_count(0)


def download_output(ada: Page) -> None:
    """The job copies its input, so the download shows that both transfers were complete."""
    Path("rows.sql").write_text("SELECT * FROM patients ORDER BY patient\n")
    words: list[str | Path] = ["--profile-dir", Path.cwd() / "helio", "room", "run", "study", "--work-dir", "work"]
    with running(Path("room.log"), *words) as room:
        room.wait_for_log("ready for", START_SECONDS)
        run("ada", "job propose study rows.sql --store host --output-kib 1024 --vote")
        result = run("ada", "job run study rows --wait").strip()
        ada.goto(f"/ui/contracts/study/results/{result}")
        press(ada, "Open the output")
        assert download(ada, "result.csv", "Download").read_text() == ROWS
