"""The cap on a person's rows, and the work of a question, which must not depend on one person."""

from __future__ import annotations

import io
import json
import os
from random import Random
from typing import TYPE_CHECKING, Any

import pytest

from answers.database import Database
from answers.people_3.language import parse
from answers.people_3.numbers import is_among
from answers.people_3.statement import statement
from answers.tables import Table, TableRefusedError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

COLUMNS = {
    "amount": {"type": "integer", "least": 0, "most": 99},
    "day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
}


def described(name: str, **changes: object) -> Table:
    person = {"column": "id", "kind": "id"}
    usual = {"data": f"ada/{name}", "budget": "p", "person": person, "rows": {"several": "day"}, "columns": COLUMNS}
    return Table.of(name, {**usual, **changes})


def load(database: Database, table: Table, lines: list[str]) -> None:
    database.load(table, io.BytesIO("".join(f"{line}\n" for line in ["id\tamount\tday", *lines]).encode()))


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        yield database


def test_the_kept_rows_depend_on_that_persons_rows_alone(database: Database) -> None:
    table = described("claims", mostRows=3)
    own = ["x\t9\t2025-01-01", "X\t8\t2025-01-02", "x\t7\t2025-01-03", "x\t6\t2025-01-03", "x\t5\t2025-01-04", "x\t4\t"]
    for others in range(5):
        lines = own + ["y\t50\t2025-01-01"] * others
        Random(others).shuffle(lines)
        load(database, table, lines)
        kept = database.select(f"SELECT c0 FROM {database.stored(table).name} ORDER BY c0", 5)
        assert [amount for (amount,) in kept] == [6, 8, 9] + [50] * min(others, 3)


@pytest.mark.parametrize("changes", [{}, {"rows": "several"}, {"rows": "one", "columns": {}}])
def test_every_table_has_a_cap_of_1000_by_default(changes: dict[str, object], database: Database) -> None:
    table = described("claims", **changes)
    load(database, table, ["x\t1\t2025-01-01"] * 1500 + ["y\t1\t2025-01-01"] * 1000 + ["z\t1\t2025-01-01"])
    assert database.select(f"SELECT count(*) FROM {database.stored(table).name}", 5) == [(2001,)]


@pytest.mark.parametrize("most_rows", [0, -1, 10_001, 1.5, "5", True])
def test_a_description_cannot_lift_the_cap(most_rows: object) -> None:
    with pytest.raises(TableRefusedError, match=r"table\.mostRows: .* is not a whole number from 1 to 10000"):
        described("claims", mostRows=most_rows)


def processed_rows(operator: dict[str, Any]) -> list[int]:
    """Returns the rows that each operator of a profiled query has produced."""
    below = [count for child in operator.get("children", []) for count in processed_rows(child)]
    return [operator["intermediate_rows"], *below]


@pytest.mark.parametrize(
    "text",
    [
        "people in patients\nthen claims 0 to 30 days after first patients",
        "people in patients and claims\nsum total claims.amount 0 to 9",
        # With these filters, the one person decides whether a side of a join is empty.
        "people in patients\nwith patients.amount 99\nthen claims 0 to 30 days after first patients",
        "people in patients and claims\nwith patients.amount 99\nby first claims.day",
    ],
)
def test_the_work_does_not_depend_on_one_person(text: str, database: Database) -> None:
    """Compares the rows that DuckDB's operators produce, which unlike CPU time are the same in every run."""
    tables = {name: described(name) for name in ("patients", "claims")}
    plan = parse(text, {}, tables)
    claims = [f"p{number}\t1\t2025-03-05" for number in range(3000)] + ["x\t1\t2025-03-05"] * 20_000
    load(database, tables["claims"], claims)
    patients = [f"p{number}\t1\t2025-03-01" for number in range(500)]
    work = []
    for lines in (patients, [*patients, "x\t99\t2025-03-01"]):
        load(database, tables["patients"], lines)
        stored = {name: database.stored(table) for name, table in tables.items()}
        [(_, profile)] = database.select(f"EXPLAIN (ANALYZE, FORMAT JSON) {statement(plan, stored, bytes(16))}", 5)
        work.append(processed_rows(json.loads(profile)["operator"][0]))
    absent, present = work
    assert max(absent) in range(3000 + 1000, 20_000), "the claims are read, without those beyond the cap"
    assert abs(sum(present) - sum(absent)) <= 2 * len(present)


ANALYSES = [
    "people in patients\nwith patients.amount 99\nthen claims 0 to 30 days after any patients",
    "people in patients and claims\nwith patients.amount 99\nby each claims.day, up to 3\ncount claims up to 9",
    "people in claims and not patients\nwith claims 0 to 9 days after first patients\nsum total claims.amount 0 to 9",
    "people in patients\nby each claims.day, up to 2\nthen claims 1 to 30 days after first patients",
    "people in patients\nwith patients.amount 99\nsum last nearest patients.amount 0 to 9 days before claims 0 to 9",
    "people in claims\nwith claims.amount 2 or count patients 1 or more\nsum count distinct claims.day 0 to 9",
    "people in patients or claims\nby each patients.day and claims.day, up to 2\ncount people with patients.amount 99",
]


def test_work_does_not_depend_on_a_person_with_many_rows(database: Database) -> None:
    """One person has 20,000 claims, or eight million under `cargo xtask seeds`, and is a patient or not."""
    tables = {name: described(name) for name in ("patients", "claims")}
    many = 8_000_000 if "SEEDS" in os.environ else 20_000
    load(database, tables["claims"], [f"p{n}\t1\t2025-03-05" for n in range(3000)] + ["x\t1\t2025-03-05"] * many)
    patients = [f"p{number}\t1\t2025-03-01" for number in range(500)]
    work: dict[str, list[list[int]]] = {text: [] for text in ANALYSES}
    for lines in (patients, [*patients, "x\t99\t2025-03-01"]):
        load(database, tables["patients"], lines)
        stored = {name: database.stored(table) for name, table in tables.items()}
        for text, found in work.items():
            plan = parse(text, {}, tables)
            written = statement(plan, stored, b"key")
            [(_, profile)] = database.select(f"EXPLAIN (ANALYZE, FORMAT JSON) {written}", 60)
            found.append(processed_rows(json.loads(profile)["operator"][0]))
    for text, (absent, present) in work.items():
        assert max(absent) in range(3000 + 1000, 20_000), f"the claims beyond the cap are not read: {text}"
        # The person's row as a patient passes through each operator at most once for each kept group.
        assert abs(sum(present) - sum(absent)) <= 3 * len(present), text


def test_the_query_plan_does_not_depend_on_the_largest_value(database: Database) -> None:
    table = described("claims")
    plan = parse("people in claims\nwith claims.amount 90 to 99", {}, {"claims": table})
    found = []
    for amount in (1, 99):
        load(database, table, ["y\t1\t2025-01-01", f"x\t{amount}\t2025-01-01"])
        written = statement(plan, {"claims": database.stored(table)}, b"key")
        [(_, operators)] = database.select(f"EXPLAIN (FORMAT JSON) {written}", 5)
        found.append(operators.replace(database.stored(table).name, "claims"))
    assert found[0] == found[1]


@pytest.mark.parametrize("count", [4, 5, 8, 2000])
def test_a_long_list_of_ranges_is_searched_exactly(count: int, database: Database) -> None:
    ranges = [(5 * number - 10, 5 * number - 10 + number % 3) for number in reversed(range(count))]
    condition = is_among("nullif(number, 0)", [*ranges, ranges[0]])
    found = dict(database.select(f"SELECT number, {condition} FROM range(-12, {5 * count}) AS numbers(number)", 60))
    listed = {number for least, most in ranges for number in range(least, most + 1)}
    assert found == {number: number in listed if number else None for number in range(-12, 5 * count)}
    assert condition.count("number") <= 4
