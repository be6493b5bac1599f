"""Reads an imported table into pandas."""

from pathlib import Path
from typing import Any

import cgs_log
import pandas as pd
import pyarrow as pa
from cgs_file_names import table_parts
from pyarrow import parquet, types

#: Every integer with this many digits fits into 64 bits.
_INTEGER_DIGITS = 18

#: A double holds every integer up to this one.
_LARGEST_EXACT = 2**53

# This is `str` in pandas 3. scikit-learn's encoders refuse the missing value of the other string dtypes.
_CLASSIC_DTYPES = {pa.large_string(): pd.StringDtype("pyarrow", na_value=float("nan"))}
_NULLABLE_DTYPES = _CLASSIC_DTYPES | {pa.int64(): pd.Int64Dtype(), pa.bool_(): pd.BooleanDtype()}

#: What pandas, NumPy and the libraries on top of them say about a nullable dtype, or the object array that it becomes.
_NULLABLE_ERRORS = (
    r"Int64|Float64|[Bb]oolean(Dtype|Array|'| value of NA)|(Integer|Floating)Array|NAType|dtype\('O'\)|dtype of object"
    r"|ufunc"
)
_ADVICE = (
    "note: The nullable dtypes of cgs_job.table can cause this error. For those of pandas.read_csv, pass classic=True."
)


def read(path: Path, *, exact: bool, classic: bool) -> pd.DataFrame:
    """Uses none of Arrow's threads, which can abort an interpreter that is exiting (apache/arrow#36389)."""
    parts = []
    for part in table_parts(path):
        with pa.OSFile(str(part)) as file:
            stored = parquet.ParquetFile(file, pre_buffer=False).read(use_threads=False)
        # The new table omits the writer's metadata, from which pandas would restore an index and other dtypes.
        parts.append(pa.table([_plain(column, exact) for column in stored.columns], names=stored.column_names))
    rows = pa.concat_tables([part.select(parts[0].column_names) for part in parts], promote_options="permissive")
    if not classic and (pa.int64() in rows.schema.types or pa.bool_() in rows.schema.types):
        cgs_log.advise(_NULLABLE_ERRORS, _ADVICE)
    columns = {name: _series(rows[name], exact=exact, classic=classic) for name in rows.column_names}
    return pd.DataFrame(columns, copy=False)


def _plain(column: Any, exact: bool) -> Any:
    """Converts a column to the one Arrow type that stands for its kind of values."""
    kind = column.type.value_type if types.is_dictionary(column.type) else column.type
    column = column.cast(kind)
    if types.is_integer(kind) or (types.is_decimal(kind) and kind.scale == 0 and kind.precision <= _INTEGER_DIGITS):
        kind = pa.int64()
    elif types.is_decimal(kind) and kind.scale and not exact:
        # A direct cast does not give the nearest double, so `amount == 1.14` could be false for 1.14.
        column, kind = column.cast(pa.large_string()), pa.float64()
    elif types.is_floating(kind):
        kind = pa.float64()
    elif types.is_date(kind) or types.is_timestamp(kind):
        kind = pa.timestamp("us", "UTC" if getattr(kind, "tz", None) else None)
    elif types.is_string(kind) or types.is_string_view(kind) or types.is_null(kind):
        kind = pa.large_string()
    return column.cast(kind)


def _series(column: Any, *, exact: bool, classic: bool) -> pd.Series:
    if types.is_decimal(column.type) and not exact:
        # Arrow's own decimals would round a mean to a whole number.
        return pd.Series([None if value is None else int(value) for value in column.to_pylist()], dtype=object)
    if types.is_nested(column.type) or (classic and _loses_digits_as_float(column)):
        return pd.Series(column.to_pylist(), dtype=object)
    dtypes = _CLASSIC_DTYPES if classic else _NULLABLE_DTYPES
    # Arrow's buffers are read-only, and scripts assign to their columns.
    return pa.table({"values": column}).to_pandas(types_mapper=dtypes.get, use_threads=False)["values"].copy()


def _loses_digits_as_float(column: Any) -> bool:
    """Integers with missing values become floats, in which two long IDs could be equal."""
    if not (types.is_integer(column.type) and column.null_count):
        return False
    values = column.drop_null().to_numpy()
    return bool(((values > _LARGEST_EXACT) | (values < -_LARGEST_EXACT)).any())
