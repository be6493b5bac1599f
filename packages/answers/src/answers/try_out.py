"""Runs an analysis on synthetic rows before the parties approve it: `python3 -m answers try`."""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import made_up
from .approved import Approved, with_defaults
from .database import Database
from .loading import needs_sha256
from .people_3.queries import exact
from .tables import Table, Texts
from .words import RefusedError

if TYPE_CHECKING:
    from collections.abc import Mapping, Set

    from .people_3.plan import Plan

MEMORY = 1 << 28
"""Memory for the rows, in bytes."""
KEY = bytes(16)
"""Chooses among the groups of a synthetic person. It is fixed so that the same request gives the same answer."""


def answer_to(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the answer to `{tables, analysis, parameters}`, without noise."""
    tables = {name: Table.of(name, description) for name, description in request["tables"].items()}
    analysis = request["analysis"]
    try:
        approved = Approved.of(analysis, with_defaults(analysis, request.get("parameters") or {}), tables)
    except RefusedError as why:
        return why.as_response()
    plan, reduced = with_reduced_tables(approved.plan)
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=MEMORY, threads=1) as rows:
        for table in reduced.values():
            rows.load(table, made_up.rows(table), uses_sha256=needs_sha256(reduced.values()))
        return approved.mechanism.answer_from(exact(rows, plan, key=KEY))


def with_reduced_tables(plan: Plan) -> tuple[Plan, dict[str, Table]]:
    """Returns an equivalent plan on the smallest possible descriptions, and those descriptions."""
    columns = plan.columns_read
    reduced = {name: reduced_table(table, columns.get(name, set())) for name, table in plan.described.items()}
    return replace(plan, described=reduced), reduced


def reduced_table(table: Table, read: Set[str]) -> Table:
    """Returns a description with only the columns that a query reads, and with numbers in place of their words.

    A plan refers to a word by its position, so the counts stay the same. With the words themselves, a description of
    some kilobytes could stand for gigabytes of rows.
    """
    columns = {title: column for title, column in table.columns.items() if title in read or title == table.day}
    for title, column in columns.items():
        if isinstance(column, Texts):
            columns[title] = Texts(tuple(map(str, range(len(column.choices)))))
    return replace(table, columns=columns)
