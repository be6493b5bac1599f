"""The images are reproducible, and their measurements are correct."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

import emulator
from guest_vm import Launch
from machines import BINARIES, IMAGES, manifest

Planner = Callable[..., Launch]

ROLES = {"node": "cgs-node", "clean-room": "cgs-sidecar"}


def build(selection: str, binaries: Path, directory: Path, umask: int = 0o022) -> None:
    command = [os.environ["CGS_XTASK"], "dist", "--only", selection]
    subprocess.run([*command, "--binary", binaries / "cgs", "--to", directory], umask=umask, check=True)


@pytest.fixture
def plan(tmp_path: Path) -> Planner:
    subprocess.run([BINARIES / "cgs", "member", "keygen", "any", "--dir", tmp_path], check=True)
    binding = {"node": [], "clean-room": ["--service-cert", str(tmp_path / "any_cert.pem"), "--contract", "study"]}
    return lambda role, images, *options: Launch.plan(
        BINARIES / "cgs", manifest(role, images), Path("disk.img"), [*binding[role], *options]
    )


def test_second_build_is_identical(tmp_path: Path) -> None:
    build("guests", BINARIES, tmp_path / "another/directory", umask=0o077)
    assert (tmp_path / "another/directory/SHA256SUMS").read_text() == (IMAGES / "SHA256SUMS").read_text()


@pytest.mark.parametrize("processors", ["1", "2", "16"])
@pytest.mark.parametrize("role", ROLES)
def test_measurement_equals_sev_snp_measure(plan: Planner, role: str, processors: str) -> None:
    launch = plan(role, IMAGES, "--processors", processors)
    assert launch.measurement == emulator.launch_measurement(launch.command)


def test_measurement_changes_with_one_byte_of_the_program(plan: Planner, tmp_path: Path) -> None:
    binaries = tmp_path / "binaries"
    binaries.mkdir()
    shutil.copy(BINARIES / "cgs-init", binaries)
    for program in ROLES.values():
        content = bytearray((BINARIES / program).read_bytes())
        content[len(content) // 2] ^= 1
        (binaries / program).write_bytes(content)
        (binaries / program).chmod(0o755)
    for role in ROLES:
        build(f"{role}-guest", binaries, tmp_path / "images")
        original, changed = (json.loads(manifest(role, images).read_text()) for images in (IMAGES, tmp_path / "images"))
        assert {field for field in original if original[field] != changed[field]} == {"initrd", "programs"}
        assert plan(role, tmp_path / "images").measurement != plan(role, IMAGES).measurement
