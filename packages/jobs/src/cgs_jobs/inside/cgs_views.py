"""Creates the views through which an SQL script reads its imported tables. No log line contains a value."""

import glob
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

import cgs_log
import duckdb
from cgs_file_names import table_parts
from cgs_log import StatementError
from cgs_script_text import identifier, literal, refers_to

_LEADING_ZERO = r"\s*[-+]?0\d+(\.\d*)?\s*"
_NUMBERS = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT", "DECIMAL", "FLOAT", "DOUBLE")


def create(connection: duckdb.DuckDBPyConnection, tables: Mapping[str, Path]) -> None:
    """Creates a view for each imported table."""
    for name, path in tables.items():
        files = ", ".join(literal(glob.escape(str(part))) for part in table_parts(path))
        source = f"read_parquet([{files}], hive_partitioning = false, union_by_name = true)"
        try:
            connection.execute(f"CREATE VIEW {identifier(name)} AS FROM {source}")
        except duckdb.Error as error:
            raise StatementError(f"input {name}", str(error)) from error


def explain_missing(connection: duckdb.DuckDBPyConnection, raw: Mapping[str, Path], script: str) -> None:
    """Logs the cure for each raw input that a failed script names without having defined it."""
    for name, path in raw.items():
        if refers_to(script, name) and not _types(connection, name):
            files = f"inputs/{path.name}{'/**' if path.is_dir() else ''}"
            cgs_log.note_raw_input(name, f"call read_csv, read_json or read_parquet on '{files}'")


def warn_about_codes(
    connection: duckdb.DuckDBPyConnection, raw: Collection[str], tables: Collection[str], script: str
) -> None:
    """Warns about codes such as `007` that the script may compare with another input's numbers.

    DuckDB would cast the codes to numbers, so that `007` and `0007` would both match 7. A proposal checks the joins of
    imported tables, so this covers the views and tables that the script has named after its raw inputs.
    """
    names = [name for name in (*tables, *raw) if refers_to(script, name)]
    if len(names) < 2 or set(names) <= set(tables):
        return
    types = {name: _types(connection, name) for name in names}
    is_natural = refers_to(script, "natural")
    used = {
        name: {column: kind for column, kind in columns.items() if is_natural or refers_to(script, column)}
        for name, columns in types.items()
    }
    numeric = [name for name in names if any(kind.startswith(_NUMBERS) for kind in used[name].values())]
    for name in names:
        texts = [column for column, kind in used[name].items() if kind == "VARCHAR"]
        if not texts or all(other == name or {name, other} <= set(tables) for other in numeric):
            continue
        tests = ", ".join(f"bool_or(regexp_full_match({identifier(text)}, '{_LEADING_ZERO}'))" for text in texts)
        # The script need not have read every row of its view, so an error here is not its failure.
        with suppress(duckdb.Error):
            [found] = connection.execute(f"SELECT {tests} FROM {identifier(name)}").fetchall()
            for column in (text for text, has_codes in zip(texts, found, strict=True) if has_codes):
                # A name can be a value from a row, if the file has no header. The log repeats only the script's names.
                shown = f" ({column})" if refers_to(script, column) else ""
                cgs_log.note(
                    f"Input {name}: column {list(types[name]).index(column) + 1}{shown} has codes with leading zeros. "
                    "To join it with another input's numbers, cast one of the two columns."
                )


def _types(connection: duckdb.DuckDBPyConnection, name: str) -> dict[str, str]:
    """Returns the types of a view's or a table's columns, or nothing if there is none with that name."""
    try:
        return {row[0]: row[1] for row in connection.execute(f"DESCRIBE {identifier(name)}").fetchall()}
    except duckdb.Error:
        return {}
