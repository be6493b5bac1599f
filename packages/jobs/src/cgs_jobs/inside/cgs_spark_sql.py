"""Runs an SQL script in Spark."""

import csv
import logging
import os
import shutil
from collections.abc import Collection
from pathlib import Path

import cgs_job
from cgs_log import StatementError, note_raw_input
from cgs_script_text import refers_to
from cgs_spark_statements import statements
from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession, functions


def run(file_name: str, text: str, tables: Collection[str]) -> None:
    """Executes each statement, and writes the last statement's rows to `result.csv`."""
    # PySpark would repeat each error as JSON, with a stack trace.
    logging.disable(logging.ERROR)
    place = file_name
    try:
        spark = SparkSession.builder.getOrCreate()
        for name in sorted(tables):
            place = f"input {name}"
            cgs_job.table(name).createTempView(f"`{name}`")
        place = file_name
        rows = None
        for number, (line, statement) in enumerate(statements(text), 1):
            if rows is not None and rows.columns:
                # Spark is lazy, and would skip a check such as `SELECT assert_true(...)`.
                rows.write.format("noop").mode("append").save()
            place = f"{file_name}, statement {number} at line {line}"
            rows = spark.sql(statement, args=cgs_job.parameters or None)
        if rows is not None and rows.columns:
            _write_result(rows)
    except PySparkException as error:
        if error.getCondition() == "TABLE_OR_VIEW_NOT_FOUND":
            for name in cgs_job.inputs:
                if name not in tables and refers_to(text, name):
                    note_raw_input(name, "use spark.read in a PySpark job")
        message = str(error).partition("\nJVM stacktrace:")[0]
        raise StatementError(place, message.strip()) from error
    except Py4JJavaError as error:
        message = error.java_exception.toString().partition("\n\tat ")[0]
        raise StatementError(place, message) from error


def _write_result(rows: DataFrame) -> None:
    """Has the executors write the rows, and joins their parts in order."""
    parts = Path(os.environ["TMPDIR"], "result")
    # Spark's CSV writer refuses repeated names and nested values, and would cut times to milliseconds.
    numbered = rows.toDF(*(f"c{number}" for number in range(len(rows.columns))))
    texts = [
        functions.hex(name) if kind == "binary" else functions.col(name).cast("string")
        for name, kind in numbered.dtypes
    ]
    # The writer omits a row that consists of one null.
    if len(texts) == 1:
        texts = [functions.coalesce(texts[0], functions.lit(""))]
    numbered.select(texts).write.csv(
        str(parts), escape='"', ignoreLeadingWhiteSpace=False, ignoreTrailingWhiteSpace=False
    )
    with (cgs_job.outputs / "result.csv").open("w", newline="") as result:
        csv.writer(result, lineterminator="\n").writerow(rows.columns)
        result.flush()
        for part in sorted(parts.glob("part-*"), key=lambda path: (len(path.name), path.name)):
            with part.open("rb") as content:
                shutil.copyfileobj(content, result.buffer)
            part.unlink()
