"""Inputs that consist of many files."""

import io
import tarfile

import duckdb
import pytest

from cgs_jobs.workspace import stage


@pytest.fixture
def select(run_script, tmp_path):
    def run(kind, files, query):
        for name, content in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            if name.endswith(".parquet"):
                duckdb.sql(content).write_parquet(str(tmp_path / name))
            else:
                (tmp_path / name).write_text(content)
        done = run_script(query, kind="sql", inputs={f"claims.{kind}.parts": tmp_path})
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
    files = {"_SUCCESS": "", f"ward=007/[0].{kind}": first, f"ward=8/0.{kind}": second, "ward=8/.0.crc": "x"}
    rows, log = select(kind, files, "SELECT id, cost::DOUBLE, ward FROM claims ORDER BY id")
    assert rows == ["b,0.5,8", "longest,1.0,007"], log


@pytest.mark.parametrize(
    ("kind", "files"),
    [
        ("csv", {"a.csv": "x,y\n1,2\n", "b.csv": "y,x\n1,2\n"}),
        ("csv", {"x=5/a.csv": "x,y\n1,2\n"}),
        ("parquet", {"a.parquet": "SELECT 1 AS x", "b.parquet": "SELECT 0.5 AS x"}),
        ("parquet", {"a.parquet": "SELECT 1 AS x", "_delta_log/0.json": "{}"}),
    ],
)
def test_files_that_could_be_misread_get_no_view(select, kind, files):
    rows, log = select(kind, files, "FROM claims")
    assert not rows and "claims has no view" in log


@pytest.mark.parametrize(("name", "kind"), [("data/../x", tarfile.REGTYPE), ("data/x", tarfile.SYMTYPE)])
def test_part_cannot_leave_its_directory(tmp_path, name, kind):
    data = io.BytesIO()
    entry = tarfile.TarInfo(name)
    entry.type = kind
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(entry)
    with pytest.raises(ValueError, match="invalid part"):
        stage(io.BytesIO(data.getvalue()), tmp_path / "claims.csv.parts")
    assert not list(tmp_path.rglob("x"))
