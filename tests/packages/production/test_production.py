"""Follows the operations guides with real nodes, HAProxy, Prometheus and its node exporter.

The commands, the cron table, the Prometheus configuration and the HAProxy section come from the guides. Only these
parts are substituted:

- systemd: the test starts the `ExecStart` of the shipped unit and waits for the node's notification. It applies neither
  the unit's user nor its restrictions, which `cargo xtask install-test` covers.
- `sudo` is dropped, `scp` is a local copy, the test is the editor, and it runs each cron entry when it needs to.
- DNS: all machines share one `/etc/hosts`.
- Time: Prometheus scrapes every second, and `monitoring.shorten` shortens the rules' durations.
- Faults: `/proc/meminfo` is a file while memory is low, libfaketime shifts a clock, and strace delays or fails calls.

The test restarts every node under writes, behind a name with three addresses and then behind HAProxy, and replaces the
node with the file store. It stages an outage for each alert except `CgsNodeRetired`, which needs a handover on SEV-SNP.
Finally, it recovers the service from the scheduled backup, and restarts a second service without one member. Both
times, a member that is party to no contract stays away, and no warning or critical alert may remain.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import outages
from deployment import Deployment
from machines import NAME, UNSHARE
from maintenance import Writer, deliver_and_run, replace_first_node, restart_in_turn
from monitoring import ALERTS

import tools

STEPS = ("1. Move the first node to systemd", "2. Add two nodes", "3. Schedule backups", "4. Set up alerts")
#: Only a handover retires a node, and that needs SEV-SNP. `tests/alarms` checks the rule with recorded series.
NOT_STAGED = {"CgsNodeRetired"}
LIMIT_SECONDS = 1800


def test_production_survives_maintenance_and_reports_each_outage(tmp_path: Path) -> None:
    # The machines cannot reach a package registry, or a proxy.
    tools.sql_python()
    variables = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    variables["PYTHONPATH"] = str(Path(tools.__file__).parent)
    line = [*UNSHARE, sys.executable, "-u", __file__, str(tmp_path)]
    subprocess.run(line, env=variables, stdin=subprocess.DEVNULL, check=True, timeout=LIMIT_SECONDS)


def operate(directory: Path) -> None:
    deployment = Deployment(directory)
    prometheus = deployment.prometheus
    for step in STEPS:
        deployment.follow("production.md", step)
    prometheus.expect("CgsBackupOverdue", "CgsRehearsalOverdue")
    deployment.run_cron()
    prometheus.expect_quiet()

    writer = Writer(deployment)
    deployment.use_all_addresses()
    deployment.type("ada", f"cgs login ada --url https://{NAME}:8080")
    restart_in_turn(deployment, writer)
    deliver_and_run(deployment, 11)
    deployment.use_balancer()
    restart_in_turn(deployment, writer)
    replace_first_node(deployment, writer)
    deployment.type("birch", "cgs data deliver study")
    deliver_and_run(deployment, 12)
    deployment.run_cron()
    prometheus.expect_quiet()

    for outage in outages.REPAIRABLE:
        print(f"outage: {outage.__name__}")
        outage(deployment, writer)
        prometheus.expect_quiet()
    outages.recover_without_outsider(deployment, writer)
    outages.restart_without_outsider(deployment)
    assert ALERTS - prometheus.staged == NOT_STAGED, ALERTS - prometheus.staged


if __name__ == "__main__":
    operate(Path(sys.argv[1]))
