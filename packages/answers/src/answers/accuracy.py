"""The margins of error of an analysis, for those who approve it: `python3 -m answers accuracy`.

The figures come from the code that writes the answers. This module needs neither DuckDB nor OpenDP.
"""

from __future__ import annotations

import math
import time
from contextlib import suppress
from itertools import pairwise, product
from typing import TYPE_CHECKING, Any

from . import answer
from .approved import Approved, with_defaults
from .language import check_size
from .plan import Group
from .tables import MOST_INTEGER, Table, TableRefusedError
from .words import PLACE, RefusedError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

FIGURES = ("peopleWithin", "sumWithin", "sumBounds", "smallestShown")
MOST_COMBINATIONS = 256
"""Combinations of the asker's choices that are compared. An analysis with more gets no figures."""
MOST_SECONDS = 2.0
"""Processor time for the comparison. An analysis that needs more gets no figures."""
SAMPLES = (-MOST_INTEGER, MOST_INTEGER, 1, 10, 100, 1000, 10**4, 10**6)
"""Values that are tried for an integer parameter, each moved into its range."""


def accuracy_of(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the figures that every answer to `{tables, analysis, parameters}` has, whatever the asker chooses.

    A figure is `None` if it can depend on the asker's choice, and is missing if no answer has it. The response
    is a refusal only if the room refuses all values.
    """
    tables = {}
    for name, description in request["tables"].items():
        # The room also reads only the descriptions that an analysis uses.
        with suppress(TableRefusedError):
            tables[name] = Table.of(name, description)
    analysis = request["analysis"]
    parameters = analysis.get("parameters") or {}
    usual = with_defaults(analysis, request.get("parameters") or {})
    try:
        check_size(analysis["text"], usual)
    except RefusedError as why:
        return why.as_response()
    # A filter changes neither the noise nor the budgets that count, so its parameters need no values.
    lines = [
        "" if keyword(line) == "with" and parameters_in([line]) & parameters.keys() else line
        for line in analysis["text"].splitlines()
    ]
    analysis = {**analysis, "text": "\n".join(lines)}
    used = {name: parameters[name] for name in sorted(parameters_in(lines) & parameters.keys())}
    choices = {name: parameter["choices"] for name, parameter in used.items() if "choices" in parameter}
    ranges = {name: parameter for name, parameter in used.items() if name not in choices}
    unknown = dict.fromkeys(("peopleWithin", "smallestShown"))
    if math.prod(map(len, choices.values())) > MOST_COMBINATIONS:
        return unknown
    deadline = time.process_time() + MOST_SECONDS
    answers = []
    refusals = []
    for values in product(*choices.values()):
        for sample in samples(lines, ranges):
            if time.process_time() > deadline:
                return unknown
            try:
                approved = Approved.of(analysis, usual | dict(zip(choices, values, strict=True)) | sample, tables)
            except RefusedError as why:
                if parameters_in(causes(why, lines)) & ranges.keys():
                    continue
                refusals.append(why)
            else:
                written = answer.exact(approved, [Group(group, 0, 0) for group in approved.plan.groups])
                answers.append({name: written[name] for name in FIGURES if name in written})
            break
        else:
            # The room may accept a value that was not tried.
            return unknown
    if not answers:
        return refusals[0].as_response()
    figures = {name: common_value(answers, name) for name in FIGURES if any(name in one for one in answers)}
    sum_lines = [line for line in lines if keyword(line) not in ("people", "with", "then", "by")]
    if "sumWithin" in figures and parameters_in(sum_lines) & ranges.keys():
        # The asker chooses a bound from a range of numbers.
        figures |= {"sumWithin": None, "sumBounds": None}
    return figures


def samples(lines: list[str], ranges: Mapping[str, Any]) -> Iterator[dict[str, int]]:
    """Yields values to try for the integer parameters. The first sample is empty, which keeps the usual values."""
    yield {}
    integers = {name: parameter for name, parameter in ranges.items() if parameter["type"] == "integer"}
    ends = {word[1:] for line in lines for before, word in pairwise(line.split()) if before == "to"}
    tried: list[dict[str, int]] = [{}]
    for end, other in product(SAMPLES, repeat=2):
        sample = {
            name: min(max(end if name in ends else other, parameter["least"]), parameter["most"])
            for name, parameter in integers.items()
        }
        if sample not in tried:
            tried.append(sample)
            yield sample


def causes(refusal: RefusedError, lines: list[str]) -> list[str]:
    """Returns the lines whose numbers can cause a refusal: its own line, or all groupings, whose sizes multiply."""
    own = lines[refusal.line - 1 : refusal.line]
    if any(keyword(line).startswith("$") for line in lines):
        # A parameter supplies a keyword, so any line can be a grouping.
        return lines
    groupings = [line for line in lines if keyword(line) == "by"]
    return groupings if set(own) <= set(groupings) else own


def keyword(line: str) -> str:
    """Returns the first word of a line; an empty string for an empty line."""
    return next(iter(line.split(maxsplit=1)), "")


def parameters_in(lines: list[str]) -> set[str]:
    """Returns the names of the parameters that some lines use."""
    return {name for line in lines for name in PLACE.findall(line)}


def common_value(answers: list[dict[str, Any]], name: str) -> Any:
    """Returns a member that is the same in all answers; `None` if it differs."""
    first = answers[0].get(name)
    return first if all(one.get(name) == first for one in answers) else None
