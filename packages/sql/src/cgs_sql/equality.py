"""Compares DuckDB's records with the engine's exact result."""

from __future__ import annotations

import math
from collections.abc import Mapping
from fractions import Fraction
from typing import Any

from answers.people_3.derived import Calculator, NoisyColumn, is_linear
from answers.people_3.formulas import Figure, Formula, Listing, thresholds_in
from answers.people_3.listing import Lister, sign_of
from answers.people_3.plan import Exact, Grouping, Plan, Sum
from sqlglot import exp

from .analysis import Analysis
from .axes import axis_of
from .model import RATIO_DECIMALS, Ratio
from .outputs import Output
from .refusal import RefusedError
from .sandbox import Records
from .syntax import clauses


class Comparison:
    """The engine's result for one translation."""

    def __init__(self, analysis: Analysis, plan: Plan, result: Exact) -> None:
        self._analysis = analysis
        self._plan = plan
        self._result = result
        self._axes = [axis_of(group.value) for group in analysis.groups]
        is_shown = [bool(people) or not analysis.groups for people in result.measures[0]]
        none = [0] * plan.size
        self._calculator = Calculator(plan, [NoisyColumn(one, is_shown, none, none) for one in result.measures])

    def check_figures(self, expected: Records, positions: Mapping[Output, int | None]) -> None:
        """Checks that the records have the engine's figures in the columns at these positions."""
        analysis = self._analysis
        places = [self._place(record) for record in expected]
        for output, request in zip(analysis.columns, self._plan.requested, strict=True):
            if (position := positions.get(output)) is not None:
                figures = self._figures(request)
                for record, place in zip(expected, places, strict=True):
                    if not self._is_equal(output, record[position], figures[place], place):
                        raise difference(output.node)

    def check_groups(self, expected: Records) -> None:
        """Checks that both results have the same groups."""
        own = [place for place, people in enumerate(self._result.measures[0]) if people]
        if self._axes and sorted(map(self._place, expected)) != own:
            raise difference(self._analysis.groups[0].output.node)

    def check_listing(self, listing: Listing, expected: Records) -> None:
        """Checks that both results list the same groups in the same order, apart from ties."""
        for threshold in thresholds_in(listing.condition):
            sides = [threshold.left, threshold.right]
            # DuckDB's floating point could put a quotient that equals its threshold on either side.
            if not all(map(is_linear, sides)) and 0 in map(sign_of, *map(self._calculator.estimates, sides)):
                return
        lister = Lister(self._plan, listing, self._calculator)
        places, own = [self._place(record) for record in expected], lister.listed().groups
        is_equal = len(places) == len(own) and set(places) <= set(lister.passing())
        for key in listing.keys:
            values = [[lister.sort_value(key, group) for group in groups] for groups in (places, own)]
            is_equal = is_equal and all(map(is_tied, *values))
            if not isinstance(key.by, int) and not is_linear(key.by):
                break
        if not is_equal:
            raise difference(next(iter(clauses(self._analysis.select, "having", "order", "limit")), None))

    def _place(self, record: tuple[Any, ...]) -> int:
        place = 0
        for group, axis, grouping in zip(self._analysis.groups, self._axes, self._plan.groupings, strict=True):
            key = record[group.output.position or 0]
            index = len(grouping.labels) - 1 if key is None else index_of(grouping, axis.label(key))
            if index is None or (key is None and not grouping.has_missing):
                raise difference(group.output.node)
            place = place * len(grouping.labels) + index
        return place

    def _figures(self, request: tuple[str, int]) -> list[Fraction | None]:
        """Returns a count, sum, mean or calculated figure for each group."""
        plan = self._plan
        kind, index = request
        if kind == "derived":
            estimates = self._calculator.estimates(plan.derived[index].formula)
            return [Fraction(one.value) if one else None for one in estimates]
        index = plan.means[index].sum if kind == "mean" else index
        measure = plan.measures[index]
        if not isinstance(measure, Sum):
            return list(map(Fraction, self._result.measures[index]))
        pairs = zip(self._result.measures[index], self._result.measures[measure.count], strict=True)
        sums = [(Fraction(centred + measure.middle * count, 10**measure.decimals), count) for centred, count in pairs]
        return [total if kind != "mean" else total / count if count else None for total, count in sums]

    def _is_equal(self, output: Output, wanted: Any, found: Fraction | None, place: int) -> bool:
        if wanted is None or not math.isfinite(wanted):
            return not found
        # REAL has about seven digits.
        error = 1e-6 * max(abs(wanted), 1) if isinstance(wanted, float) else 0
        measures = [one for own, one in self._analysis.measures if own == output]
        if not measures:
            # A difference of large figures has fewer correct digits.
            error += 1e-9 * max(abs(float(wanted)), *self._magnitudes(place))
        for measure in measures or [one for _, one in self._analysis.measures]:
            error += 0.501 / 10**measure.decimals if measures and measure.decimals is not None else 0
            if any(isinstance(part, Ratio) for part in measure.value.walk()):
                error += 1000 * self._result.measures[0][place] / 10**RATIO_DECIMALS
        return found is not None and abs(Fraction(wanted) - found) <= error

    def _magnitudes(self, place: int) -> list[float]:
        plan = self._plan
        return [
            abs(numbers[place] + one.middle * self._result.measures[one.count][place]) / 10**one.decimals
            if isinstance(one, Sum)
            else numbers[place]
            for one, numbers in zip(plan.measures, self._result.measures, strict=True)
        ]


def formula_of(plan: Plan, request: tuple[str, int]) -> Formula:
    """Returns the formula for one of `Plan.requested`."""
    kind, index = request
    return plan.derived[index].formula if kind == "derived" else Figure("mean" if kind == "mean" else "measure", index)


def is_tied(one: object, other: object) -> bool:
    """Returns whether two values of a sort key are equal, apart from the error of floating point."""
    if isinstance(one, float) and isinstance(other, float):
        return math.isclose(one, other, rel_tol=1e-6, abs_tol=1e-4)
    return one == other


def index_of(grouping: Grouping, label: str | Fraction) -> int | None:
    """Returns the group that has a label, or the first band that does not end below a number."""
    if isinstance(label, str):
        return grouping.labels.index(label) if label in grouping.labels else None
    start = math.ceil(label * 10**grouping.decimals)
    return next((index for index, (_, most) in enumerate(grouping.bands) if most is None or start <= most), None)


def difference(node: exp.Expr | None) -> RefusedError:
    """Returns the refusal of a translation that is not equivalent."""
    text = "On synthetic rows, the translation of this part gives a different result from DuckDB."
    return RefusedError(text, "Simplify the query, or write it in the query language.", node)
