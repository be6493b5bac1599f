"""Classifies DuckDB's errors by their fields, and tells an author how to correct a statement."""

import json
import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from itertools import pairwise

import duckdb

from ..inside.cgs_script_text import identifier
from .columns import Column
from .comparisons import Comparison, Operand
from .sql_text import SqlText, Statement, column_name, using_columns

Tables = Mapping[str, Sequence[Column]]

#: Names that Spark resolves although no table has such a column.
_IMPLICIT_NAME = re.compile(
    r"col\d*|key|value|pos|id|_\w+|grouping__id|current_\w+|(session_)?user|dayofyear"
    r"|(year|quarter|month|week|day|hour|minute|(milli|micro|nano)?second)s?"
)
#: After any other token, a name can be an alias that the script defines.
_BEFORE_REFERENCE = {
    *"(,.=<>+-/*%",
    *("<=", ">=", "<>", "!=", "==", "||", "select", "distinct", "where", "on", "and", "or", "not", "by", "having"),
    *("case", "when", "then", "else", "between"),
}
_MAX_COLUMNS_SHOWN = 20
_MAX_MESSAGE_CHARS = 300


class BindError:
    """An error from a connection with `errors_as_json`."""

    def __init__(self, error: duckdb.Error, text: SqlText, statement: Statement, tables: Tables) -> None:
        try:
            fields = json.loads("{" + str(error).partition("{")[2])
        except ValueError:
            fields = {}
        start, length = json.loads(fields.get("location", "[0,0]"))
        self._message = str(fields.get("exception_message", error))
        self._candidates = fields.get("candidates", "").split(",")
        self._tables = tables
        self.offset: int = max(start, statement.tokens[0].start)
        self.is_binding = isinstance(error, duckdb.BinderException | duckdb.CatalogException)

        table = fields.get("name") if fields.get("type") in ("Table", "View") else None
        is_path = table is not None and ("." in table or "/" in table)
        self.reads_file = is_path or isinstance(error, duckdb.PermissionException)
        self.missing_table: str | None = table.lower() if table and not is_path else None

        is_binder = isinstance(error, duckdb.BinderException)
        before = [token.word for token in statement.tokens if token.start < start][-2:]
        #: Whether a value cannot be compared with the rows of a subquery.
        self.is_about_in = is_binder and before[1:] == ["in"] and before[0] != ")" and text.excerpt(start, 1) == "("
        self._keys = [token.name for token in using_columns(statement.tokens) if is_binder and not start]
        if self.is_about_in:
            self._keys = [token.name for token in statement.tokens if token.start < start][-3:-1]
        #: A column that neither an input nor the script has, in DuckDB or in Spark.
        self.misspelt_column: str | None = None
        if is_binder:
            places = [(token.name, token.start) for token in using_columns(statement.tokens)]
            for name, offset in [(column_name(text.excerpt(start, length)), start)] if start else places:
                if name and self._is_nowhere(name.lower(), text):
                    self.misspelt_column, self.offset = name, offset
                    break

    def describe(self, inputs: Sequence[str]) -> str:
        if self.missing_table:
            guess = _suggestion(self.missing_table, {name: name for name in inputs})
            return (
                f"there is no table named {self.missing_table}.{guess} The job's inputs are: {', '.join(inputs)}. "
                "To read another, choose it as an input"
            )
        if self.misspelt_column:
            known = {name: name for name in self._candidates}
            for table, columns in self._tables.items():
                known |= {column.name: f"{table}.{_shown(column.name)}" for column in columns}
            listed = "; ".join(f"{table} has {_listed(columns)}" for table, columns in self._tables.items())
            advice = _suggestion(self.misspelt_column, known) or f" {listed}"
            return f"no input has a column named {_shown(self.misspelt_column)}.{advice}"
        # DuckDB calls a view a values list, and can list dozens of a function's signatures.
        message = self._message.replace("Values list", "Table").partition("\n\t")[0]
        return " ".join(message.split())[:_MAX_MESSAGE_CHARS] + self._advice_on_keys()

    def _advice_on_keys(self) -> str:
        """DuckDB itself refuses mixed types in IN and in FULL JOIN … USING, but does not say which columns it means."""
        for key in self._keys:
            pairs = [(table, one) for table, all_ in self._tables.items() for one in all_ if one.name.lower() == key]
            if len({column.kind for _, column in pairs}) > 1 or (pairs and self.is_about_in):
                listed = " and ".join(f"{table}.{_shown(column.name)} is {column.kind}" for table, column in pairs)
                return f". Here, {listed}. CAST one key to the type of the other. As text, 007 differs from 7"
        return ""

    def _is_nowhere(self, name: str, text: SqlText) -> bool:
        columns = {column.name.lower() for columns in self._tables.values() for column in columns}
        if name in columns or name in self._tables or not name.isidentifier() or _IMPLICIT_NAME.fullmatch(name):
            return False
        if any(token.text == "->" for token in text.tokens):
            return False
        triples = zip(pairwise(text.tokens), [*(token.text for token in text.tokens[2:]), ""], strict=True)
        return all(
            before.word in _BEFORE_REFERENCE and after not in ("(", ".", ":", "=>", ":=")
            for (before, token), after in triples
            if token.name == name
        )


def describe_keys(comparison: Comparison, tables: Tables, *, is_spark: bool) -> str:
    sides = [comparison.left, comparison.right]
    joined = f"the join compares {_describe(sides[0], tables)} with {_describe(sides[1], tables)}"
    if not any(side.family == "text" for side in sides):
        return f"{joined}. Join with ON, and CAST one key to the type of the other"
    other = next(side for side in sides if side.family != "text")
    cast = f"CAST({_reference(other, tables)[0] or '…'} AS {'STRING' if is_spark else 'VARCHAR'})"
    advice = cast
    if other.family == "number":
        code = _reference(next(side for side in sides if side is not other), tables)[0] or "…"
        advice = f"TRY_CAST({code} AS BIGINT) if 007 and 7 are the same key, or {cast} if they are not"
    return (
        f"{joined}, which would convert the text, so that 007 matches 7 and other text fails the run. Ask the owners "
        f"to provide both keys with the same type, or join with ON and {advice}"
    )


def describe_zones(comparison: Comparison, tables: Tables, *, is_spark: bool) -> str:
    instant, local = sorted((comparison.left, comparison.right), key=lambda side: side.family != "timestamptz")
    name = _reference(instant, tables)[0] or "…"
    form = f"from_utc_timestamp({name}, 'Europe/Berlin')" if is_spark else f"({name} AT TIME ZONE 'Europe/Berlin')"
    return (
        f"{_describe(instant, tables)} is in UTC, but {_describe(local, tables)} has no time zone. State the zone of "
        f"the latter, as in {form}"
    )


def describe_constant(value: str, other: Operand, tables: Tables) -> str:
    return f"{value[:60]!r} cannot be compared with {_describe(other, tables)}, because it is not such a value"


def _describe(operand: Operand, tables: Tables) -> str:
    name, kind = _reference(operand, tables)
    return f"{name or 'an expression'} ({kind})"


def _reference(operand: Operand, tables: Tables) -> tuple[str | None, str | None]:
    """Returns a column's name and type, with its table if only one input has such a column."""
    if operand.column is None:
        return None, operand.family
    sql_type = operand.sql_type.replace("TIMESTAMP WITH TIME ZONE", "TIMESTAMPTZ")
    found = [
        (f"{table}.{_shown(column.name)}", column.kind)
        for table, columns in tables.items()
        for column in columns
        if column.name.lower() == operand.column.lower() and (column.sql_type or "").partition("(")[0] == sql_type
    ]
    return found[0] if len(found) == 1 else (_shown(operand.column), found[0][1] if found else operand.family)


def _suggestion(name: str, known: Mapping[str, str]) -> str:
    """`known` maps each name to the form in which it is suggested."""
    lowered = {key.lower(): shown for key, shown in known.items()}
    close = get_close_matches(name.lower(), lowered, n=1)
    return f" Did you mean {lowered[close[0]]}?" if close else ""


def _listed(columns: Sequence[Column]) -> str:
    names = [_shown(column.name) for column in columns[:_MAX_COLUMNS_SHOWN]]
    return ", ".join(names + ["…"] * (len(columns) > _MAX_COLUMNS_SHOWN))


def _shown(name: str) -> str:
    return name if name.isidentifier() else identifier(name)
