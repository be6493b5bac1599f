"""The environment that honest scripts rely on."""

import gzip

import duckdb

from cgs_jobs.model import Outcome


def test_traceback_shows_only_the_scripts_own_lines(run_script):
    run = run_script("def fit():\n    raise ValueError('no rows')\nprint('before')\nfit()\n")
    assert (run.record.outcome, run.record.exit_status, run.stdout) == (Outcome.FAILED, 1, "before\n")
    assert [line.strip() for line in run.stderr.splitlines() if line.startswith("  File")] == [
        'File "/job/train.py", line 4, in <module>',
        'File "/job/train.py", line 2, in fit',
    ]
    assert "raise ValueError('no rows')" in run.stderr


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
        "order.csv": b"id,day\n1,2025-02-01\n2,2024-02-01\n",
        "b.csv.gz": gzip.compress(b"id,b\n1,10\n2,20\n"),
        "c.tsv": b"id\tc\n1\tx,y\n2\tz\n",
        "d.json": b'[{"id": 1, "d": true}, {"id": 2, "d": false}]',
        "model.bin": b"\0",
    }
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    duckdb.sql("SELECT 1 AS id, 5 AS e UNION SELECT 2, 6").write_parquet(str(tmp_path / "e.parquet"))
    run = run_script(
        """
        CREATE TABLE joined AS FROM "order" JOIN b USING (id) JOIN c USING (id) JOIN d USING (id) JOIN e USING (id)
        WHERE day >= $since;
        SELECT *, $label AS label, 'é$label;' AS literal FROM joined WHERE b > $minimum; -- the result
        """,
        kind="sql",
        inputs={path.name: path for path in tmp_path.iterdir()},
        parameters={"since": "2025-01-01", "label": "'; DROP TABLE joined; --", "minimum": 3, "unused": 1},
        processes=8,
    )
    assert run.record.outcome is Outcome.SUCCEEDED, run.stderr
    assert run.files["result.csv"].decode().splitlines() == [
        "id,day,b,c,d,e,label,literal",
        """1,2025-02-01,10,"x,y",true,5,'; DROP TABLE joined; --,é$label;""",
    ]


def test_sql_can_read_a_spreadsheets_file_that_has_no_view(run_script, tmp_path):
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
    assert "clinic has no view" in run.stderr and "Bern" not in run.stderr


def test_sql_error_gives_the_statements_line(run_script):
    run = run_script("SELECT 1;\n\n-- comment\nSELECT $missing;", kind="sql")
    assert (run.record.outcome, run.files) == (Outcome.FAILED, {})
    assert run.stderr.startswith("train.sql, statement 2 at line 4: $missing is not a parameter")


def test_sql_that_runs_out_of_memory_has_that_outcome(run_script):
    run = run_script("SELECT len(list(n)) FROM range(30000000) AS numbers(n)", kind="sql", memory_mib=64)
    assert run.record.outcome is Outcome.MEMORY_LIMIT
