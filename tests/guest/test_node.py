"""The node image boots, restarts and recovers, and refuses what the host must not control."""

import json
import subprocess
import sys
from pathlib import Path

from machines import BINARIES, EMULATOR, KDS_URL, SECONDS, Guest, Service, manifest

HARDWARE_CHECK = Path(__file__).parents[2] / "tools/hardware-check/hardware_check.py"


def test_hardware_check_founds_restarts_and_recovers_a_service(tmp_path: Path) -> None:
    report = tmp_path / "report.json"
    options: list[str | Path] = [
        "--cgs",
        BINARIES / "cgs",
        "--image",
        manifest("node"),
        "--qemu",
        EMULATOR,
        "--report",
        report,
    ]
    options += ["--certificate-server", KDS_URL, "--timeout", str(SECONDS)]
    subprocess.run([sys.executable, HARDWARE_CHECK, *options], check=True)
    facts = json.loads(report.read_text())
    assert (facts["result"], facts["protection"], facts["keysSurviveRestart"]) == ("passed", "program-attested", True)


def test_node_refuses_evidence_from_the_host(tmp_path: Path) -> None:
    disk = Service(tmp_path).write_node_disk({"snp_agent_url": "http://10.0.2.2:8284"})
    console = Guest.boot("node", disk).final_console()
    assert "attestation.snp_agent_url" in console and "cgs-init: the node exited with code" in console
