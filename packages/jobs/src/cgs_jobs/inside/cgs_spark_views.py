"""Creates the views through which a Spark SQL script reads its inputs, without dropping a file or altering a value."""

import re
from pathlib import Path
from urllib.parse import unquote

import cgs_log
from cgs_file_names import format_of, is_data, is_table_log, partition_types
from cgs_log import UsageError
from cgs_spark_inputs import file_sizes, root_of
from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import Column, DataFrame, SparkSession, functions
from pyspark.sql.types import DataType, StructField, StructType

#: A text column gets the first type whose pattern all its values match. Spark's own detection would turn 007 into 7.
_TYPES = {
    "bigint": r"0|-?[1-9]\d*",
    "double": r"-?(0|[1-9]\d{0,14})(\.\d+([eE][-+]?\d{1,2})?|[eE]-\d{1,2})?",
    "date": r"\d{4}-\d\d-\d\d",
    "timestamp_ntz": r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d(\.\d{1,6})?)?",
    "boolean": r"(?i)true|false",
}
_DELIMITERS = ",;\t|"


class _NoViewError(Exception):
    """The message completes a sentence that ends in "because", and never quotes the input."""


def read_table(name: str, location: str) -> DataFrame:
    """Returns an imported table. A recursive lookup keeps Spark from taking columns from the directories' names."""
    files = sorted(file_sizes(location))
    reader = SparkSession.builder.getOrCreate().read.option("recursiveFileLookup", True)
    rows = reader.parquet(*_exact_paths(location, files))
    if len(rows.inputFiles()) != len(files):
        raise UsageError(f"Spark would skip some parts of the table {name}, because their names start with . or _")
    return rows


def _exact_paths(location: str, files: list[Path]) -> list[str]:
    # The names are escaped, because with `__globPaths__` disabled Spark reads files twice if a name contains `[`.
    return [re.sub(r"[\\*?\[\]{}]", r"\\\g<0>", str(root_of(location) / path)) for path in files]


def create(spark: SparkSession, name: str, location: str) -> None:
    """Creates the view for an input, or logs why it has none."""
    try:
        _read(spark, name, location).createTempView(f"`{name}`")
        return
    except _NoViewError as error:
        reason = str(error)
    except (PySparkException, Py4JJavaError) as error:
        # Spark's message is omitted because it can quote a row.
        reason = "its rows or files differ in their fields or types, or Spark cannot handle a file's name or content"
        if "[PARQUET_TYPE_ILLEGAL]" in str(error):
            reason = (
                "Spark does not support a column's type, such as nanosecond timestamps. Its owner must write it again, "
                "in pandas with coerce_timestamps='us'"
            )
    cgs_log.note(
        f"The input {name} has no view, because {reason}. To read it with your own options, use CREATE TEMPORARY VIEW "
        f"{name} USING format OPTIONS (path 'inputs/{Path(location).name}')."
    )


def _read(spark: SparkSession, name: str, location: str) -> DataFrame:
    root = root_of(location)
    listed = file_sizes(location)
    if any(map(is_table_log, listed)):
        raise _NoViewError("a Delta or Hudi table keeps superseded files")
    files = [path for path, size in listed.items() if size and is_data(path)]
    # Given a directory, Spark would skip any subdirectory that is not a partition.
    paths = _exact_paths(location, files)
    match list({format_of((root / path).name) for path in files}):
        case ["parquet"]:
            reader, is_text = spark.read.format("parquet").option("mergeSchema", True), False
        case ["csv" | "tsv"]:
            reader, is_text = spark.read.format("csv").options(**_csv_options(spark, paths)), True
        case _:
            raise _NoViewError("its files are not all Parquet, all CSV or all TSV")
    rows = reader.load(paths)
    own_columns = rows.columns
    partitions = {unquote(column): kind for column, kind in partition_types(files).items()}
    # A partition's value would replace a column of the same name.
    if added := [column for column in partitions if column.lower() not in map(str.lower, own_columns)]:
        if len(added) < len(partitions):
            raise _NoViewError("some of its partitions have the name of a column")
        fields = [StructField(column, DataType.fromDDL(kind)) for column, kind in partitions.items()]
        rows = reader.load(paths, schema=StructType([*rows.schema, *fields]), basePath=str(root))
    if len(rows.inputFiles()) != len(files):
        raise _NoViewError("Spark would skip some of its files")
    return _with_types(name, rows, len(own_columns)) if is_text else rows


def _csv_options(spark: SparkSession, paths: list[str]) -> dict[str, object]:
    """Checks what Spark's parser would accept silently, such as a quotation that swallows the rest of a file."""
    lines = spark.read.text(paths)
    is_odd = functions.regexp_count(lines.value, functions.lit('"')) % 2
    each = lines.groupBy("_metadata.file_path").agg(
        functions.sum(is_odd), functions.bool_or(~functions.is_valid_utf8(lines.value))
    )
    _, odd_lines, damage = zip(*each.collect() or [("", 0, False)], strict=True)
    if any(damage):
        raise _NoViewError("it is not UTF-8 text")
    header = re.sub(r'"[^"]*"', "", "".join(spark.read.text(paths[0]).first() or ()))
    delimiter = max(_DELIMITERS, key=header.count)
    if any(count % 2 or (count and delimiter not in header) for count in odd_lines):
        raise _NoViewError("it has an unmatched quotation mark")
    strict = {"enforceSchema": False, "mode": "FAILFAST", "unescapedQuoteHandling": "RAISE_ERROR"}
    # Only line by line can Spark split a file among tasks, and accept mixed line endings.
    return {"header": True, "sep": delimiter, "escape": '"', "multiLine": any(odd_lines), **strict}


def _with_types(name: str, rows: DataFrame, count: int) -> DataFrame:
    """Detects the types of the first `count` columns from all rows."""
    numbered = rows.toDF(*(f"c{number}" for number in range(len(rows.columns))))
    columns = [numbered[column] for column in numbered.columns]
    has_stray_return = functions.bool_or(columns[count - 1].endswith("\r"))
    is_mixed, *findings = numbered.agg(has_stray_return, *map(_possible_types, columns[:count])).first()
    if is_mixed:
        raise _NoViewError("it has mixed line endings")
    types = [next((kind for kind in _TYPES if found[kind]), "string") for found in findings]
    types += [kind for _, kind in rows.dtypes[count:]]
    if decimals := {number: columns[number] for number, kind in enumerate(types) if kind == "double"}:
        for number, has_twins in zip(decimals, numbered.agg(*map(_has_twins, decimals.values())).first(), strict=True):
            types[number] = "string" if has_twins else "double"
    cgs_log.note(f"Input {name}: the column types are {', '.join(types)}.")
    return numbered.select([one.cast(kind) for one, kind in zip(columns, types, strict=True)]).toDF(*rows.columns)


def _has_twins(column: Column) -> Column:
    """Returns whether decimals differ only as text, as the codes 250.1 and 250.10 do."""
    decimal = functions.when(column.contains("."), column)
    return functions.count_distinct(decimal) > functions.count_distinct(decimal.cast("double"))


def _possible_types(column: Column) -> Column:
    def fits(kind: str) -> Column:
        is_exact = column.rlike(rf"\A(?:{_TYPES[kind]})\z") & column.try_cast(kind).isNotNull()
        return functions.bool_and(functions.when(column.isNotNull(), is_exact)).alias(kind)

    return functions.struct(*map(fits, _TYPES))
