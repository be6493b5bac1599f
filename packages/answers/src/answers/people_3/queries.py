"""Exact results of analyses, without noise."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from .plan import Exact
from .statement import statement

if TYPE_CHECKING:
    from ..database import Database
    from .plan import Plan

KEY_BYTES = 16
MOST_SECONDS = 600


def exact(database: Database, plan: Plan, *, key: bytes | None = None, seconds: float = MOST_SECONDS) -> Exact:
    """Computes an analysis. All of `Plan.tables` must have been loaded. Raises `QueryError`.

    `key` decides which cells a person keeps under `by each`, and breaks ties between rows. Pass one only to make
    a run on synthetic rows repeatable.
    """
    stored = {name: database.stored(table) for name, table in plan.described.items()}
    text = statement(plan, stored, secrets.token_bytes(KEY_BYTES) if key is None else key)
    found = {place: numbers for place, *numbers in database.select(text, seconds) if place is not None}
    count = len(plan.measures)
    empty = [0] * count
    measures = [tuple(found.get(place, empty)[index] for place in range(plan.size)) for index in range(count)]
    *cuts, people = (sum(numbers[count + index] for numbers in found.values()) for index in range(len(plan.cuts) + 1))
    return Exact(tuple(measures), tuple(cuts), people)
