"""The exact result of a plan in either language."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .people_2.queries import exact
from .plan import Plan
from .queries import MOST_SECONDS, counts

if TYPE_CHECKING:
    from .database import Database
    from .people_2 import plan as plan_2


def exact_result(
    database: Database, plan: Plan | plan_2.Plan, *, seconds: float = MOST_SECONDS, key: bytes | None = None
) -> object:
    """Returns the input of the plan's mechanism. Raises `QueryError`.

    `key` decides which groups a person with too many keeps. Real rows need the default, which is a fresh key.
    """
    if isinstance(plan, Plan):
        return counts(database, plan, seconds=seconds)
    return exact(database, plan, key=key, seconds=seconds)
