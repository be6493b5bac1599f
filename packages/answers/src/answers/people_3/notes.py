"""The notes with which an answer says that a rule of the language can mislead.

A note follows from the analysis alone, so it does not reveal whether any row was affected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..tables import Dates
from .query import Nearest, Picked
from .ties import needs_tie

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ..tables import Table
    from .plan import Plan

TIES_AT_RANDOM = (
    "There is no time of day in {}, so if a person has several rows on the deciding day, one is chosen at random. "
    "The margins of error do not cover this choice."
)


def notes_of(plan: Plan) -> list[dict[str, str]]:
    """Returns the notes for an analysis."""
    listed = " or ".join(sorted(set(untimed(plan))))
    return [{"code": "TiesAtRandom", "text": TIES_AT_RANDOM.format(listed)}] if listed else []


def untimed(plan: Plan) -> Iterator[str]:
    """Yields the date columns that choose one of a person's rows, but have no time of day."""
    parts = plan.query.parts
    days = [part.order for part in parts if isinstance(part, Picked) and part.order and needs_tie(part)]
    days += [part.other for part in parts if isinstance(part, Nearest) and part.value != part.other]
    for day in days:
        table = plan.table(day.source)
        if table.has_several and not has_time(table, day.column):
            yield f"{table.name}.{day.column}"


def has_time(table: Table, name: str | None) -> bool:
    """Returns whether a column keeps the time of day."""
    column = table.columns.get(name or "")
    return isinstance(column, Dates) and column.has_time
