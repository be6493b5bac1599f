"""Exact answers, without noise."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .database import Database, QueryError
from .plan import Group
from .statement import statement

if TYPE_CHECKING:
    from .plan import Plan

__all__ = ["MOST_SECONDS", "Group", "QueryError", "counts"]

MOST_SECONDS = 600


def counts(database: Database, plan: Plan, *, seconds: float = MOST_SECONDS) -> list[Group]:
    """Counts the people in each group, in the order of `Plan.groups`.

    Each person is in at most one group, which `noise.Sensitivity` relies on. All of `Plan.tables` must have been
    loaded. Raises `QueryError`.
    """
    stored = {name: database.stored(table) for name, table in plan.query.described.items()}
    rows = database.select(statement(plan, stored), seconds)
    found = {place: (people, total) for place, people, total in rows}
    groups = []
    for place, group in enumerate(plan.groups):
        people, total = found.get(place, (0, 0))
        groups.append(Group(group, people, int(total) if plan.sum else None))
    return groups
