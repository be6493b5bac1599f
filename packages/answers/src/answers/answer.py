"""The form of an answer: groups with their numbers, and how exact these are."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .tables import Integers

if TYPE_CHECKING:
    from collections.abc import Sequence

    from .approved import Approved
    from .plan import Group, Query


def hidden(approved: Approved, counted: Sequence[Group]) -> dict[str, Any]:
    """Returns the answer that may leave the clean room: each number has its noise."""
    people = approved.noise.hide_people([group.people for group in counted])
    sums = approved.noise.hide_sums([group.sum or 0 for group in counted]) if approved.plan.sum else []
    return written(approved, people, sums)


def exact(approved: Approved, counted: Sequence[Group]) -> dict[str, Any]:
    """Returns the answer without noise, for made-up rows only."""
    return written(approved, [group.people for group in counted], [group.sum or 0 for group in counted])


def written(approved: Approved, people: list[int], sums: list[int]) -> dict[str, Any]:
    """Returns the answer with these numbers. Groups that are too small have none."""
    plan = approved.plan
    accuracy = approved.noise.accuracy(approved.smallest_group)
    people = plan.at_least(people)
    groups: list[dict[str, Any]] = [{"group": list(group)} for group in plan.groups]
    for group, count in zip(groups, people, strict=True):
        if count >= accuracy.smallest_shown:
            group["people"] = count
    answer = {"by": list(plan.by), "groups": groups, "peopleWithin": accuracy.people_within}
    if plan.sum:
        for group, total in zip(groups, plan.at_least(sums), strict=True):
            if "people" in group:
                group["sum"] = plan.sum.true_sum(total, group["people"])
        answer["sumWithin"] = accuracy.sum_within
        answer["sumBounds"] = {"least": plan.sum.least, "most": plan.sum.most}
    return {**answer, **row_cuts(plan.query), "smallestShown": accuracy.smallest_shown}


def row_cuts(query: Query) -> dict[str, Any]:
    """Returns the limits on rows that can bias an answer. They follow from the descriptions, never from the rows."""
    bounds = {}
    for value in query.values:
        column = query.described[value.table].columns[value.column]
        if isinstance(column, Integers) and column.is_clamped:
            bounds[f"{value.table}.{value.column}"] = {"least": column.least, "most": column.most}
    # The row limit never removes a person's last row, so it does not change who is in a table.
    tables = query.described.items()
    limits = {name: table.most_rows for name, table in tables if table.has_several and query.columns_read(name)}
    return {name: cuts for name, cuts in (("rowBounds", bounds), ("rowLimits", limits)) if cuts}
