"""Runs an SQL script in DuckDB."""

import os
import re
from collections.abc import Collection
from pathlib import Path

import cgs_job
import cgs_reads
import cgs_views
import duckdb
from cgs_log import StatementError, UsageError

_LEADING_COMMENTS = re.compile(r"(\s+|--.*)*")

# These return only a count, which must not replace a `result.csv` that the script wrote itself.
_WITHOUT_ROWS = (duckdb.StatementType.COPY, duckdb.StatementType.EXPORT, duckdb.StatementType.CREATE)


def run(file_name: str, text: str, tables: Collection[str]) -> None:
    """Executes each statement, and writes the last statement's rows to `result.csv`."""
    place = file_name
    raw = {name: path for name, path in cgs_job.inputs.items() if name not in tables}
    try:
        connection = duckdb.connect(
            config={
                "autoinstall_known_extensions": False,
                "autoload_known_extensions": False,
                # The default of four for each core would use up a low process limit.
                "async_threads": os.environ["SLURM_CPUS_ON_NODE"],
                "temp_directory": str(Path(os.environ["TMPDIR"], "duckdb")),
            }
        )
        # DuckDB would otherwise resolve an unknown table name to a variable of this function.
        connection.execute("SET python_enable_replacements = false")
        connection.execute("SET enable_progress_bar = false")
        connection.execute("SET TimeZone = 'UTC'")
        cgs_views.create(connection, {name: path for name, path in cgs_job.inputs.items() if name in tables})

        statements = _parse(connection, text)
        if cgs_reads.reads_indirectly(text, cgs_job.parameters):
            raise UsageError(
                "query and query_table detect a text file's types from its first rows, and can round later "
                "values. Write CREATE VIEW name AS FROM read_csv(...) or read_json(...), and pass that name instead."
            )
        offset = 0
        for number, statement in enumerate(statements, 1):
            offset = max(offset, text.find(statement.query, offset))
            line = text.count("\n", 0, _LEADING_COMMENTS.match(text, offset).end()) + 1  # type: ignore[union-attr]
            offset += len(statement.query)
            place = f"{file_name}, statement {number} at line {line}"
            values = _values(statement.named_parameters)
            query = cgs_reads.without_sampling(connection, statement.query)
            if statement.type in _WITHOUT_ROWS:
                connection.execute(statement if query == statement.query else query, values)
            elif (rows := connection.sql(_without_terminator(query), params=values)) is not None:
                # DuckDB computes only the rows that are read, and would skip a check such as `SELECT error(...)`.
                target = cgs_job.outputs / "result.csv" if number == len(statements) else os.devnull
                rows.write_csv(str(target), header=True, use_tmp_file=None if number == len(statements) else False)
        cgs_views.warn_about_codes(connection, raw, tables, text)
    except (duckdb.Error, UsageError) as error:
        if isinstance(error, duckdb.CatalogException):
            cgs_views.explain_missing(connection, raw, text)
        raise StatementError(place, str(error)) from error


def _parse(connection: duckdb.DuckDBPyConnection, text: str) -> list[duckdb.Statement]:
    try:
        return list(connection.extract_statements(text))
    except duckdb.ParserException as error:
        raise UsageError(str(error)) from None


def _without_terminator(query: str) -> str:
    """Removes the final semicolon. DuckDB wraps a query in `COPY (...)`, and misses a semicolon before a comment."""
    encoded = query.encode()
    for offset, kind in reversed(duckdb.tokenize(query)):
        if encoded[offset : offset + 1] != b";" and kind != duckdb.token_type.comment:
            break
        encoded = encoded[:offset]
    return encoded.decode()


def _values(names: set[str]) -> dict[str, object] | None:
    """Returns the values for a statement's placeholders. DuckDB refuses values that the statement does not use."""
    if missing := sorted(names - cgs_job.parameters.keys()):
        known = ", ".join(f"${name}" for name in cgs_job.parameters) or "none"
        raise UsageError(f"${missing[0]} is not a parameter of this job. Its parameters are: {known}")
    return {name: cgs_job.parameters[name] for name in names} or None
