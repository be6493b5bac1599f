"""Inputs that consist of many files."""

import duckdb
import pytest


@pytest.mark.parametrize("name", ["claims.parquet.parts", "claims"], ids=["job_1", "job_2"])
@pytest.mark.parametrize(
    "source", ["claims", "read_parquet('inputs/*/*.parquet')", "'inputs/*/*.parquet'", "parquet_scan(['inputs/*/*'])"]
)
def test_integer_and_decimal_parts_are_widened(run_script, tmp_path, name, source):
    duckdb.sql("SELECT 0::BIGINT AS x").write_parquet(str(tmp_path / "a.parquet"))
    duckdb.sql("SELECT 0.4 AS x FROM range(45)").write_parquet(str(tmp_path / "b.parquet"))
    fields = {"tables": frozenset({source} & {"claims"})}
    run = run_script(f"SELECT sum(x) AS x FROM {source}", kind="sql", inputs={name: tmp_path}, fields=fields)
    assert (run.files, run.stderr) == ({"result.csv": b"x\n18.0\n"}, "")
