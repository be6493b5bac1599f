"""The job runner's image confines scripts. One boot runs `inside/check_sandbox.py` for all of these tests."""

import importlib.metadata
import json
import re
import shutil
from pathlib import Path

import pytest

from machines import REPOSITORY, Guest, Service, build_room_disk

PYTEST_DISTRIBUTIONS = ["pytest", "pluggy", "iniconfig", "pygments"]


def copy_pytest(directory: Path) -> None:
    for name in PYTEST_DISTRIBUTIONS:
        for file in importlib.metadata.files(name) or []:
            if file.suffix == ".py":
                (directory / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file.locate(), directory / file)


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> str:
    directory = tmp_path_factory.mktemp("sandbox")
    extra = shutil.copytree(Path(__file__).with_name("inside"), directory / "extra")
    shutil.copytree(REPOSITORY / "packages/jobs/tests", extra / "tests")
    for lock in ("requirements.txt", "requirements-sql.txt"):
        shutil.copy(REPOSITORY / "packages/jobs" / lock, extra)
    copy_pytest(extra / "libraries")

    # The guest contacts no service, so any certificate will do.
    service = Service(directory)
    service.cgs("member keygen service")
    (directory / "data").mkdir()
    disk = build_room_disk(service, directory)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("EMULATOR_EXTRA", str(extra))
        # This is the least memory that `cgs deployment guest` accepts for the default image.
        return Guest.boot("jobs", disk, [*service.binding(), "--memory", "3072"]).final_console()


def reported(console: str, name: str) -> object:
    found = re.search(rf"^report {name} (.*)$", console, re.MULTILINE)
    assert found, console
    return json.loads(found[1])


def test_containment_tests_pass_under_the_hardened_kernel(console: str) -> None:
    assert reported(console, "ptrace_scope") == "3"
    assert reported(console, "containment") == pytest.ExitCode.OK, console
    assert not re.search(r"\d+ skipped", console)


def test_work_directory_leaves_half_of_the_memory_for_scripts(console: str) -> None:
    assert reported(console, "work_share") == pytest.approx(0.5, abs=0.05)


def test_process_name_never_reaches_the_console(console: str) -> None:
    """At the kernel's default level, the same script's name must appear, or the test would prove nothing."""
    assert re.search(r"Killed process \d+ \(control-name\)", console), console
    assert reported(console, "killed") == "failed 9"
    # Only a panic ends the guest without a message from `cgs-init`.
    assert console.strip().splitlines()[-1].startswith("report killed"), console
    assert "secret-" not in console
