"""Exact results of neighbouring inputs are within the sensitivity for which the Gaussian noise is scaled."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from dataclasses import is_dataclass
from datetime import date
from decimal import Decimal
from itertools import combinations, product
from operator import add, sub
from random import Random

import oracle_rows
import pytest
from oracle_analyses import OPERATIONS, analyses_with, operations
from random_tables import TABLES, Row, Rows, load, person_rows

from answers.database import Database
from answers.people_3 import query
from answers.people_3.answer import GaussianMechanism
from answers.people_3.language import Plan, parse
from answers.people_3.noise import Noise, TooWideError, squared_sensitivity
from answers.people_3.plan import Count, Exact, Measure, Sum
from answers.people_3.queries import exact

ROUNDS = int(os.environ.get("SEEDS", "1"))
"""Rounds, each with its own tables and analyses. `cargo xtask seeds` runs more."""
FIRST = int(os.environ.get("FROM", "0"))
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


def privacy_loss(plan: Plan, one: Exact, other: Exact) -> float:
    """Returns the rho between two results under the noise for a charge of 1."""
    noise = Noise(plan, Decimal(1))
    scales = [release.scale for release in (*noise.measures, noise.cuts) if release]
    pairs = zip(distances(plan, one, other), scales, strict=True)
    return sum(distance / (2 * scale**2) for (distance, _), scale in pairs)


def numbers(result: Exact) -> list[int]:
    return [result.people, *result.cuts, *(number for measure in result.measures for number in measure)]


def node_types(node: object) -> set[type]:
    """Returns the types of a query and of all of its parts."""
    fields = vars(node) if is_dataclass(node) else node
    parts = fields.values() if isinstance(fields, Mapping) else fields if isinstance(fields, tuple) else ()
    return {type(node)}.union(*map(node_types, parts))


def neighbours(random: Random) -> list[list[oracle_rows.Rows]]:
    """Returns a person alone, and then other people without that person, with that person, and with changed rows."""
    others = [oracle_rows.random_person(random, person, has_ties=person < 4) for person in range(1, 12)]
    person, changed = (
        {table: [oracle_rows.random_row(random, table, 0) for _ in range(random.choice(counts))] for table in others[0]}
        for counts in ([3, 8, 30], [0, 1, 4])
    )
    # One table stays the same, and another exceeds the row limit.
    same, large = random.sample(sorted(person), 2)
    changed |= {same: person[same], large: [oracle_rows.random_row(random, large, 0) for _ in range(30)] * 40}
    return [[person], others, [*others, person], [*others, changed]]


@pytest.mark.parametrize("seed", range(FIRST, FIRST + ROUNDS))
def test_neighbours_are_within_the_charge_for_every_operation(
    seed: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    random = Random(seed)
    covered: set[type] = set()
    with ExitStack() as stack:
        inputs = []
        for people in neighbours(random):
            inputs.append(stack.enter_context(Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1)))
            oracle_rows.load(inputs[-1], people, random)
        missing = set(OPERATIONS)
        for analysis, plan in analyses_with(missing, random):
            try:
                Noise(plan, Decimal(1))
            except TooWideError:
                continue
            alone = exact(inputs[0], plan, key=KEY)
            if not alone.people:
                continue
            without, added, changed = (exact(database, plan, key=KEY) for database in inputs[1:])
            # A contribution depends neither on other people nor on the order of the rows.
            assert numbers(added) == [*map(add, numbers(without), numbers(alone))], analysis.text
            for result in (added, changed):
                assert set(map(sub, result.measures[0], without.measures[0])) <= {0, 1}, analysis.text
            for pair in combinations([without, added, changed], 2):
                assert all(distance <= bound for distance, bound in distances(plan, *pair)), analysis.text
                assert privacy_loss(plan, *pair) <= 1, analysis.text
            missing -= operations(analysis, missing)
            covered |= node_types(plan.query)
    # A new kind of value, condition or grouping fails this test until the random analyses use it.
    assert {kind for kind in vars(query).values() if is_dataclass(kind)} <= covered


@pytest.mark.parametrize("measure", [Count("rows", "", 3), *(Sum("", 0, most, 0, 0) for most in (1, 2, 3, 5))])
def test_the_sensitivity_is_the_largest_distance_between_two_contributions(measure: Measure) -> None:
    for most_groups, groups in product(range(1, 4), range(1, 5)):
        # The distance is convex, so it is largest at the ends of the range.
        vectors = product({0, *measure.contribution}, repeat=groups)
        possible = [vector for vector in vectors if groups - vector.count(0) <= most_groups]
        largest = max(round(math.dist(*pair) ** 2) for pair in combinations(possible, 2))
        assert squared_sensitivity(measure, most_groups, groups) == largest


def claims(*kinds: str, amount: int = 20, each: int = 1) -> list[Row]:
    day = date(2025, 1, 5)
    return [{"who": 0, "day": day, "kind": kind, "amount": Decimal(f"{amount}.00")} for kind in kinds * each]


def visits(score: int) -> list[Row]:
    return [{"who": 0, "score": score}]


@pytest.mark.parametrize(
    ("lines", "change", "reached"),
    [
        # There is no other group to move to, or there are fewer other groups than the person leaves.
        ("count claims up to 3", {"claims": []}, [0, 1, 2]),
        ("by each claims.kind, up to 3", {"claims": claims("device", "")}, [0]),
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
    after = exact(database, plan, key=KEY)
    found = distances(plan, before, after)
    assert (privacy_loss(plan, before, after) == pytest.approx(1)) == (len(reached) == len(found))
    assert [index for index, (distance, bound) in enumerate(found) if distance >= bound] == reached
    assert all(distance <= bound for distance, bound in found)


def test_show_lines_stay_within_the_charge_and_read_only_noisy_numbers(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = """people in claims
        by each claims.kind, up to 2 as "Kind"
        count claims up to 2 as "N"
        sum total claims.amount 0 to 5 as "S"
        show (square root of ("S" times "S" plus 1) minus count of "S") divided by total "N" within "Kind" as "A"
        show lower of "A" and higher of "N" and 0 as "B"
        show groups with "N" 1 or more and ("S" above "N" or "B" not equals 2)
        show groups by "A" descending, "Kind" alphabetically, first 2 after 1"""
    plan = parse(text, {}, TABLES)
    others = [{**row, "who": who} for who in range(1, 300) for row in claims("drug", "care", "device")]
    results = []
    for own in ([], claims("drug", "care", each=4), claims("device", "", amount=-5, each=9)):
        load(database, {"claims": [*others, *own]})
        results.append(exact(database, plan, key=KEY))
    assert all(0 < privacy_loss(plan, *pair) <= 1 for pair in combinations(results, 2))
    # If the noisy numbers of two neighbours are equal, nothing else in their answers can differ.
    mechanism = GaussianMechanism(plan, Decimal(1), 1)
    monkeypatch.setattr(mechanism.noise, "added_to", lambda _: results[0])
    first, *rest = map(mechanism.private_answer, results)
    assert len(first["listed"]["groups"]) == 2
    assert rest == [first, first]


@pytest.mark.parametrize(
    "lines",
    [
        "some is stays with age at stays.start born patients.born 1\nby each stays.kind",
        "some is stays\nby each stays.kind",
        "some is claims\nby each stays.kind and some.kind",
    ],
)
def test_a_person_without_divided_rows_has_one_cell(lines: str, database: Database) -> None:
    """Joining a person value to the rows of a source adds an empty row for a person who has none."""
    days = "stays.start", "some.day" if "claims" in lines else "some.start"
    means = "".join(f"\nmean each age at {day} born patients.born 0 to 5, up to 1" for day in days)
    plan = parse(f"people in patients\n{lines}, up to 2{means}", {}, TABLES)
    load(database, {"patients": person_rows(TABLES["patients"], 0, 1, Random(0)), "stays": [], "claims": []})
    assert sum(exact(database, plan).measures[0]) == 1
