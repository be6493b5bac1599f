"""Runs the SQL in DuckDB and its translation in the query engine, without noise or cuts, and compares the results.

DuckDB gets the rows of an owner's file, and the engine fits them to their description. The rows have every misfit for
which the answer lists no loss, so a difference means that the translation is wrong or that the list is incomplete.
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

import duckdb
from answers.database import Database, QueryError
from answers.loading import needs_sha256
from answers.people_3.losses import Losses
from answers.people_3.plan import Exact, Plan
from answers.people_3.queries import KEY_BYTES, exact
from answers.tables import Column, Dates, Integers, Table, Texts, is_clean
from sqlglot import exp

from . import sandbox, synthetic
from .analysis import Analysis
from .equality import Comparison, formula_of
from .figures import is_spread
from .model import Node
from .outputs import Output
from .refusal import RefusedError, too_complex
from .relations import person_columns

CROWDED_LIMIT = 2
"""The row limit that stands in for a table's own, which would need too many rows to reach."""


class Trial(NamedTuple):
    """Which rows are drawn, and which columns are compared."""

    tables: Mapping[str, Table]
    misfits: synthetic.Misfits
    seed: int
    only: Output | None


class UnlistedTextError(RefusedError):
    """A query whose pattern has no effect on the listed values, and is therefore not part of its translation."""

    def __init__(self, place: exp.Expr | int | None) -> None:
        text = "A pattern or a range makes no difference for the listed values, but would for unlisted text."
        super().__init__(text, "Remove it, or ask the owner to describe the column with a code list.", place)


def verify(
    analysis: Analysis, plan: Plan, values: Mapping[str, str], seed: int = 0, only: Output | None = None
) -> sandbox.Records:
    """Refuses a translation whose result differs, and returns DuckDB's result. `values` are the parameters' values.

    Usually, the only misfit is unlisted text. With `only`, one column is compared, on rows with all kinds of misfit.
    """
    tables = tables_in(analysis, plan)
    misfits = unlisted_misfits(analysis, plan, tables, only)
    try:
        return compare(analysis, plan, values, Trial(tables, misfits, seed, only))
    except RefusedError as why:
        if only or not misfits.columns:
            raise
        compare(analysis, plan, values, Trial(tables, synthetic.Misfits(), seed, only))
        raise UnlistedTextError(why.place) from None


def compare(analysis: Analysis, plan: Plan, values: Mapping[str, str], trial: Trial) -> sandbox.Records:
    """Compares the results on one set of rows."""
    tables, misfits, seed, only = trial
    tables = dict(tables) | {name: replace(tables[name], most_rows=CROWDED_LIMIT) for name in misfits.crowded}
    parts: list[Node] = [analysis.population]
    for group in analysis.groups:
        parts += filter(None, (group.value, group.rows))
    for _, measure in analysis.measures:
        parts += filter(None, (measure.value, measure.rows))
    rows = synthetic.rows_of(tables.values(), synthetic.Focus.of(parts), misfits, seed)
    types: dict[str, Callable[[str], object]] = {"text": str, "number": Decimal}
    typed = {
        name: types.get(kind, date.fromisoformat)(values[name])
        for name, kind in analysis.context.parameter_kinds.items()
    }
    reference = analysis.context.reference
    positions = selected = {output: output.position for output in analysis.columns}
    with sandbox.connect() as database:
        load(database, tables, rows)
        listed = expected = sandbox.select(database, reference.sql(), typed)
        if plan.listing or plan.derived:
            extra = [one for one, _ in analysis.measures if one.position is None and not is_spread(one.node)]
            sql, places = reference.unfiltered(one.node for one in extra)
            expected = sandbox.select(database, sql, typed)
            positions = selected | dict(zip(extra, places, strict=True))
    comparison = Comparison(analysis, plan, engine_result(plan, tables, rows))
    comparison.check_figures(expected, {only: positions[only]} if only else positions)
    comparison.check_groups(expected)
    if plan.listing and not only:
        comparison.check_figures(listed, selected)
        comparison.check_listing(plan.listing, listed)
    return listed


def tables_in(analysis: Analysis, plan: Plan) -> dict[str, Table]:
    """Returns the tables of the SQL, without the columns that it cannot read."""
    named = {identifier.name.lower() for identifier in analysis.select.find_all(exp.Identifier)}
    is_natural = any(join.method for join in analysis.select.find_all(exp.Join))
    tables = {}
    for name, table in analysis.context.read.items():
        read = {table.day, *plan.columns_read.get(name, ())}
        columns = {
            title: one for title, one in table.columns.items() if title in read or title.lower() in named or is_natural
        }
        tables[name] = replace(table, columns=columns)
    return tables


def unlisted_misfits(
    analysis: Analysis, plan: Plan, tables: Mapping[str, Table], only: Output | None
) -> synthetic.Misfits:
    """Returns the misfits that the answer claims cannot change its figures."""
    requests = [one for one, output in zip(plan.requested, analysis.columns, strict=True) if only in (None, output)]
    # The synthetic rows are in the form that the settings produce, so no setting can excuse a difference.
    losses = Losses(plan, has_settings=False)
    formulas = [formula_of(plan, request) for request in requests or [("measure", 0)]]
    named = {(loss.code == "RowLimit", loss.of[0]) for one in formulas for loss in losses.of(one) if loss.of}
    columns = {
        f"{name}.{title}"
        for name, table in tables.items()
        for title, column in table.columns.items()
        if (only or isinstance(column, Texts)) and (False, f"{name}.{title}") not in named
    }
    crowded = {name for name, table in tables.items() if only and table.has_several and (True, name) not in named}
    literals = (one.name for one in analysis.select.find_all(exp.Literal) if one.is_string)
    patterns = (re.sub("[%_]", "~", text) for text in literals if re.search("[%_]", text))
    return synthetic.Misfits(frozenset(columns), frozenset(crowded), tuple(filter(is_clean, patterns)))


def engine_result(plan: Plan, tables: Mapping[str, Table], rows: Mapping[str, list[dict[str, str]]]) -> Exact:
    """Computes the translation."""
    plan = replace(plan, described={name: tables[name] for name in plan.described})
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=sandbox.MEMORY, threads=1) as database:
        try:
            for name, table in plan.described.items():
                database.load(table, synthetic.for_engine(table, rows[name]), uses_sha256=needs_sha256(tables.values()))
            return exact(database, plan, key=bytes(KEY_BYTES), seconds=sandbox.SECONDS)
        except QueryError:
            raise too_complex() from None


def load(
    database: duckdb.DuckDBPyConnection, tables: Mapping[str, Table], rows: Mapping[str, list[dict[str, str]]]
) -> None:
    """Creates the tables that the SQL reads."""
    for name, table in tables.items():
        columns = [f'cells[1] AS "{person}"' for person in person_columns(table)]
        for index, (title, column) in enumerate(table.columns.items(), 2):
            columns.append(f"""nullif(cells[{index}], '')::{sql_type(column)} AS "{title}" """)
        lines = "SELECT string_split(unnest(string_split(?, chr(10))), chr(9)) AS cells"
        text = "\n".join("\t".join(row.values()) for row in rows[name])
        database.execute(f'CREATE TABLE "{name}" AS SELECT {", ".join(columns)} FROM ({lines})', [text])


def sql_type(column: Column) -> str:
    """Returns the type that a column has in SQL."""
    if isinstance(column, Integers):
        return f"DECIMAL(28, {column.decimals})" if column.decimals else "BIGINT"
    return ("TIMESTAMP" if column.has_time else "DATE") if isinstance(column, Dates) else "VARCHAR"
