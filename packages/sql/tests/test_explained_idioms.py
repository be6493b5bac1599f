"""The engine's explanation recognises the idioms as the translator writes them."""

from __future__ import annotations

import pytest
from answers.people_3.explanation import explain
from sample_tables import TABLES

from cgs_sql.translation import Translation


@pytest.mark.parametrize(
    ("sql", "words"),
    [
        (
            "SELECT AVG(spent) FROM (SELECT person, SUM(price) AS spent FROM sales GROUP BY person)",
            "Adds up the person's total of sales.price for the people who have a row of sales in which sales.price is "
            "known, counting",
        ),
        (
            "SELECT AVG(age) FILTER (WHERE insured) FROM patients",
            "Adds up patients.age for the people for whom patients.age is known and patients.insured is “TRUE”,",
        ),
        (
            "SELECT COUNT(*) FILTER (WHERE person IN (SELECT person FROM ads)), COUNT(*) FROM patients",
            "Counts the people who have a row in ads.",
        ),
        (
            "SELECT COALESCE(ward, 'none'), COUNT(*) FROM patients GROUP BY 1",
            "Groups the people by (patients.ward, or if that is missing, “none”).",
        ),
        (
            "SELECT AVG(CASE WHEN kind = 'drug' THEN 1 ELSE 0 END) FROM claims",
            "Reports the share of the rows of claims in which claims.kind is “drug”,",
        ),
    ],
)
def test_common_sql_is_explained_in_plain_words(sql: str, words: str) -> None:
    assert words in " ".join(explain(Translation(sql, TABLES, {}).uncut))
