"""Results are exact, and those of neighbouring inputs are within the sensitivity that the noise is scaled for."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from random import Random

import model
import pytest

from answers.database import Database
from answers.language import Plan, parse
from answers.noise import Sensitivity
from answers.queries import Group, counts

ROUNDS = int(os.environ.get("SEEDS", "4"))
"""Rounds, each with tables of its own. `cargo xtask seeds` runs more."""
QUESTIONS = 25
FIRST = int(os.environ.get("FROM", "0"))


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with Database(Path(tmp_path_factory.mktemp("rows")), memory=1 << 28, threads=1) as database:
        yield database


def load(database: Database, rows: model.Rows, source: Random) -> None:
    for name, table in model.TABLES.items():
        database.load(table, model.written(table, rows[name], source))


@pytest.mark.parametrize("seed", range(FIRST, FIRST + ROUNDS))
def test_d58_results_are_exact_and_neighbours_are_within_the_sensitivity(seed: int, database: Database) -> None:
    source = Random(seed)
    questions = [model.random_question(source) for _ in range(QUESTIONS)]
    plans = [parse(question.text(), {}, model.TABLES) for question in questions]
    rows = model.random_rows(source)
    load(database, rows, source)
    before = [counts(database, plan) for plan in plans]
    for question, plan, groups in zip(questions, plans, before, strict=True):
        assert shown(plan, groups) == model.answer(question, rows), question.text()

    person = source.randrange(model.PEOPLE)
    without = {name: [row for row in table if row["who"] != person] for name, table in rows.items()}
    name = source.choice(sorted(rows))
    other_rows = [
        {"who": person, **model.random_values(model.TABLES[name], source)} for _ in range(1 if seed % 2 else 1200)
    ]
    # The person is missing from all tables, is missing from one table, or has other rows in that table.
    for neighbour in (without, {**rows, name: without[name]}, {**rows, name: without[name] + other_rows}):
        load(database, neighbour, source)
        for question, plan, groups in zip(questions, plans, before, strict=True):
            people, total = distance(groups, counts(database, plan))
            bound = Sensitivity.of(plan)
            assert people <= bound.people, question.text()
            assert total <= (bound.sum or 0), question.text()


PATIENT: model.Row = {"who": 0, "ward": "heart", "age": 35, "admitted": date(2025, 2, 1)}
CLAIM: model.Row = {"who": 0, "day": date(2025, 2, 2), "kind": "drug", "amount": 50}


@pytest.mark.parametrize(
    ("text", "change", "expected"),
    [
        ("people in claims\nby patients", {"patients": []}, (2, 0)),
        ("people in patients\nby patients.ward", {"patients": [{**PATIENT, "ward": "old age"}]}, (2, 0)),
        ("people in patients\nthen claims within 30 days", {"claims": []}, (2, 0)),
        ("people in patients\nby claims\nsum total claims.amount 0 to 40", {"claims": []}, (2, 40)),
        ("people in claims\nby patients\nsum total claims.amount -5 to 40", {"patients": []}, (2, 46)),
        ("people in patients\nthen claims within 9 days\nsum patients.age 35 to 71", {"claims": []}, (2, 36)),
    ],
)
def test_d58_one_person_can_reach_the_sensitivity(
    text: str, change: model.Rows, expected: tuple[int, int], database: Database
) -> None:
    plan = parse(text, {}, model.TABLES)
    rows: model.Rows = {"patients": [PATIENT], "claims": [CLAIM], "visits": []}
    load(database, rows, Random(0))
    before = counts(database, plan)
    load(database, {**rows, **change}, Random(0))
    bound = Sensitivity.of(plan)
    assert distance(before, counts(database, plan)) == expected == (bound.people, bound.sum or 0)


def distance(before: list[Group], after: list[Group]) -> tuple[int, int]:
    """Returns the L1 distances of the counts and of the centred sums."""
    pairs = list(zip(before, after, strict=True))
    people = sum(abs(one.people - other.people) for one, other in pairs)
    return people, sum(abs((one.sum or 0) - (other.sum or 0)) for one, other in pairs)


def shown(plan: Plan, groups: list[Group]) -> dict[tuple[str, ...], tuple[int, int]]:
    """Returns the groups that have people, with their true sums."""
    return {
        one.group: (one.people, plan.sum.true_sum(one.sum or 0, one.people) if plan.sum else 0)
        for one in groups
        if one.people
    }
