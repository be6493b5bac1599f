"""Estimates how much work an analysis is, from its text and the descriptions alone."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from .formulas import terms_of
from .query import Nearby, Nearest, Picked, Window, children
from .size import calculations, joined_values
from .ties import needs_tie, shuffled_tables, thinned_tables

if TYPE_CHECKING:
    from .plan import Plan

SORT = 2
"""The work of sorting each person's rows, in units of a simple count over the same rows."""
OPERANDS = 20
"""The number of operands in calculations that are counted as one such unit."""
SHOWN_TERMS = 5000
"""The same for the terms of `show` lines, each counted once for each group."""


def work_factor(plan: Plan) -> int:
    """Returns how many times longer than a simple count the analysis can take on files of the same size."""
    query = plan.query
    factor = 1 + value_work(plan) + SORT * (len(query.steps) + len(query.leaders))
    if query.has_divided_funnel:
        factor *= plan.most_groups
    # A person's cells are all combinations of the person's groups in each divided table. One table's groups are bounded
    # by its rows, which the file size already accounts for.
    groups = sorted(math.prod(axis.size for axis in query.axes if axis.each == source) for source in query.divided)
    return factor * math.prod(groups[:-1]) + show_work(plan)


def show_work(plan: Plan) -> int:
    """Returns the work for the `show` lines, which are evaluated for each group."""
    formulas = [*(one.formula for one in plan.derived), *(plan.listing.formulas if plan.listing else ())]
    return plan.size * sum(1 for formula in formulas for _ in terms_of(formula)) // SHOWN_TERMS


def value_work(plan: Plan) -> int:
    """Returns the work for the values of an analysis, and for the times of day in its funnel."""
    parts = set(plan.query.parts)
    joined = joined_values(plan.query)
    windows = [value for value in joined if isinstance(value, Window)]
    sorts = len(shuffled_tables(plan) | thinned_tables(plan)) + sum(step.is_timed for step in plan.query.steps)
    sorts += sum(2 if isinstance(one, Nearby | Nearest) and one.direction else 1 for one in windows)
    aggregates = sum(isinstance(part, Picked) and (part.pick == "distinct" or needs_tie(part)) for part in parts)
    operands = sum(1 for value in calculations(plan.query) for _ in children(value))
    subsets = sum(source.parent is not None for source in plan.query.sources.values())
    return SORT * sorts + len(joined) - len(windows) + aggregates + operands // OPERANDS + subsets // 2
