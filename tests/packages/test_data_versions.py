"""How the Python SDK opens an exact version of a dataset, and uploads a job's output."""

from __future__ import annotations

from typing import TYPE_CHECKING

from scripted import refusal, sidecar

if TYPE_CHECKING:
    from pathlib import Path

    import tools

VERSIONS = """
import asyncio
from cgs import AsyncCleanRoom, CleanRoom, Refused
from cgs.testing import FakeCleanRoom

async def granted():
    async with await AsyncCleanRoom().open("ada/patients", version="granted") as data:
        return data.granted_version

with FakeCleanRoom(data={"ada/patients": b"rows"}) as fake:
    version = fake.data_version("ada/patients")
    with CleanRoom().open("ada/patients", version=version) as data:
        print(data.granted_version == version == asyncio.run(granted()), data.read())
    with CleanRoom().open("ada/patients") as data:
        print(data.granted_version)
    try:
        CleanRoom().open("ada/patients", version="0" * 64)
    except Refused as error:
        print(error.code)
"""

OLD_SIDECAR = """
from cgs import CleanRoom, Refused
try:
    CleanRoom().open("ada/patients", version="granted")
except Refused as error:
    print(error.code)
"""

UPLOAD = """
from cgs import CleanRoom
print(CleanRoom().store_output("ada/patients", "https://store.example/job-outputs", "archive", name="run"))
"""


def test_only_the_granted_version_is_opened(installed: tools.Installed, tmp_path: Path) -> None:
    said = installed.run(VERSIONS, "python", tmp_path, {})
    assert said.splitlines() == ["True b'rows'", "None", "DataVersionNotGranted"]


def test_a_sidecar_that_ignores_the_version_is_detected(installed: tools.Installed, tmp_path: Path) -> None:
    with sidecar((200, b"rows")) as played:
        assert installed.run(OLD_SIDECAR, "python", tmp_path, played.settings).strip() == "DataVersionUnsupported"
    assert played.seen[0][1].endswith("&version=granted")


def test_a_repeated_upload_sends_the_whole_file_again(installed: tools.Installed, tmp_path: Path) -> None:
    content = bytes(range(256)) * 2000
    (tmp_path / "archive").write_bytes(content)
    with sidecar((503, refusal("TooManyRequests")), (200, b'{"file": "run.1.enc"}')) as played:
        assert installed.run(UPLOAD, "python", tmp_path, played.settings).strip() == "run.1.enc"
    target = "/outputs/ada/patients?location=https%3A%2F%2Fstore.example%2Fjob-outputs&name=run"
    assert played.seen == [("POST", target, content)] * 2
