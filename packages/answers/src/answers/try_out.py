"""Trials of analyses on made-up rows, before the parties agree: `python3 -m answers try`."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import answer, made_up
from .approved import Approved, with_defaults
from .database import Database
from .language import RefusedError
from .queries import counts
from .tables import Table

if TYPE_CHECKING:
    from collections.abc import Mapping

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
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=MEMORY, threads=1) as rows:
        for name in approved.plan.tables:
            rows.load(tables[name], made_up.rows(tables[name]))
        return answer.exact(approved, counts(rows, approved.plan))
