"""The whole check on a simulated KVM host, and its refusal of invalid arguments."""

import json
from pathlib import Path

import pytest

from host import KDS_URL, Host

ALL_STEPS = """prerequisites found verify members nodes write job query other-contract withdrawal backup failover
changed-measurement rejoin restart confirm recover job-after-recovery audit clean-up"""


def test_guarantee_holds_on_a_patched_host(tmp_path: Path) -> None:
    host = Host(tmp_path)
    outcome = host.check("--image", host.write_images("node", "jobs", "clean-room"), "--certificate-server", KDS_URL)

    assert (outcome.code, outcome.last_line) == (0, "guarantee: holds"), outcome.output
    assert outcome.steps("passed") == ALL_STEPS.split()
    outcome.assert_owners_are_protected_by_default()
    report = outcome.report
    assert report["guarantee"] == {"holds": True, "reasons": []}
    assert (report["protection"], report["keysSurviveRestart"]) == ("program-attested", True)
    assert {evidence["node"] for evidence in report["evidence"]} == {1, 2, 3}
    assert 0 < report["writeMilliseconds"]["median"] <= report["writeMilliseconds"]["slowest"]
    assert "PRIVATE KEY" not in json.dumps(report) and "quote" not in report["evidence"][0]


def test_failed_step_is_the_reason_on_the_last_line(tmp_path: Path) -> None:
    host = Host(tmp_path)
    outcome = host.check("--image", host.write_images("jobs"))

    assert outcome.code == 1
    assert outcome.last_line.startswith("guarantee: does not hold: the step prerequisites failed: --image: expected")
    assert (outcome.steps("failed"), outcome.steps("passed")) == (["prerequisites"], ["clean-up"])


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--azure group", "Azure also needs --registry, --packages"),
        ("--image image --azure group", "--image cannot be combined with the options for Azure"),
        ("--url https://127.0.0.1:8080", "a container also needs --directory"),
        ("--qemu qemu", "need --image"),
        ("--image image --host-address 127.0.0.1", "expected an address that guests can reach"),
        ("--azure group --registry registry.example --packages .", "expected one node-*-amd64.oci.tar"),
    ],
)
def test_invalid_arguments_start_nothing(tmp_path: Path, options: str, message: str) -> None:
    outcome = Host(tmp_path).check(*options.split())

    assert (outcome.code, outcome.report) == (2, {})
    assert message in outcome.last_line
