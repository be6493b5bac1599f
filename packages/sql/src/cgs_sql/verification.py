"""Runs the SQL in DuckDB and its translation in the query engine, without noise or cuts, and compares the results."""

from __future__ import annotations

import math
import tempfile
from dataclasses import replace
from datetime import date
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from threading import Event, Thread
from typing import TYPE_CHECKING, Any

import duckdb
from answers.database import Database, QueryError
from answers.loading import needs_sha256
from answers.people_2.axes import NO_VALUE
from answers.people_2.plan import Sum
from answers.people_2.queries import KEY_BYTES, exact
from answers.tables import Dates, Integers
from sqlglot import exp

from . import synthetic
from .axes import axis_of
from .refusal import RefusedError, too_complex
from .relations import person_columns

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from answers.people_2.plan import Exact, Grouping, Plan
    from answers.tables import Column, Table

    from .analysis import Analysis, Output
    from .model import Node

MEMORY = 256 << 20
SECONDS = 30
Records = list[tuple[Any, ...]]


def verify(sql: str, analysis: Analysis, plan: Plan, values: Mapping[str, str], seed: int = 0) -> Records:
    """Refuses a translation whose result differs, and returns DuckDB's result. `values` are the parameters' values."""
    named = {identifier.name.lower() for identifier in analysis.select.find_all(exp.Identifier)}
    tables = {}
    for name, table in analysis.context.read.items():
        read = {table.day, *plan.columns_read.get(name, ())}
        tables[name] = replace(
            table,
            columns={title: one for title, one in table.columns.items() if title in read or title.lower() in named},
        )
    parts: list[Node] = [analysis.population]
    for group in analysis.groups:
        parts += filter(None, (group.value, group.rows))
    for _, measure in analysis.measures:
        parts += filter(None, (measure.value, measure.rows))
    rows = synthetic.rows_of(tables.values(), synthetic.Focus.of(parts), seed)
    types: dict[str, Callable[[str], object]] = {"text": str, "number": Decimal}
    typed = {
        name: types.get(kind, date.fromisoformat)(values[name])
        for name, kind in analysis.context.parameter_kinds.items()
    }
    expected = run_sql(sql, tables, rows, typed)
    plan = replace(plan, described={name: tables[name] for name in plan.described})
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=MEMORY, threads=1) as database:
        try:
            for name, table in plan.described.items():
                database.load(table, synthetic.for_engine(table, rows[name]), uses_sha256=needs_sha256(tables.values()))
            result = exact(database, plan, key=bytes(KEY_BYTES), seconds=SECONDS)
        except QueryError:
            raise too_complex() from None
    check_equal(analysis, plan, expected, result)
    return expected


def run_sql(
    sql: str, tables: Mapping[str, Table], rows: Mapping[str, list[dict[str, str]]], parameters: Mapping[str, object]
) -> Records:
    """Runs the SQL as it was written, in a database without files, network or extensions."""
    settings: dict[str, Any] = {"memory_limit": f"{MEMORY}B", "threads": 1, "temp_directory": ""}
    settings |= dict.fromkeys(
        ("autoinstall_known_extensions", "autoload_known_extensions", "allow_community_extensions"), False
    )
    with duckdb.connect(":memory:", config=settings) as database:
        for setting in ("python_enable_replacements", "enable_progress_bar", "enable_external_access"):
            database.execute(f"SET {setting} = false")
        database.execute("SET lock_configuration = true")
        for name, table in tables.items():
            columns = [f'cells[1] AS "{person}"' for person in person_columns(table)]
            for index, (title, column) in enumerate(table.columns.items(), 2):
                columns.append(f"""nullif(cells[{index}], '')::{sql_type(column)} AS "{title}" """)
            lines = "SELECT string_split(unnest(string_split(?, chr(10))), chr(9)) AS cells"
            text = "\n".join("\t".join(row.values()) for row in rows[name])
            database.execute(f'CREATE TABLE "{name}" AS SELECT {", ".join(columns)} FROM ({lines})', [text])
        is_done = Event()
        clock = Thread(target=interrupt_when_late, args=(database, is_done))
        clock.start()
        try:
            if [one.type for one in database.extract_statements(sql)] != [duckdb.StatementType.SELECT]:
                raise RefusedError(
                    "DuckDB does not read the SQL as a single SELECT.", "Remove comments and semicolons."
                )
            records: Records = database.execute(sql, parameters).fetchall()
        except (duckdb.InterruptException, duckdb.OutOfMemoryException):
            raise too_complex() from None
        except duckdb.Error as why:
            raise rejection(str(why), sql) from None
        finally:
            is_done.set()
            clock.join()
    return records


def interrupt_when_late(database: duckdb.DuckDBPyConnection, is_done: Event) -> None:
    """Interrupts repeatedly, since an interruption before the statement has begun is lost."""
    is_done.wait(SECONDS)
    while not is_done.wait(0.05):
        database.interrupt()


def rejection(message: str, sql: str) -> RefusedError:
    """Restates an error of DuckDB, whose last lines can be an excerpt of the SQL and a marker under it."""
    first, *rest = message.split("\n")
    offset = 0
    if len(rest) >= 2 and "^" in rest[-1]:
        offset = max(sql.find(rest[-2][rest[-1].index("^") :].removesuffix("...")), 0)
    return RefusedError(
        f"DuckDB rejects the query: {first[:300].rstrip('.!')}.", "Write it in DuckDB's dialect.", offset
    )


def sql_type(column: Column) -> str:
    """Returns the type that a column has in SQL."""
    if isinstance(column, Integers):
        return f"DECIMAL(28, {column.decimals})" if column.decimals else "BIGINT"
    return ("TIMESTAMP" if column.has_time else "DATE") if isinstance(column, Dates) else "VARCHAR"


def check_equal(analysis: Analysis, plan: Plan, expected: Records, result: Exact) -> None:
    """Checks that both results have the same groups, with the same figures."""
    axes = [axis_of(group.value) for group in analysis.groups]
    places = []
    for record in expected:
        place = 0
        for group, axis, grouping in zip(analysis.groups, axes, plan.groupings, strict=True):
            key = record[group.output.position]
            index = len(grouping.labels) - 1 if key is None else index_of(grouping, axis.label(key))
            if index is None or (key is None and grouping.labels[index].strip("()") != NO_VALUE):
                raise difference(group.output)
            place = place * len(grouping.labels) + index
        places.append(place)
        for (output, measure), (kind, index) in zip(analysis.measures, plan.requested, strict=True):
            wanted, found = record[output.position], figure(plan, result, kind, index, place)
            if wanted is None or math.isnan(wanted):
                is_equal = not found
            else:
                # REAL has about seven digits.
                error = 1e-6 * max(abs(wanted), 1) if isinstance(wanted, float) else 0
                error += 0 if measure.decimals is None else 0.501 / 10**measure.decimals
                is_equal = found is not None and abs(Fraction(wanted) - found) <= error
            if not is_equal:
                raise difference(output)
    if axes and sorted(places) != [place for place, people in enumerate(result.measures[0]) if people]:
        raise difference(analysis.groups[0].output)


def index_of(grouping: Grouping, label: str | Fraction) -> int | None:
    """Returns the group that has a label, or the first band that does not end below a number."""
    if isinstance(label, str):
        return grouping.labels.index(label) if label in grouping.labels else None
    start = math.ceil(label * 10**grouping.decimals)
    return next((index for index, (_, most) in enumerate(grouping.bands) if most is None or start <= most), None)


def figure(plan: Plan, result: Exact, kind: str, index: int, place: int) -> Fraction | None:
    """Returns a requested count, sum or mean in a group."""
    index = plan.means[index].sum if kind == "mean" else index
    measure = plan.measures[index]
    if not isinstance(measure, Sum):
        return Fraction(result.measures[index][place])
    count = result.measures[measure.count][place]
    total = Fraction(result.measures[index][place] + measure.middle * count, 10**measure.decimals)
    return total if kind != "mean" else total / count if count else None


def difference(output: Output) -> RefusedError:
    """Returns the refusal of a translation that is not equivalent."""
    text = "On synthetic rows, the translation of this column gives a different result from DuckDB."
    return RefusedError(text, "Simplify the query, or write it in the query language.", output.node)
