"""Takes the pictures for the documentation: `pictures.py DIRECTORY`.

Times, keys and transactions differ in each run. They are replaced, so that a picture changes only with the page.
The figures of an answer are real, so their noise differs in each run.
"""

from __future__ import annotations

import base64
import json
import sys
from pathlib import Path

from playwright.sync_api import Browser, FloatRect, Locator, Page

from harness import Consortium, chromium, demonstration
from sample import ANSWER_SECONDS, README_OPTIONS, Sample, readme_query, sample

MAX_BYTES = 150_000
# Space around a cropped area, in CSS pixels.
MARGIN = 16
# Replaces texts that differ between two runs with others of the same form.
STEADY = r"""() => {
    for (const time of document.querySelectorAll('time'))
        time.textContent = time.textContent
            .replace(/\d\d:\d\d:\d\d/, '09:41:07')
            .replace(/\d\d:\d\d( UTC)?$/, '09:41$1')
            .replace(/^\d+ \w+/, '3 March');
    const digits = '5c6d8233c0dd3ecca098eb296cb22055e3ad84929b9eb40b223437e88ffba3eb';
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (texts.nextNode())
        texts.currentNode.data = texts.currentNode.data
            .replace(/\b[0-9a-f]{8,64}\b/g, id => digits.slice(0, id.length)).replace(/\b[23]\.\d+\b/g, '3.141');
}"""
# Encodes a PNG, which would be twice as large.
SMALLER = """async png => {
    const image = new Image();
    image.src = 'data:image/png;base64,' + png;
    await image.decode();
    const canvas = new OffscreenCanvas(image.width, image.height);
    canvas.getContext('2d').drawImage(image, 0, 0);
    const blob = await canvas.convertToBlob({type: 'image/webp', quality: 0.8});
    return btoa(Array.from(new Uint8Array(await blob.arrayBuffer()), byte => String.fromCharCode(byte)).join(''));
}"""


class Album:
    """The pictures in a directory."""

    def __init__(self, directory: Path, browser: Browser) -> None:
        """Creates the directory if it is missing."""
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        # The picture is encoded on an empty page, since the policy of others allows no images.
        self.encoder = browser.new_page()

    def add(self, name: str, page: Page, height: int) -> None:
        """Takes a picture of the upper part of a page."""
        page.evaluate(STEADY)
        width = page.viewport_size["width"] if page.viewport_size else 0
        self.add_area(name, page, {"x": 0, "y": 0, "width": width, "height": height})

    def add_area(self, name: str, page: Page, area: FloatRect) -> None:
        """Takes a picture of an area of a page, whose text stays as it is."""
        png = page.screenshot(clip=area, full_page=True)
        picture = base64.b64decode(self.encoder.evaluate(SMALLER, base64.b64encode(png).decode()))
        assert len(picture) < MAX_BYTES, f"{name}: {len(picture)} bytes"
        file = self.directory / f"{name}.webp"
        file.write_bytes(picture)
        print(f"written: {file} ({len(picture)} bytes)")


TEXT = "Helio Insights will use Ada Hospital's vitals only to train an early-warning model for sepsis.\n"
REASON = "The reviewers of our paper asked for ten more training runs."


def prepare(consortium: Consortium) -> None:
    """Has all parties accept a contract, and two of them accept a higher limit, which awaits Ada Hospital."""
    terms = ["--limit", "secret Ada Hospital/vitals: 20", "--allow-unreviewed"]
    consortium.cgs("helio", "contract", "create", "sepsis", "--file", "-", "--text", *terms, stdin=TEXT)
    consortium.cgs("helio", "contract", "propose", "sepsis", "--vote")
    for other in ("birch", "ada-hospital"):
        consortium.approve(other, "sepsis")
    amend = ["contract", "amend", "sepsis", "--limit", "secret Ada Hospital/vitals: 30"]
    proposal = json.loads(consortium.cgs("helio", "--output", "json", *amend))["proposal"]["proposalId"]
    consortium.approve("helio", proposal, reason=REASON)
    consortium.approve("birch", proposal)


def take_decision(album: Album, browser: Browser, consortium: Consortium) -> None:
    """Takes a picture of a proposal that awaits a vote, down to its buttons."""
    page = browser.new_page(viewport={"width": 1100, "height": 800}, device_scale_factor=1.5)
    page.goto(consortium.page("ada-hospital"))
    album.add("decision", page, bottom(page.get_by_text("Stop", exact=True)) + 2 * MARGIN)


def bottom(element: Locator) -> int:
    """Returns the distance from the top of the window to the lower edge of an element."""
    box = element.bounding_box()
    assert box
    return int(box["y"] + box["height"])


def take_answer(album: Album, page: Page, simulation: Sample) -> None:
    """Has the README's query approved, run and reviewed, and takes a picture of the answer with its footnotes."""
    simulation.propose("wards", readme_query(), *README_OPTIONS, "--title", "Spending by ward")
    simulation.approve("ada", "sample", "sample.wards")
    page.goto(simulation.link.replace("spending", "wards"))
    page.get_by_role("button", name="Sign: run this query").click()
    page.get_by_text("Next: ada reviews an answer.").wait_for(timeout=ANSWER_SECONDS * 1000)
    page.get_by_role("link", name="Continue as ada").click()
    page.get_by_role("button", name="Open the answer").click()
    page.get_by_text("Approve", exact=True).click()
    page.get_by_role("button", name="Sign: release the answer").click()
    page.get_by_text("Approved by ada").wait_for()
    page.set_viewport_size({"width": 900, "height": 800})
    chart = page.get_by_role("table").bounding_box()
    assert chart
    top = chart["y"] - MARGIN
    height = bottom(page.locator(".loss").last) + MARGIN - top
    album.add_area("answer", page, {"x": 0, "y": top, "width": 900, "height": height})


def take_overview(album: Album, page: Page, simulation: Sample) -> None:
    """Takes a picture of the contract as its reviewer sees it, while one answer and one analysis are waiting."""
    overview = page.url.partition("/results/")[0]
    simulation.propose(
        "regions", readme_query().replace("ward", "region"), *README_OPTIONS, "--title", "Spending by region"
    )
    page.goto(simulation.link)
    page.get_by_role("button", name="Sign: run this query").click()
    page.get_by_text("waiting for review").wait_for(timeout=ANSWER_SECONDS * 1000)
    page.set_viewport_size({"width": 1100, "height": 800})
    page.goto(overview)
    page.locator(".guidance").evaluate("banner => banner.remove()")
    album.add("contract", page, bottom(page.locator(".overview")) + MARGIN)


if __name__ == "__main__":
    with chromium() as browser:
        album = Album(Path(sys.argv[1]), browser)
        with demonstration("pictures-decision") as consortium:
            prepare(consortium)
            take_decision(album, browser, consortium)
        with sample("pictures") as simulation:
            page = browser.new_page(device_scale_factor=2)
            take_answer(album, page, simulation)
            take_overview(album, page, simulation)
