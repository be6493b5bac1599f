"""Runs the hardware check against simulated machines, in namespaces that have no route to any other host."""

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from simulation import JOB_LOCK, REPOSITORY, Words

HERE = Path(__file__).resolve().parent
TOOL = REPOSITORY / "tools/hardware-check"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or REPOSITORY / "target")
BINARIES = {
    "CGS_BIN": "cgs",
    "CGS_NODE_BIN": "cgs-node",
    "CGS_SIDECAR_BIN": "cgs-sidecar",
    "CGS_SIMULATED_GUEST_BIN": "simulated-guest",
}
KDS_URL = "http://127.0.0.1:7000"
HOST_ADDRESS = "192.0.2.1"
SECONDS = 1100

# Brings up the network, replaces the hosts file, and starts the mock of AMD's server for the KVM host's chip.
SET_UP = f"""set -e
ip link set lo up
ip address add {HOST_ADDRESS}/32 dev lo
mount --bind hosts /etc/hosts
"$CGS_SIMULATED_GUEST_BIN" kds --chip chip --port {KDS_URL.rpartition(":")[2]} >/dev/null &
"$@"
"""


def binary(variable: str) -> Path:
    return Path(os.environ.get(variable) or TARGET / "debug" / BINARIES[variable])


def digest(file: Path) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()


@dataclass(frozen=True)
class Outcome:
    code: int
    output: str
    report: dict[str, Any]

    @property
    def last_line(self) -> str:
        return self.output.splitlines()[-1]

    def steps(self, result: str) -> list[str]:
        return [step["name"] for step in self.report["steps"] if step["result"] == result]

    def assert_owners_are_protected_by_default(self) -> None:
        commands = [command for step in self.report["steps"] for command in step["commands"]]
        lines = [run["output"]["guarantee"]["text"] for run in commands if run["command"].startswith("cgs status ")]
        assert lines == ["the guarantee holds for your data"] * 4
        assert not [run["command"] for run in commands if "--accept" in run["command"]]


class Host:
    """A directory with a Genoa chip, in which the check runs."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.chip = directory / "chip"
        self.chip.mkdir()
        (self.chip / "family").write_text("Genoa\n")
        (directory / "hosts").write_text("127.0.0.1 localhost\n")
        (directory / "bin").mkdir()

    def install(self, name: str, script: str) -> None:
        """Puts one of the mocks on the check's PATH."""
        program = self.directory / "bin" / name
        program.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{HERE / script}" "$@"\n')
        program.chmod(0o755)

    def write_images(self, *roles: str) -> Path:
        """Writes guest images for the mock of QEMU, and returns their directory."""
        self.install("qemu-system-x86_64", "mock_qemu.py")
        images = self.directory / "image"
        images.mkdir()
        shutil.copy(REPOSITORY / "tests/data/deployment/launch/firmware.bin", images / "firmware")
        (images / "kernel").write_text("kernel")
        programs = {"cgs-node": digest(binary("CGS_NODE_BIN")), "cgs-sidecar": digest(binary("CGS_SIDECAR_BIN"))}
        for role in roles:
            (images / role).write_text(role)
            parts = {"firmware": "firmware", "kernel": "kernel", "initrd": role}
            manifest = {
                "format": 1,
                "role": role,
                "version": "0.2.0",
                "commandLine": "acpi=off",
                "programs": programs,
                "environment": digest(JOB_LOCK),
                "unpackedMiB": 900,
                **{part: {"file": file, "sha256": digest(images / file)} for part, file in parts.items()},
            }
            (images / f"{role}-0.2.0-amd64.guest.json").write_text(json.dumps(manifest))
        return images

    def check(self, *options: str | Path, variables: Mapping[str, str] | None = None) -> Outcome:
        """Runs the check, and asserts that it leaves no temporary file behind."""
        temporary = self.directory / "tmp"
        temporary.mkdir(exist_ok=True)
        script: Words = [sys.executable, TOOL / "hardware_check.py", "--cgs", binary("CGS_BIN")]
        command = [*script, "--report", "report.json", "--timeout", "120", *options]
        result = self.run(command, {"TMPDIR": str(temporary), **(variables or {})})
        assert not list(temporary.glob("cgs-hardware-check-*"))
        report = self.directory / "report.json"
        return Outcome(result.returncode, result.stdout, json.loads(report.read_text()) if report.exists() else {})

    def run(self, command: Words, variables: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
        """Runs a command in new namespaces, whose remaining processes end with it."""
        # Root keeps its user IDs, because it runs each job as another user.
        user = [] if os.geteuid() == 0 else ["--map-root-user"]
        unshare = ["unshare", *user, "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
        return subprocess.run(
            [*unshare, "sh", "-c", SET_UP, "sh", *command],
            cwd=self.directory,
            env={**self._environment(), **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SECONDS,
            check=False,
        )

    def _environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        bubblewrap = Path(os.environ.get("CGS_BWRAP") or "/usr/bin/bwrap").parent
        path = [self.directory / "bin", os.environ["PATH"], bubblewrap, "/usr/sbin", "/sbin"]
        return {
            **inherited,
            **{variable: str(binary(variable)) for variable in BINARIES},
            "PATH": os.pathsep.join(map(str, path)),
            "PYTHONPATH": os.pathsep.join([str(TOOL), str(REPOSITORY / "tests/guest")]),
            "XDG_DATA_HOME": str(self.directory / "data"),
            "MOCK_CHIP": str(self.chip),
            # `tests/packages/tools.py` installs both environments.
            "JOBS_PYTHON": str(TARGET / f"data/cgs/python-{digest(JOB_LOCK)[:12]}/bin/python3"),
            "ANSWERS_PYTHON": str(TARGET / "packages/venv/bin/python"),
        }
