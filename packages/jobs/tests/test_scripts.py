"""The environment that honest scripts rely on."""

import gzip

import duckdb
import pytest

from cgs_jobs.model import Outcome


def test_traceback_shows_only_the_scripts_own_lines(run_script):
    run = run_script("def fit():\n    raise ValueError('no rows')\nprint('before')\nfit()\n")
    assert (run.record.outcome, run.record.exit_status, run.stdout) == (Outcome.FAILED, 1, "before\n")
    assert [line.strip() for line in run.stderr.splitlines() if line.startswith("  File")] == [
        'File "/job/train.py", line 4, in <module>',
        'File "/job/train.py", line 2, in fit',
    ]
    assert "raise ValueError('no rows')" in run.stderr


@pytest.mark.parametrize(("ending", "status"), [("raise", 1), ("sys.exit(3)", 3)])
def test_failed_script_does_not_wait_for_its_workers(run_script, ending, status):
    run = run_script(
        f"""
        import multiprocessing, sys, threading, time
        multiprocessing.Process(target=time.sleep, args=[600]).start()
        threading.Timer(0.2, print, ["cleaned up"]).start()
        try:
            float("n/a")
        except ValueError:
            {ending}
        """,
        seconds=60,
    )
    assert (run.record.outcome, run.record.exit_status, run.stdout) == (Outcome.FAILED, status, "cleaned up\n")


def test_script_that_handles_a_joblib_error_exits(run_script):
    run = run_script(
        """
        from joblib import Parallel, delayed
        try:
            Parallel(2)(delayed(float)(text) for text in ["1", "n/a", "3"])
        except ValueError:
            print("handled")
        """,
        seconds=60,
    )
    assert (run.record.outcome, run.stdout) == (Outcome.SUCCEEDED, "handled\n")


def test_encoding_declaration_cannot_turn_a_comment_into_code(run_script):
    run = run_script(
        """
        #!/usr/bin/python
        # -*- coding: utf-7 -*- coding=utf-7
        # +AAo-print("hidden")
        import multiprocessing
        print("é+AAo-")
        if __name__ == "__main__":
            process = multiprocessing.get_context("spawn").Process()
            process.start()
            process.join()
        """
    )
    assert run.stdout == "é+AAo-\n" * 2


def test_libraries_work_within_the_default_limits(run_script, tmp_path):
    (tmp_path / "rows").write_text("x,y\n0,1\n1,3\n2,5\n3,7\n")
    run = run_script(
        """
        import cgs_job, duckdb, joblib, pandas, pyarrow, pyarrow.compute
        from sklearn.linear_model import LinearRegression
        from statsmodels.regression.linear_model import OLS

        pandas.read_csv(cgs_job.inputs["rows"]).to_parquet("rows.parquet")
        rows = duckdb.sql("FROM 'rows.parquet'").df()
        print(round(LinearRegression().fit(rows[["x"]], rows.y).coef_[0]), end=" ")
        print(round(OLS(rows.y - 1, rows.x).fit().params["x"]))
        print(joblib.Parallel(2)(joblib.delayed(abs)(n) for n in (-1, -2)), cgs_job.parameters)
        print(pyarrow.compute.hour(pyarrow.array([0], pyarrow.timestamp("s", "Asia/Tokyo")))[0])
        print(*duckdb.sql("SELECT current_setting('memory_limit')").fetchall()[0])
        """,
        inputs={"rows.csv": tmp_path / "rows"},
        parameters={"region": "'); import os"},
    )
    assert (run.record.outcome, run.stderr) == (Outcome.SUCCEEDED, ""), run.stderr
    assert run.stdout.splitlines() == ["2 2", """[1, 2] {'region': "'); import os"}""", "9", "1.1 GiB"]


def test_sql_reads_each_format_and_binds_parameters(run_script, tmp_path):
    contents = {
        "b.csv.gz": gzip.compress(b"id,b\n1,10\n2,20\n"),
        "c.tsv": b"id\tc\n1\tx,y\n2\tz\n",
        "d.json": b'[{"id": 1, "d": true}, {"id": 2, "d": false}]',
        "model.bin": b"\0",
    }
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    days = "FROM (VALUES (1, DATE '2025-02-01'), (2, DATE '2024-02-01')) AS days(id, day)"
    duckdb.sql(days).write_parquet(str(tmp_path / "order.table.parquet"))
    duckdb.sql("SELECT 1 AS id, 5 AS e UNION SELECT 2, 6").write_parquet(str(tmp_path / "e.parquet"))
    run = run_script(
        """
        CREATE TABLE joined AS FROM "order" JOIN 'inputs/b.csv.gz' USING (id) JOIN read_csv('inputs/c.tsv') USING (id)
        JOIN read_json('inputs/d.json') USING (id) JOIN read_parquet('inputs/e.parquet') USING (id)
        WHERE day >= $since;
        SELECT *, $label AS label, 'é$label;' AS literal FROM joined WHERE b > $minimum; -- the result
        """,
        kind="sql",
        inputs={path.name: path for path in tmp_path.iterdir()},
        parameters={"since": "2025-01-01", "label": "'; DROP TABLE joined; --", "minimum": 3, "unused": 1},
        fields={"tables": frozenset(["order"])},
        processes=8,
    )
    assert run.record.outcome is Outcome.SUCCEEDED, run.stderr
    assert run.files["result.csv"].decode().splitlines() == [
        "id,day,b,c,d,e,label,literal",
        """1,2025-02-01,10,"x,y",true,5,'; DROP TABLE joined; --,é$label;""",
    ]


def test_sql_can_read_a_spreadsheets_file_with_its_own_options(run_script, tmp_path):
    (tmp_path / "rows").write_bytes("town;bmi\r\nBern;20,5\r\nZürich;32,1\r\n".encode("cp1252"))
    run = run_script(
        """
        CREATE VIEW clinic AS FROM read_csv('inputs/clinic.csv', encoding = 'latin-1', delim = ';',
            decimal_separator = ',');
        FROM clinic WHERE bmi > 30
        """,
        kind="sql",
        inputs={"clinic.csv": tmp_path / "rows"},
    )
    assert run.files == {"result.csv": "town,bmi\nZürich,32.1\n".encode()}, run.stderr
    assert run.stderr == ""


@pytest.fixture
def query(run_script, tmp_path):
    """Runs an SQL script on one input, `claims`, and returns the result's rows and the log."""

    def run(text, content, file_format="csv"):
        path = tmp_path / f"claims.{file_format}"
        path.write_bytes(gzip.compress(content.encode()) if file_format.endswith(".gz") else content.encode())
        run = run_script(text, kind="sql", inputs={path.name: path})
        assert run.record.outcome is (Outcome.SUCCEEDED if run.files else Outcome.FAILED), run.stderr
        return run.files["result.csv"].decode().splitlines()[1:] if run.files else None, run.stderr

    return run


# More rows than DuckDB samples by default.
MANY = 30_000


@pytest.mark.parametrize(("least", "expected"), [(1, ["3"]), (4, None)])
def test_sql_evaluates_every_row_of_an_earlier_statement(run_script, least, expected):
    text = f"""
        CREATE TABLE a (n INT); BEGIN; INSERT INTO a FROM range(3) RETURNING n; COMMIT; SELECT n, n, now() FROM a;
        CALL range(3); EXPLAIN FROM a; PRAGMA version; PIVOT a ON n; DESCRIBE a; SET threads = 1;
        SELECT CASE WHEN range = 299999 AND (SELECT count(*) FROM a) < {least} THEN error('few') END FROM range($rows);
        SELECT count(*) FROM a
    """
    run = run_script(text, kind="sql", parameters={"rows": 300000})
    if expected:
        assert (list(run.files), run.stderr) == (["result.csv"], "")
        assert run.files["result.csv"].decode().split()[1:] == expected
    else:
        assert not run.files and "statement 12 at line 3" in run.stderr and "few" in run.stderr


LATE_CSV = "amount\n" + "0\n" * MANY + "0.40\n" * MANY
LATE_JSON = '{"amount": 0}\n' * MANY + '{"amount": 0.40}\n' * MANY
TOTAL = "SELECT round(sum(amount))::INTEGER"


@pytest.mark.parametrize(
    ("file_format", "script"),
    [
        ("csv", f"{TOTAL} FROM read_csv('inputs/claims.csv' -- sample_size = 1 )\n)"),
        ("csv", f"/* é */ {TOTAL} FROM READ_CSV_AUTO(['inputs/claims.csv'], header := true,)"),
        ("csv", f"{TOTAL} FROM read_csv('inputs/claims.csv', sample_size => -1)"),
        ("csv", f"{TOTAL} FROM read_csv('inputs/claims.csv', columns = {{amount: 'DOUBLE'}})"),
        ("csv", f"{TOTAL} FROM'inputs/claims.csv'WHERE claims.amount > 0; -- é"),
        ("csv", f'{TOTAL} FROM range(1) JOIN "inputs/claims.csv" AS c ON c.amount > 0'),
        ("csv", f"{TOTAL} FROM range(1), 'inputs/claims.csv' c(amount)"),
        ("csv", f"{TOTAL} FROM c: 'inputs/claims.csv' WHERE c.amount > 0"),
        ("csv", f'{TOTAL} FROM "inputs/claims".csv'),
        ("csv", f"{TOTAL} FROM (TABLE 'inputs/claims.csv')"),
        ("csv", "SELECT round(avg::DOUBLE * count)::INTEGER FROM (SUMMARIZE 'inputs/claims.csv')"),
        ("csv", f"{TOTAL} FROM (PIVOT 'inputs/claims.csv' ON amount > 0 USING sum(amount)) t(_, amount)"),
        ("csv", f"BEGIN; CREATE VIEW v AS FROM 'inputs/*.csv'; COMMIT; {TOTAL} FROM query_table('v')"),
        ("csv", f"CREATE MACRO m(path) AS TABLE FROM read_csv(path); {TOTAL} FROM m('inputs/claims.csv')"),
        ("csv", f"CREATE TABLE t (amount DOUBLE); COPY t FROM 'inputs/claims.csv'; {TOTAL} FROM t"),
        ("csv", f"{TOTAL} FROM 'inputs/claims.csv' TABLESAMPLE 100% WHERE claims.amount > 0"),
        ("csv.gz", f"{TOTAL} FROM 'inputs/claims.csv.gz' WHERE claims.amount > 0"),
        ("tsv", f"{TOTAL} FROM 'inputs/claims.tsv'"),
        ("json", f"{TOTAL} FROM read_json_auto('inputs/claims.json')"),
        ("json", f"CREATE TABLE t (amount DOUBLE); COPY t FROM 'inputs/claims.json'; {TOTAL} FROM t"),
        ("jsonl", f"{TOTAL} FROM 'inputs/claims.jsonl'"),
        ("ndjson", f"{TOTAL} FROM read_ndjson('inputs/claims.ndjson')"),
        ("ndjson", f"{TOTAL} FROM (SELECT json.amount::DOUBLE amount FROM read_ndjson_objects('inputs/*'))"),
    ],
)
def test_sql_sums_late_decimals_in_a_direct_read(query, file_format, script):
    rows, log = query(script, LATE_JSON if "json" in file_format else LATE_CSV, file_format)
    assert rows == ["12000"], log


@pytest.mark.parametrize(("file_format", "row"), [("csv", "amount\n%s\n"), ("json", '{"amount": %s}')])
def test_sql_sums_decimals_in_the_last_of_many_files(run_script, tmp_path, file_format, row):
    for number in range(40):
        (tmp_path / f"part{number:02}.{file_format}").write_text(row % (0.4 if number == 39 else 0))
    run = run_script(
        f"SELECT sum(amount) AS total FROM read_{file_format}($files)",
        kind="sql",
        inputs={path.name: path for path in tmp_path.iterdir()},
        parameters={"files": "inputs/part*"},
    )
    assert run.files == {"result.csv": b"total\n0.4\n"}, run.stderr


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("SELECT 'read_csv(x)', 'inputs/claims.csv' -- FROM 'inputs/claims.csv'", "read_csv(x),inputs/claims.csv"),
        ("SELECT 'a.csv' IS DISTINCT FROM 'a.csv', trim('a' FROM 'a.csv')", "false,.csv"),
        ('WITH "a.csv" AS (SELECT 2) FROM "a.csv"', "2"),
        ('CREATE TABLE "a.csv" AS SELECT 2; FROM "a.csv"', "2"),
        ("CREATE SCHEMA a; CREATE TABLE a.csv AS SELECT 2; FROM a.csv", "2"),
    ],
)
def test_sql_leaves_what_only_looks_like_a_direct_read(query, script, expected):
    assert query(script, "n\n1\n") == ([expected], "")


@pytest.mark.parametrize("options", ["", "(HEADER)", "WITH (FORMAT csv)", "(SAMPLE_SIZE -1)"])
def test_sql_copies_a_late_quoted_value(query, options):
    script = f"""
        CREATE TABLE t (amount DOUBLE, town TEXT);
        COPY t (amount, town) FROM 'inputs/claims.csv' {options};
        {TOTAL} FROM t WHERE town = 'Bern'
    """
    rows, log = query(script, "amount,town\n" + "0,Bern\n" * MANY + '0.40,"Bern"\n' * MANY)
    assert rows == ["12000"], log


def test_sql_can_skip_rows_that_do_not_fit_a_given_type(query):
    source = "read_csv('inputs/claims.csv', ignore_errors = true, types = {amount: 'DOUBLE'})"
    assert query(f"{TOTAL} FROM {source}", LATE_CSV + "N/A\n")[0] == ["12000"]


@pytest.mark.parametrize("source", ["query_table('inputs/claims.csv')", "query('FROM ''inputs/claims.csv'' c')"])
def test_sql_refuses_a_read_that_would_sample(query, source):
    rows, log = query(f"{TOTAL} FROM {source}", LATE_CSV)
    assert rows is None and "Write CREATE VIEW" in log


def test_sql_error_gives_the_statements_line(run_script):
    run = run_script("SELECT 1;\n\n-- comment\nSELECT $missing;", kind="sql")
    assert (run.record.outcome, run.files) == (Outcome.FAILED, {})
    assert run.stderr.startswith("train.sql, statement 2 at line 4: $missing is not a parameter")


def test_sql_that_runs_out_of_memory_has_that_outcome(run_script):
    run = run_script("SELECT len(list(n)) FROM range(30000000) AS numbers(n)", kind="sql", memory_mib=64)
    assert run.record.outcome is Outcome.MEMORY_LIMIT
