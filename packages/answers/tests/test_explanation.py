"""The plain sentences that approvers read about a `people_2` analysis."""

from __future__ import annotations

import pytest

from answers.people_2.explanation import explain
from answers.people_2.language import parse
from answers.tables import Table

DAY = {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}
COLUMNS: dict[str, tuple[object, dict[str, object]]] = {
    "patients": (
        "one",
        {
            "born": {"type": "integer", "least": 1920, "most": 2020},
            "hba1c": {"type": "integer", "least": 4, "most": 20, "decimals": 1},
            "region": {"type": "text", "choices": [f"r{number}" for number in range(20)]},
        },
    ),
    "stays": ({"several": "start"}, {"start": DAY, "end": DAY}),
    "claims": (
        {"several": "day"},
        {
            "day": DAY,
            "kind": {"type": "text", "choices": ["drug", "device", "visit"]},
            "amount": {"type": "integer", "least": 0, "most": 500, "decimals": 2},
        },
    ),
}
TABLES = {
    name: Table.of(
        name,
        {
            "data": f"ada/{name}",
            "budget": "privacy",
            "person": {"column": "email", "kind": "email"},
            "rows": rows,
            "columns": columns,
        },
    )
    for name, (rows, columns) in COLUMNS.items()
}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "people in patients and stays and not claims; with patients.hba1c 6.5 to 8 or 12; with count stays 2 to 5",
            [
                "Counts the people who are in patients and in stays, but not in claims.",
                "Uses only the rows of patients where patients.hba1c is 6.5 to 8.0 or 12.0.",
                "Counts a person only if the person's number of rows in stays is 2 to 5.",
            ],
        ),
        (
            "people in stays; then stays.start 1 to 30 days after any stays.end; "
            "then claims 0 to 7 days after first stays",
            [
                "Counts the people who are in stays.",
                "A person reaches step 2 with a row in which stays.start is 1 to 30 days after any stays.end. "
                "The same day does not count.",
                "A person reaches step 3 with a row in which claims.day is 0 to 7 days after the person's first "
                "stays.start in step 2. The same day counts.",
            ],
        ),
        (
            "drugs is claims with claims.kind not device or visit; people in drugs or stays; "
            "with drugs 1 to 30 days after any stays; with stays.start 2025-03-01 to 2025-03-31",
            [
                "Counts the people who are in at least one of drugs and stays.",
                "drugs consists of the rows of claims where claims.kind is not “device” or “visit”, and the person has "
                "a row with stays.start 1 to 30 days before drugs.day.",
                "Uses only the rows of stays where stays.start is 2025-03-01 to 2025-03-31.",
            ],
        ),
        (
            "people in claims; by each claims.kind, up to 2; by stays; by first claims.day each year; "
            "count claims up to 20; sum total claims.amount 0 to 900.50",
            [
                "Counts the people who are in claims.",
                "Groups the rows of claims by claims.kind. A person counts in every group in which they have a row.",
                "Groups the people by whether they are in stays.",
                "Groups the people by claims.day in the person's earliest row, with a group for each year.",
                "A person counts in at most 2 groups.",
                "In each group, conditions on people and all other values of a person use only the rows of claims "
                "that belong to that group.",
                "Counts the rows of claims, at most 20 per person and group.",
                "Adds up the person's total of claims.amount, counting each person as 0.00 to 900.50.",
            ],
        ),
        (
            "people in stays; with stays.start to stays.end not overlaps any claims.day; "
            "by age at least stays.start born patients.born each 50; quantiles 50; "
            "mean each days from stays.start to stays.end 0 to 60, up to 10",
            [
                "Counts the people who are in stays.",
                "Uses only the rows of stays where stays.start to stays.end overlaps no row of claims (claims.day).",
                "Groups the people by the age at the person's earliest stays.start (with patients.born as the year of "
                "birth), in 3 bands.",
                "Counts the rows of stays in which the number of days from stays.start to stays.end is known, at most "
                "10 per person and group.",
                "Adds up the number of days from stays.start to stays.end, counting each row as 0 to 60.",
                "Estimates the quantiles at 50% from the bands of age at least stays.start born patients.born.",
            ],
        ),
    ],
)
def test_sentences_say_what_the_plan_counts(text: str, expected: list[str]) -> None:
    assert explain(parse(text.replace("; ", "\n"), {}, TABLES)) == expected


def test_long_list_of_values_is_shortened() -> None:
    regions = " or ".join(f"r{number}" for number in range(20))
    sentences = explain(parse(f"people in patients\nwith patients.region {regions}", {}, TABLES))
    assert sentences[1].endswith("“r9”, “r10” or one of 9 others.")
