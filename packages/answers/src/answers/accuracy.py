"""The margins of error of an analysis, for those who approve it: `python3 -m answers accuracy`.

The figures come from the code that writes the answers. This module needs neither DuckDB nor OpenDP.
"""

from __future__ import annotations

import math
from contextlib import suppress
from itertools import product
from typing import TYPE_CHECKING, Any

from . import answer
from .approved import Approved, with_defaults
from .plan import Group
from .tables import Table, TableRefusedError
from .words import PLACE, RefusedError

if TYPE_CHECKING:
    from collections.abc import Mapping

FIGURES = ("peopleWithin", "sumWithin", "sumBounds", "smallestShown")
MOST_COMBINATIONS = 256
"""Combinations of the asker's choices that are compared. An analysis with more gets no figures."""


def accuracy_of(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the figures that every answer to `{tables, analysis, parameters}` has, whatever the asker chooses.

    A figure is `None` if it can depend on the asker's choice, and is missing if no answer has it.
    """
    tables = {}
    for name, description in request["tables"].items():
        # The room also reads only the descriptions that an analysis uses.
        with suppress(TableRefusedError):
            tables[name] = Table.of(name, description)
    analysis = request["analysis"]
    parameters = analysis.get("parameters") or {}
    usual = with_defaults(analysis, request.get("parameters") or {})
    # A filter changes neither the noise nor the budgets that count.
    lines = [line for line in analysis["text"].splitlines() if line.split()[:1] != ["with"]]
    choices = {name: parameters.get(name, {}).get("choices") for name in parameters_in(lines)}
    choices = {name: values for name, values in choices.items() if values}
    if math.prod(map(len, choices.values())) > MOST_COMBINATIONS:
        return dict.fromkeys(("peopleWithin", "smallestShown"))
    answers = []
    refusals = []
    for values in product(*choices.values()):
        try:
            approved = Approved.of(analysis, usual | dict(zip(choices, values, strict=True)), tables)
        except RefusedError as why:
            refusals.append(why)
        else:
            answers.append(answer.exact(approved, [Group(group, 0, 0) for group in approved.plan.groups]))
    if not answers:
        return refusals[0].as_response()
    figures = {name: common_value(answers, name) for name in FIGURES if any(name in one for one in answers)}
    sum_lines = [line for line in lines if line.split()[:1] not in (["people"], ["then"], ["by"])]
    if "sumWithin" in figures and parameters_in(sum_lines) - choices.keys():
        # The asker chooses a bound from a range of numbers.
        figures |= {"sumWithin": None, "sumBounds": None}
    return figures


def parameters_in(lines: list[str]) -> set[str]:
    """Returns the names of the parameters that some lines use."""
    return {name for line in lines for name in PLACE.findall(line)}


def common_value(answers: list[dict[str, Any]], name: str) -> Any:
    """Returns a member that is the same in all answers; `None` if it differs."""
    first = answers[0].get(name)
    return first if all(one.get(name) == first for one in answers) else None
