"""Imported tables and raw files in DuckDB and pandas. `test_spark_scripts.py` reads the same files in Spark."""

import runpy
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import parquet
from table_cases import RAW_QUERY, TABLE_QUERY, TABLE_RESULT, check_raw_run, write_raw_inputs, write_table

from cgs_jobs.model import Outcome

PANDAS = """
import datetime, decimal, cgs_job, pandas
from sklearn.linear_model import LinearRegression
from sklearn.preprocessing import OneHotEncoder

claims, first, empty = (cgs_job.table(name) for name in ("claims", "first", "empty"))
assert claims.dtypes.equals(first.dtypes) and claims.dtypes.equals(empty.dtypes), (claims.dtypes, empty.dtypes)
print(*claims.dtypes)
assert claims.id.tolist() == [2**53 + 1, 2, pandas.NA] and claims.code[0] == "007"
assert claims.wide.tolist() == [10**30 + 1, 2, None] and claims.whole.mean() == claims.small.mean() - 99 == 1.5
assert (claims.amount == 1.14).sum() == (claims.day >= "2026-01-01").sum() == 1
assert claims.day[1].date() == datetime.date(1, 1, 1)
assert claims.instant[0].hour == claims.clock[0].hour - 2 == 8
assert cgs_job.table("claims", exact=True).amount.sum() == decimal.Decimal("1.24")

joined = claims.merge(first[["id"]], on="id")
print(joined.groupby("code").agg(people=("id", "nunique"), amount=("amount", "mean")).round(1).to_csv(), end="")
known = claims.dropna()
LinearRegression().fit(known[["amount", "whole", "wide", "flag"]], known.small)
OneHotEncoder().fit(claims[["code"]])
claims.loc[0, ["amount", "ratio", "id", "day"]] = [0, 0, 0, pandas.Timestamp(0)]
"""


@pytest.fixture
def tables(tmp_path):
    write_table(tmp_path / "claims")
    inputs = {"claims": tmp_path / "claims", "first.table.parquet": tmp_path / "claims/code=x/[a].parquet"}
    inputs["empty.table.parquet"] = tmp_path / "claims/empty.parquet"
    return {"inputs": inputs, "fields": {"tables": frozenset(["claims", "first", "empty"])}}


def test_sql_reads_a_table_with_duckdb_alone(run_script, tables):
    # An entry of None makes an import fail.
    blocker = "import sys; sys.modules.update(dict.fromkeys(['numpy', 'pandas', 'pyarrow', 'pytz']))"
    text = f"{TABLE_QUERY}; ".replace("SELECT", "CREATE TABLE result AS SELECT", 1)
    text += "COPY result TO 'outputs/rows.csv' (HEADER false); SELECT instant, clock FROM first WHERE code = $code"
    script = f"{blocker}\nimport cgs_sql\ncgs_sql.run('a.sql', {text!r}, ['claims', 'first', 'empty'])"
    run = run_script(script, parameters={"code": "007"}, **tables)
    assert (run.record.outcome, run.stderr) == (Outcome.SUCCEEDED, "")
    assert run.files["rows.csv"].decode() == TABLE_RESULT
    assert run.files["result.csv"] == b"instant,clock\n2026-03-01 08:00:00+00,2026-03-01 10:00:00.000001\n"


def test_view_has_only_the_stored_columns(run_script, tables):
    run = run_script("SELECT count(*) AS n FROM (DESCRIBE claims)", kind="sql", **tables)
    assert (run.files, run.stderr) == ({"result.csv": b"n\n11\n"}, "")


def test_dtypes_depend_only_on_the_types_and_suit_everyday_code(run_script, tables):
    run = run_script(PANDAS, **tables)
    assert (run.record.outcome, run.stderr) == (Outcome.SUCCEEDED, ""), run.stderr
    assert run.stdout.splitlines() == [
        "Int64 str float64 Int64 object Int64 float64 boolean datetime64[us] datetime64[us] datetime64[us, UTC]",
        "code,people,amount",
        "007,1,1.1",
    ]


def test_classic_dtypes_are_those_of_read_csv_and_keep_every_digit(run_script, tmp_path):
    columns = {"n": [1, 2], "some": [1, None], "none": [None, None], "flag": [True, False], "maybe": [True, None]}
    columns |= {"id": [2**53 + 1, None], "debt": [-(2**53) - 1, None]}
    kinds = {name: pa.bool_() if name in ("flag", "maybe") else pa.int64() for name in columns}
    parquet.write_table(pa.table(columns, schema=pa.schema(kinds)), tmp_path / "rows")
    script = """
        import io, cgs_job, pandas
        rows = cgs_job.table("rows", classic=True)
        plain = pandas.read_csv(io.StringIO("n,some,none,flag,maybe\\n1,1,,True,True\\n2,,,False,"))
        assert rows[plain.columns].dtypes.equals(plain.dtypes), rows.dtypes
        assert rows.id[0] == -rows.debt[0] == 2**53 + 1
        print(*rows.isna().sum())
    """
    run = run_script(script, inputs={"rows.table.parquet": tmp_path / "rows"}, fields={"tables": frozenset(["rows"])})
    assert (run.stdout, run.stderr) == ("0 1 2 0 1 1 1\n", "")


@pytest.mark.parametrize(
    "statement",
    [
        "rows.replace({'small': {100: 0.5}})",
        "[value for value in rows.small if value > 0]",
        "numpy.isfinite(rows[['small', 'amount']].dropna().to_numpy())",
        "numpy.linalg.inv(rows[['small', 'amount']].dropna().to_numpy())",
    ],
)
def test_error_from_a_nullable_dtype_names_the_argument_that_avoids_it(run_script, tables, statement):
    script = "import cgs_job, numpy\nrows = cgs_job.table('claims'{})\n" + statement.replace("{", "{{").replace(
        "}", "}}"
    )
    assert run_script(script.format(""), **tables).stderr.endswith("pass classic=True.\n")
    assert run_script(script.format(", classic=True"), **tables).record.outcome is Outcome.SUCCEEDED


def test_other_and_withheld_errors_get_no_advice(run_script, tables):
    script = "import cgs_job\ncgs_job.table('claims')\nraise TypeError({!r})"
    assert "classic" not in run_script(script.format("no rows"), **tables).stderr
    tables["fields"]["shows_errors"] = False
    assert "classic" not in run_script(script.format("Int64"), **tables).stderr


def test_table_starts_no_thread_that_could_abort_the_exit(run_script, tables):
    script = """
        import os, cgs_frames, cgs_job
        before = set(os.listdir("/proc/self/task"))
        cgs_job.table("claims")
        print(set(os.listdir("/proc/self/task")) - before)
    """
    assert run_script(script, sandbox=None, **tables).stdout == "set()\n"


def test_raw_input_is_not_a_table(run_script, tables):
    run = run_script("import cgs_job\ncgs_job.table('first')", inputs=tables["inputs"])
    assert run.record.outcome is Outcome.FAILED and "cgs data provide --table" in run.stderr


def test_raw_files_are_read_correctly_or_with_a_warning(run_script, tmp_path):
    run = run_script(RAW_QUERY, kind="sql", inputs=write_raw_inputs(tmp_path))
    assert run.files, run.stderr
    check_raw_run(run.files["result.csv"].decode(), run.stderr)


@pytest.mark.parametrize(
    "condition",
    [
        "c.person IN (n.person)",
        "c.person::BIGINT = n.person",
        "c.person = n.person AND n.person > 0",
    ],
)
def test_key_stays_a_number_with_a_warning(run_script, tmp_path, condition):
    inputs = {name: path for name, path in write_raw_inputs(tmp_path).items() if name in ("codes.csv", "numbers")}
    run = run_script(f"SELECT count(*) AS n FROM codes c, numbers n WHERE {condition}", kind="sql", inputs=inputs)
    assert run.files == {"result.csv": b"n\n3\n"} and "different codes can match" in run.stderr, run.stderr


def test_spark_converts_more_than_plain_values_only_if_no_use_could_need_the_text():
    module = Path(__file__).parents[1] / "src/cgs_jobs/inside/cgs_script_text.py"
    needs_values = runpy.run_path(str(module))["needs_values"]
    for text in (
        "SELECT count_if(v.d >= '2026-01-01') AS d, upper(ward) FROM v -- substr(d, 1)",
        "SELECT max(`D`) AS latest, count(d) FROM v WHERE d IS NOT NULL",
        "SELECT n, d FROM v GROUP BY n, d ORDER BY n, d DESC",
        "SELECT 1 FROM v WHERE d BETWEEN :since AND :until OR d = '2026-01-01' OR 5 < d OR d>=:since",
    ):
        assert needs_values(text, "d"), text
    assert not needs_values("SELECT d, count(*) FROM v GROUP BY d", "d")
    since = "SELECT 1 FROM v WHERE d >= :since"
    assert needs_values(since, "d", {"since": "2024-01-15"})
    assert not needs_values(since, "d", {"since": "2024/01/15"})
    for text in (
        "SELECT to_date(coalesce(e, d, f), 'M/d/yyyy') FROM v",
        "SELECT substr(x, 1, 2) FROM (SELECT d AS x FROM v)",
        "SELECT substr(x, 1, 2) FROM (SELECT max(d) x FROM v)",
        "SELECT substr(max(d), 1, 2) FROM v",
        "SELECT 1 FROM v WHERE CAST(d AS STRING) LIKE '%2024'",
        "SELECT 1 FROM v WHERE d LIKE '12%'",
        "SELECT 1 FROM v WHERE d > '12/25/2025'",
        "SELECT 1 FROM v JOIN w ON v.d = w.e",
        "SELECT 1 FROM v JOIN w ON v.d >= w.e",
        "SELECT 1 FROM v JOIN w USING (n, d)",
        "SELECT 1 FROM w WHERE e IN (SELECT d FROM v)",
    ):
        assert not needs_values(f"{text}; SELECT min(d) FROM v", "d"), text
