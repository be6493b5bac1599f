"""Builds and reads the data disk of a cgs guest image, and boots the image. Disks are never mounted."""

import json
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from programs import BackgroundProcess, CheckError, Command, find_program, run

DISK_MIB = 256
TOOL_SECONDS = 120


def build_disk(source: Path, disk: Path, size_mib: int = DISK_MIB) -> None:
    """Creates or replaces `disk` with an ext4 file system that contains the files in `source`."""
    # The host can read the disk, so a member's key must never reach it.
    if private_key := next(source.rglob("*_privk.pem"), None):
        raise CheckError(f"{private_key} is a private key. Move it out of {source} before you build the disk")
    disk.unlink(missing_ok=True)
    _run_tool([_e2fsprogs("mke2fs"), "-q", "-t", "ext4", "-d", source, disk, f"{size_mib}M"])


def read_disk(disk: Path, destination: Path) -> None:
    """Copies the files on `disk` to the new directory `destination`, and leaves the disk unchanged."""
    destination.mkdir()
    with tempfile.TemporaryDirectory(dir=destination.parent) as scratch:
        copy = Path(scratch).absolute() / "disk.img"
        _run_tool(["cp", "--sparse=always", disk, copy])
        # debugfs ignores the journal, which holds the latest changes if the guest did not unmount the disk. Exit code 1
        # means that e2fsck changed the file system.
        _run_tool([_e2fsprogs("e2fsck"), "-p", "-E", "journal_only", copy], accepted=(0, 1))
        messages = _run_tool([_e2fsprogs("debugfs"), "-R", "rdump / .", copy], directory=destination)
    # debugfs exits with code 0 even if it cannot open the file system.
    if not any(destination.iterdir()):
        raise CheckError(f"debugfs read nothing from {disk}: {messages}")
    shutil.rmtree(destination / "lost+found", ignore_errors=True)


@dataclass(frozen=True)
class Launch:
    """The QEMU command line for a guest, and the launch measurement that the guest must report."""

    command: list[str]
    measurement: str

    @classmethod
    def plan(
        cls, cgs: str | Path, manifest: Path, disk: Path, options: Sequence[str] = (), qemu: str | None = None
    ) -> "Launch":
        """Runs `cgs deployment guest` with additional `options`. `qemu` replaces the executable that it prints."""
        result = run([cgs, "deployment", "guest", manifest, "--disk", disk, *options, "--output", "json"], TOOL_SECONDS)
        if result.returncode != 0:
            raise CheckError(f"`cgs deployment guest` exited with code {result.returncode}: {result.stderr.strip()}")
        printed = json.loads(result.stdout)
        executable, *arguments = printed["command"]
        return cls([qemu or executable, *arguments], printed["measurement"])

    def boot(self, log: Path) -> BackgroundProcess:
        """Starts the guest, and appends its console to `log`. Stopping the process is a power cut for the guest."""
        return BackgroundProcess(self.command, log)


def _e2fsprogs(name: str) -> str:
    return find_program(name, "Install the e2fsprogs package")


def _run_tool(command: Command, *, accepted: Sequence[int] = (0,), directory: Path | None = None) -> str:
    result = run(command, TOOL_SECONDS, directory=directory)
    messages = (result.stdout + result.stderr).strip()
    if result.returncode not in accepted:
        raise CheckError(f"{command[0]} exited with code {result.returncode}: {messages}")
    return messages
