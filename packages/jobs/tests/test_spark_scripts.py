"""Scripts on real Spark, through `try`. Each test takes about a CPU minute, so `cargo xtask seeds` runs them."""

import json
import tarfile
from dataclasses import replace
from pathlib import Path

import duckdb
import pytest
from table_cases import TABLE_QUERY, TABLE_RESULT, write_table

from cgs_jobs import local_run
from cgs_jobs.execution import WITHHELD, execute
from cgs_jobs.group import local

PYSPARK = """
import cgs_job, helpers
from pyspark import SparkFiles
from pyspark.ml import Pipeline
from pyspark.ml.feature import StringIndexer, StringIndexerModel
from pyspark.sql import SparkSession, functions

spark = SparkSession.builder.getOrCreate()
stays = spark.read.parquet(cgs_job.inputs["stays"]).coalesce(1)
print(stays.agg(functions.sum(functions.udf(helpers.double, "long")("id"))).first()[0])
print(len(stays.groupBy("ward").applyInPandas(lambda rows: rows.head(1), stays.schema).toPandas()))
stays.groupBy("ward").count().write.parquet("outputs/the-number-of-stays-in-each-ward", compression="zstd")
StringIndexer(inputCol="ward", outputCol="index").fit(stays).save("/tmp/model")
print(*StringIndexerModel.load("/tmp/model").labels)
Pipeline(stages=[StringIndexer(inputCol="ward", outputCol="index")]).fit(stays).save("outputs/a-model-of-the-wards")
spark.stop()

context = SparkSession.builder.getOrCreate().sparkContext
context.addFile(cgs_job.inputs["people"])
print(*context.parallelize([1], 1).map(lambda _: open(SparkFiles.get("people.csv")).read(3)).collect())
try:
    context.parallelize([1], 1).foreach(lambda _: (cgs_job.outputs / "lost").touch())
except Exception as error:
    print("PermissionError" in str(error))
"""

PAUSED_INPUT = """
from pyspark.sql import SparkSession, functions

rows = SparkSession.builder.getOrCreate().range(20000, numPartitions=1)
rows = rows.where("id < 19999 OR java_method('java.lang.Thread', 'sleep', 35000L) IS NOT NULL")
print(len(rows.select(functions.udf(lambda n: 2 * n, "long", useArrow=False)("id")).collect()))
"""

WITHHOLDING = """
import cgs_job, threading
from pyspark.sql import functions

claims = cgs_job.table("claims").coalesce(1).where("code = '007'")
print(*(kind for _, kind in claims.dtypes))
for value in (functions.col("code").cast("date"), functions.raise_error("code")):
    thread = threading.Thread(target=lambda: claims.select(value).collect())
    thread.start()
    thread.join()
claims.select(functions.udf(lambda code: print(code) or {}[code])("code")).collect()
"""

SQL = """
CREATE TEMPORARY VIEW chosen AS SELECT * FROM people WHERE id <= :last;
SELECT id, zip, cost * 2 AS cost, (SELECT count(*) FROM nested) AS id FROM chosen ORDER BY 1 DESC; -- the result
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    duckdb.sql(
        "COPY (SELECT range id, '00' || id % 3 ward FROM range(300)) TO 'stays' (FORMAT parquet, PARTITION_BY ward)"
    )
    Path("people.csv").write_text('\ufeffid;zip;cost\r\n1;007;1.5\r\n2;" Zürich;""a""\nb";\r\n3;8;2\r\n')
    people = "FROM (VALUES (1, '007', 1.5), (2, e' Zürich;\"a\"\\nb', NULL), (3, '8', 2)) AS t(id, zip, cost)"
    duckdb.sql(people).write_parquet("people.parquet")
    for name in ("a.parquet", "old [1]/b ä.parquet"):
        Path("nested", name).parent.mkdir(exist_ok=True)
        duckdb.sql("SELECT 1 AS id").write_parquet(f"nested/{name}")

    def run(kind, text, *inputs, memory=2048, **project):
        Path("job.json").write_text(json.dumps({"kind": kind, "text": text, "workers": 1, **project}))
        options = ["--parameters", '{"last": 2}', "--limits", json.dumps({"processes": 512, "memoryMiB": memory})]
        named = (name if "=" in name else f"{Path(name).stem}={name}" for name in inputs)
        local_run.main(["job.json", *options, *(f"--input={name}" for name in named)])
        return json.loads(output("run.json"))["outcome"]

    return run


@pytest.fixture
def imported(monkeypatch, tmp_path):
    """Makes the input `claims` an imported table of a job that withholds errors."""
    write_table(tmp_path / "claims")

    def execute_approved(script, *arguments, **options):
        return execute(approved(script), *arguments, **options)

    def approved(script):
        return replace(script, tables=frozenset(["claims"]), shows_errors=False)

    group = local.local_group
    monkeypatch.setattr(local_run, "execute", execute_approved)
    monkeypatch.setattr(
        local, "local_group", lambda script, *rest, **options: group(approved(script), *rest, **options)
    )


def output(name):
    return Path("job-output", name).read_text()


def test_pyspark_runs_udfs_and_writes_to_the_leader(run):
    files = {"helpers.py": "def double(value):\n    return 2 * value\n"}
    assert run("pyspark", PYSPARK, "stays", "people.csv", main="main.py", files=files) == "succeeded"
    assert output("stdout.txt").splitlines() == ["89700", "3", "0 1 2", "\ufeffid", "True"]
    counts = duckdb.sql("FROM 'job-output/outputs/*/*.parquet' ORDER BY ALL").fetchall()
    assert counts == [(0, 100), (1, 100), (2, 100)]
    with tarfile.open("job-output/outputs/a-model-of-the-wards.tar") as model:
        assert {Path(name).parent.name for name in model.getnames()} == {"metadata", "data"}


def test_udf_survives_a_pause_in_its_input(run):
    assert run("pyspark", PAUSED_INPUT) == "succeeded"
    assert output("stdout.txt") == "20000\n"


@pytest.mark.parametrize("has_sandbox", [True, False])
def test_sql_views_keep_every_file_and_value(run, monkeypatch, has_sandbox):
    if not has_sandbox:
        monkeypatch.setattr(local_run, "_sandbox_if_available", lambda: None)
    tables = ("people.table.parquet=people.parquet", "nested.table.parquet.parts=nested")
    assert run("spark-sql", SQL, *tables) == "succeeded", output("stderr.txt")
    assert output("outputs/result.csv") == 'id,zip,cost,id\n2," Zürich;""a""\nb",,2\n1,007,3.0,2\n'


def test_sql_that_names_a_raw_input_as_a_view_gets_the_cure(run):
    assert run("spark-sql", "SELECT * FROM people", "people.csv", "nested") == "failed"
    assert "people is a raw file" in output("stderr.txt") and "nested is a raw file" not in output("stderr.txt")
    assert "nested has subdirectories" in output("stderr.txt")


@pytest.mark.usefixtures("imported")
def test_table_gives_the_same_results_as_in_duckdb(run):
    text = f"INSERT OVERWRITE DIRECTORY 'outputs/table' USING csv {as_text(TABLE_QUERY)}"
    assert run("spark-sql", text, "claims") == "succeeded", output("stderr.txt")
    assert [part.read_text() for part in Path("job-output/outputs/table").iterdir()] == [TABLE_RESULT]


def as_text(query):
    names = [f"c{number}" for number in range(TABLE_RESULT.count(",") + 1)]
    return f"SELECT {', '.join(f'string({name})' for name in names)} FROM ({query}) AS t({', '.join(names)})"


@pytest.mark.usefixtures("imported")
def test_failures_on_a_worker_give_only_their_class_and_line(run):
    assert run("pyspark", WITHHOLDING, "claims") == "failed"
    assert output("stdout.txt") == (
        "bigint string decimal(18,2) decimal(9,0) decimal(38,0) tinyint float boolean date timestamp_ntz timestamp\n"
    )
    assert output("stderr.txt").splitlines() == [
        "job.py, line 8: DateTimeException [CAST_INVALID_INPUT] in a thread",
        "job.py, line 8: SparkRuntimeException [USER_RAISED_EXCEPTION] in a thread",
        "job.py, line 11: PythonException [PYTHON_EXCEPTION]",
        WITHHELD,
    ]


def test_sql_error_gives_the_statement_with_the_smallest_limits(run):
    text = "\nSELECT assert_true(id < 9) FROM stays;\nSELECT 1"
    assert run("spark-sql", text, "stays.table.parquet.parts=stays", memory=1024) == "failed"
    assert "job.sql, statement 1 at line 2: [USER_RAISED_EXCEPTION]" in output("stderr.txt")
    assert "\tat " not in output("stderr.txt")


def test_full_heap_on_a_worker_is_the_memory_limit(run):
    assert run("spark-sql", "SELECT md5(repeat(string(id), 2000000000)) FROM range(1)") == "memory_limit"
    assert "On worker 1" in output("run.json")
