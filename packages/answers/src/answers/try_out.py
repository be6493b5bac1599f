"""Trials of analyses on made-up rows, before the parties agree: `python3 -m answers try`."""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import answer, made_up
from .approved import Approved, with_defaults
from .database import Database
from .language import RefusedError
from .queries import counts
from .tables import Table, Texts

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .plan import Query

MEMORY = 1 << 28
"""Memory for the rows, in bytes."""


def answer_to(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the answer to `{tables, analysis, parameters}`. The same request has the same answer."""
    tables = {name: Table.of(name, description) for name, description in request["tables"].items()}
    analysis = request["analysis"]
    try:
        approved = Approved.of(analysis, with_defaults(analysis, request.get("parameters") or {}), tables)
    except RefusedError as why:
        return why.as_response()
    plan = approved.plan
    reduced = {name: reduced_table(plan.query, name) for name in plan.tables}
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=MEMORY, threads=1) as rows:
        for table in reduced.values():
            rows.load(table, made_up.rows(table))
        return answer.exact(approved, counts(rows, replace(plan, query=replace(plan.query, described=reduced))))


def reduced_table(query: Query, name: str) -> Table:
    """Returns a description with only the columns that a query reads, and with numbers in place of their words.

    A plan refers to a word by its position, so the counts stay the same. With the words themselves, a description of
    some kilobytes could stand for gigabytes of rows.
    """
    table = query.described[name]
    needed = query.columns_read(name) | {table.day}
    columns = {title: column for title, column in table.columns.items() if title in needed}
    for title, column in columns.items():
        if isinstance(column, Texts):
            columns[title] = Texts(tuple(map(str, range(len(column.choices)))))
    return replace(table, columns=columns)
