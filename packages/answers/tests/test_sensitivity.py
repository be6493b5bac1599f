"""Exact `people_2` results of neighbouring inputs are within the sensitivity that the noise is scaled for."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from random import Random

import pytest
from random_people_2 import PEOPLE, TABLES, Row, Rows, load, person_rows, random_analysis, random_rows

from answers.database import Database
from answers.people_2.language import Plan, parse
from answers.people_2.noise import Noise
from answers.people_2.plan import Exact
from answers.people_2.queries import exact

ROUNDS = int(os.environ.get("SEEDS", "1"))
"""Rounds, each with its own tables and analyses. `cargo xtask seeds` runs more."""
FIRST = int(os.environ.get("FROM", "0"))
ANALYSES = 6
KEY = b"the same key for both inputs"
"""The key is independent of the rows, so a guarantee for each fixed key also holds for a random key."""


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1) as database:
        yield database


def distances(plan: Plan, one: Exact, other: Exact) -> list[tuple[int, int]]:
    """Returns the squared L2 distance of each list that receives noise, and the bound that the noise assumes."""
    noise = Noise(plan, Decimal(1))
    lists = list(zip(one.measures, other.measures, noise.measures, strict=True))
    if noise.cuts:
        lists.append(((one.people, *one.cuts), (other.people, *other.cuts), noise.cuts))
    return [
        (sum((x - y) ** 2 for x, y in zip(before, after, strict=True)), release.squared_sensitivity)
        for before, after, release in lists
    ]


@pytest.mark.parametrize("seed", range(FIRST, FIRST + ROUNDS))
def test_people_2_neighbours_are_within_the_sensitivity(seed: int, database: Database) -> None:
    source = Random(seed)
    analyses = [random_analysis(source) for _ in range(ANALYSES)]
    plans = [analysis.plan() for analysis in analyses]
    rows = random_rows(source)
    person = source.randrange(PEOPLE)
    name = source.choice(sorted(rows))
    without = {title: [row for row in table if row["who"] != person] for title, table in rows.items()}

    def replaced(title: str, count: int) -> list[Row]:
        return without[title] + person_rows(TABLES[title], person, count, source)

    results = []
    for neighbour in (
        rows,
        without,
        {**rows, name: without[name]},
        {**rows, name: replaced(name, 1 if seed % 2 else 10_000)},
        {title: replaced(title, source.choice([1, 4, 30])) for title in rows},
    ):
        load(database, neighbour)
        results.append([exact(database, plan, key=KEY) for plan in plans])
    # Any two of these inputs differ only in the one person.
    for analysis, plan, *found in zip(analyses, plans, *results, strict=True):
        for index, one in enumerate(found):
            for other in found[:index]:
                assert all(distance <= bound for distance, bound in distances(plan, one, other)), analysis.text()


def claims(*kinds: str, amount: int = 20, each: int = 1) -> list[Row]:
    day = date(2025, 1, 5)
    return [{"who": 0, "day": day, "kind": kind, "amount": Decimal(f"{amount}.00")} for kind in kinds * each]


def visits(score: int) -> list[Row]:
    return [{"who": 0, "score": score}]


@pytest.mark.parametrize(
    ("lines", "change", "reached"),
    [
        # The person's two groups are replaced by two others.
        ("by each claims.kind, up to 2\nby visits\ncount claims up to 3", {"visits": []}, [0, 1]),
        ("then stays 0 to 9 days after any claims", {"stays": []}, [0]),
        # The person stays in both groups, and moves from one bound of a sum to the other.
        ("by each claims.kind, up to 2\nsum total visits.score -3 to 8", {"visits": visits(-9)}, [1]),
        (
            "by each claims.kind, up to 2\nmean each claims.amount 0 to 9, up to 3",
            {"claims": claims("drug", "care", amount=-5, each=4)},
            [2],
        ),
        # With a range of one unit, leaving one group and entering another changes more.
        ("by stays\nsum total visits.score 0 to 1", {"stays": []}, [0, 1]),
        # Every bound cuts the person, who then disappears.
        ("by each claims.kind, up to 1\ncount claims up to 2\nsum total claims.amount 0 to 5", {"claims": []}, [3]),
    ],
)
def test_one_person_can_reach_the_sensitivity(lines: str, change: Rows, reached: list[int], database: Database) -> None:
    plan = parse(f"people in claims\n{lines}", {}, TABLES)
    stay: Row = {"who": 0, "start": date(2025, 1, 6), "end": date(2025, 1, 7), "kind": "urgent"}
    load(database, {"claims": claims("drug", "care", each=4), "visits": visits(12), "stays": [stay]})
    before = exact(database, plan, key=KEY)
    load(database, change)
    found = distances(plan, before, exact(database, plan, key=KEY))
    assert [index for index, (distance, bound) in enumerate(found) if distance >= bound] == reached
    assert all(distance <= bound for distance, bound in found)
