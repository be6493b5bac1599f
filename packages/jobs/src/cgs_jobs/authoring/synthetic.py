"""`python -m cgs_jobs.authoring.synthetic`: writes the tables on which `cgs job try` runs if it has no samples.

Every value is derived from a number, in the same way for each type, so the columns of different tables match. Text
consists of that number's digits, in the column's shape if it has one, so that it also matches after a conversion.
"""

import json
import re
import sys
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import count
from pathlib import Path

import duckdb

from ..inside.cgs_script_text import identifier, literal
from .columns import Column, connect, parse_columns

ROWS = 2000
#: One value in this many is null.
_NULL_PERIOD = 50
_IDENTIFIER = re.compile(
    r"(^|[\W_])(?i:u?u?id|key|no|nr|number|hash|e-?mail|phone|person|customer|patient|member|user|household)$|[a-z]I[dD]$"
)
_NUMBERED = re.compile(r"(\D*)([09]9*)(?:\.\.\.)?")
#: The largest number that a narrow type can hold.
_LARGEST = {"tinyint": 100, "boolean": 2}


def write_tables(
    tables: Mapping[str, list[Column]], directory: Path, complete: Mapping[str, Collection[str]] | None = None
) -> None:
    """Writes `NAME.table.parquet` for each table. A nested column has only nulls, and a `complete` one has none."""
    counts = Counter(column.name.lower() for columns in tables.values() for column in columns)
    shapes = {column.shape for columns in tables.values() for column in columns if column.shape}
    with connect(has_files=True) as connection:
        for name, columns in tables.items():
            values = []
            for column in columns:
                shaped = replace(column, shape=column.shape and _narrowest(column.shape, shapes))
                value = _value(shaped, is_shared=counts[column.name.lower()] > 1)
                if column.name not in (complete or {}).get(name, ()):
                    value = f"CASE WHEN {_random(f'{name}.{column.name}', _NULL_PERIOD)} > 0 THEN {value} END"
                values.append(f"{value} AS {identifier(column.name)}")
            file = literal(str(directory / f"{name}.table.parquet"))
            rows = f"SELECT {', '.join(values)} FROM range({ROWS}) AS rows(number)"  # noqa: S608 (names are quoted)
            connection.execute(f"COPY ({rows}) TO {file} (FORMAT parquet)")


def _value(column: Column, *, is_shared: bool) -> str:
    if column.sql_type is None:
        return "CAST(NULL AS VARCHAR[])"
    if column.shape and column.kind == "text":
        return _in_shape("CAST(rows.number + 1 AS VARCHAR)", column.shape)
    if column.shape or _IDENTIFIER.search(column.name):
        number = "rows.number"
    elif is_shared:
        # Such a column can be a key or a group. A few values are frequent, but too few to multiply a join's rows.
        number = "CASE WHEN rows.number < 150 THEN rows.number % 3 ELSE rows.number END"
    else:
        number = _random(column.name, 5 if column.kind in ("text", "binary") else 100)
    return f"CAST({_from_number(f'({number})', column)} AS {column.sql_type})"


def _narrowest(shape: str, shapes: Collection[str]) -> str:
    """Returns the most specific of the shapes that are cases of this one, such as `HH-099999` for `AA-999999`."""
    classes = {"9": "[09]", "A": "[A-Z09]", "a": "[a-z09]"}
    pattern = "".join(classes.get(sign, re.escape(sign)) for sign in shape)
    cases = (other for other in sorted(shapes) if re.fullmatch(pattern, other))
    return min(cases, key=lambda other: sum(map(other.count, classes)))


def _in_shape(digits: str, shape: str) -> str:
    """Writes a number as an ID of a shape such as `HH-099999` or `aaaa-aaaa`."""
    if numbered := _NUMBERED.fullmatch(shape):
        prefix, number = numbered.groups()
        width = len(number) if number.startswith("0") else 0
        return f"{literal(prefix)} || repeat('0', {width} - length({digits})) || {digits}"
    # Letters make room for the number only if the digits cannot hold it.
    slots = "9" if shape.count("9") >= len(str(ROWS)) else "9Aa"
    padded = f"lpad({digits}, {sum(map(shape.count, slots))}, '0')"
    places = count(1)
    return " || ".join(f"{padded}[{next(places)}]" if sign in slots else literal(sign) for sign in shape)


def _from_number(number: str, column: Column) -> str:
    if column.digits:
        precision, scale = column.digits
        return f"({number} + 1) % {10 ** min(precision - scale, 9)}"
    if column.kind == "date" or column.kind.startswith("timestamp"):
        # Steps of 11 days spread 100 numbers over three years, and every number still has its own day.
        day = f"DATE '2024-01-01' + CAST({number} * 11 % {ROWS} AS INTEGER)"
        return day if column.kind == "date" else f"CAST({day} AS VARCHAR) || ' 12:00:00+00'"
    positive = f"({number} + 1)" + (f" % {_LARGEST[column.kind]}" if column.kind in _LARGEST else "")
    return f"CAST({positive} AS VARCHAR)" if column.kind == "binary" else positive


def _random(seed: str, limit: int) -> str:
    """Returns a number below `limit` for each row. Unlike `hash`, MD5 is the same in every version of DuckDB."""
    return f"CAST(md5_number_lower(rows.number || {literal(':' + seed.lower())}) % {limit} AS BIGINT)"


def main() -> None:
    """Reads the arguments of `write_tables` from standard input, and prints `null` or why it failed, as JSON."""
    request = json.load(sys.stdin.buffer)
    tables = {name: parse_columns(columns) for name, columns in request["tables"].items()}
    try:
        write_tables(tables, Path(request["directory"]), request["complete"])
    except duckdb.Error as error:
        print(json.dumps(str(error)))
    else:
        print("null")


if __name__ == "__main__":
    main()
