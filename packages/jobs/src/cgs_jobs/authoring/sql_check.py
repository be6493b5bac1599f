"""Binds an SQL script to the shared columns of its inputs, without running any of its queries.

Only a statement that would fail, or that compares different key types or time zones, is a problem. Whatever depends on
something unknown, such as a raw file or the rows themselves, gives a note instead.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import duckdb

from ..inside.cgs_script_text import identifier
from ..model import Script
from ..source_check import Problem
from .columns import Column, connect
from .comparisons import FIRST_OFFSET, Comparison, comparisons
from .sql_errors import BindError, describe_constant, describe_keys, describe_zones
from .sql_text import SqlText, Statement, Token, from_spark

#: The objects that can be created without reading a row.
_OBJECTS = {"table", "view", "macro", "function", "schema", "sequence", "type", "index"}
#: Statements and settings that cannot change how a later statement binds.
_NEUTRAL_VERBS = {"analyze", "begin", "checkpoint", "comment", "commit", "export", "vacuum"}
_NEUTRAL_SETTINGS = {"threads", "memory_limit", "max_memory", "preserve_insertion_order", "timezone", "time"}
_READS_FILE = "it reads a file directly"
_MAX_LINES_SHOWN = 5


@dataclass
class Findings:
    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    #: The place of each equality between two columns that have shapes, with their names and shapes. cgs compares those.
    joins: list[dict[str, Any]] = field(default_factory=list)


def check_sql(script: Script, tables: Mapping[str, list[Column] | None], duckdb_version: str | None = None) -> Findings:
    """Checks a script up to its first faulty statement. An input is `None` in `tables` if its columns are unknown.

    `script.parameters` has an example of each parameter, and `duckdb_version` is the version that the job will use.
    """
    with connect() as connection:
        is_native = script.kind == "sql" and duckdb_version in (None, duckdb.__version__)
        return _Binder(connection, script, tables, is_native=is_native).check()


class _UncheckedError(Exception):
    """A statement cannot be checked. The text continues the sentence "… was not checked, because"."""


class _Binder:
    def __init__(
        self,
        connection: duckdb.DuckDBPyConnection,
        script: Script,
        tables: Mapping[str, list[Column] | None],
        *,
        is_native: bool,
    ) -> None:
        self.connection = connection
        self.script = script
        self.is_spark = script.kind == "spark-sql"
        self.text = SqlText(from_spark(script.text) if self.is_spark else script.text, script.parameters)
        #: Whether the job runs in this version of DuckDB. Otherwise, only errors about names and keys are certain.
        self.is_native = is_native
        self.inputs = list(tables)
        self.tables = {name: columns for name, columns in tables.items() if columns and self._declare(name, columns)}
        self.defined = set(self.tables)
        self.nested = {one.name.lower() for columns in self.tables.values() for one in columns if not one.sql_type}
        self.uses_nested = any(token.name in self.nested for token in self.text.tokens)
        #: The objects that exist in a run but not here, each with the reason.
        self.unknown = {name: f"the columns of {name} are not known" for name in tables if name not in self.tables}
        #: The lines of the unchecked statements, by reason.
        self.skipped: dict[str, set[int]] = {}
        self.key_notes: list[str] = []
        self.joins: list[dict[str, Any]] = []

    def check(self) -> Findings:
        findings = Findings()
        for statement in self.text.statements():
            try:
                findings.problems = [] if self._is_neutral(statement) else self._check_statement(statement)
            except _UncheckedError as why:
                if not self._can_continue_after(statement, str(why)):
                    line = self.text.line(statement.tokens[0].start)
                    findings.notes.append(f"The SQL was not checked from line {line} onwards, because {why}.")
                    break
                self._skip(statement, str(why))
            if findings.problems:
                break
        for reason, lines in self.skipped.items():
            listed = ", ".join(map(str, sorted(lines)[:_MAX_LINES_SHOWN])) + ", …" * (len(lines) > _MAX_LINES_SHOWN)
            noun = "line" if len(lines) == 1 else "lines"
            findings.notes.append(f"The SQL at {noun} {listed} was not fully checked, because {reason}.")
        findings.notes += dict.fromkeys(self.key_notes)
        findings.problems += self._ambiguous_weekdays()
        findings.joins = self.joins
        return findings

    def _ambiguous_weekdays(self) -> Iterator[Problem]:
        """Databases give Sunday the number 0, 1 or 7, so an author can mean another day than the job counts."""
        names = {"dayofweek", "dow"} if self.is_spark else {"dayofweek", "dow", "weekday"}
        form = "weekday(day) + 1" if self.is_spark else "isodow(day)"
        tokens = self.text.tokens
        for (call, before), (token, after) in zip(pairwise(tokens[:1] * 2 + tokens), pairwise(tokens), strict=False):
            is_part = call.word in ("extract", "date_part", "datepart") and token.word.strip("'") in names
            is_alias = before.word in ("with", "recursive", "as") or before.text == ")"
            if is_part or (token.word in names and after.text == "(" and not is_alias):
                message = f"databases number {token.text} differently. Use {form}, in which Monday is 1 and Sunday 7"
                yield Problem(self.script.file_name, self.text.line(token.start), "AmbiguousSql", message)

    def _record_join(self, comparison: Comparison, query: list[Token]) -> None:
        keys = []
        for side in (comparison.left, comparison.right):
            number, position = side.origin.column or (0, 0)
            table = dict(enumerate(self.inputs, 1)).get(number, "")
            columns = self.tables.get(table, [])[position : position + 1]
            # A cast removes leading zeros, but not a prefix.
            keys += [(table, one) for one in columns if one.shape and not (side.origin.is_cast and one.shape[0] == "0")]
        if comparison.is_equality and not comparison.is_dispensable and len({table for table, _ in keys}) == 2:
            line = self.text.line(comparison.offset_in(query))
            named = [(f"{table}.{column.name}", column.shape) for table, column in keys]
            self.joins.append({"file": self.script.file_name, "line": line, "keys": named})

    def _declare(self, name: str, columns: list[Column]) -> bool:
        """Creates an input's view. A nested column gets the type BIT, which no comparison of keys considers."""
        types = [(column.name, column.sql_type or "BIT") for column in columns]
        try:
            self._create_empty(f"CREATE VIEW {identifier(name)}", types, FIRST_OFFSET + self.inputs.index(name) + 1)
        except duckdb.Error:
            return False
        return True

    def _create_empty(self, head: str, columns: list[tuple[str, str]], offset: int = 0) -> None:
        values = ", ".join(f"CAST(NULL AS {sql_type}) AS {identifier(name)}" for name, sql_type in columns)
        self.connection.execute(f"{head} AS SELECT {values} LIMIT 0 OFFSET {offset}")

    def _is_neutral(self, statement: Statement) -> bool:
        if self.is_spark:
            return statement.verb == "set"
        if statement.verb in ("set", "reset", "pragma"):
            return any(token.word in _NEUTRAL_SETTINGS for token in statement.tokens[1:2])
        return statement.verb in _NEUTRAL_VERBS

    def _check_statement(self, statement: Statement) -> list[Problem]:
        try:
            parsed = self._parse(statement.tokens)
            if missing := sorted(parsed.named_parameters - self.script.parameters.keys()):
                if self.is_spark:
                    raise _UncheckedError("only Spark can tell whether it is valid")
                message = f"${missing[0]} is not a parameter of this job. Add the parameter {missing[0]}=RANGE"
                return [self._problem(statement.tokens[0].start, message)]
            if parsed.type.name == "MULTI" and statement.query:
                raise _UncheckedError("the columns of a PIVOT depend on the rows")
            self._bind(statement)
            self.defined.add(statement.created[1] or "")
            return self._check_comparisons(statement) if statement.query else []
        except duckdb.Error as error:
            return [self._explain(BindError(error, self.text, statement, self.tables), statement)]

    def _parse(self, tokens: list[Token]) -> duckdb.Statement:
        return self.connection.extract_statements(self.text.sql(tokens))[-1]

    def _execute(self, tokens: list[Token], prefix: str = "") -> list[tuple[Any, ...]]:
        values = {name: self.script.parameters[name] for name in self._parse(tokens).named_parameters}
        return list(self.connection.execute(self.text.sql(tokens, prefix), values or None).fetchall())

    def _bind(self, statement: Statement) -> None:
        """Executes only statements that change the catalogue, so every table stays empty."""
        tokens, query, created = statement.tokens, statement.query, statement.created[0]
        if created == "table" and query:
            # WITH NO DATA would still run the query.
            columns = [(row[0], row[1]) for row in self._execute(query, "DESCRIBE")]
            self._create_empty(self.text.sql(tokens[: -len(query) - 1]), columns)
        elif created == "type" and any(token.word in ("select", "from") for token in tokens):
            raise _UncheckedError("the values of its type depend on the rows")
        elif created in _OBJECTS or statement.verb in ("drop", "alter"):
            self._execute(tokens)
        elif query:
            self._execute(query, "EXPLAIN (FORMAT json)")
        elif statement.verb == "copy" and (end := statement.outermost("to")):
            self.connection.execute(self.text.sql(tokens[1 : min(end, statement.outermost("(") or end)], "DESCRIBE"))
        else:
            raise _UncheckedError(_READS_FILE if statement.verb == "copy" else "only a run can tell what it does")

    def _explain(self, error: BindError, statement: Statement) -> Problem:
        """Returns the problem if a run would fail too, and otherwise raises `_UncheckedError`."""
        names = [error.missing_table, *(token.name for token in statement.tokens)]
        if reason := next((self.unknown[name] for name in names if name in self.unknown), None):
            other = self._other_missing_table(statement)
            if other is None:
                raise _UncheckedError(reason)
            error = other
        if error.reads_file:
            raise _UncheckedError(_READS_FILE)
        is_about_columns = bool(error.misspelt_column or error.is_about_in) and not self.uses_nested
        if error.missing_table or is_about_columns or (error.is_binding and self.is_native and not self.nested):
            return self._problem(error.offset, error.describe(self.inputs))
        if error.is_binding and self.is_native:
            raise _UncheckedError("the inner types of nested columns are not shared")
        raise _UncheckedError(f"only {'Spark' if self.is_spark else 'a run'} can tell whether it is valid")

    def _other_missing_table(self, statement: Statement) -> BindError | None:
        """Looks for a misspelt table, which the binder does not reach after an input with unknown columns."""
        query = statement.query
        nodes = self._serialize("json_serialize_sql(?)", self.text.sql(query)) if query else []
        defined = {entry["key"].lower() for node in nodes for entry in node.get("cte_map", {}).get("map", ())}
        by_offset = {token.start: token for token in query}
        for node in nodes:
            name = by_offset.get(node.get("query_location", -1)) if node.get("type") == "BASE_TABLE" else None
            if name and name.name == node["table_name"].lower() and name.name not in {*defined, *self.unknown}:
                try:
                    self.connection.execute(self.text.sql([name], "DESCRIBE FROM"))
                except duckdb.Error as error:
                    found = BindError(error, self.text, statement, self.tables)
                    if found.missing_table == name.name:
                        return found
        return None

    def _check_comparisons(self, statement: Statement) -> list[Problem]:
        call = "json_serialize_plan(?, optimize := false, skip_null := true, skip_empty := true, skip_default := true)"
        plans = self._serialize(call, self.text.sql(statement.query, with_values=True))[-1].get("plans")
        if not plans:
            self._skip(statement, "DuckDB does not show the types of its join keys")
            return []
        faults = dict(self._faulty_comparisons(plans[0], statement.query))
        return [self._problem(faults[message], message) for message in sorted(faults, key=faults.__getitem__)]

    def _faulty_comparisons(self, plan: dict[str, Any], query: list[Token]) -> Iterator[tuple[str, int]]:
        for comparison in comparisons(plan, self.text):
            if comparison.mixes_zones:
                yield describe_zones(comparison, self.tables, is_spark=self.is_spark), comparison.offset_in(query)
            elif comparison.mixes_key_types and not comparison.is_within_one_table:
                offset = comparison.offset_in(query)
                if comparison.may_be_intended:
                    self.key_notes.append(
                        f"The join at line {self.text.line(offset)} compares the types {comparison.left.family} "
                        f"and {comparison.right.family}. They match only if they are the same point in time."
                    )
                else:
                    yield describe_keys(comparison, self.tables, is_spark=self.is_spark), offset
            elif self.is_native and (found := comparison.converted_text):
                value, other = found
                # DuckDB reads '0x10' only as an integer. The plan omits a decimal's digits, so DOUBLE stands in for it.
                kinds = [other.sql_type, *(["DOUBLE"] if other.family == "number" else [])]
                cast = "SELECT " + " AND ".join(f"TRY_CAST($1 AS {kind}) IS NULL" for kind in kinds)
                if self.connection.execute(cast, [value]).fetchall() == [(True,)]:
                    yield describe_constant(value, other, self.tables), comparison.offset_in(query)
            self._record_join(comparison, query)

    def _serialize(self, call: str, sql: str) -> list[dict[str, Any]]:
        """Returns every object in the JSON that a function gives for a statement, the outermost last."""
        objects: list[dict[str, Any]] = []

        def collect(found: dict[str, Any]) -> dict[str, Any]:
            objects.append(found)
            return found

        # The script can have defined a macro with the function's name.
        [(text,)] = self.connection.execute(f"SELECT system.main.{call}", [sql]).fetchall()
        json.loads(text, object_hook=collect)
        return objects

    def _can_continue_after(self, statement: Statement, reason: str) -> bool:
        """Records what an unchecked statement creates. Returns false if it can affect later statements otherwise."""
        kind, name = statement.created
        if not kind:
            return statement.verb == "copy" or bool(statement.query)
        if name is None or name in self.defined or kind not in ("table", "view", "macro", "function"):
            return False
        self.unknown[name] = reason
        return True

    def _skip(self, statement: Statement, reason: str) -> None:
        self.skipped.setdefault(reason, set()).add(self.text.line(statement.tokens[0].start))

    def _problem(self, offset: int, message: str) -> Problem:
        return Problem(self.script.file_name, self.text.line(offset), "InvalidSql", message)
