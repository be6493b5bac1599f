"""The order in which `people_3` chooses one whole row: by date, then by time, and then by a keyed hash."""

# Statements contain only numbers and names that this program chooses.
# ruff: noqa: S608

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from .query import Detail, Nearby, Nearest, Overlap, Picked, RowCount

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..tables import Table
    from .plan import Plan

DAYS = 1 << 22
"""A number above the ordinal of every date."""
TIMES = 1 << 42
"""A number above every time of day."""
TIES = 1 << 62


def needs_tie(picked: Picked) -> bool:
    """Returns whether rows with the same date and time can differ in the value that `first` or `last` takes."""
    return picked.order is not None and picked.value not in (picked.order, Detail(picked.order, "time"))


def shuffled_tables(plan: Plan) -> set[str]:
    """Returns the tables with several rows per person whose ties must be broken."""
    sources = set()
    for part in plan.query.parts:
        if isinstance(part, Picked) and needs_tie(part):
            sources.add(part.source)
        elif isinstance(part, Nearest):
            sources.add(part.other.source)
    return {table.name for table in map(plan.table, sources) if table.has_several}


def thinned_tables(plan: Plan) -> set[str]:
    """Returns the tables with one row per person from which a sort must remove duplicates.

    In the other such tables, each aggregate chooses the same row without a sort.
    """
    query = plan.query
    sources = {name for name, source in query.sources.items() if source.parent}
    sources |= {day.source for step in query.steps for day in (step.day, step.after)}
    for part in query.parts:
        if isinstance(part, RowCount):
            sources.add(part.source)
        elif isinstance(part, Nearby | Nearest | Overlap):
            sources.add((part.other_start if isinstance(part, Overlap) else part.other).source)
    return {table.name for table in map(plan.table, sources) if not table.has_several}


def with_tie(rows: str, columns: Sequence[str], table: Table, key: bytes) -> str:
    """Adds the column `tie`, which shuffles a person's rows regardless of their order and of other people.

    Equal rows are numbered, so that each has the same chance. They are interchangeable, so any numbering will do.
    """
    salt = int.from_bytes(hashlib.sha256(key + table.name.encode()).digest()[:7], "big")
    content = f"hash({', '.join([str(salt), 'person', *columns])})"
    copy = f"row_number() OVER (PARTITION BY person, {content})" if table.has_several else "1"
    return f"(SELECT *, (hash(hash({content}, {copy})) >> 2)::BIGINT AS tie FROM {rows})"


def rank(day: str, time: str, tie: str, *, is_last: bool) -> str:
    """Returns a number below 2^127 that is highest for the first or last passing row. Unknown dates and times lose."""
    if is_last:
        time = f"{time} + 1"
    else:
        day, time, tie = f"{DAYS} - {day}", f"{TIMES} - {time}", f"{TIES - 1} - {tie}"
    moment = f"coalesce({day}, 0)::HUGEINT * {2 * TIMES} + coalesce({time}, 0)"
    return f"(CASE WHEN passes THEN ({moment}) * {TIES} + ({tie}) ELSE -1 END)"
