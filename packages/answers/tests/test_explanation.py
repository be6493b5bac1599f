"""The plain sentences that approvers read about an analysis."""

from __future__ import annotations

import pytest

from answers.people_3.explanation import explain
from answers.people_3.language import parse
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
    "stays": ({"several": "start"}, {"start": DAY, "end": {**DAY, "openEnded": True}}),
    "cover": ({"several": "start"}, {"start": DAY, "end": {**DAY, "openEnded": True}}),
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
                "Adds up the number of days from stays.start to stays.end, counting each row as 0 to 60. Divides "
                "this sum by the number of these rows to give the mean.",
                "Estimates the quantiles at 50% from the bands of age at least stays.start born patients.born.",
                "A period with an empty end is still open.",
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


def explained(lines: str) -> str:
    subset = "drugs is claims with claims.kind drug; " if "drugs" in lines else ""
    text = f"{subset}people in patients; {lines}".replace("; ", "\n")
    return " ".join(explain(parse(text, {}, TABLES)))


@pytest.mark.parametrize(
    ("condition", "words"),
    [
        ("count drugs 1 or more", "the person has a row in drugs"),
        ("count drugs 0", "the person has no row in drugs"),
        ("count drugs not 1 or more", "the person has no row in drugs"),
        ("count drugs not 0", "the person has a row in drugs"),
        ("most drugs.amount is not missing", "the person has a row of drugs in which drugs.amount is known"),
        ("most drugs.amount is missing", "the person has no row of drugs in which drugs.amount is known"),
        ("(patients.region not r0) and (patients.region r1 or r2)", "patients.region is “r1” or “r2”"),
    ],
)
def test_idioms_in_conditions_get_plain_words(condition: str, words: str) -> None:
    assert f"(1 if {words}, and 2 in all" in explained(f"sum (if ({condition}) then 1 else 2) 1 to 2")


@pytest.mark.parametrize(
    ("condition", "words"),
    [
        ("count drugs 2 or more", "the person's number of rows in drugs is at least 2"),
        ("count drugs 1", "the person's number of rows in drugs is 1"),
        ("count drugs 0 or 2", "the person's number of rows in drugs is 0 or 2"),
        ("total drugs.amount 0", "the person's total of drugs.amount is 0.00"),
        ("last drugs.amount is not missing", "drugs.amount in the person's latest row is not missing"),
        ("most cover.end is missing", "the person's latest cover.end is missing"),
        ("(patients.region not r1) and (patients.region r1 or r2)", "patients.region is not “r1”"),
        ("(patients.region not r0) or (patients.region r1)", "patients.region is not “r0”"),
        ("(patients.region not r0) and (patients.region not r1)", "is not “r0”; patients.region is not “r1”"),
        ("(patients.region r0) and (patients.region r1)", "is “r0”; patients.region is “r1”"),
        ("(patients.born not 1950) and (patients.hba1c 5)", "patients.born is not 1950"),
        ("(first claims.kind not visit) and (first drugs.kind drug)", "earliest row is not “visit”"),
    ],
)
def test_near_misses_in_conditions_stay_literal(condition: str, words: str) -> None:
    assert words in explained(f"count people with {condition}")


def test_row_conditions_omit_only_implied_exclusions() -> None:
    lines = "with claims.kind not device; with claims.kind drug or visit; with claims.kind not visit"
    sentence = "Uses only the rows of claims where claims.kind is “drug” or “visit”, and claims.kind is not “visit”."
    assert sentence in explained(f"{lines}; count claims up to 3")


@pytest.mark.parametrize(
    ("value", "words"),
    [
        ("if (patients.hba1c is not missing) then patients.hba1c else 5", "(patients.hba1c, or if that is missing, 5)"),
        (
            "if (patients.born is not missing) then patients.born else 0.5",
            "(patients.born, or if that is missing, 0.5)",
        ),
        ("if (patients.born is not missing) then patients.hba1c else 5", "(patients.hba1c if patients.born is not"),
        ("if (patients.hba1c is missing) then patients.hba1c else 5", "(patients.hba1c if patients.hba1c is missing"),
        ("if (last drugs.amount is not missing) then last claims.amount else 5", "latest row if drugs.amount in"),
        ("if (last drugs.amount is not missing) then first drugs.amount else 5", "earliest row if drugs.amount in"),
        (
            "if (patients.hba1c is not missing) then patients.hba1c else if (patients.region r1) then 5 else 6",
            "(patients.hba1c if patients.hba1c is not missing, otherwise 5 if",
        ),
    ],
)
def test_coalesce_must_test_the_value_that_it_returns(value: str, words: str) -> None:
    assert words in explained(f"sum ({value}) 4 to 20")


@pytest.mark.parametrize(
    ("value", "words"),
    [
        (
            "if (most claims.amount is not missing) then total claims.amount",
            "the person's total of claims.amount for the people who have a row of claims in which claims.amount is "
            "known",
        ),
        (
            "if (most claims.day is not missing) then total claims.amount",
            "the person's total of claims.amount for the people who have a row of claims in which claims.day is known",
        ),
        (
            "if (most drugs.amount is not missing) then total claims.amount",
            "the person's total of claims.amount for the people who have a row of drugs in which drugs.amount is known",
        ),
        (
            "if (most claims.amount above 5) then total claims.amount",
            "the person's total of claims.amount for the people for whom the person's highest value of claims.amount "
            "is at least 5.01",
        ),
        (
            "if (count drugs 0) then patients.hba1c",
            "patients.hba1c for the people for whom patients.hba1c is known and the person has no row in drugs",
        ),
        (
            "if (patients.region r1) then patients.hba1c else 5",
            "(patients.hba1c if patients.region is “r1”, and 5 in all other cases, even if a value is missing)",
        ),
    ],
)
def test_filtered_mean_says_exactly_who_counts(value: str, words: str) -> None:
    assert f"Adds up {words}, counting each person" in explained(f"mean ({value}) 4 to 20")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("then 1 else 0) 0 to 1", "Counts the rows of claims, at most 3 per person and group. Reports the share of"),
        ("then 100 else 0) 0 to 100", "Reports the percentage of the rows of claims in which claims.kind is “drug”,"),
        ("then 1 else 0) 0 to 1", "A person's rows in a group are weighted to count as at most 3 rows."),
        ("then 0 else 1) 0 to 1", "Adds up (0 if claims.kind is “drug”, and 1 in all other cases"),
        ("then 100 else 0) 0 to 50", "Adds up (100 if claims.kind is “drug”, and 0 in all other cases"),
        ("then claims.amount) 0 to 9", "for the rows of claims in which claims.amount is known and claims.kind is"),
    ],
)
def test_only_a_mean_of_flags_is_a_share_of_rows(line: str, words: str) -> None:
    assert words in explained(f"mean each (if (claims.kind drug) {line}, up to 3")
