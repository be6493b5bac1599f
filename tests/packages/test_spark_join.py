"""One real Spark job, from the command line to a verified statement."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

import tools
from test_jobs import Consortium

if TYPE_CHECKING:
    from pathlib import Path

# Without the hint, Spark would broadcast these small tables instead of shuffling them.
QUERY = """\
SELECT /*+ MERGE(claims) */ ward, count(*) AS claims, sum(amount) AS amount
FROM patients JOIN claims USING (person)
WHERE age >= :age
GROUP BY ward
ORDER BY ward
"""
WRITE_TABLES_AND_RESULT = """
import duckdb, sys
duckdb.sql('''
    CREATE TABLE patients AS SELECT i AS person, i % 90 AS age, 'ward' || i % 4 AS ward FROM range(5000) AS t(i);
    CREATE TABLE claims AS
        SELECT i * 7 % 6000 AS person, nullif(i % 997, 0) AS amount, i % 3 AS batch FROM range(20000) AS t(i);
    COPY patients TO 'patients' (FORMAT parquet, PARTITION_BY ward);
    COPY claims TO 'claims' (FORMAT parquet, COMPRESSION zstd, PARTITION_BY batch)
''')
duckdb.sql(sys.argv[1].replace(":age", "50")).write_csv("expected.csv")
"""


@pytest.mark.spark
@pytest.mark.usefixtures("spark_timeouts")
def test_join_equals_duckdb_and_is_reviewed_and_has_a_statement(tmp_path: Path) -> None:
    tools.run([tools.spark_python(), "-c", WRITE_TABLES_AND_RESULT, QUERY], tmp_path)
    (tmp_path / "wards.sql").write_text(QUERY)
    data = ["--data", "ada/patients=patients", "--data", "birch/claims=claims"]
    with tools.trial(["--jobs", *data], tmp_path) as trial:
        parties = Consortium(trial, tmp_path)
        inputs = "--input ada/patients --input birch/claims --parameter age=18..90"
        parties.ada(f"job propose trial wards.sql --engine spark --workers 2 --memory-mib 1024 {inputs}")
        assert "Spark" in parties.birch("job show trial wards")
        for member in ("ada", "birch"):
            parties.accept_item(member, "trial wards")
        run = parties.ada("job run trial wards --set age=50 --wait --timeout 900").strip()
        for member in ("birch", "ada"):
            reviewed = parties.accept_item(member, f"trial {run} --to {member}")
            assert json.loads((tmp_path / member / "run.json").read_text())["outcome"] == "succeeded", reviewed
        parties.ada(f"result open trial {run} --to result")
        assert (tmp_path / "result/outputs/result.csv").read_text() == (tmp_path / "expected.csv").read_text()

        parties.ada(f"job statement trial {run} result.csv --file statement.json")
        verify = "receipt verify statement.json --script wards.sql --output-file result/outputs/result.csv"
        verified = json.loads(parties.birch(f"{verify} --output json"))
        assert verified["jobStatement"]["runner"]["group"]["members"] == 3
