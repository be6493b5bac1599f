"""An answer means the owner's file, or lists how it differs."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from answers.database import Database
from answers.people_3 import losses
from answers.people_3.queries import KEY_BYTES, exact
from answers.tables import Table
from sample_tables import MOMENT, TABLES, table

from cgs_sql import sandbox
from cgs_sql.bounds import Bounds
from cgs_sql.equality import formula_of
from cgs_sql.lines import lines_of
from cgs_sql.refusal import RefusedError
from cgs_sql.translation import Translation
from cgs_sql.verification import verify

CAUSES = ["C34", "C50", "C50", "O80", "I21", ""]
"""C50 is not listed."""


def counts(sql: str, folder: Path) -> dict[str, int]:
    plan = Translation(sql, TABLES, {}).uncut
    rows = "".join(f"p{n}@mail.example\t2025-01-01\t{cause}\t0\n" for n, cause in enumerate(CAUSES))
    with Database(folder, memory=sandbox.MEMORY, threads=1) as database:
        database.load(TABLES["deaths"], io.BytesIO(f"email\tdied\tcause\tscore\n{rows}".encode()), uses_sha256=False)
        people = exact(database, plan, key=bytes(KEY_BYTES), seconds=600).measures[0]
    return dict(zip(plan.groupings[0].labels if plan.groupings else [""], people, strict=True))


def codes(sql: str) -> list[set[str]]:
    plan = Translation(sql, TABLES, {}).uncut
    found = [losses.Losses(plan, has_settings=False).of(formula_of(plan, request)) for request in plan.requested]
    return [{str(loss.code) for loss in own} - {"WithoutPerson", "RepeatedPerson"} for own in found]


def test_function_leaves_unlisted_text_in_a_group_of_its_own(tmp_path: Path) -> None:
    sql = "SELECT upper(left(cause, 1)), COUNT(*) FROM deaths GROUP BY 1"
    assert counts(sql, tmp_path) == {"C": 1, "I": 1, "O": 1, "other": 2, "no value": 1}
    assert codes(sql) == [{"UnlistedText"}]


def test_result_that_equals_the_placeholder_stays_apart(tmp_path: Path) -> None:
    sql = "SELECT replace(left(cause, 1), 'O', 'other'), COUNT(*) FROM deaths GROUP BY 1"
    assert counts(sql, tmp_path) == {"C": 1, "I": 1, "other": 1, "(other)": 2, "no value": 1}


@pytest.mark.parametrize(
    ("test", "people", "is_exact"),
    [
        ("cause ILIKE 'o%'", 1, False),
        ("cause NOT LIKE 'C%'", 2, False),
        ("NOT (cause >= 'D')", 1, False),
        ("cause > 'J'", 1, False),
        ("length(cause) >= 3", 3, False),
        ("lower(cause) <> 'c34'", 2, False),
        ("regexp_matches(cause, '[Oo]')", 1, False),
        ("cause = 'other'", 2, False),
        ("cause <> 'C34'", 4, True),
        ("cause IN ('C34', 'I21')", 2, True),
        ("cause IS NOT NULL", 5, True),
    ],
)
def test_unlisted_text_meets_only_exact_conditions(test: str, people: int, is_exact: bool, tmp_path: Path) -> None:
    sql = f"SELECT COUNT(*) FROM deaths WHERE {test}"
    assert counts(sql, tmp_path) == {"": people}
    assert codes(sql) == [set() if is_exact else {"UnlistedText"}]


def test_each_measure_has_its_own_losses() -> None:
    sql = """SELECT COUNT(*), count_if(ward LIKE 'h%'), count_if(age BETWEEN 18 AND 64), count_if(age > 64),
        count_if(ward LIKE 'h%') - count_if(age > 64) FROM patients"""
    assert codes(sql) == [set(), {"UnlistedText"}, set(), {"Range"}, {"UnlistedText", "Range"}]


@pytest.mark.parametrize(
    ("code", "sql"),
    [
        ("UnlistedText", "SELECT COUNT(*) FROM deaths WHERE cause LIKE 'C%'"),
        ("UnlistedText", "SELECT COUNT(*) FROM patients WHERE ward <> 'eyes'"),
        ("UnlistedText", "SELECT SUM(n) FROM (SELECT person, COUNT(DISTINCT kind) AS n FROM claims GROUP BY 1)"),
        ("UnlistedGroup", "SELECT cause, COUNT(*) FROM deaths GROUP BY 1"),
        ("Range", "SELECT AVG(age) FROM patients"),
        ("Range", "SELECT SUM(change) FROM stays"),
        ("Range", "SELECT COUNT(*) FROM deaths WHERE died IS NULL"),
        ("RowLimit", "SELECT COUNT(*) FROM claims"),
    ],
)
def test_comparison_notices_a_loss_that_is_not_listed(code: str, sql: str, monkeypatch: pytest.MonkeyPatch) -> None:
    translated = Translation(sql, TABLES, {})
    column = translated.analysis.columns[0]
    verify(translated.analysis, translated.uncut, {}, only=column)
    in_order = losses.in_order
    monkeypatch.setattr(losses, "in_order", lambda found: [one for one in in_order(found) if one.code != code])
    with pytest.raises(RefusedError, match="different result"):
        verify(translated.analysis, translated.uncut, {}, only=column)


def test_only_the_measures_that_list_a_bound_differ_because_of_it() -> None:
    sql = "SELECT COUNT(*), SUM(age) AS capped, AVG(age) AS whole, SUM(age) / 7 AS part FROM patients"
    translated = Translation(sql, TABLES, {})
    plan = translated.plan(lines_of(translated.analysis, Bounds({"capped": "0..50", "whole": "0..99"}), {}))
    found = losses.Losses(plan)
    qualifiers = [found.qualifier(formula_of(plan, request)) for request in plan.requested]
    assert qualifiers == ["", "at most 50 per person", "", "from capped values"]
    for column, qualifier in zip(translated.analysis.columns, qualifiers, strict=True):
        if qualifier:
            with pytest.raises(RefusedError, match="different result"):
                verify(translated.analysis, plan, {}, only=column)
        else:
            verify(translated.analysis, plan, {}, only=column)


@pytest.mark.parametrize(
    "test",
    [
        "sold >= seen AND date_diff('day', seen, sold) <= 1",
        "CAST(sold AS DATE) = CAST(seen AS DATE)",
    ],
)
def test_utc_is_not_compared_with_local_time(test: str) -> None:
    tables = {**TABLES, "ads": Table.of("ads", table("seen", seen={**MOMENT, "timeZone": "UTC"}))}
    with pytest.raises(RefusedError, match="cannot be compared"):
        Translation(f"SELECT COUNT(DISTINCT person) FROM ads JOIN sales USING (person) WHERE {test}", tables, {})
