"""Creates the views through which an SQL script reads its inputs.

By default, DuckDB detects a raw text file's layout and types from its first rows, again for each query. Here they are
detected once from the whole file, checked, and written into the view.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import cast

import cgs_raw
import duckdb
from cgs_columns import Column, Expression, check
from cgs_conversions import conversions_for
from cgs_dialects import DuckDb, identifier, literal
from cgs_file_names import table_parts
from cgs_files import InputFiles, file_list
from cgs_log import StatementError
from cgs_raw import NoViewError, Warnings
from duckdb.sqltypes import DuckDBPyType

_READ_ERRORS = (
    duckdb.BinderException,
    duckdb.ConversionException,
    duckdb.InvalidInputException,
    duckdb.NotImplementedException,
)

#: DuckDB skips any number of lines to reach rows of equal length. More than this many are data, not a title.
_MAX_TITLE_LINES = 20

#: With DuckDB's default of 32 MB, detection needs more memory than a query. Lines are limited to 2 MB in either case.
_SNIFF_BUFFER_BYTES = 8_000_000

#: The types that DuckDB detects in JSON and whose conversion can lose information, with the formats that it detects
#: besides ISO 8601.
_JSON_FORMATS = {
    "DOUBLE": [],
    "DATE": ["%y-%m-%d", "%d-%m-%y", "%d-%m-%Y", "%m-%d-%y", "%m-%d-%Y"],
    "TIME": [],
    "TIMESTAMP": [
        *(f"{day} %H:%M:%S" for day in ("%y-%m-%d", "%d-%m-%y", "%d-%m-%Y")),
        *(f"{day} %I:%M:%S %p" for day in ("%m-%d-%y", "%m-%d-%Y")),
    ],
    "TIMESTAMP WITH TIME ZONE": [],
}


def create(
    connection: duckdb.DuckDBPyConnection, inputs: Mapping[str, Path], tables: Collection[str], script: str
) -> None:
    """Creates a view for each imported table, and for each raw input that can be read as a table."""
    views = []
    for name, path in inputs.items():
        with _reading(name):
            if name in tables:
                source = (
                    f"read_parquet({file_list(table_parts(path))}, hive_partitioning = false, union_by_name = true)"
                )
                connection.execute(f"CREATE VIEW {identifier(name)} AS FROM {source}")
            if name in tables or _create_raw(connection, name, path, script):
                views.append(name)
    cgs_raw.warn_about_codes(DuckDb(connection), views, tables, script)


@contextmanager
def _reading(name: str) -> Iterator[None]:
    try:
        yield
    except duckdb.Error as error:
        raise StatementError(f"input {name}", str(error)) from error


def _create_raw(connection: duckdb.DuckDBPyConnection, name: str, path: Path, script: str) -> bool:
    """Returns whether the input has a view."""
    files = InputFiles(path)
    if files.has_log:
        cgs_raw.log_table_with_history(name)
        return False
    try:
        match files.format:
            case "csv":
                view = _csv_view(connection, files, None, script)
            case "tsv":
                view = _csv_view(connection, files, "\t", script)
            case "json" | "jsonl" | "ndjson":
                view = _json_view(connection, files)
            case "parquet":
                view = _parquet_view(connection, files)
            case None:
                raise NoViewError("its files differ in their format")
            case _:
                return False
        connection.execute(f"CREATE VIEW {identifier(name)} AS {view.query}")
    except NoViewError as error:
        cgs_raw.log_no_view(name, error)
    except (*_READ_ERRORS, _LayoutError):
        # DuckDB's message is omitted because it can quote a row.
        cgs_raw.log_no_view(name, "it is damaged or is not UTF-8 text, or its rows or files differ in their fields")
    else:
        view.warnings.log(name, script)
        return True
    return False


class _LayoutError(Exception):
    """DuckDB can read the file only by dropping rows, or by reading each line as one value."""


@dataclass
class _View:
    query: str
    warnings: Warnings


@dataclass
class _CsvLayout:
    """A row of `sniff_csv`."""

    delimiter: str
    quote: str
    escape: str
    comment: str
    skip: int
    header: bool
    columns: list[dict[str, str]]
    date_format: str | None
    timestamp_format: str | None

    @property
    def is_all_text(self) -> bool:
        return all(column["type"] == "VARCHAR" for column in self.columns)

    def formats(self, detected: str) -> list[str]:
        found = {"DATE": self.date_format, "TIMESTAMP": self.timestamp_format}.get(detected)
        return [found] if found and found != "%Y-%m-%d" else []


def _struct(types: dict[str, str]) -> str:
    return "{" + ", ".join(f"{literal(name)}: {literal(kind)}" for name, kind in types.items()) + "}"


def _sniff(connection: duckdb.DuckDBPyConnection, file: str, delimiter: str | None, comment: str) -> _CsvLayout:
    options = f", comment = {literal(comment)}, hive_partitioning = false" + (
        f", delim = {literal(delimiter)}" if delimiter else ""
    )
    [row] = connection.execute(
        "SELECT Delimiter, Quote, Escape, Comment, SkipRows, HasHeader, Columns, DateFormat, TimestampFormat "
        f"FROM sniff_csv({file}, sample_size = -1, buffer_size = {_SNIFF_BUFFER_BYTES}{options})"
    ).fetchall()
    layout = _CsvLayout(*row)
    for option in ("quote", "escape", "comment"):
        setattr(layout, option, getattr(layout, option).replace("(empty)", ""))
    # Only a column's type shows that the line after the skipped ones is a header, and not one more row.
    if layout.skip > (0 if not layout.header else 1 if layout.is_all_text else _MAX_TITLE_LINES):
        raise _LayoutError
    # If rows differ in length, DuckDB chooses a delimiter that does not occur.
    unused = set() if delimiter else set(",;|\t") - {layout.delimiter}
    if len(layout.columns) == 1 and unused & set(layout.columns[0]["name"]):
        raise _LayoutError
    return layout


def _select(values: str, files: InputFiles, source: str) -> str:
    return f"SELECT {', '.join([values, *map(identifier, files.partitions)])} FROM {source}"


def _require_distinct(files: InputFiles, columns: Iterable[str]) -> None:
    """DuckDB would replace a column's values with those of a partition that has the same name."""
    if set(map(str.lower, files.partitions)) & set(map(str.lower, columns)):
        raise _LayoutError


def _parquet_view(connection: duckdb.DuckDBPyConnection, files: InputFiles) -> _View:
    described = (f"DESCRIBE FROM read_parquet({one}, hive_partitioning = false)" for one in files.each)
    schemas = dict.fromkeys(tuple(row[:2] for row in connection.execute(query).fetchall()) for query in described)
    warnings = cgs_raw.check_widening(map(dict, schemas))
    columns = [name for name, _ in warnings.columns]
    if any(len(schema) < len(columns) for schema in schemas):
        raise _LayoutError
    # Polars also writes the partition columns into the files.
    has_partitions = set(files.partitions) <= set(columns)
    if not has_partitions:
        _require_distinct(files, columns)
    # Without this option, DuckDB converts the other files' values to the first file's types.
    by_name = f"union_by_name = {len(schemas) > 1}"
    return _View(f"FROM read_parquet({files.plain if has_partitions else files.partitioned}, {by_name})", warnings)


def _csv_view(connection: duckdb.DuckDBPyConnection, files: InputFiles, delimiter: str | None, script: str) -> _View:
    file = files.largest
    try:
        # A row can start with `#`, so comments are allowed only if the file cannot be read otherwise.
        layout = _sniff(connection, file, delimiter, "")
    except (duckdb.InvalidInputException, _LayoutError):
        layout = _sniff(connection, file, delimiter, "#")
    if len(layout.columns) == 1 and layout.columns[0]["name"].startswith("#"):
        # A leading comment can pass as the header of a single column.
        with suppress(duckdb.InvalidInputException, _LayoutError):
            commented = _sniff(connection, file, delimiter, "#")
            layout = commented if len(commented.columns) > 1 else layout
    if len(files.each) > 1 and not layout.quote:
        # The other files may have quoted values.
        layout.quote = '"'
    if len(files.each) > 1 and not layout.escape:
        layout.escape = layout.quote
    columns = [
        Column(column["name"], conversions_for(column["type"], layout.formats(column["type"])))
        for column in layout.columns
    ]
    options = (
        f"auto_detect = false, delim = {literal(layout.delimiter)}, quote = {literal(layout.quote)}, "
        f"escape = {literal(layout.escape)}, comment = {literal(layout.comment)}, skip = {layout.skip}, "
        f"columns = {_struct({column.name: 'VARCHAR' for column in columns})}"
    )
    if layout.header and len(files.each) > 1:
        heads = (f"FROM read_csv({one}, {options}, header = false, hive_partitioning = false)" for one in files.each)
        if len({connection.execute(f"{head} LIMIT 1").fetchone() for head in heads} - {None}) > 1:
            raise _LayoutError
    _require_distinct(files, (column.name for column in columns))
    source = f"read_csv({files.partitioned}, {options}, header = {layout.header})"
    sql = DuckDb(connection)
    header = [column.name for column in columns] if layout.header else None
    warnings = cgs_raw.check_text_file(sql, source, columns, header, script)
    warnings.columns = [(column.name, column.notes) for column in columns]
    if layout.skip:
        warnings.general.append(
            f"the header is taken to be line {layout.skip + 1}, and the lines before it are skipped."
        )
    if layout.comment:
        warnings.general.append("the text from # to the end of a line is skipped as a comment.")
    if layout.quote == "'":
        warnings.general.append("an apostrophe at the start of a value is read as a quotation mark.")
    values = ", ".join(f"{column.value(sql)} AS {identifier(column.name)}" for column in columns)
    return _View(_select(values, files, source), warnings)


@dataclass
class _JsonType:
    """A detected type, with a column for each field that is not itself a list, a map or an object."""

    detected: DuckDBPyType
    children: dict[str, "_JsonType"]
    column: Column | None = None

    @classmethod
    def new(cls, name: str, detected: DuckDBPyType, nesting: Callable[[Expression], str] | None = None) -> "_JsonType":
        if detected.id not in ("struct", "list", "map"):
            kind = str(detected)
            conversions = conversions_for(kind) if kind in _JSON_FORMATS else []
            # A nested value is converted by casting the whole column, which cannot apply a format.
            if conversions and nesting is None:
                conversions = conversions_for(kind, [None, *_JSON_FORMATS[kind]])
            return cls(detected, {}, Column(name, conversions, declared=True, nesting=nesting))

        def nested(key: str) -> Callable[[Expression], str]:
            def in_row(condition: Expression) -> str:
                def in_value(value: str) -> str:
                    if detected.id == "struct":
                        return str(condition(f"struct_extract({value}, {literal(key)})"))
                    items = value if detected.id == "list" else f"map_{key}s({value})"
                    return f"list_bool_or(list_transform({items}, lambda item: {condition('item')}))"

                return nesting(in_value) if nesting else in_value(identifier(name))

            return in_row

        children = cast("list[tuple[str, DuckDBPyType]]", detected.children)
        return cls(detected, {key: cls.new(name, child, nested(key)) for key, child in children})

    def fields(self) -> list[tuple[str, Column]]:
        """Returns each field's detected type and column."""
        if self.column:
            return [(str(self.detected), self.column)]
        return [entry for child in self.children.values() for entry in child.fields()]

    def sql(self, *, converted: bool) -> str:
        """Returns the type as which the values are read, or the type to which they are converted."""
        if self.column:
            if converted and self.column.conversions:
                return str(self.column.conversions[0].type)
            return "VARCHAR" if str(self.detected) in _JSON_FORMATS else str(self.detected)
        children = {key: child.sql(converted=converted) for key, child in self.children.items()}
        if self.detected.id == "struct":
            return f"STRUCT({', '.join(f'{identifier(key)} {kind}' for key, kind in children.items())})"
        return f"{children['child']}[]" if self.detected.id == "list" else f"MAP({', '.join(children.values())})"


def _json_view(connection: duckdb.DuckDBPyConnection, files: InputFiles) -> _View:
    file = files.plain
    whole_file = f"FROM read_json({file}, sample_size = -1, maximum_sample_files = -1)"
    described = connection.execute(f"DESCRIBE {whole_file}").fetchall()
    types = {name: _JsonType.new(name, connection.sqltype(kind)) for name, kind, *_ in described}
    fields = [entry for kind in types.values() for entry in kind.fields()]
    read_as = _struct({name: kind.sql(converted=False) for name, kind in types.items()})
    # If the values are not objects with common keys, DuckDB returns each whole value in a column named `json`.
    records = list(types) != ["json"] or _has_only_key_json(connection, file)
    _require_distinct(files, types)
    source = f"read_json({files.partitioned}, records = {records}, columns = {read_as})"
    keys = [Column(name, [], declared=True) for name, kind, *_ in described if records and kind != '"NULL"']
    check(DuckDb(connection), source, [*keys, *(column for _, column in fields)])
    if any(key.rows == 0 for key in keys):
        if files.partitions:
            raise _LayoutError
        # DuckDB renames keys that differ only in case, and a list of columns cannot refer to them.
        return _View(
            whole_file, Warnings(["some keys are renamed, so numbers and dates are not checked for lost precision."])
        )

    for detected, column in fields:
        if detected == "JSON" and column.rows and column.nesting is None:
            column.notes.append("is read as JSON, because its values have no common type. Cast it to compare them.")
    values = ", ".join(
        (
            kind.column.value(DuckDb(connection))
            if kind.column
            else f"CAST({identifier(name)} AS {kind.sql(converted=True)})"
        )
        + f" AS {identifier(name)}"
        for name, kind in types.items()
    )
    notes = [(name, [note for _, column in kind.fields() for note in column.notes]) for name, kind in types.items()]
    return _View(_select(values, files, source), Warnings(columns=notes))


def _has_only_key_json(connection: duckdb.DuckDBPyConnection, file: str) -> bool:
    """Returns whether the file consists of objects whose only key is `json`."""
    condition = "json_type(json) = 'OBJECT' AND list_has_all(['json'], json_keys(json))"
    return bool(connection.execute(f"SELECT bool_and({condition}) FROM read_json_objects({file})").fetchall()[0][0])
