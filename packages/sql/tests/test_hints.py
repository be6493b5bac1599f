"""Following a hint gives a query that is accepted, and that equals DuckDB."""

from __future__ import annotations

import re

import pytest
from answers.people_3 import language
from sample_tables import DESCRIPTIONS, TABLES, table, text

from cgs_sql.translation import Translation, respond
from cgs_sql.verification import verify

NAMES = table(None, title=text("Pharmacy", "drug")) | {"person": {"column": "kind", "kind": "id"}}
"""A lookup table whose owner has declared its key to be the person column."""
MONTHS = "date_trunc('month', day) AS m"
RUNNING = "COUNT(DISTINCT person) FILTER (WHERE day < DATE '2025-02-01')"
MAPPED = "CASE kind WHEN 'drug' THEN 'Pharmacy' END"
TITLES = "SELECT title, COUNT(*) FROM claims c JOIN {} GROUP BY 1"
HINTS = {
    "JOIN (SELECT DISTINCT person, kind FROM claims) USING (person)": (
        "SELECT kind, AVG(age), SUM(age) FROM patients {} GROUP BY kind",
        "SELECT kind, AVG(age) FROM patients JOIN claims USING (person) GROUP BY kind",
        "SELECT kind, SUM(age) FROM patients LEFT JOIN claims USING (person) GROUP BY kind",
    ),
    "WHERE person IN (SELECT person FROM claims)": (
        "SELECT ward, AVG(age) FROM patients {} GROUP BY ward",
        "SELECT ward, AVG(age) FROM patients JOIN claims USING (person) GROUP BY ward",
    ),
    RUNNING: (
        "SELECT {}, " + RUNNING.replace("-02-", "-03-") + " FROM claims",
        f"SELECT {MONTHS}, SUM(COUNT(*)) OVER (ORDER BY m ROWS UNBOUNDED PRECEDING) FROM claims GROUP BY 1",
        f"SELECT m, SUM(n) OVER (ORDER BY m) FROM (SELECT {MONTHS}, COUNT(*) AS n FROM claims GROUP BY 1)",
        "SELECT day, COUNT(DISTINCT person) OVER (ORDER BY day) FROM claims",
    ),
    MAPPED: (
        "SELECT {} AS title, COUNT(*) FROM claims GROUP BY 1",
        TITLES.format("names USING (kind)"),
        TITLES.format("names n ON n.title = c.kind"),
        TITLES.format("(SELECT DISTINCT kind AS id, upper(kind) AS title FROM claims) n ON n.id = c.kind"),
        TITLES.format("unpublished n ON n.id = c.kind"),
        TITLES.format("(VALUES ('drug', 'Pharmacy')) n (id, title) ON n.id = c.kind"),
        TITLES.format("(SELECT 'drug' AS id, 'Pharmacy' AS title UNION ALL SELECT 'a', 'b') n ON n.id = c.kind"),
    ),
    "SUM(SUM(x)) OVER () / SUM(COUNT(x)) OVER ()": (
        "SELECT ward, AVG(x) - {} FROM (SELECT person, ward, age AS x FROM patients) GROUP BY 1",
        "SELECT ward, AVG(age) - (SELECT AVG(age) FROM patients) FROM patients GROUP BY 1",
    ),
}
"""For the SQL in each hint: the query that uses it, and the queries whose refusals must suggest it."""


def suggestions(sql: str) -> list[str]:
    first = respond({"tables": DESCRIPTIONS | {"names": NAMES}, "sql": sql})["refused"]
    return re.findall("`(.*?)`", " ".join(one["wayOut"] for one in (first, *first.get("others", ()))))


def check_accepted(sql: str) -> None:
    translation = Translation(sql, TABLES, {})
    assert any(record[-1] for record in verify(translation.analysis, translation.uncut, {}))


@pytest.mark.parametrize("suggestion", HINTS)
def test_suggested_sql_is_accepted(suggestion: str) -> None:
    followed, *refused = HINTS[suggestion]
    for sql in refused:
        assert suggestion in suggestions(sql), sql
    check_accepted(followed.format(suggestion))


def test_window_is_accepted_without_its_frame() -> None:
    first = "SELECT DISTINCT person, FIRST_VALUE(kind) OVER (PARTITION BY person ORDER BY day {}) AS k FROM claims"
    sql = f"SELECT k, COUNT(*) FROM ({first}) GROUP BY 1"
    refusal = respond({"tables": DESCRIPTIONS, "sql": sql.format("ROWS UNBOUNDED PRECEDING")})["refused"]
    assert refusal["wayOut"].startswith("Remove the frame")
    check_accepted(sql.format(""))


def test_median_follows_from_the_suggested_bands() -> None:
    of_rows, rows_line, people_line = suggestions("SELECT median(amount) FROM claims")
    of_people = of_rows.replace("amount", "age").replace("claims", "patients")
    for sql, line, bounds in ((of_rows, rows_line, {"groups": "5", "count": "5"}), (of_people, people_line, {})):
        translated = respond({"tables": DESCRIPTIONS, "sql": sql, "bounds": bounds})["text"]
        quantiles = language.parse(f"{translated}\n{line}", {}, TABLES).quantiles
        assert quantiles and list(quantiles.percents) == [50]
