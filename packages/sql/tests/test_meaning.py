"""What the comparison with DuckDB cannot check: respellings, which both sides share, and the choice of sort keys."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal

import pytest
from answers.people_3.answer import GaussianMechanism
from answers.people_3.formulas import Figure
from answers.people_3.losses import Losses
from sample_tables import TABLES

from cgs_sql.bounds import Bounds
from cgs_sql.lines import lines_of
from cgs_sql.refusal import RefusedError
from cgs_sql.translation import Translation, text_of
from cgs_sql.verification import engine_result

WARDS = "SELECT ward, COUNT(*) AS n FROM patients GROUP BY 1"


def translated(sql: str) -> str:
    return text_of(lines_of(Translation(sql, TABLES, {}).analysis, Bounds({}), {}))


@pytest.mark.parametrize(
    ("foreign", "plain"),
    [
        ("DATE_DIFF(stop, start, DAY) > 3", "stop - start > 3"),
        ("DATEDIFF(stop, start) > 3", "stop - start > 3"),
        ("DATEDIFF(dd, start, stop) > 3", "stop - start > 3"),
        ("TIMESTAMP_TRUNC(start, MONTH)", "date_trunc('month', start)"),
        ("date_format(start, 'yyyy-MM')", "strftime(start, '%Y-%m')"),
        ("start < DATE_SUB(make_date(2025, 3, 4), INTERVAL '3' DAY (3))", "start < '2025-03-01'"),
        ("start < TO_DATE('2025-03-01', 'YYYY-MM-DD')", "start < '2025-03-01'"),
        ("ZEROIFNULL(change) < 1", "COALESCE(change, 0) < 1"),
    ],
)
def test_other_dialect_means_the_same(foreign: str, plain: str) -> None:
    sql = "SELECT {} AS x, COUNT(*) FROM stays GROUP BY 1"
    assert translated(sql.format(foreign)) == translated(sql.format(plain))


@pytest.mark.parametrize(
    ("sql", "end"),
    [
        (f"SELECT * FROM ({WARDS} ORDER BY n DESC) LIMIT 1", 'by "N" descending, first 1'),
        (f"SELECT ward, n FROM ({WARDS} ORDER BY 2) ORDER BY n DESC", 'by "N" descending'),
        (f"{WARDS} ORDER BY n / (SELECT COUNT(*) FROM patients) LIMIT 1", 'by ("N" divided by total "N"), first 1'),
        (f"{WARDS} HAVING ROUND(AVG(age), 1) >= 40", '"Avg age" at least 39.95'),
        (f"{WARDS} HAVING 40.01 < ROUND(AVG(age), 1)", '"Avg age" above 40.05'),
    ],
)
def test_groups_are_listed_as_in_the_sql(sql: str, end: str) -> None:
    assert translated(sql).endswith(end)


def test_guard_adds_no_measure_and_no_misleading_heading() -> None:
    sql = "SELECT CASE WHEN COUNT(*) {} 0 THEN SUM(amount) / COUNT(*) ELSE 0 END FROM claims"
    assert translated(sql.format(">")) == translated(sql.format("<>"))
    assert 'show "Rate amount" as "Column 1"' in translated(sql.format(">"))


@pytest.mark.parametrize("figure", ["SUM(amount / 1e6)", "SUM(amount) / 1e6"])
def test_large_divisor_applies_after_the_noise(figure: str) -> None:
    assert 'show "Sum amount" divided by 1000000 as "M"' in translated(f"SELECT {figure} AS m FROM claims")


def test_column_can_have_the_name_of_a_unit() -> None:
    for arguments in ("day, MONTH", "month, day"):
        assert "claims.day each month" in translated(f"SELECT DATE_TRUNC({arguments}), COUNT(*) FROM claims GROUP BY 1")


def test_bounds_of_a_correlation_are_named_after_their_values() -> None:
    bounds = Bounds({})
    lines_of(
        Translation("SELECT CORR(age, score) FROM patients JOIN deaths USING (person)", TABLES, {}).analysis, bounds, {}
    )
    assert [one["name"] for one in bounds.needed] == ["avg_product", "avg_age", "avg_score"]


@pytest.mark.parametrize("sign", [1, -1])
def test_correlation_and_its_interval_stay_within_one(sign: int) -> None:
    translation = Translation(f"SELECT CORR(age, {sign} * age + 1) FROM patients", TABLES, {})
    bounds = Bounds({"avg_product": "-9900..9900", "avg_age": "0..99", "avg_age_2": "-100..100"})
    plan = translation.plan(lines_of(translation.analysis, bounds, {}))
    rows = [{"email": str(n), "age": str(n % 100)} for n in range(20_000)]
    table = replace(TABLES["patients"], columns={"age": TABLES["patients"].columns["age"]})
    result = engine_result(plan, {"patients": table}, {"patients": rows})
    column = GaussianMechanism(plan, Decimal("0.5"), 10).private_answer(result)["measures"][-1]
    [low], [value], [high] = column["low"], column["values"], column["high"]
    assert -1 <= low <= value <= high <= 1
    assert sign * value > 0.9 and sign in (low, high)


def test_stacked_totals_become_columns() -> None:
    sql = """SELECT 'Seen' AS step, COUNT(DISTINCT person) FROM ads GROUP BY 1
        UNION ALL SELECT 'Bought', COUNT(DISTINCT person) FROM sales"""
    assert translated(sql).splitlines() == [
        "people in sales or ads",
        'count people with count ads 1 or more as "Seen"',
        'count people with count sales 1 or more as "Bought"',
    ]


@pytest.mark.parametrize("condition", ["person <> '0'", "lower(person) IN (SELECT person FROM ads)"])
def test_exact_identifiers_are_not_normalised(condition: str) -> None:
    tables = {"ads": replace(TABLES["ads"], person_kind="id", matching=(("case", "keep"),))}
    with pytest.raises(RefusedError, match="type person"):
        Translation(f"SELECT COUNT(*) FROM ads WHERE {condition}", tables, {})


@pytest.mark.parametrize(
    "condition",
    ["insured", "NOT insured", "insured = true", "insured IS TRUE", "insured = 1", "tier = 1", "tier NOT IN (1, 2)"],
)
def test_other_spelling_of_a_boolean_or_code_is_a_listed_loss(condition: str) -> None:
    plan = Translation(f"SELECT COUNT(*) FROM patients WHERE {condition}", TABLES, {}).uncut
    assert "UnlistedText" in {loss.code for loss in Losses(plan).of(Figure("measure", 0))}


@pytest.mark.parametrize(
    ("value", "note"),
    [
        ("isodow(start) % 7", None),
        ("isodow(start) % 7 + 1", None),
        ("isodow(start) IN (6, 7)", None),
        ("dayname(start)", None),
        ("date_diff('year', start, stop)", "calendar years"),
        ("date_diff('month', start, stop)", "completed months"),
        ("date_diff('week', start, stop)", "completed weeks"),
        ("date_diff('day', start, stop)", None),
        ("date_diff('day', start, (SELECT MIN(sold) FROM sales s WHERE s.person = t.person)) > 1", "completed days"),
        ("date_trunc('week', start)", None),
        ("LEAST(change, 5)", "skips an argument"),
        ("LEAST((SELECT COUNT(*) FROM sales s WHERE s.person = t.person), 5)", None),
        ("concat(reason, '!')", "skips an argument"),
        ("(SELECT max_by(item, sold) FROM sales s WHERE s.person = t.person)", "skips the rows"),
        ("(SELECT arg_max(item, sold) FROM sales s WHERE s.person = t.person)", None),
        ("CAST(change * 0.1 AS INT)", "drop the decimals"),
        ("CAST(change AS INT)", None),
        ("length(replace(reason, 'e', 'é'))", "bytes"),
        ("length(reason)", None),
        ("substr(reason, 0, 2)", "start at 1"),
        ("regexp_extract(reason, 'e(.)')", "whole match"),
        ("regexp_extract(reason, 'e(.)', 1)", None),
        ("regexp_like(reason, 'ann')", "any part"),
        ("regexp_matches(reason, 'ann')", None),
        ("reason ~ 'p.*'", "whole text"),
    ],
)
def test_spelling_with_another_meaning_elsewhere_gets_a_note(value: str, note: str | None) -> None:
    notes = Translation(f"SELECT {value} AS x, COUNT(*) FROM stays t GROUP BY 1", TABLES, {}).analysis.context.notes
    assert len(set(notes)) == bool(note)
    assert note is None or note in notes[0]
