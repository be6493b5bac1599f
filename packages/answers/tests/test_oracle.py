"""Compares random analyses with an independent evaluation."""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import replace
from datetime import date
from decimal import Decimal
from functools import cache, partial
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

import pytest
from oracle import Analysis, Expression, Measure, Outcome, Person, Window
from oracle_analyses import OPERATIONS, analyses_with, mapped, operations
from oracle_expressions import Expressions, nearest, window_text, within
from oracle_rows import TABLES, Rows, load, random_person

from answers.database import Database
from answers.people_3.language import parse
from answers.people_3.plan import Exact, Plan, Sum
from answers.people_3.queries import exact

FIRST = int(os.environ.get("FROM", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", "1")))
PEOPLE = 50
PEOPLE_WITH_TIES = 3
"""The possible results multiply with each such person."""


def label(analysis: Analysis, plan: Plan, index: int, value: Any) -> str:
    """Returns the label of a value. Exactly one of the engine's labels must describe a number or a date."""
    if value is None or isinstance(value, str):
        return value or "no value"
    labels = plan.groupings[index + bool(analysis.steps)].labels
    read = date.fromisoformat if isinstance(value, date) else Decimal

    def describes(first: str, *rest: str) -> bool:
        if first in ("below", "before"):
            return bool(value < read(rest[0]))
        return bool(read(first) <= value and ("or" in rest or value <= read((first, *rest)[-1])))

    found = [one for one in labels if one != "no value" and describes(*one.split())]
    assert len(found) == 1, analysis.text
    assert found[0] == labels[0] or analysis.groupings[index].starts_band(read(found[0].split()[0])), analysis.text
    return found[0]


def requested(plan: Plan) -> list[int]:
    """Returns the index of each measure line's count or sum."""
    return [plan.means[index].sum if kind == "mean" else index for kind, index in plan.requested]


def engine_outcome(plan: Plan, result: Exact) -> Outcome:
    """Returns a result in the oracle's form."""
    cuts = Counter({(cut.kind, cut.measure): count for cut, count in zip(plan.cuts, result.cuts, strict=True)})
    outcome: Outcome = Counter({("people",): result.people, ("cut", "groups", None): cuts["groups", None]})
    columns: dict[tuple[str, int | None], Any] = {("people", None): result.measures[0]}
    for line, index in enumerate(requested(plan)):
        measure = plan.measures[index]
        count = measure.count if isinstance(measure, Sum) else index
        columns["count", line] = result.measures[count]
        outcome["cut", "rows", line] = cuts["rows", count]
        if isinstance(measure, Sum):
            pairs = zip(result.measures[index], result.measures[count], strict=True)
            columns["sum", line] = [Decimal(rest + measure.middle * n).scaleb(-measure.decimals) for rest, n in pairs]
            outcome["cut", "sum", line] = cuts["sum", index]
    groups = list(product(*(range(plan.steps) if one.kind == "steps" else one.labels for one in plan.groupings)))
    for key, numbers in columns.items():
        outcome.update({("group", group, *key): n for group, n in zip(groups, numbers, strict=True) if n})
    return outcome


def with_narrowed_bounds(analysis: Analysis, plan: Plan) -> Analysis:
    """Adopts the middle of the engine's bounds, which depends on how far it has narrowed them."""
    measures = [plan.measures[index] for index in requested(plan)]
    pairs = zip(analysis.measures, measures, strict=True)
    return replace(analysis, measures=[replace(own, middle=getattr(other, "middle", 0)) for own, other in pairs])


def without_groups(outcome: Outcome, most_cells: int) -> Outcome:
    """Returns the numbers that do not depend on which cells are kept."""
    cells = sum(number for key, number in outcome.items() if key[2:] == ("people", None))
    kept = {key: outcome[key] for key in [("people",), ("cut", "groups", None)]}
    return Counter({**kept, ("cells",): min(cells, most_cells * outcome["people",])})


def smallest_difference(found: Outcome, people: list[list[Outcome]]) -> dict[Any, Any]:
    """Subtracts one possible outcome of each person from a result, and returns the shortest remainder."""
    remainders = [dict(found)]
    for outcomes in sorted(people, key=len):
        distinct = {}
        for remainder, outcome in product(remainders, outcomes):
            rest = Counter(remainder)
            rest.subtract(outcome)
            left = {key: number for key, number in rest.items() if number}
            distinct[frozenset(left.items())] = left
        remainders = list(distinct.values())
    return min(remainders, key=len)


def compare(analysis: Analysis, plan: Plan, result: Exact, people: list[Rows]) -> bool:
    """Asserts that a result is possible. Returns whether it counts anybody and could be compared in every number."""
    analysis = with_narrowed_bounds(analysis, plan)
    labels = cache(partial(label, analysis, plan))
    possible = [list(Person(analysis, rows, {}, labels).outcomes()) for rows in people]
    found = engine_outcome(plan, result)
    drops_cells = found["cut", "groups", None] > 0
    if drops_cells:
        most = Counter(key for outcomes in possible for key in {key for outcome in outcomes for key in outcome})
        assert all(number <= most[key] for key, number in found.items() if key[2:] == ("people", None)), analysis.text
        found = without_groups(found, plan.size)
        possible = [[without_groups(one, analysis.most_cells) for one in outcomes] for outcomes in possible]
    assert smallest_difference(found, possible) == {}, analysis.text
    return result.people > 0 and not drops_cells


@pytest.mark.parametrize("seed", SEEDS)
def test_random_analyses_equal_the_oracle(seed: int, tmp_path: Path) -> None:
    random = Random(seed)
    people = [random_person(random, person, has_ties=person < PEOPLE_WITH_TIES) for person in range(PEOPLE)]
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        load(database, people, random)
        missing = set(OPERATIONS)
        for analysis, plan in analyses_with(missing, random):
            if compare(analysis, plan, exact(database, plan, key=random.randbytes(16)), people):
                missing -= operations(analysis, missing)


def same_day_analysis(sign: int) -> Analysis:
    """Returns an analysis with every operation that compares times, in one direction."""
    analysis = Analysis(conditions=[Expression("", lambda person, _: person.rows("drugs"))])
    window = Window("stays", "start", 0, 1, sign, "drugs", "day")
    for pick in ("any", "first", "last"):
        met = mapped(within(window, pick), lambda is_met: is_met or None)
        analysis.measures.append(Measure(f"count stays with {met.text}, up to 9", met, most_rows=9))
    writer = Expressions(Random(0), analysis, [])
    dose = writer.column("drugs", "dose")
    for value in (
        writer.reduced("last" if sign > 0 else "first", dose),
        writer.reduced("total", nearest(window, dose)),
    ):
        analysis.measures.append(Measure(f"sum {value.text} 0 to 99", value, (Decimal(0), Decimal(99))))
    analysis.steps = [(replace(window, sign=1), "any" if sign > 0 else "first")]
    analysis.lines = ["people in drugs", f"then {window_text(*analysis.steps[0])}"]
    analysis.lines += [measure.text for measure in analysis.measures]
    return analysis


def test_times_of_day_decide_as_in_the_oracle(tmp_path: Path) -> None:
    """In a random analysis, a time too rarely changes the result."""
    random = Random(0)
    people = [random_person(random, person, has_ties=False) for person in range(300)]
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        load(database, people, random)
        for analysis in map(same_day_analysis, (1, -1)):
            plan = parse(analysis.text, {}, TABLES)
            assert compare(analysis, plan, exact(database, plan), people)
