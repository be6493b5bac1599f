"""Every page that links lead to, in a service with hostile texts."""

from __future__ import annotations

import json
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from urllib.parse import urljoin

import pytest
from playwright.sync_api import Browser, Page, expect

import hostile
import many
from harness import Consortium, demonstration, processor_seconds, slowness
from looks import accessibility_faults, kind, sideways_scrolling

CONTRACTS = 10_000
TEXT = "Purpose. Falls are counted by district.\n\nDeletion. After 30 days."
BEGINNINGS = ["/ui", "/ui/start", "/ui/contracts/sepsis-early-warning"]
# Pages of the same kind that differ: requests of several actions, and contracts in each state.
VARIETY = {"/ui/proposals/*": 4, "/ui/contracts/*": 4, "/ui/contracts/*/data": 2}
MAX_BYTES = 150_000
# Agent and node work at the same time, so that such a page takes less than 100 ms on two idle processors.
MAX_SECONDS = 0.15
LINKS = "[...document.querySelectorAll('a[href]:not([download])')].map(link => link.getAttribute('href'))"
FILES = "[...document.querySelectorAll('a[download]')].map(link => link.getAttribute('href'))"
# Fields have the exact text, hidden characters included.
PLANTED = f"""() => [
    ...[...document.querySelectorAll('.{hostile.MARK}, img, script:not([src])')].map(element => element.outerHTML),
    ...(window.{hostile.MARK} ? ['a script of a text ran'] : []),
    ...[...document.querySelectorAll('bdi, p, span, td, li, code, q, h1, title')]
        .filter(element => /[\\u202a-\\u202e\\u2066-\\u2069]/.test(element.textContent))
        .map(element => 'hidden characters: ' + element.outerHTML.slice(0, 100)),
]"""


@pytest.fixture(scope="module")
def consortium() -> Iterator[Consortium]:
    with demonstration("pages") as consortium:
        hostile.write(consortium)
        yield consortium


@pytest.fixture(scope="module")
def crowded(consortium: Consortium) -> Consortium:
    """Returns the same service with many contracts."""
    many.draft(consortium, "helio", {f"falls-in-district-{number:05}": TEXT for number in range(CONTRACTS)})
    return consortium


def seconds(url: str) -> float:
    """Returns the processor time that agent and node take for an answer."""
    before = processor_seconds()
    with urllib.request.urlopen(url) as answer:
        answer.read()
    return processor_seconds() - before


def look(page: Page, url: str) -> list[str]:
    """Returns all faults of a page, except those that axe-core finds."""
    answer = page.goto(url)
    assert answer
    if answer.status != 200:
        return [f"status {answer.status}: {page.inner_text('main')}"]
    found = list(page.evaluate(PLANTED))
    if (size := len(answer.body())) > MAX_BYTES:
        found.append(f"{size} bytes")
    took = seconds(url)
    if took > MAX_SECONDS:
        # On a slow or busy machine each page takes longer, as does anything else.
        took = min(seconds(url) / slowness() for _ in range(2))
    if took > MAX_SECONDS:
        found.append(f"{took * 1000:.0f} ms")
    return found + sideways_scrolling(page)


def export(page: Page, url: str) -> list[str]:
    """Returns all faults of a file to download."""
    answer = page.request.get(url)
    if answer.status != 200:
        return [f"status {answer.status}: {answer.text()[:200]}"]
    found = [] if answer.headers.get("content-disposition", "").startswith("attachment") else ["is no attachment"]
    kind_of_file = answer.headers["content-type"].split(";")[0]
    if kind_of_file == "application/json":
        json.loads(answer.text())
    elif kind_of_file == "text/html":
        # Opened from a disk, without the headers that protect the pages.
        reader = page.context.new_page()
        reader.set_content(answer.text())
        found += reader.evaluate(PLANTED)
        reader.close()
    return found


def crawl(consortium: Consortium, browser: Browser, visit: Callable[[Page, str], list[str]]) -> None:
    """Follows links to every kind of page. `visit` loads a page and returns its faults, of which there must be none."""
    origin = consortium.page("ada-hospital").removesuffix("/ui")
    page = browser.new_context().new_page()
    errors: list[str] = []
    page.on("console", lambda message: errors.append(message.text) if message.type == "error" else None)
    page.on("pageerror", lambda error: errors.append(str(error)))
    waiting, seen, kinds, found = list(BEGINNINGS), {"/ui"}, Counter[str](), []
    while waiting:
        path = waiting.pop(0)
        if kinds[kind(path)] == VARIETY.get(kind(path), 1):
            continue
        kinds[kind(path)] += 1
        found += [f"{path}: {fault}" for fault in visit(page, origin + path)]
        found += [f"{path}: {error}" for error in errors]
        errors.clear()
        links = [link.split("#")[0] for link in page.evaluate(LINKS)]
        new = [link for link in dict.fromkeys(links) if link.startswith("/ui") and link not in seen]
        waiting += new
        seen.update(new)
    assert all(kinds[f"/ui/contracts/*/{tab}"] for tab in ("data", "analyses", "results", "agreement"))
    print(f"{kinds.total()} pages: {', '.join(sorted(kinds))}")
    assert not found, "\n".join(["", *found])


def test_texts_in_an_audit_report_are_text(consortium: Consortium, browser: Browser) -> None:
    """The report is read without the headers that protect the pages."""
    page = browser.new_context().new_page()
    page.goto(consortium.page("ada-hospital") + "/contracts/rejected/audit")
    page.get_by_role("main").get_by_role("button").click()
    page.wait_for_selector("a[download]", timeout=60_000)
    files = page.evaluate(FILES)
    origin = consortium.page("ada-hospital").removesuffix("/ui")
    assert len(files) == 3
    assert not [fault for file in files for fault in export(page, origin + file)]
    assert hostile.MARK in page.request.get(origin + files[0]).text()


def test_pages_are_small_and_quick_and_texts_stay_text(crowded: Consortium, browser: Browser) -> None:
    """Each is small and quick, fits a phone, loads without errors, and shows texts of others as text."""
    exported: set[str] = set()

    def visit(page: Page, url: str) -> list[str]:
        found = look(page, url)
        for file in page.evaluate(FILES):
            if kind(file) not in exported:
                exported.add(kind(file))
                found += [f"{file}: {fault}" for fault in export(page, urljoin(url, file))]
        return found

    crawl(crowded, browser, visit)


@pytest.mark.accessibility
def test_pages_are_accessible(crowded: Consortium, browser: Browser) -> None:
    def visit(page: Page, url: str) -> list[str]:
        page.goto(url)
        return accessibility_faults(page)

    crawl(crowded, browser, visit)


def test_a_contract_is_found_among_ten_thousand(crowded: Consortium, browser: Browser) -> None:
    page = browser.new_context().new_page()
    page.goto(crowded.page("ada-hospital"))
    page.get_by_role("link", name="Contracts").click()
    page.get_by_role("searchbox").fill("DISTRICT-04711")
    page.get_by_role("searchbox").press("Enter")
    expect(page.get_by_role("row")).to_have_count(2)
    page.get_by_role("link", name="falls-in-district-04711").click()
    expect(page.get_by_text("Falls are counted by district.")).to_be_visible()
