"""The differences between DuckDB's and Spark's SQL that matter to their shared rules for raw inputs."""

import re
from collections.abc import Sequence
from typing import Any, Protocol

_SPARK_TYPES = {"TIMESTAMP": "TIMESTAMP_NTZ", "TIMESTAMP WITH TIME ZONE": "TIMESTAMP"}
_SPARK_FIELDS = dict(zip("dmYHIMSp", ("d", "M", "yyyy", "H", "h", "mm", "ss", "a"), strict=True))


def literal(text: str) -> str:
    """Returns a string literal for DuckDB."""
    return "'" + text.replace("'", "''") + "'"


def identifier(name: str) -> str:
    """Returns a quoted identifier for DuckDB."""
    return '"' + name.replace('"', '""') + '"'


class Dialect(Protocol):
    """Builds expressions for one engine, and runs queries. `text` is always an SQL expression."""

    def rows(self, query: str) -> Sequence[Sequence[Any]]: ...

    def identifier(self, name: str) -> str: ...

    def search(self, text: str, pattern: str) -> str:
        """Returns the condition that the text contains a match for a regular expression."""

    def convert(self, text: str, kind: str, date_format: str | None) -> str:
        """Returns the text as a type with DuckDB's name `kind`, or NULL. `date_format` is in `strptime`'s notation."""

    def stack(self, texts: Sequence[str]) -> str:
        """Returns a select list that yields the columns `position` and `text`, with one row for each text."""


class DuckDb:
    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def rows(self, query: str) -> Sequence[Sequence[Any]]:
        return list(self._connection.execute(query).fetchall())

    def identifier(self, name: str) -> str:
        return identifier(name)

    def search(self, text: str, pattern: str) -> str:
        return f"regexp_matches({text}, {literal(pattern)})"

    def convert(self, text: str, kind: str, date_format: str | None) -> str:
        value = text if date_format is None else f"try_strptime({text}, {literal(date_format)})"
        return f"TRY_CAST({value} AS {kind})"

    def stack(self, texts: Sequence[str]) -> str:
        return f"unnest(range({len(texts)})) AS position, unnest([{', '.join(texts)}]) AS text"


class Spark:
    def __init__(self, session: Any) -> None:
        self._session = session

    def rows(self, query: str) -> Sequence[Sequence[Any]]:
        return list(self._session.sql(query).collect())

    def identifier(self, name: str) -> str:
        return "`" + name.replace("`", "``") + "`"

    def search(self, text: str, pattern: str) -> str:
        return f"rlike({text}, r'{pattern}')"

    def convert(self, text: str, kind: str, date_format: str | None) -> str:
        value = f"trim({text})"
        if date_format is not None:
            pattern = re.sub("%(.)", lambda code: _SPARK_FIELDS[code[1]], date_format)
            value = f"try_to_timestamp({value}, '{pattern}')"
        elif kind.startswith(("DATE", "TIME")):
            # Spark's cast accepts only hyphens in a date.
            value = rf"regexp_replace({value}, r'^(\d+)[/. ](\d+)[/. ]', '$1-$2-')"
        return f"TRY_CAST({value} AS {_SPARK_TYPES.get(kind, kind)})"

    def stack(self, texts: Sequence[str]) -> str:
        return f"posexplode(array({', '.join(texts)})) AS (position, text)"
