"""Scripts on real Spark, through `try`. Each test takes about a CPU minute, so `cargo xtask seeds` runs them."""

import json
import tarfile
from dataclasses import replace
from pathlib import Path

import duckdb
import pytest
from table_cases import RAW_QUERY, TABLE_QUERY, TABLE_RESULT, check_raw_run, write_raw_inputs, write_table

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
CREATE TEMPORARY VIEW chosen AS SELECT * FROM stays WHERE id <= :last;
SELECT id, ward, zip, cost * 2 AS cost, (SELECT count(*) FROM nested) AS id
FROM chosen JOIN people USING (id) ORDER BY 1 DESC; -- the result
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    duckdb.sql(
        "COPY (SELECT range id, '00' || id % 3 ward FROM range(300)) TO 'stays' (FORMAT parquet, PARTITION_BY ward)"
    )
    Path("people.csv").write_text('\ufeffid;zip;cost\r\n1;007;1.5\r\n2;" Zürich;""a""\nb";\r\n3;8;2\r\n')
    Path("latin.csv").write_bytes(b"city\nZ\xfcrich\n")
    Path("ragged.csv").write_text("a,b\n1,2\n3,4,5\n")
    Path("unclosed.csv").write_text('a,b\n1,"x\n2,y\n')
    for name, text in {"codes/year=07/month=9": "code\r\n250.1\n250.10\r\n", "own/ward=x": "ward\nheart\n"}.items():
        Path(name).mkdir(parents=True)
        Path(name, "part.csv").write_text(text)
    for name in ("a.parquet", "old [1]/b ä.parquet"):
        Path("nested", name).parent.mkdir(exist_ok=True)
        duckdb.sql("SELECT 1 AS id").write_parquet(f"nested/{name}")

    def run(kind, text, *inputs, memory=2048, **project):
        Path("job.json").write_text(json.dumps({"kind": kind, "text": text, "workers": 1, **project}))
        options = ["--parameters", '{"last": 2}', "--limits", json.dumps({"processes": 512, "memoryMiB": memory})]
        local_run.main(["job.json", *options, *(f"--input={Path(name).stem}={name}" for name in inputs)])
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
    assert run("spark-sql", SQL, "stays", "people.csv", "nested") == "succeeded"
    assert output("outputs/result.csv") == 'id,ward,zip,cost,id\n2,002," Zürich;""a""\nb",,2\n1,001,007,3.0,2\n'
    assert "nested has subdirectories" in output("stderr.txt")


def test_input_is_read_exactly_or_has_no_view(run):
    damaged = ("latin", "ragged", "unclosed")
    duckdb.sql("SELECT now()::TIMESTAMP::TIMESTAMP_NS AS at").write_parquet("nanos.parquet")
    query = "SELECT code, year, ward, typeof(month) AS month FROM codes, own ORDER BY code"
    assert run("spark-sql", query, "codes", "own", "nanos.parquet", *(f"{name}.csv" for name in damaged)) == "succeeded"
    assert output("outputs/result.csv") == "code,year,ward,month\n250.1,07,heart,bigint\n250.10,07,heart,bigint\n"
    assert "coerce_timestamps" in output("stderr.txt")
    assert all(f"{name} has no view" in output("stderr.txt") for name in damaged)


@pytest.mark.usefixtures("imported")
def test_tables_and_raw_files_give_the_same_results_as_in_duckdb(run, tmp_path):
    text = f"INSERT OVERWRITE DIRECTORY 'outputs/table' USING csv {as_text(TABLE_QUERY)};\n{RAW_QUERY}"
    assert run("spark-sql", text, "claims", *write_raw_inputs(tmp_path)) == "succeeded", output("stderr.txt")
    assert [part.read_text() for part in Path("job-output/outputs/table").iterdir()] == [TABLE_RESULT]
    check_raw_run(output("outputs/result.csv"), output("stderr.txt"))
    assert "1 (zulu), 2 (shifted), 3 (paid), 4 (dose) is converted from text" in output("stderr.txt")
    assert "(billed) is read as text, because none of its dates shows" in output("stderr.txt")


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
    assert run("spark-sql", "\nSELECT assert_true(id < 9) FROM stays;\nSELECT 1", "stays", memory=1024) == "failed"
    assert "job.sql, statement 1 at line 2: [USER_RAISED_EXCEPTION]" in output("stderr.txt")
    assert "\tat " not in output("stderr.txt")


def test_full_heap_on_a_worker_is_the_memory_limit(run):
    assert run("spark-sql", "SELECT md5(repeat(string(id), 2000000000)) FROM range(1)") == "memory_limit"
    assert "On worker 1" in output("run.json")
