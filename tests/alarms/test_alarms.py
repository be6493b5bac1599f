"""The alarms in `deploy/prometheus`, in Prometheus: each fires for its outage, and none in good order.

`CGS_PROMTOOL` names promtool, which has the program `prometheus` beside it.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml  # type: ignore[import-untyped]

from watched import Prometheus, Service, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

REPOSITORY = Path(__file__).resolve().parents[2]
RULES = REPOSITORY / "deploy/prometheus/cgs.rules.yml"
PAGE = REPOSITORY / "docs/reference/metrics.md"
PROMTOOL = os.environ.get("CGS_PROMTOOL", "/usr/bin/promtool")

# Seconds between two scrapes: the longest that the rules allow
INTERVAL = 30
# The figures of three hours
SAMPLES = 360
# When something happens: after five minutes
BEFORE = 10


def alarms() -> list[dict[str, Any]]:
    """Returns the rules."""
    groups = yaml.safe_load(RULES.read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


def always(value: float) -> str:
    """Returns the figures of a series that does not change."""
    return f"{value}+0x{SAMPLES}"


def after(start: float, value: float, samples: int = SAMPLES) -> str:
    """Returns figures that change after a while, for some samples or for good."""
    return f"{start}+0x{BEFORE} {value}+0x{samples - 1} {start}+0x{SAMPLES}"


def growing(step: float) -> str:
    """Returns the figures of a counter that grows with each sample."""
    return f"0+{step}x{SAMPLES}"


def healthy() -> dict[str, str]:
    """Returns the figures of a service on three nodes, `a` being the primary."""
    series: dict[str, str] = {}
    for node in "abc":
        of = f'job="cgs", instance="{node}"'
        series |= {
            f"up{{{of}}}": always(1),
            f"cgs_node_serving{{{of}}}": always(1),
            f"cgs_node_has_primary{{{of}}}": always(1),
            f'cgs_service_status{{{of}, status="Open"}}': always(1),
            f'cgs_service_status{{{of}, status="Recovering"}}': always(0),
            f'cgs_group_members{{{of}, role="voter"}}': always(3),
            f"cgs_resumes_total{{{of}}}": always(4),
            f"cgs_resume_awaited{{{of}}}": always(0),
            f"cgs_clock_correction_seconds{{{of}}}": always(0),
            f'cgs_certificate_ends_soon{{{of}, certificate="node"}}': always(0),
            f"cgs_commit_duration_seconds_sum{{{of}}}": growing(0.3),
            f"cgs_commit_duration_seconds_count{{{of}}}": growing(30),
            f'cgs_requests_refused_total{{{of}, reason="late"}}': always(7),
            f"cgs_index_unreadable{{{of}}}": always(0),
            f"cgs_snapshot_failures_total{{{of}}}": always(0),
            f'cgs_jwt_key_refreshes_total{{{of}, outcome="failure"}}': always(1),
            f'cgs_scripts_total{{{of}, outcome="not_run"}}': always(0),
            f"process_open_fds{{{of}}}": always(60),
            f"process_max_fds{{{of}}}": always(1024),
        }
    for node in "bc":
        series[f'cgs_group_silence_seconds{{job="cgs", instance="a", node="{node}"}}'] = always(0.1)
        series[f'cgs_group_lag_entries{{job="cgs", instance="a", node="{node}"}}'] = always(2)
    return series


def changed(nodes: str, figures: dict[str, str]) -> dict[str, str]:
    """Returns healthy figures, except for these series of some nodes. A name can have the value of a label after it."""
    series = healthy()
    for name, values in figures.items():
        metric, _, label = name.partition(" ")
        for node in nodes:
            of_node = (one for one in series if f'instance="{node}"' in one)
            found = [one for one in of_node if one.startswith(f"{metric}{{") and label in one]
            assert found, f"there is no {name} of {node}"
            series |= dict.fromkeys(found, values)
    return series


def stopped(nodes: str, samples: int = SAMPLES) -> dict[str, str]:
    """Returns the figures when nodes are not scraped: they have none."""
    series = healthy()
    for name in series:
        if any(f'instance="{node}"' in name for node in nodes):
            start = series[name].split("+")[0]
            series[name] = f"{start}+0x{BEFORE} stale _x{samples - 1} {start}+0x{SAMPLES}"
            if name.startswith("up{"):
                series[name] = after(1, 0, samples)
    return series


def cases() -> Iterator[tuple[str, dict[str, str], set[str]]]:
    """Yields what happens, the figures, and the alarms."""
    yield "good order", healthy(), set()
    # One scrape sees it.
    yield "a node starts again", stopped("b", 1), set()
    yield "all nodes start again", stopped("abc", 1), set()
    yield "an election", changed("abc", {"cgs_node_has_primary": after(1, 0, 1)}), set()
    yield "one slow write", changed("a", {"cgs_commit_duration_seconds_sum": after(0, 9)}), set()
    yield "requests refused once", changed("a", {"cgs_requests_refused_total": after(7, 90)}), set()
    yield "a token issuer that fails once", changed("a", {"cgs_jwt_key_refreshes_total": after(1, 2)}), set()
    yield "a node that catches up", changed("a", {"cgs_group_lag_entries": after(0, 9000, 10)}), set()

    yield "one node has stopped", stopped("b"), {"CgsNodeDown"}
    yield "all nodes have stopped", stopped("abc"), {"CgsNodeDown", "CgsServiceDown"}
    yield "nothing is scraped", {"up{job='other'}": always(1)}, {"CgsServiceDown"}
    waits = {"cgs_node_serving": after(1, 0), "cgs_node_has_primary": after(1, 0)}
    yield "one node waits for the others", changed("c", waits), {"CgsNodeNotServing"}
    yield "all nodes wait for each other", changed("abc", waits), {"CgsNodeNotServing", "CgsServiceDown"}
    alone = {"cgs_node_has_primary": after(1, 0)}
    yield "one node is cut off", changed("c", alone), {"CgsNodeWithoutPrimary"}
    yield "no node has a majority", changed("abc", alone), {"CgsNodeWithoutPrimary", "CgsServiceDown"}
    yield "a recovery", changed("abc", {"cgs_service_status Open": after(1, 0)}), {"CgsServiceNotOpen"}
    yield "an unconfirmed restart", changed("abc", {"cgs_resume_awaited": after(0, 2)}), {"CgsRestartNotConfirmed"}
    yield "a restart", changed("abc", {"cgs_resumes_total": after(4, 5)}), {"CgsServiceRestarted"}
    silent = {
        "cgs_group_silence_seconds": f"0+0x{BEFORE} 0+{INTERVAL}x{SAMPLES}",
        "cgs_group_lag_entries": f"0+0x{BEFORE} 0+500x{SAMPLES}",
    }
    yield "a node does not answer the primary", changed("a", silent), {"CgsNodeSilent"}
    yield "a slow node", changed("a", {"cgs_group_lag_entries": after(2, 5000)}), {"CgsNodeBehind"}
    yield "two nodes do not vote", changed("abc", {"cgs_group_members": after(3, 1)}), {"CgsTooFewVoters"}
    yield "a slow disk", changed("a", {"cgs_commit_duration_seconds_sum": growing(30)}), {"CgsCommitsSlow"}
    yield "overload", changed("a", {"cgs_requests_refused_total": growing(5)}), {"CgsRequestsRefused"}
    yield "an old certificate", changed("b", {"cgs_certificate_ends_soon": after(0, 1)}), {"CgsCertificateEnds"}
    yield "a wrong clock", changed("b", {"cgs_clock_correction_seconds": after(0, -86400)}), {"CgsClockWrong"}
    yield "a damaged ledger", changed("b", {"cgs_index_unreadable": after(0, 1)}), {"CgsLedgerFileDamaged"}
    yield "a full disk", changed("b", {"cgs_snapshot_failures_total": after(0, 1)}), {"CgsSnapshotFailed"}
    # Once in half an hour
    fails = " ".join(f"{count}+0x59" for count in range(1, 7))
    yield "a lost token issuer", changed("a", {"cgs_jwt_key_refreshes_total": fails}), {"CgsTokenKeysNotFetched"}
    yield "no memory for scripts", changed("a", {"cgs_scripts_total": after(0, 1)}), {"CgsScriptsNotRun"}
    yield "many connections", changed("c", {"process_open_fds": after(60, 1000)}), {"CgsFewFilesLeft"}


def promtool(*words: str | Path) -> None:
    """Runs promtool, which has to succeed."""
    done = subprocess.run([PROMTOOL, *words], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_page_explains_each_alarm() -> None:
    rows = re.findall(r"^\| `(Cgs\w+)` \| (\w+) \|", PAGE.read_text(), re.MULTILINE)
    assert rows == [(rule["alert"], rule["labels"]["severity"]) for rule in alarms()]


def test_each_alarm_leads_to_a_section_that_exists() -> None:
    for rule in alarms():
        places = re.findall(r"(docs/[\w/-]+\.md)(?:#([\w-]+))?", rule["annotations"]["description"])
        assert places, rule["alert"]
        for page, anchor in places:
            headings = re.findall(r"^#+ (.*)", (REPOSITORY / page).read_text(), re.MULTILINE)
            anchors = {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
            assert not anchor or anchor in anchors, f"{rule['alert']}: {page}#{anchor}"


def test_each_outage_fires_its_alarm_and_no_other(tmp_path: Path) -> None:
    tested = list(cases())
    assert {name for _, _, expected in tested for name in expected} == {rule["alert"] for rule in alarms()}
    tests = [
        {
            "name": what,
            "interval": f"{INTERVAL}s",
            "input_series": [{"series": name, "values": values} for name, values in series.items()],
            "promql_expr_test": [
                {
                    "expr": 'group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[3h]))',
                    # Only those on token issuers take longer.
                    "eval_time": "3h" if "token issuer" in what else "40m",
                    "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in sorted(expected)],
                }
            ],
        }
        for what, series, expected in tested
    ]
    # JSON is YAML, too.
    file = tmp_path / "tests.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{INTERVAL}s", "tests": tests}))
    promtool("check", "rules", RULES)
    promtool("test", "rules", file)


def test_prometheus_watches_real_nodes(tmp_path: Path) -> None:
    program = Path(PROMTOOL).with_name("prometheus")
    # As the file says, but at once.
    rules = re.sub(r"\bfor: \w+", "for: 1s", RULES.read_text())
    with Service(tmp_path) as service, Prometheus(program, tmp_path, rules) as prometheus:
        first = service.found()
        prometheus.scrape(first)
        wait_until("good order", lambda: prometheus.rounds() > 6 and not prometheus.firing())

        page = first.figures()
        wanted = set(re.findall(r"\b(?:cgs|process)_\w+", " ".join(rule["expr"] for rule in alarms())))
        assert not [name for name in wanted if f"# TYPE {re.sub('_(sum|count|total)$', '', name)}" not in page]

        prometheus.scrape(first, service.ask_to_join(first))
        wait_until("a node that waits", lambda: prometheus.firing() == {"CgsNodeNotServing"})
        first.stop()
        outage = {"CgsNodeNotServing", "CgsNodeDown", "CgsServiceDown"}
        wait_until("an outage", lambda: prometheus.firing() == outage)
