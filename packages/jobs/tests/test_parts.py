"""Inputs that consist of many files."""

import duckdb
import pytest


@pytest.fixture(params=["claims.{}.parts", "claims"], ids=["job_1", "job_2"])
def select(run_script, tmp_path, request):
    def run(kind, files, query):
        for name, content in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            if name.endswith(".parquet"):
                duckdb.sql(content).write_parquet(str(tmp_path / name))
            else:
                (tmp_path / name).write_text(content)
        done = run_script(query, kind="sql", inputs={request.param.format(kind): tmp_path})
        return done.files.get("result.csv", b"").decode().splitlines()[1:], done.stderr

    return run


@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [
        ("csv", "id,cost\nlongest,1\n", 'id,cost\n"b",0.5\n'),
        ("jsonl", '{"id": "longest", "cost": 1}\n', '{"cost": 0.5, "id": "b"}\n'),
        ("parquet", "SELECT 'longest' AS id, 1.0 AS cost", "SELECT 0.5 AS cost, 'b' AS id"),
    ],
)
def test_parts_have_one_view_with_their_partitions(select, kind, first, second):
    files = {
        "_SUCCESS": "",
        "desktop.ini": "x",
        f"ward=007/[0].{kind}": first,
        f"ward=8/0.{kind}": second,
        "ward=8/.0.crc": "x",
    }
    rows, log = select(kind, files, "SELECT id, cost::DOUBLE, ward FROM claims ORDER BY id")
    assert rows == ["b,0.5,8", "longest,1.0,007"], log


@pytest.mark.parametrize(
    ("kind", "files"),
    [
        ("csv", {"a.csv": "x,y\n1,2\n", "b.csv": "y,x\n1,2\n"}),
        ("csv", {"x=5/a.csv": "x,y\n1,2\n"}),
        ("parquet", {"a.parquet": "SELECT 1 AS x", "b.parquet": "SELECT '007' AS x"}),
        ("parquet", {"a.parquet": "SELECT 1::DECIMAL(38, 0) AS x", "b.parquet": "SELECT 0.5 AS x"}),
        ("parquet", {"a.parquet": "SELECT 1 AS x", "metadata/v1.metadata.json": "{}"}),
        ("parquet", {"a.parquet": "SELECT 1 AS x", "_delta_log/0.json": "{}"}),
    ],
)
def test_files_that_could_be_misread_get_no_view(select, kind, files):
    rows, log = select(kind, files, "FROM claims")
    assert not rows and "claims has no view" in log
    assert "cgs data provide --table" in log and "inputs/" not in log


@pytest.mark.parametrize(
    "source", ["claims", "read_parquet('inputs/*/*.parquet')", "'inputs/*/*.parquet'", "parquet_scan(['inputs/*/*'])"]
)
def test_integer_and_decimal_parts_are_widened(select, source):
    files = {"a.parquet": "SELECT 0::BIGINT AS x", "b.parquet": "SELECT 0.4 AS x FROM range(45)"}
    rows, log = select("parquet", files, f"SELECT sum(x) FROM {source}")
    assert (rows, log) == (["18.0"], "")


@pytest.mark.parametrize(("kind", "content"), [("csv", "x,y\n1,2\n"), ("parquet", "SELECT 1 AS x")])
@pytest.mark.parametrize("column", ["month", "the month"])
def test_integer_partitions_compare_as_numbers(select, kind, content, column):
    files = {f"{column}={month}/0.{kind}": content for month in (9, 12, "__HIVE_DEFAULT_PARTITION__")}
    rows, log = select(kind, files, f'SELECT max("{column}"), count(*) FROM claims')
    assert rows == ["12,3"], log


def test_directory_with_mixed_formats_gets_no_view(run_script, tmp_path):
    (tmp_path / "a.csv").write_text("x\n1\n")
    (tmp_path / "b.jsonl").write_text('{"x": 2}\n')
    assert "differ in their format" in run_script("FROM claims", kind="sql", inputs={"claims": tmp_path}).stderr
