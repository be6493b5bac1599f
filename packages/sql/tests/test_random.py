"""Compares random queries with DuckDB. `cargo xtask seeds` runs 2,000 of them."""

from __future__ import annotations

import os
from contextlib import suppress

import pytest
from random_sql import Generator
from sample_tables import TABLES

from cgs_sql.refusal import RefusedError
from cgs_sql.translation import Translation
from cgs_sql.verification import verify

FIRST = int(os.environ.get("FROM", "0"))
ATTEMPTS = 1000


def accepted(seed: int) -> tuple[str, Translation]:
    """Returns the seed's first query that is accepted. No rows are involved in that decision."""
    for attempt in range(ATTEMPTS):
        sql = Generator(seed * ATTEMPTS + attempt).query()
        with suppress(RefusedError):
            return sql, Translation(sql, TABLES, {})
    raise AssertionError("all queries were refused")


@pytest.mark.parametrize("seed", range(FIRST, FIRST + int(os.environ.get("SEEDS", "15"))))
def test_random_accepted_queries_equal_duckdb(seed: int) -> None:
    sql, translation = accepted(seed)
    print(sql)
    verify(sql, translation.analysis, translation.uncut, {}, seed)
