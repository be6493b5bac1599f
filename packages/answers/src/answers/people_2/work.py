"""Estimates how much work an analysis is, from its text and the descriptions alone."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from .query import Nearby, Overlap, parts_of

if TYPE_CHECKING:
    from .plan import Plan

SORT = 2
"""The work of sorting each person's rows, in units of a simple count over the same rows."""


def work_factor(plan: Plan) -> int:
    """Returns how many times longer than a simple count the analysis can take on files of the same size."""
    query = plan.query
    conditions = [*query.conditions, *(one for source in query.sources.values() for one in source.conditions)]
    values = [one.value for one in conditions] + [axis.value for axis in query.axes]
    values += [term.value for term in query.measures if term.value]
    windows = sum(isinstance(part, Nearby | Overlap) for value in values for part in parts_of(value))
    factor = 1 + SORT * (windows + len(query.steps) + len(query.divided))
    if query.has_divided_funnel:
        factor *= plan.most_groups
    # A person's cells are all combinations of the person's groups in each divided table. One table's groups are bounded
    # by its rows, which the file size already accounts for.
    groups = sorted(math.prod(axis.size for axis in query.axes if axis.each == source) for source in query.divided)
    return factor * math.prod(groups[:-1])
