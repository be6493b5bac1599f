"""The default libraries under a contract for jobs, from `cgs job propose` to a runner with default options."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import tools
from test_job_projects import Author, write
from test_jobs import find_runner, wait_for

EVIDENCE = tools.REPOSITORY / "tests/data/attestation/caci/encryption/attestation.json"
FILES = {
    "study.json": "{}",
    "costs.csv": "cost\n1\n2\n",
    "total.sql": "SELECT sum(cost) AS total FROM costs",
    "zones.py": "import pathlib, numpy\nprint(numpy.__name__, pathlib.Path('/usr/share/zoneinfo/Asia/Tokyo').exists())",
}


def test_default_runner_starts_with_duckdb_and_adds_the_standard_libraries_for_python(tmp_path: Path) -> None:
    tools.sql_python()
    write(tmp_path, FILES)
    with tools.trial([], tmp_path) as trial:
        ada = Author(tmp_path, trial.settings)
        ada.cgs("contract create study --for jobs --file study.json --party ada --reviewer ada --recipient ada")
        ada.cgs("contract propose study --vote")
        ada.cgs(f"policy propose study --evidence {EVIDENCE} --vote")
        ada.cgs("data provide study costs.csv --to data")
        assert "Environment: sql" in ada.cgs(
            "job propose study total.sql --input ada/costs --later-versions ada/costs --runs 2"
        )
        assert "Environment: standard" in ada.cgs("job propose study zones.py --input ada/costs")
        for name in ("total", "zones"):
            ada.approve(f"study {name}")

        def runs() -> list[dict[str, Any]]:
            return list(json.loads(ada.cgs("job list study --output json"))["runs"])

        def review(name: str) -> str:
            ada.cgs(f"job run study {name} --wait")
            [run] = (run for run in runs() if run["name"] == name)
            return ada.cgs(f"review study {run['id']}")

        shutil.copytree(tmp_path / "data", tmp_path / "host")
        words: list[str | Path] = [tools.CGS, "--profile", "ada", "room", "run", "study", "--jobs", "--port", "0"]
        words += ["--attestation-report", EVIDENCE, "--data-dir", "host", "--work-dir", "work"]
        room = tools.start(words, tmp_path, trial.settings)
        try:
            assert "| 3\n" in review("total")
            assert Path(f"/proc/{find_runner(room.pid)}/cmdline").read_text().startswith(str(tools.sql_python()))
            assert "| numpy True\n" in review("zones")

            # The refreshed file has not reached the operator.
            write(tmp_path, {"costs.csv": "cost\n5\n"})
            ada.cgs("data provide study costs.csv --to data")
            ada.cgs("job run study total")
            [blocked] = wait_for(lambda: [run["blocked"] for run in runs() if run.get("blocked")], 0.25)
            assert blocked["code"] == "DataMissing"
            assert "not the version that its owner granted last" in ada.cgs("job list study")
        finally:
            room.terminate()
            print(room.communicate(timeout=tools.LIMIT)[0])
