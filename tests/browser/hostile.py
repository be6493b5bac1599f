"""A service in which every text of a member or clean room tries to be more than text."""

from __future__ import annotations

import json
from pathlib import Path

from harness import Consortium, clean_room

CONTRACT = "sepsis-early-warning"
MARK = "planted"
MARKUP = f'<b class="{MARK}"><script>window.{MARK}=1</script><img src=x onerror="window.{MARK}=1">'
# Turns the direction of the text after it.
DIRECTION = "\u202e"
LONG = "Rindfleischetikettierungsüberwachungsaufgabenübertragungsgesetz" * 4
TEXT = f'"{MARKUP} {DIRECTION}evil {LONG}'
# The longest id of a contract or document.
NAME = ("a.very-long_name" * 8)[:128]


def write(consortium: Consortium) -> None:
    """Writes such a text wherever one can be, and leaves something of each kind that awaits Ada Hospital."""
    files = consortium.directory.parent / "files"
    files.mkdir()

    def file(name: str, content: object) -> Path:
        path = files / name
        path.write_text(json.dumps(content))
        return path

    def helio(*words: str | Path) -> None:
        consortium.cgs("helio", *words)

    # The name of a member is on each page where he has done something.
    helio("member", "set-data", "Birch Models", "--data", file("name.json", {"identifier": TEXT}), "--vote")
    consortium.approve("birch")
    consortium.approve("ada-hospital")

    text = file("text.json", f"1. {TEXT}\n\n2. {TEXT}\n")
    data = file("data.json", {TEXT: {"text": [TEXT, 1, None]}})
    helio("contract", "create", "rejected", "--allow-unreviewed", "--file", data)
    rejected = json.loads(consortium.cgs("helio", "contract", "propose", "rejected", "--output", "json"))["proposal"]
    consortium.cgs("birch", "review", rejected["proposalId"], "--reject", "--reason", TEXT)
    for name, content in [(NAME, text), ("as-json", data)]:
        helio("contract", "create", name, "--allow-unreviewed", "--file", content)
        helio("document", "create", f"d-{name}"[:128], "--contract", name, "--file", content)
        helio("document", "propose", f"d-{name}"[:128])
        helio("contract", "propose", name)
        consortium.approve(
            "birch",
            json.loads(consortium.cgs("birch", "contract", "show", name, "--output", "json"))["proposalId"],
            reason=TEXT,
        )
    helio("contract", "create", "a-draft", "--allow-unreviewed", "--file", text)
    consortium.cgs("birch", "document", "create", "a-draft", "--contract", "a-draft", "--file", data)
    helio("user-document", "create", "a-set", "--contract", CONTRACT, "--file", data, "--approver", "Ada Hospital")
    helio("user-document", "propose", "a-set")
    certificate = consortium.directory / "keys/helio_cert.pem"
    helio("user", "add", certificate, "--data", file("user.json", {"identifier": TEXT}))
    helio("user", "invitation", "create", "analyst", "--user-name", TEXT)

    consortium.cgs("ada-hospital", "consent", "give", CONTRACT)
    with clean_room(consortium, CONTRACT) as room:
        room.call("POST", "/consentcheck/execution")
        room.call("PUT", "/events", {"source": TEXT, "message": TEXT})
        room.call("POST", "/results", {"name": TEXT[:100], "digest": "ab" * 32, "size": 312, "summary": TEXT})
