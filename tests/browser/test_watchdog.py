"""A test that hangs or loses a server fails with the reason, and leaves the browser usable for the other tests."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest
from playwright.sync_api import Browser

from watchdog import supervised, watched


def test_time_limit_interrupts_python() -> None:
    with pytest.raises(pytest.fail.Exception, match=r"did not finish within 0\.3 seconds"), supervised(0.3):
        time.sleep(3600)


def test_time_limit_interrupts_playwright(browser: Browser) -> None:
    page = browser.new_page()
    with pytest.raises(pytest.fail.Exception, match=r"did not finish within 0\.3 seconds"), supervised(0.3):
        page.wait_for_selector("h1", timeout=0)
    assert page.evaluate("1 + 1") == 2


def test_server_exit_interrupts_playwright_and_shows_the_log(browser: Browser, tmp_path: Path) -> None:
    page = browser.new_page()
    log = tmp_path / "server.log"
    with log.open("wb") as output:
        server = subprocess.Popen(["sh", "-c", "sleep 0.5; echo disk full; exit 3"], stdout=output)
    with pytest.raises(pytest.fail.Exception, match=r"(?s)exited with code 3.*disk full"), watched(server, log):
        page.wait_for_selector("h1", timeout=0)
    assert page.evaluate("1 + 1") == 2
