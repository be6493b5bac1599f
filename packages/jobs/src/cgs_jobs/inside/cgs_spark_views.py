"""Creates the views through which a Spark SQL script reads its inputs, without dropping a file or altering a value."""

import re
from collections.abc import Iterator, Sequence
from functools import reduce
from pathlib import Path
from urllib.parse import unquote

import cgs_job
import cgs_raw
from cgs_columns import Column
from cgs_conversions import OPTIONAL, PLAIN, Conversion
from cgs_dialects import Spark
from cgs_file_names import format_of, is_data, is_table_log, partition_types
from cgs_log import UsageError
from cgs_raw import NoViewError, Warnings
from cgs_script_text import needs_values, refers_to
from cgs_spark_inputs import file_sizes, root_of
from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, DataFrameReader, SparkSession, functions
from pyspark.sql.types import DataType, StructField, StructType

_DELIMITERS = ",;\t|"
#: The first rows show whether a file has a header, and which conversions are worth checking against all rows.
_SAMPLE_ROWS = 1000
#: The name of a text file's unconverted rows during the checks. No input's identifier has a space.
_UNTYPED = "`raw text`"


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


def create(spark: SparkSession, name: str, location: str, script: str) -> bool:
    """Creates the view for a raw input, or logs why it has none. Returns whether it has one."""
    listed = file_sizes(location)
    if any(map(is_table_log, listed)):
        cgs_raw.log_table_with_history(name)
        return False
    try:
        rows, warnings = _read(
            spark, location, [path for path, size in listed.items() if size and is_data(path)], script
        )
        rows.createTempView(f"`{name}`")
        warnings.log(name, script)
        return True
    except NoViewError as error:
        reason = str(error)
    except (PySparkException, Py4JJavaError) as error:
        # Spark's message is omitted because it can quote a row.
        reason = "its rows or files differ in their fields or types, or Spark cannot handle a file's name or content"
        if "[PARQUET_TYPE_ILLEGAL]" in str(error):
            reason = (
                "Spark does not support a column's type, such as nanosecond timestamps, which pandas writes unless it "
                "has coerce_timestamps='us'"
            )
    cgs_raw.log_no_view(name, reason)
    return False


def _read(spark: SparkSession, location: str, files: list[Path], script: str) -> tuple[DataFrame, Warnings]:
    root = root_of(location)
    # Given a directory, Spark would skip any subdirectory that is not a partition.
    paths = _exact_paths(location, files)
    partitions = {unquote(column): kind for column, kind in partition_types(files).items()}

    def load(reader: DataFrameReader, paths: list[str], schema: StructType) -> DataFrame:
        fields, options = list(schema), {}
        # A partition's value would replace a column of the same name.
        if added := [column for column in partitions if column.lower() not in map(str.lower, schema.names)]:
            if len(added) < len(partitions):
                raise NoViewError("some of its partitions have the name of a column")
            fields += [StructField(column, DataType.fromDDL(kind)) for column, kind in partitions.items()]
            options["basePath"] = str(root)
        rows = reader.load(paths, schema=StructType(fields), **options)
        if len(rows.inputFiles()) != len(paths):
            raise NoViewError("Spark would skip some of its files")
        return rows

    match list({format_of((root / path).name) for path in files}):
        case ["parquet"]:
            groups: dict[StructType, list[str]] = {}
            for schema, some in _parquet_schemas(spark, paths):
                groups.setdefault(schema, []).extend(some)
            warnings = cgs_raw.check_widening(
                {one.name: one.dataType.simpleString() for one in each} for each in groups
            )
            parts = [load(spark.read.format("parquet"), some, schema) for schema, some in groups.items()]
            return reduce(lambda rows, part: rows.unionByName(part, allowMissingColumns=True), parts), warnings
        case ["csv" | "tsv"]:
            options = _csv_options(spark, paths)
            reader = spark.read.format("csv").options(**options)
            first, *sample = reader.load(paths[0]).take(_SAMPLE_ROWS) or [()]
            has_header = _is_header(first, sample, script)
            schema = reader.option("header", has_header).load(paths).schema
            rows = load(reader, paths, schema)
            last = functions.col(Spark(spark).identifier(schema.names[-1]))
            # Only the parser for values with several lines expects one kind of line ending.
            if options["multiLine"] and not rows.where(last.endswith("\r")).isEmpty():
                raise NoViewError("it has mixed line endings")
            return _with_types(rows, len(schema), sample if has_header else [first, *sample], has_header, script)
        case _:
            raise NoViewError("its files are not all Parquet, all CSV or all TSV")


def _parquet_schemas(spark: SparkSession, paths: list[str]) -> Iterator[tuple[StructType, list[str]]]:
    """Divides the files until Spark can merge the schemas of each share, which it cannot if a column's type differs."""
    try:
        yield spark.read.option("mergeSchema", True).parquet(*paths).schema, paths
    except (PySparkException, Py4JJavaError) as error:
        if len(paths) == 1 or "CANNOT_MERGE_" not in str(error):
            raise
        for half in (paths[: len(paths) // 2], paths[len(paths) // 2 :]):
            yield from _parquet_schemas(spark, half)


def _csv_options(spark: SparkSession, paths: list[str]) -> dict[str, object]:
    """Checks what Spark's parser would accept silently, such as a quotation that swallows the rest of a file."""
    lines = spark.read.text(paths)
    is_odd = functions.regexp_count(lines.value, functions.lit('"')) % 2
    each = lines.groupBy("_metadata.file_path").agg(
        functions.sum(is_odd), functions.bool_or(~functions.is_valid_utf8(lines.value))
    )
    _, odd_lines, damage = zip(*each.collect() or [("", 0, False)], strict=True)
    if any(damage):
        raise NoViewError("it is not UTF-8 text")
    header = re.sub(r'"[^"]*"', "", "".join(spark.read.text(paths[0]).first() or ()))
    delimiter = max(_DELIMITERS, key=header.count)
    if any(count % 2 or (count and delimiter not in header) for count in odd_lines):
        raise NoViewError("it has an unmatched quotation mark")
    strict = {"enforceSchema": False, "mode": "FAILFAST", "unescapedQuoteHandling": "RAISE_ERROR"}
    # Only line by line can Spark split a file among tasks, and accept mixed line endings.
    return {"sep": delimiter, "escape": '"', "multiLine": any(odd_lines), **strict}


def _values(sample: Sequence[Sequence[str | None]], position: int) -> set[str]:
    return {value for row in sample if (value := row[position]) is not None}


def _conversions(values: set[str], candidates: Sequence[Conversion] = (*PLAIN, *OPTIONAL)) -> list[Conversion]:
    return [conversion for conversion in candidates if values and conversion.could_read(values)]


def _is_header(first: Sequence[str | None], sample: Sequence[Sequence[str | None]], script: str) -> bool:
    """As in DuckDB, the first line is a row if some columns are not text, and it suits the types of all those.

    Consecutive years are names, as in `region,2024,2025`.
    """
    if any(refers_to(script, name) for name in first if name):
        return True
    years = [int(name) for name in first if name and re.fullmatch(r"(19|20)\d\d", name)]
    if len(years) > 1 and years == list(range(years[0], years[0] + len(years))):
        return True
    typed = [(value, _conversions(_values(sample, position))) for position, value in enumerate(first) if value]
    fits = [any(one.could_read([value]) for one in conversions) for value, conversions in typed if conversions]
    return not (fits and all(fits))


def _with_types(
    rows: DataFrame, count: int, sample: Sequence[Sequence[str | None]], has_header: bool, script: str
) -> tuple[DataFrame, Warnings]:
    """Converts the first `count` columns, which are the file's own."""
    names = [name if refers_to(script, name) else name.strip() for name in rows.columns]
    if not has_header:
        names[:count] = [f"column{number:0{len(str(count - 1))}}" for number in range(count)]
    columns = []
    for position, name in enumerate(names[:count]):
        values = _values(sample, position)
        candidates = [*PLAIN, *OPTIONAL] if needs_values(script, name, cgs_job.parameters) else PLAIN
        columns.append(Column(f"c{position}", _conversions(values, candidates), fallbacks=() if values else candidates))

    spark = rows.sparkSession
    sql = Spark(spark)
    numbered = rows.toDF(*(f"c{position}" for position in range(len(names))))
    numbered.createOrReplaceTempView(_UNTYPED)
    try:
        warnings = cgs_raw.check_text_file(sql, _UNTYPED, columns, names[:count] if has_header else None, script)
    finally:
        spark.sql(f"DROP VIEW {_UNTYPED}")
    warnings.columns = [(name, column.notes) for name, column in zip(names, columns, strict=False)]
    selected = [*(column.value(sql) for column in columns), *numbered.columns[count:]]
    return numbered.selectExpr(*selected).toDF(*names), warnings
