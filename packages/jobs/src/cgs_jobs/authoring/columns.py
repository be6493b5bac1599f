"""The shared columns of an imported table, as DuckDB sees them."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import duckdb

_SQL_TYPES = {
    "text": "VARCHAR",
    "boolean": "BOOLEAN",
    "integer": "BIGINT",
    "int": "INTEGER",
    "smallint": "SMALLINT",
    "tinyint": "TINYINT",
    "double": "DOUBLE",
    "float": "FLOAT",
    "date": "DATE",
    "timestamp": "TIMESTAMP",
    "timestamptz": "TIMESTAMPTZ",
    "binary": "BLOB",
}
_DECIMAL = re.compile(r"decimal\(([0-9]{1,2}),([0-9]{1,2})\)")


@dataclass(frozen=True)
class Column:
    """A name, a type as cgs writes it, and the shape of the column's IDs if its owner shares one."""

    name: str
    kind: str
    shape: str | None = None

    @property
    def digits(self) -> tuple[int, int] | None:
        """The precision and scale of a decimal."""
        found = _DECIMAL.fullmatch(self.kind)
        precision, scale = (int(found[1]), int(found[2])) if found else (0, 0)
        return (precision, scale) if max(scale, 1) <= precision <= 38 else None

    @property
    def sql_type(self) -> str | None:
        """`None` for a nested column, whose inner types are not shared, and for a type from a later release."""
        return self.kind.upper() if self.digits else _SQL_TYPES.get(self.kind)


def parse_columns(columns: Iterable[Mapping[str, str]]) -> list[Column]:
    return [Column(column["name"], column["type"], column.get("shape")) for column in columns]


def connect(*, has_files: bool = False) -> duckdb.DuckDBPyConnection:
    """Opens a database in memory that loads no extensions, and whose settings no statement can change."""
    connection = duckdb.connect(
        config={
            "enable_external_access": has_files,
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
            "threads": 1,
            "memory_limit": "256MiB",
            "temp_directory": "",
        }
    )
    connection.execute(
        "SET python_enable_replacements = false; SET enable_progress_bar = false; SET errors_as_json = true;"
        "PRAGMA disable_optimizer; SET lock_configuration = true"
    )
    return connection
