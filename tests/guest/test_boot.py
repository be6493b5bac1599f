"""The unmodified node image boots only what was measured. Without a simulated chip, it gets as far as `cgs-init`."""

import subprocess
import time
from pathlib import Path

import pytest

from emulator import value
from machines import Guest, Service, qemu_command

NO_REPORT = "cgs-init: cannot obtain an attestation report"
FIRST_KERNEL_MESSAGE = "Linux version"


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv("EMULATOR_CHIP")
    return Service(tmp_path).write_node_disk({})


def test_image_stops_without_sev_snp_and_leaves_the_disk_unchanged(disk: Path) -> None:
    before = disk.read_bytes()
    console = Guest.boot("node", disk).final_console()
    assert NO_REPORT in console
    assert "Brought up 1 node, 2 CPUs" in console
    assert disk.read_bytes() == before


def test_firmware_does_not_boot_a_changed_command_line(disk: Path, tmp_path: Path) -> None:
    command = qemu_command("node", disk)
    started = time.monotonic()
    assert FIRST_KERNEL_MESSAGE in Guest(command, tmp_path / "genuine.log").final_console()
    whole_boot = time.monotonic() - started
    # The emulator hashes the first value of an option, and QEMU uses the last. The firmware halts without a message.
    changed = Guest([*command, "-append", f"{value(command, '-append')} changed"], tmp_path / "changed.log")
    try:
        changed.wait_until(lambda: time.monotonic() > started + 3 * whole_boot)
    finally:
        changed.power_off()
    assert FIRST_KERNEL_MESSAGE not in changed.console()


def test_firmware_ignores_a_shim_from_the_host(disk: Path, tmp_path: Path) -> None:
    command = qemu_command("node", disk)
    shim = ["-fw_cfg", f"name=etc/boot/shim,file={value(command, '-kernel')}"]
    # A kernel that is started as the shim receives a command line that begins with `kernel`.
    assert "Command line: initrd=initrd " in Guest(command + shim, tmp_path / "console.log").final_console()


@pytest.mark.parametrize("default_parameters", [False, True])
def test_kernel_ignores_code_in_acpi_tables(disk: Path, tmp_path: Path, default_parameters: bool) -> None:
    """With the kernel's default parameters, the same table must run, or the test would prove nothing."""
    subprocess.run(["iasl", "-p", tmp_path / "probe", Path(__file__).with_name("probe.asl")], check=True)
    command = [*qemu_command("node", disk), "-acpitable", f"file={tmp_path / 'probe.aml'}"]
    if default_parameters:
        command[command.index("-append") + 1] = "console=ttyS0"
    console = Guest(command, tmp_path / "console.log").final_console()
    assert NO_REPORT in console
    assert ("AML ran" in console) == default_parameters
