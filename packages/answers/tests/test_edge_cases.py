"""The edge cases of the query language: computed results, labels, bounds, refusals and work."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import date, timedelta

import pytest
from random_tables import TABLES, Row, description, load, table_of
from test_work import processed_rows

from answers.database import Database
from answers.people_3.language import Plan, RefusedError, parse
from answers.people_3.queries import exact
from answers.people_3.statement import statement
from answers.tables import MOST_INTEGER, Table

LINES = {
    "patients": """
        1 heart 2020-02-29 2020 6.3
        2 heart 2020-03-01 2020 6.4
        3 - - - -
        4 heart 2025-01-10 2025 9.0""",
    "stays": """
        1 2024-12-10 2024-12-10 planned
        1 2025-01-20 2025-01-25 urgent
        1 2025-01-30 2025-02-09 urgent
        2 2024-12-29 2024-12-30 planned
        2 2024-12-30 - urgent
        4 2025-01-05 2025-01-05 urgent""",
    "claims": """
        1 2025-02-28 drug 20.00
        1 2025-03-01 drug 19.99
        1 2025-01-21 care -0.25
        2 2024-12-29 - 0.50
        5 - device -""",
}


def rows_of(table: Table, lines: str) -> list[dict[str, str | None]]:
    names = ["who", *table.columns]
    cells = [[None if cell == "-" else cell for cell in line.split()] for line in lines.strip().splitlines()]
    return [dict(zip(names, row, strict=True)) for row in cells]


def plan_of(text: str, tables: dict[str, Table] = TABLES, **parameters: object) -> Plan:
    return parse(text.replace(";", "\n"), parameters, tables)


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1) as database:
        load(database, {name: rows_of(TABLES[name], lines) for name, lines in LINES.items()})
        yield database


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1) as database:
        yield database


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("people in patients and not claims", [(2,)]),
        ('people in patients; with patients.ward not "not known"', [(3,)]),
        ("people in patients; with patients.hba1c 6.4 to 9", [(2,)]),
        ("people in patients; with count stays 2 to 9; with total claims.amount 0.5", [(1,)]),
        # A missing value has its own group, and a sum does not change the number of people.
        (
            "people in patients; by patients.ward; sum patients.hba1c 4 to 9",
            [("heart", 3, 3, 217), ("no value", 1, 0, 0)],
        ),
        (
            "people in patients; by patients.hba1c each 1 from 6.4 to 7.4",
            [("below 6.4", 1), ("6.4 to 7.3", 1), ("7.4 or more", 1), ("no value", 1)],
        ),
        (
            "people in claims; by total claims.amount in powers of two",
            [("below 1", 2), ("32.00 to 63.99", 1)],
        ),
        # 30 December 2024 is the Monday of the first week of 2025.
        (
            "people in stays; with stays.start 2024-12-29 to 2025-01-05; by each stays.start each week, up to 3",
            [("2024-W52", 1), ("2025-W01", 2)],
        ),
        ("people in stays; by last stays.start each quarter", [("2024-Q4", 1), ("2025-Q1", 2)]),
        # Person 1 was born on 29 February, and turns five on 1 March.
        (
            """people in claims; with claims.kind drug; count claims up to 9
            by each age at claims.day born patients.born each 1, up to 9""",
            [("4", 1, 1), ("5", 1, 1)],
        ),
        ("people in stays; by age at first stays.start born patients.born each 1", [("4", 2), ("no value", 1)]),
        # Each cell has only its own rows. A person without rows, or without a value, is under "no value".
        (
            "people in patients; by each claims.kind, up to 4; sum total claims.amount -5 to 99",
            [("drug", 1, 3999), ("care", 1, -25), ("no value", 3, 50)],
        ),
        (
            "people in stays; then stays.start 1 to 30 days after any stays.end",
            [("stays", 3), ("stays.start 1 to 30 days after any stays.end (same day excluded)", 1)],
        ),
        ("people in stays; then stays.start 1 to 30 days after first stays.end", [("stays", 3)]),
        (
            """people in planned; planned is stays with stays.kind planned; urgent is stays with stays.kind not planned
            then urgent.start 0 to 30 days after any planned.end""",
            [("planned", 2), ("urgent.start 0 to 30 days after any planned.end (same day included)", 1)],
        ),
        ("people in claims; with claims not 1 to 5 days after any stays; count claims up to 9", [(2, 3)]),
        (
            "people in claims; with claims.day not overlaps any stays.start to stays.end; "
            "with stays.end is not missing",
            [(1,)],
        ),
        # Person 1 has stays of 0, 5 and 10 days, which count as two stays of 5 days.
        ("people in stays; mean each days from stays.start to stays.end 0 to 20, up to 2", [(3, 4, 11)]),
    ],
)
def test_results_match_a_calculation_by_hand(text: str, expected: list[tuple[object, ...]], database: Database) -> None:
    plan = plan_of(text)
    assert table_of(plan, exact(database, plan)) == expected


def test_each_bound_counts_the_people_whom_it_cut_once(database: Database) -> None:
    plan = plan_of(
        "people in claims; by each claims.kind, up to 2; count claims up to 1; sum total claims.amount 0 to 9"
    )
    result = exact(database, plan)
    assert [(cut.kind, cut.can_raise) for cut in plan.cuts] == [("rows", False), ("sum", True), ("groups", False)]
    assert result.cuts == (1, 1, 0)
    assert result.people == 3
    assert sum(result.measures[0]) == 4


def test_bounds_that_cannot_cut_are_not_reported() -> None:
    plan = plan_of(
        "people in claims; by each claims.kind, up to 99; count claims up to 1000; sum patients.year 0 to 9999"
    )
    assert plan.cuts == ()
    assert plan.most_groups == 4


def test_the_limit_on_groups_favours_no_group(database: Database) -> None:
    table = replace(TABLES["claims"], name="many")
    kinds = ["drug", "device", "care"]
    rows = [{"who": who, "day": None, "kind": kind, "amount": None} for who in range(900) for kind in kinds]
    load(database, {"many": rows}, {"many": table})
    plan = plan_of("people in many; by each many.kind, up to 1", {"many": table})
    results = [exact(database, plan, key=key) for key in (b"a", b"a", b"b")]
    assert results[0] == results[1] != results[2]
    for result in results:
        assert result.cuts == (900,)
        assert sum(result.measures[0]) == 900
        assert all(250 < people < 350 for people in result.measures[0][:3])


def test_parameters_can_hold_several_words_and_precede_a_comma() -> None:
    written = plan_of('people in patients; with patients.ward "not known"; by each claims.kind, up to 2')
    text = "people in patients; with patients.ward $ward; by "
    assert plan_of(text + "each $column, up to $k", ward="not known", column="claims.kind", k=2) == written
    assert plan_of(text + "$group", ward="not known", group="each claims.kind, up to 2") == written


def test_the_plan_lists_what_the_result_depends_on() -> None:
    plan = plan_of("people in patients; by stays; by first claims.kind; count visits up to 3")
    assert plan.columns_read == {"patients": set(), "stays": set(), "claims": {"day", "kind"}, "visits": set()}
    assert plan.row_limits == {"claims": 1000, "visits": 1000}


def test_totals_over_groups_are_meaningful_only_for_divided_rows() -> None:
    plan = plan_of("people in claims; by each claims.kind, up to 2; count claims up to 3; count stays up to 3")
    assert [measure.is_split for measure in plan.measures] == [False, True, False]


def test_extreme_values_cannot_overflow(database: Database) -> None:
    days = {"type": "date", "least": "0001-01-01", "most": "9999-12-31"}
    numbers = {"type": "integer", "least": -MOST_INTEGER, "most": MOST_INTEGER}
    table = Table.of("t", {**description("t", {"several": "day"}, day=days, n=numbers), "mostRows": 10_000})
    extremes = f"1 9999-12-31 {MOST_INTEGER}\n" * 2000 + f"2 0001-01-01 {-MOST_INTEGER}\n" * 2000
    load(database, {"t": rows_of(table, extremes)}, {"t": table})
    bounds = f"{-MOST_INTEGER} to {MOST_INTEGER}"
    plan = plan_of(
        f"""people in t; by total t.n in powers of two; sum total t.n {bounds}; sum last t.n {bounds}
        mean each t.n {bounds}, up to 1500; sum total age at t.day born least t.n 0 to 9
        s is t with t not 1 to 36600 days after any t; by s""",
        {"t": table},
    )
    top = f"{1 << 63} to {(1 << 64) - 1}"
    assert table_of(plan, exact(database, plan)) == [
        ("below 1", "in s", 1, -MOST_INTEGER, 1, -MOST_INTEGER, 1500, -1500 * MOST_INTEGER, 9),
        (top, "in s", 1, MOST_INTEGER, 1, MOST_INTEGER, 1500, 1500 * MOST_INTEGER, 0),
    ]


@pytest.mark.parametrize(
    "text",
    [
        "people in stays; then claims 0 to 30 days after any stays",
        "people in stays and claims; with claims.day overlaps any stays.start to stays.end; count claims up to 5; "
        "with stays.end is not missing",
        "people in stays; by each stays.kind, up to 3; by each claims.kind; then claims 0 to 30 days after any stays",
        "people in claims and not stays; with claims 1 to 9 days after first stays; count claims up to 5",
    ],
)
def test_the_work_is_linear_and_does_not_depend_on_a_match(text: str, empty: Database) -> None:
    """Compares the rows that DuckDB's operators produce, which unlike CPU time are the same in every run."""
    plan = plan_of(text)
    days = [date(2025, 1, 1) + timedelta(number % 30) for number in range(1000)]
    # DuckDB plans a table with a single person differently, so both tables also have some other people.
    people = [1] * 1000 + list(range(10, 20))
    days += days[:10]
    claims: list[Row] = [
        {"who": who, "day": day, "kind": "drug", "amount": "1.00"} for who, day in zip(people, days, strict=True)
    ]
    load(empty, {"claims": claims})
    work = []
    for person in (1, 2):
        rows = zip([person] * 1000 + people[1000:], days, strict=True)
        load(empty, {"stays": [{"who": who, "start": day, "end": day, "kind": "urgent"} for who, day in rows]})
        stored = {name: empty.stored(table) for name, table in plan.described.items()}
        [(_, profile)] = empty.select(f"EXPLAIN (ANALYZE, FORMAT JSON) {statement(plan, stored, b'key')}", 5)
        work.append(processed_rows(json.loads(profile)["operator"][0]))
    matched, unmatched = work
    assert 1000 <= max(matched) <= 2050 * plan.most_groups
    assert abs(sum(matched) - sum(unmatched)) <= 3 * len(matched)


@pytest.mark.parametrize(
    ("text", "failure", "fix"),
    [
        ("by stays", "must specify which people", "people in patients"),
        ("s is stays", "does not specify which people", "people in patients"),
        ("people in not stays", "at least one table without `not`", "and not claims"),
        ("people in stays or not claims", "ambiguous", "with count claims 0"),
        ("people in stays; choose 1", "cannot start with `choose`", "`NAME is`"),
        ("people in s; s is stays; s is claims", "already in use", "different name"),
        ("people in stays; s is stays", "subset s is not used", "`by s`"),
        ("people in s; s is stays with claims.kind drug", "does not test the rows of stays", "a `with` line"),
        ("people in stays; with claims.kind drug", "has no effect", "Add claims"),
        ("people in stays; with stays 1 to 9 days after any stays", "depends on the rows", "Define a subset"),
        (
            "people in stays; with stays 1 to 9 days after any claims; with claims 1 to 9 days after first stays",
            "depends on the rows",
            "Define a subset",
        ),
        ("people in stays; with stays 9 to 1 days after any claims", "out of range", "smaller number first"),
        ("people in patients; with patients.ward not known", "a value or a negation", "quotation marks"),
        ("people in patients; with patients.hba1c 6.35", "more decimals", "at most 1"),
        ("people in patients; with patients.hba1c 12", "only has values from 4 to 9", "`4 to 9`"),
        ("people in stays; then claims within 30 days", "first row or any row", "1 to 30 days after any stays"),
        ("people in stays; then claims 1 to 30 days after stays", "`first` or `any`", "after any ads"),
        ("people in stays; then stays 0 to 30 days after any stays", "match itself", "day 1"),
        (
            "people in s; s is stays with stays.kind urgent; then stays 0 to 3 days after any s",
            "match itself",
            "different values",
        ),
        ("people in stays; then claims 1 to 3 days after any claims", "not the previous step", "Use stays"),
        ("people in stays; then visits 1 to 3 days after any stays", "date column", "visits.COLUMN"),
        ("people in stays; by each stays.kind", "must limit", "`by each stays.kind, up to 3`"),
        ("people in stays; by each stays.kind, up to 0", "out of range", "1 to 1000"),
        ("people in stays; by each stays.kind, up to 2; by each claims.kind, up to 3", "line 2", "only once"),
        ("people in stays; by each patients.ward, up to 2", "only one value", "`by patients.ward`"),
        ("people in s; s is stays; by each stays.kind, up to 2; by each s.end", "its subset s", "same table"),
        (
            "people in stays; then claims 1 to 3 days after any stays; by each stays.end each day, up to 51",
            "at most 50",
            "`up to 50`",
        ),
        ("people in stays and not claims; by claims", "Nobody", "Remove this line"),
        ("people in stays; by stays.kind", "several rows", "one of first, last, least, most, as in `by first stays."),
        ("people in stays; by first stays.end each decade", "Expected `day`", "`each quarter`"),
        ("people in stays; by count stays each 1", "last band", "`by count stays each 1 to 9`"),
        ("people in stays; by age at first stays.start", "Expected `born`", "born patients.born"),
        ("people in stays; by days from stays.end to claims.day each 7", "cannot be paired", "`least stays.end`"),
        ("people in claims; by first claims.day each day; by first claims.amount each 0.1", "18144", "fewer"),
        ("people in stays; count stays", "must limit", "`count stays up to 20`"),
        ("people in claims; sum total claims.amount", "lower and an upper bound", "LEAST to MOST"),
        ("people in claims; sum each claims.amount 0 to 9", "do not apply", "`mean each"),
        ("people in patients; by patients.ward; quantiles 50", "numeric bands", "last `by` line"),
        ("people in patients; by patients.year each 1; quantiles 50 of stays", "does not count", "count stays"),
    ],
)
def test_refusals_give_the_line_the_failure_and_the_fix(text: str, failure: str, fix: str) -> None:
    with pytest.raises(RefusedError) as caught:
        plan_of(text)
    assert caught.value.line == text.count(";") + 1
    assert failure in caught.value.text
    assert fix in caught.value.way_out
