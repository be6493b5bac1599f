"""Imported tables in DuckDB and pandas. `test_spark_scripts.py` reads the same files in Spark."""

import pyarrow as pa
import pytest
from pyarrow import parquet
from table_cases import TABLE_QUERY, TABLE_RESULT, write_table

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


@pytest.mark.parametrize("shows_errors", [True, False])
@pytest.mark.parametrize(("name", "path"), [("first.parquet", "first.parquet"), ("first", "first/**")])
def test_sql_that_names_a_raw_input_as_a_view_gets_the_cure(run_script, tables, name, path, shows_errors):
    source = tables["inputs"]["claims" if name == "first" else "first.table.parquet"]
    options = {"kind": "sql", "inputs": {name: source}, "fields": {"shows_errors": shows_errors}}
    run = run_script("SELECT count(*) FROM First", **options)
    assert run.record.outcome is Outcome.FAILED
    assert "first is a raw file" in run.stderr and "--table" in run.stderr and f"'inputs/{path}'" in run.stderr
    cured = f"CREATE VIEW first AS FROM read_parquet('inputs/{path}', hive_partitioning = false);"
    assert run_script(f"{cured} FROM first", **options).record.outcome is Outcome.SUCCEEDED
    assert "raw file" not in run_script(f"{cured} FROM first, absent", **options).stderr


@pytest.mark.parametrize(("code", "is_reported"), [("007", True), ("x7", False)])
def test_codes_in_a_raw_input_that_could_match_numbers_are_reported(run_script, tables, tmp_path, code, is_reported):
    (tmp_path / "codes").write_text(f"n,person\n1,{code}\n")
    tables["inputs"]["codes.csv"] = tmp_path / "codes"
    text = "CREATE VIEW codes AS FROM 'inputs/codes.csv'; FROM codes JOIN claims ON TRY_CAST(person AS INT) = id"
    run = run_script(text, kind="sql", **tables)
    assert run.record.outcome is Outcome.SUCCEEDED and code not in run.stderr
    assert ("Input codes: column 2 (person) has codes with leading zeros" in run.stderr) == is_reported
