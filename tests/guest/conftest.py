"""Fixtures for the guest image tests. `cargo xtask seeds --only guest` runs them in a private network namespace.

The guests run under software emulation (`emulator.py`), so they load Linux's `sev-guest` driver but do not use it. A
guest's clock advances by one nanosecond for each instruction, because scripts would otherwise exceed their time limits.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from machines import BINARIES, HOST_ADDRESS, KDS_PORT, Service


@pytest.fixture(scope="session", autouse=True)
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Gives the host an address that its guests can reach, a simulated chip and a mock of AMD's certificate service."""
    routes = Path("/proc/net/route").read_text().splitlines()[1:]
    assert not routes, "these tests must run in their own network namespace"
    ip = [os.environ["EMULATOR_BUSYBOX"], "ip"]
    subprocess.run([*ip, "link", "set", "lo", "up"], check=True)
    subprocess.run([*ip, "address", "add", f"{HOST_ADDRESS}/32", "dev", "lo"], check=True)
    # The emulator's `python3` must be this interpreter, which has sev-snp-measure.
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    chip = tmp_path_factory.mktemp("chip")
    (chip / "family").write_text("Genoa\n")
    simulator = BINARIES / "simulated-guest"
    os.environ |= {"EMULATOR_CHIP": str(chip), "EMULATOR_SIMULATOR": str(simulator)}
    with subprocess.Popen([simulator, "kds", "--chip", chip, "--port", str(KDS_PORT)], stdout=subprocess.PIPE) as kds:
        assert kds.stdout and kds.stdout.readline()
        yield
        kds.terminate()


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    """An open service whose only node runs in the node image."""
    founded = Service(tmp_path_factory.mktemp("service"))
    try:
        founded.found()
        yield founded
    finally:
        founded.power_off()
        # A countersigner ends with its profile.
        shutil.rmtree(founded.directory / "profiles", ignore_errors=True)
