"""Checks that each column of the answer lists the unlisted text on which it depends.

The engine finds that loss in the translation, from which simplification can have removed a pattern: if `C34` is the
only listed match, `code = 'C34' OR code LIKE 'C%'` becomes `code = 'C34'`. The query is therefore read a second time,
with an `Unknown` in each such test, which no rule removes unless the test really has no effect.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from answers.people_3.formulas import Formula as EngineFormula
from answers.people_3.losses import Losses
from answers.people_3.plan import Plan
from sqlglot import exp

from .analysis import Analysis, analyse
from .equality import formula_of
from .figures import Column, Formula, Operation, Spread, Total
from .model import Node, Unknown
from .refusal import RefusedError
from .verification import UnlistedTextError

Sources = dict[int | None, set[str]]
"""Text columns as `TABLE.COLUMN`, for each position in the result. None stands for the selection of the groups."""


def check_unknowns(select: exp.Select, analysis: Analysis, plan: Plan) -> None:
    """Refuses a query that depends on unlisted text where its answer would not say so. It may change `select`."""
    tests = analysis.context.inexact_tests
    if not tests:
        return
    listed = listed_sources(analysis, plan)
    if all(tests.keys() <= sources for sources in listed.values()):
        return
    try:
        needed = unknown_sources(analyse(select, replace(analysis.context.aside(), marks_unknowns=True)))
    except RefusedError:
        needed = {position: set(tests) for position in listed if position is not None}
    for position, sources in needed.items():
        if missing := sources - listed.get(position, set()):
            raise UnlistedTextError(tests.get(min(missing)))


def listed_sources(analysis: Analysis, plan: Plan) -> Sources:
    """Returns the columns for which the answer lists unlisted text."""
    losses = Losses(plan)

    def sources(*formulas: EngineFormula) -> set[str]:
        return {loss.of[0] for one in formulas for loss in losses.of(one) if loss.code == "UnlistedText"}

    pairs = zip(analysis.columns, plan.requested, strict=True)
    found = {output.position: sources(formula_of(plan, request)) for output, request in pairs}
    found[None] = sources(formula_of(plan, ("measure", 0)), *(plan.listing.formulas if plan.listing else ()))
    return found


def unknown_sources(analysis: Analysis) -> Sources:
    """Returns the columns of each `Unknown` that has remained."""
    shared: list[Node | None] = [analysis.population]
    shared += [part for group in analysis.groups for part in (group.value, group.rows)]

    def sources(*formulas: Formula) -> set[str]:
        measures = [analysis.measures[index][1] for one in formulas for index in measures_in(one)]
        roots = [*shared, *(part for measure in measures for part in (measure.value, measure.rows))]
        return {node.source for root in roots if root for node in root.walk() if isinstance(node, Unknown)}

    found = {output.position: sources(Column(index)) for index, (output, _) in enumerate(analysis.measures)}
    found |= {output.position: sources(formula) for output, formula in analysis.derived}
    keys = [key.by for key in analysis.listing.keys if not isinstance(key.by, int)]
    found[None] = sources(*keys, *(condition for condition, _ in analysis.listing.conditions))
    return found


def measures_in(formula: Formula) -> Iterator[int]:
    """Yields the indexes of a formula's measures."""
    match formula:
        case Column(index) | Total(Column(index)) | Spread(Column(index)):
            yield index
        case Operation(_, operands):
            for operand in operands:
                yield from measures_in(operand)
