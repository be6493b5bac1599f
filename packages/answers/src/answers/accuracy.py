"""The margins of error of an analysis, for those who approve it: `python3 -m answers accuracy`.

The figures come from the code that writes the answers. This module needs neither DuckDB nor OpenDP.
"""

from __future__ import annotations

import math
import time
from contextlib import suppress
from itertools import pairwise, product
from typing import TYPE_CHECKING, Any

from .approved import Approved, check_language, with_defaults
from .lines import check_size
from .people_3.answer import STATIC_FIELDS
from .people_3.explanation import explain
from .people_3.language import parse
from .people_3.plan import LANGUAGE
from .tables import MOST_INTEGER, NAME, Table, TableRefusedError
from .words import PLACE, RefusedError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Set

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
    usual = with_defaults(analysis, request.get("parameters") or {})
    try:
        check_language(analysis)
        check_size(analysis["text"], usual)
        figures = common_figures(analysis, usual, tables)
    except RefusedError as why:
        return why.as_response()
    with suppress(RefusedError):
        figures["explanation"] = explain(parse(analysis["text"], usual, tables))
    return figures


def common_figures(analysis: Mapping[str, Any], usual: dict[str, Any], tables: Mapping[str, Table]) -> dict[str, Any]:
    """Compares the figures for the asker's choices. Raises `RefusedError` if the room refuses all of them."""
    parameters = analysis.get("parameters") or {}
    lines = analysis["text"].splitlines()
    used = {name: parameters[name] for name in sorted(parameters_in(lines) & parameters.keys())}
    choices = {name: parameter["choices"] for name, parameter in used.items() if "choices" in parameter}
    if math.prod(map(len, choices.values())) > MOST_COMBINATIONS:
        choices = {name: values for name, values in choices.items() if not only_selects(name, values, lines, tables)}
    sampled = {name: parameter for name, parameter in used.items() if name not in choices}
    ranges = {name: parameter for name, parameter in sampled.items() if "choices" not in parameter}
    if math.prod(map(len, choices.values())) > MOST_COMBINATIONS:
        return unknown()
    deadline = time.process_time() + MOST_SECONDS
    found = []
    refusals = []
    for values in product(*choices.values()):
        for sample in samples(lines, ranges):
            if time.process_time() > deadline:
                return unknown()
            try:
                approved = Approved.of(analysis, usual | dict(zip(choices, values, strict=True)) | sample, tables)
            except RefusedError as why:
                if parameters_in(causes(why, lines)) & sampled.keys():
                    continue
                refusals.append(why)
            else:
                found.append(without_sampled(approved.mechanism.accuracy(), lines, sampled.keys()))
            break
        else:
            # The room may accept a value that was not tried.
            return unknown()
    if not found:
        raise refusals[0]
    return common_fields(found)


def unknown() -> dict[str, Any]:
    """Returns the response for an analysis whose figures cannot be determined."""
    figures = ("peopleWithin", "smallestShown", "tables", "groups", "probablyTooHighBelow", "losses", *STATIC_FIELDS)
    return {"language": LANGUAGE, **dict.fromkeys(figures)}


def only_selects(name: str, choices: list[Any], lines: list[str], tables: Mapping[str, Table]) -> bool:
    """Returns whether a parameter only supplies values to conditions, and cannot bring in another table's budget."""
    is_in_conditions = all(is_condition(line) for line in lines if name in parameters_in([line]))
    return is_in_conditions and not any(word in tables for choice in choices for word in NAME.findall(str(choice)))


def without_sampled(figures: dict[str, Any], lines: list[str], sampled: Set[str]) -> dict[str, Any]:
    """Removes the figures that could differ for other values of the parameters of which only one value was tried."""
    varying = [line for line in lines if parameters_in([line]) & sampled]
    keywords = {"with" if is_condition(line) else keyword(line) for line in varying}
    changes_bounds = bool(keywords - {"people", "with", "then", "by", "show"})
    groupings = figures["by"]
    changes_groups = "by" in keywords or ("with" in keywords and any(one["kind"] == "dates" for one in groupings))
    # A bound decides whether its cut takes a share of rho, and the groups limit how many a person can be in.
    if changes_bounds or (changes_groups and any(one["several"] for one in groupings)):
        return figures | unknown() | {"tables": figures["tables"]}
    if "by" in keywords:
        figures = figures | {"by": [one | {"heading": None, "label": None} for one in groupings]}
    # The thresholds grow with the number of groups.
    return figures | dict.fromkeys(("groups", "smallestShown", "probablyTooHighBelow")) if changes_groups else figures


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
    """Returns the lines whose values can cause a refusal: its own or those of the groups, and their `let` lines."""
    own = lines[refusal.line - 1 : refusal.line]
    if any(keyword(line).startswith("$") for line in lines):
        # A parameter supplies a keyword, so any line can be a grouping.
        return lines
    if all(keyword(line) == "by" for line in own):
        # A condition can narrow the dates of a grouping.
        own = [line for line in lines if keyword(line) == "by" or is_condition(line)]
    used = set(NAME.findall(" ".join(own)))
    for line in reversed(lines):
        # A parameter can supply a name.
        if keyword(line) == "let" and (used.intersection(line.split()[1:2]) or parameters_in(own)):
            own.append(line)
            used.update(NAME.findall(line))
    return own


def keyword(line: str) -> str:
    """Returns the first word of a line; an empty string for an empty line."""
    return next(iter(line.split(maxsplit=1)), "")


def is_condition(line: str) -> bool:
    """Returns whether a line is a condition, or defines a subset."""
    return keyword(line) == "with" or line.split()[1:2] == ["is"]


def parameters_in(lines: list[str]) -> set[str]:
    """Returns the names of the parameters that some lines use."""
    return {name for line in lines for name in PLACE.findall(line)}


def common_fields(objects: list[dict[str, Any]]) -> dict[str, Any]:
    """Returns the fields of some objects, with `None` for each that is not the same in all of them."""
    names = dict.fromkeys(name for one in objects for name in one)
    common = {name: common_value(name, [one.get(name) for one in objects]) for name in names}
    if "measures" in common and any(one.get("losses") != common.get("losses") for one in objects):
        # The places refer to different lists.
        common["measures"] = common["measures"] and [one | {"losses": None} for one in common["measures"]]
    return common


def common_value(name: str, values: list[Any]) -> Any:
    """Returns the value that a field always has. Groupings, measures and cuts are compared entry by entry."""
    if all(value == values[0] for value in values):
        return values[0]
    if name in ("notes", "losses") and all(isinstance(one, dict) for value in values for one in value or ()):
        # Approvers must see each note and loss that an answer can have.
        return list({note["text"]: note for notes in values for note in notes or ()}.values())
    if (
        name in STATIC_FIELDS
        and None not in values
        and len({tuple(entry["kind"] for entry in value) for value in values}) == 1
    ):
        return [common_fields(list(entries)) for entries in zip(*values, strict=True)]
    return None
