"""Takes the pictures for the documentation: `pictures.py DIRECTORY`.

Times, keys and transactions differ in each run. They are replaced, so that a picture changes only with the page.
"""

from __future__ import annotations

import base64
import os
import re
import sys
import time
from pathlib import Path

from playwright.sync_api import Browser, Page

from harness import Consortium, chromium, demonstration, running, scratch, target
from ports import free_port

MAX_BYTES = 150_000
START_SECONDS = 180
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
        png = page.screenshot(clip={"x": 0, "y": 0, "width": width, "height": height}, full_page=True)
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


def take(album: Album, browser: Browser, consortium: Consortium) -> None:
    """Takes the pictures of contracts."""
    context = browser.new_context(viewport={"width": 1100, "height": 800}, device_scale_factor=1.5)
    page = context.new_page()
    page.goto(consortium.page("ada-hospital"))
    album.add("inbox", page, 960)
    page.goto(page.url + "/contracts/sepsis-early-warning")
    album.add("contract", page, 1040)
    page.goto(consortium.page("ada-hospital") + "/start")
    page.get_by_role("button", name="Check the service").click()
    album.add("verdict", page, 640)


def take_editor(album: Album, browser: Browser) -> None:
    """Takes a picture of the query editor, with the tables of `cgs dev --answers`."""
    directory = scratch("pictures-editor")
    log = directory / "dev.log"
    # The environment of the packages has the query engine's libraries.
    os.environ["PATH"] = f"{target() / 'packages/venv/bin'}:{os.environ['PATH']}"
    with running(log, "dev", "--answers", "--dir", directory / "dev", "--port", str(free_port())):
        deadline = time.monotonic() + START_SECONDS
        while not (link := re.search(r"Next: .*\s+(http://\S+)\n", log.read_text())):
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.1)
        page = browser.new_page(viewport={"width": 1440, "height": 900})
        page.goto(link[1])
        page.goto(page.url.partition("/analyses/")[0] + "/new-analysis")
        page.get_by_role("link", name="Overlap").click()
        page.locator("#tried").wait_for(timeout=START_SECONDS * 1000)
        page.locator(".guidance").evaluate("banner => banner.remove()")
        album.add("editor", page, 1040)


if __name__ == "__main__":
    with demonstration("pictures") as consortium, chromium() as browser:
        prepare(consortium)
        album = Album(Path(sys.argv[1]), browser)
        take(album, browser, consortium)
        take_editor(album, browser)
