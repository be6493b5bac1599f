"""Takes the pictures for the documentation: `pictures.py DIRECTORY`.

Times, keys and transactions differ in each run. They are replaced, so that a picture changes only with the page.
The figures of an answer are real, so their noise differs in each run.
"""

from __future__ import annotations

import base64
import sys
from pathlib import Path

from playwright.sync_api import Browser, FloatRect, Page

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


TEXT = """Purpose. Helio Insights will use the data only to train an early-warning model for sepsis.

Data. Ada Hospital provides vitals-2025, which covers 240 de-identified patients. Birch Models provides its base model.

Workload. Only sepsis-trainer 1.4 may run in the clean room.

Results. Only the adapter weights may leave the clean room.

Deletion. Ada Hospital will delete vitals-2025 from the clean room's storage 90 days after the last run.
"""
REASON = "Version 1.5 skips rows that have no lactate value instead of estimating it."


def prepare(consortium: Consortium) -> None:
    """Has all parties accept a text, and two of them accept another version, which awaits Ada Hospital."""
    draft = ["--file", "-", "--text"]
    consortium.cgs("helio", "contract", "create", "sepsis", *draft, stdin=TEXT)
    consortium.cgs("helio", "contract", "propose", "sepsis", "--vote")
    for other in ("birch", "ada-hospital"):
        consortium.cgs(other, "contract", "vote", "sepsis", "--accept", "--unread")
    text = TEXT.replace("sepsis-trainer 1.4", "sepsis-trainer 1.5")
    consortium.cgs("helio", "contract", "create", "sepsis-2", "--replaces", "sepsis", *draft, stdin=text)
    consortium.cgs("helio", "contract", "propose", "sepsis-2")
    consortium.cgs("helio", "contract", "vote", "sepsis-2", "--accept", "--reason", REASON, "--unread")
    consortium.cgs("birch", "contract", "vote", "sepsis-2", "--accept", "--unread")


def take_inbox(album: Album, browser: Browser, consortium: Consortium) -> None:
    """Takes a picture of a proposal that awaits a vote."""
    page = browser.new_page(viewport={"width": 1100, "height": 800}, device_scale_factor=1.5)
    page.goto(consortium.page("ada-hospital"))
    album.add("inbox", page, 960)


def take_answer(album: Album, page: Page, simulation: Sample) -> None:
    """Has the README's query approved, run and reviewed, and takes a picture of the answer's chart."""
    simulation.propose("wards", readme_query(), *README_OPTIONS, "--title", "Spending by ward")
    simulation.cgs("ada", "user-document", "vote", "sample.wards", "--accept", "--unread")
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
    album.add_area(
        "answer", page, {"x": 0, "y": chart["y"] - MARGIN, "width": 900, "height": chart["height"] + 2 * MARGIN}
    )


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
    panels = page.locator(".overview").bounding_box()
    assert panels
    album.add("contract", page, int(panels["y"] + panels["height"]) + MARGIN)


if __name__ == "__main__":
    with chromium() as browser:
        album = Album(Path(sys.argv[1]), browser)
        with demonstration("pictures-inbox") as consortium:
            prepare(consortium)
            take_inbox(album, browser, consortium)
        with sample("pictures") as simulation:
            page = browser.new_page(device_scale_factor=2)
            take_answer(album, page, simulation)
            take_overview(album, page, simulation)
