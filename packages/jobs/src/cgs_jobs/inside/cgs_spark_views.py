"""Reads an imported table into Spark, without dropping a file or altering a value."""

import re
from pathlib import Path

from cgs_log import UsageError
from cgs_spark_inputs import file_sizes, root_of
from pyspark.sql import DataFrame, SparkSession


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
