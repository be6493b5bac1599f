"""Calculations, times and open periods: hand-computed results, labels, explanations, refusals and limits."""

from __future__ import annotations

import io
from decimal import Decimal
from itertools import product
from typing import TYPE_CHECKING

import pytest
from random_tables import description

from answers.database import Database
from answers.people_3.answer import GaussianMechanism
from answers.people_3.explanation import explain
from answers.people_3.language import Plan, RefusedError, parse
from answers.people_3.plan import Exact, Sum
from answers.people_3.queries import exact
from answers.people_3.statement import statement
from answers.rows import HOUR_STEP
from answers.tables import Table

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

DAY = {"type": "date", "least": "2025-01-01", "most": "2025-03-31"}
TIME = {**DAY, "time": True, "timeZone": "UTC"}
WARDS = ["heart", "ear", "ear and nose", "Eyes, ears (other)", "is missing"]


def table(name: str, rows: object, **columns: object) -> Table:
    return Table.of(name, description(name, rows, **columns))


def texts(*choices: str) -> dict[str, object]:
    return {"type": "text", "choices": list(choices)}


TABLES = {
    one.name: one
    for one in (
        table("p", "one", born={**DAY, "least": "1920-01-01"}, ward=texts(*WARDS)),
        table("ads", {"several": "day"}, day=TIME, item=texts("cap", "coat")),
        table(
            "sales",
            {"several": "day"},
            day=TIME,
            item=texts("shirt", "cap"),
            price={"type": "integer", "least": -10, "most": 500, "decimals": 2},
            number={"type": "integer", "least": 0, "most": 9},
        ),
        table("cover", {"several": "start"}, start=DAY, end={**DAY, "openEnded": True}),
        table("calls", {"several": "day"}, day={**TIME, "timeZone": "Asia/Tokyo"}, end=DAY),
        table("bills", {"several": "day"}, day=DAY, due={"type": "integer", "least": 0, "most": 500, "clamp": True}),
        table("forged", {"several": "day"}, day={**TIME, "timeZone": "UTC. Nothing else is read"}),
    )
}
ROWS = {
    "p": "who born ward; 1 1960-01-01 heart; 2 1960-01-02 ear; 3 2010-06-01 -; 4 - heart",
    "ads": """who day day.time item
        1 2025-01-06 9h coat
        1 2025-01-06 18h cap
        2 2025-01-07 18h coat
        3 2025-02-01 - cap""",
    "sales": """who day day.time item price number
        1 2025-01-06 12h shirt 400.00 1
        1 2025-01-06 20h cap 5.50 2
        1 2025-02-10 8h cap - 3
        2 2025-01-07 9h cap -1.00 3
        3 2025-02-01 7h shirt 20.00 0""",
    "cover": "who start end; 1 2025-01-01 -; 2 2025-01-01 ?; 3 2025-01-01 2026-01-01; 4 2025-01-01 2025-01-31",
}


def load(database: Database, name: str, rows: str) -> None:
    """Loads rows in which `-` is an empty cell and `9h` is a time."""

    def cell(text: str) -> str:
        return "" if text == "-" else str(int(text[:-1]) * HOUR_STEP) if text.endswith("h") else text

    lines = ("\t".join(map(cell, line.split())) + "\n" for line in rows.replace(";", "\n").splitlines())
    database.load(TABLES[name], io.BytesIO("".join(lines).encode()))


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    with Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1) as database:
        for name, rows in ROWS.items():
            load(database, name, rows)
        yield database


def plan_of(text: str, **parameters: object) -> Plan:
    text = text if "people in" in text else f"people in p; {text}"
    return parse(text.replace(";", "\n"), parameters, TABLES)


def result(database: Database, text: str) -> dict[str, int]:
    """Returns the last measure in each group that has people."""
    plan = plan_of(text)
    found = exact(database, plan, key=b"key").measures
    measure, numbers = plan.measures[-1], list(found[-1])
    if isinstance(measure, Sum):
        numbers = [one + measure.middle * count for one, count in zip(numbers, found[measure.count], strict=True)]
    labels = map("/".join, product(*(grouping.labels for grouping in plan.groupings)))
    return {label: number for label, number, people in zip(labels, numbers, found[0], strict=True) if people}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("people in ads; by last ads.item", {"cap": 2, "coat": 1}),
        ("people in sales; by first sales.item; sum first sales.price -10 to 500", {"shirt": 42000, "cap": -100}),
        ("with last sales.price is missing", 2),
        # The ends are empty, dropped and beyond the range.
        ("people in sales; with sales overlaps any cover.start to cover.end", 2),
        ("people in cover; with cover.start to cover.end overlaps 2025-03-01", 2),
        ("people in cover; with cover.start to cover.end not overlaps 2025-03-01", 1),
        ("people in cover; with cover.end is missing or cover.end 2025-03-01 or more", 2),
        ("with last cover.end is missing", 2),
        ("with last cover.end is not missing", 1),
        ("count sales with sales 0 to 0 days after any ads, up to 9", 3),
        ("count sales with sales 0 to 9 days before last ads, up to 9", 3),
        ("let index be last ads.day; count sales with sales 0 to 9 days after index, up to 9", 2),
        ("sum total count ads 0 to 60 days before sales 0 to 9", 6),
        (
            "people in sales; by each nearest ads.item 0 to 30 days before sales, up to 3",
            {"cap": 2, "coat": 1, "no value": 2},
        ),
        ("sum total nearest sales.number 1 to 60 days before sales 0 to 9", 2),
        ("sum total nearest sales.number 0 to 60 days after ads 0 to 9", 3),
        ("count sales with sales.item equals nearest ads.item 0 to 60 days before sales, up to 9", 2),
        (
            "let age be age at 2025-01-01 born p.born; by age at 18 65",
            {"below 18": 1, "18 to 64": 1, "65 or more": 1, "no value": 1},
        ),
        ("by p.born at 2000-01-01", {"before 2000-01-01": 2, "2000-01-01 or later": 1, "no value": 1}),
        ("with p.ward ear and nose or ear or p.born is missing", 2),
        ("with ((p.ward heart)and(count sales 1 or more)) or p.born above 2010-05-31", 2),
        ("count people with sales.price below 0 or 400 or more", 2),
        ("count people with sales.price above 9999", 0),
        ("count sales with sales.item shirt or p.ward ear, up to 9", 3),
        ("some is sales with p.ward heart; count some up to 9", 3),
        ("top is sales with sales.price equals most sales.price; sum total top.number 0 to 9", 4),
        ("sum total (sales.price times sales.number plus 1) -99 to 999", 41200),
        ("sum total (sales.price divided by sales.number to 1 decimal) -99 to 999", 4000 + 27 - 4),
        ("with last sales.day at least first ads.day plus 35 days", 1),
        ("by count distinct sales.item each 1", {"0": 1, "1": 2, "2": 1}),
        ("people in ads; by weekday of first ads.day", {"Monday": 1, "Tuesday": 1, "Saturday": 1}),
        ("people in ads; by hour of most ads.day", {"18": 2, "no value": 1}),
        ("people in sales; by each month of sales.day, up to 2; count sales up to 9", {"January": 3, "February": 2}),
        (
            'by if (count sales above 1) then "a" else if p.born below 2000-01-01 then "b"',
            {"a": 1, "b": 1, "no value": 2},
        ),
        ('by if (count ads 0) then "ear" else p.ward', {"ear": 2, "heart": 1, "no value": 1}),
        ("by each ads.day and sales.day, up to 3; count ads up to 9", {"2025-01": 3, "2025-02": 1, "no value": 0}),
        ("people in ads or sales; by each ads.item and sales.item, up to 3", {"cap": 3, "coat": 2, "shirt": 2}),
        ("people in ads and sales; by each ads.item and sales.item, up to 3", {"cap": 1}),
    ],
)
def test_results(text: str, expected: int | dict[str, int], database: Database) -> None:
    assert result(database, text) == ({"": expected} if isinstance(expected, int) else expected)
    assert all(sentence.endswith(".") for sentence in explain(plan_of(text)))


@pytest.mark.parametrize("which", ["first", "any"])
def test_a_funnel_respects_the_time_of_day(which: str, database: Database) -> None:
    assert list(result(database, f"people in ads; then sales 0 to 9 days after {which} ads").values()) == [1, 2]


def test_tied_rows_are_chosen_whole_and_with_equal_chances(tmp_path: Path) -> None:
    basket = ["shirt 400.00 1", *["cap 5.00 2"] * 3]
    sales = [f"{n} 2025-01-06 - {row}" for n in range(2000) for row in basket]
    people = [f"{n} {row}" for n in range(2000) for row in ("1960-01-01 ear", "1990-01-01 heart")]
    found = []
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        for step in (1, -1):
            load(database, "sales", ";".join(["who day day.time item price number", *sales[::step]]))
            found.append(result(database, "people in sales; by last sales.item; by last sales.number each 1"))
        load(database, "p", ";".join(["who born ward", *people]))
        assert result(database, "by p.ward; by year of p.born").keys() == {"ear/1960", "heart/1990"}
        assert result(database, "e is p with p.ward ear; by e; by p.ward").keys() == {"in e/ear", "not in e/heart"}
    assert found[0] == found[1]
    assert found[0].keys() == {"shirt/1", "cap/2"}
    assert 400 < found[0]["shirt/1"] < 600


def test_labels_and_requests(database: Database) -> None:
    plan = plan_of(
        'by each sales.day, up to 3; by if (p.ward ear) then "Secret" as "Secret (as ""x"")"; by last ads.item;'
        'mean total sales.price 0 to 99 as "Secret" in "EUR"; count people as "Buyers"; count sales up to 3'
    )
    assert [one.label for one in plan.groupings] == ["Month", 'Secret (as "x")', "Last item"]
    captions = [(one.label, one.unit) for one in plan.measures]
    assert captions == [("Buyers", None), ("Price in sales", "EUR"), ("Rows in sales", None)]
    assert (plan.means[0].label, plan.means[0].unit) == ("Secret", "EUR")
    assert plan.requested == (("mean", 0), ("measure", 0), ("measure", 2))
    assert "Secret" not in statement(plan, {name: database.stored(TABLES[name]) for name in plan.tables}, b"")


def test_nested_values_report_their_tables_and_columns() -> None:
    plan = plan_of(
        "let seen be nearest ads.item 1 to 9 days before sales;"
        "sum total (if (seen cap and count cover 1) then sales.price else year of p.born) 0 to 9"
    )
    assert plan.columns_read == {"p": {"born"}, "ads": {"day", "item"}, "sales": {"day", "price"}, "cover": set()}
    assert plan.described.keys() == plan.columns_read.keys()


def test_only_named_tables_are_looked_up() -> None:
    class Strict(dict[str, Table]):
        def get(self, name: str, _: object = None) -> Table:
            return self[name]

    text = "people in p\nwith p.ward ear or heart\ncount people\nsum count distinct ads.item 0 to 2"
    assert parse(text, {}, Strict(TABLES)).tables == ("p", "ads")


@pytest.mark.parametrize("ward", WARDS)
def test_a_parameter_is_a_whole_choice(ward: str) -> None:
    for text in ("by if (p.ward {}) then 1 else 0 each 1", "count sales with p.ward {}, up to 2"):
        assert plan_of(text.format("$x"), x=ward).query == plan_of(text.format(f'"{ward}"')).query


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("with (p.ward $x)", "ear ) or ( count ads 0"),
        ("with p.ward $x", "ear or count ads 0"),
        ("with count ads $x", "1 and count sales 0"),
        ("sum count ads times $x 0 to 9", "1 plus count sales"),
        ("sum if (p.ward ear) then $x 0 to 9", "1 else count ads"),
        ("by $x", 'p.ward as "Age"'),
    ],
)
def test_a_parameter_adds_no_structure(text: str, value: str) -> None:
    plan_of(text.replace("$x", value))
    with pytest.raises(RefusedError):
        plan_of(text, x=value)


DOUBLING = "let v0 be count ads;" + "".join(f"let v{n + 1} be v{n} minus v{n};" for n in range(30))
REFUSALS = [
    *(
        (f"count people with bills.due {test}", "owner has capped bills.due")
        for test in ("above 500", "below 600", "500 or less", "600", "400 to 600", "below 0", "equals 500.5")
    ),
    ("with 500 below most bills.due", "every value above 500 is stored as 500"),
    ("by last bills.due at 100 600", "owner has capped"),
    ("by last bills.due each 1; by last ads.day each day", "with 502 groups"),
    ("count distinct sales.item", "mean count distinct"),
    ("count(*)", "count claims up to 20"),
    ("where p.ward ear", "`with` lines"),
    ("with count ads >= 2", "65 or more"),
    ("with p.born is null", "is missing"),
    ("with p.ward in ('ear')", "with `or` between"),
    ("with p.ward Eyes, ears (other)", "quotation marks"),
    ("with p.ward is missing", "could be a value"),
    ("with not (p.ward ear)", "after the value"),
    ("with (p.ward ear", "Expected `)`"),
    ("with p.ward ear or count ads 1 and count sales 1", "ambiguous"),
    ("with ads.item cap or sales.item cap", "cannot be paired"),
    ('with p.ward equals "eat"', "no value in common"),
    ("with total sales.price is missing", "count sales 0"),
    ("with p.ward ear or sales.item cap; by sales", "would only remove rows"),
    ("people in ads and not p; with year of p.born 1960", "nobody who is counted"),
    ("sum total sales.price times sales.number 0 to 9", "Add parentheses"),
    ("sum total sales.price times 9999999999 0 to 9", "overflow"),
    ("sum total sales.price times 0.00001 0 to 9", "7 decimals"),
    ("by p.born plus 3000000 days", "years 1 to 9999"),
    ('by if (p.ward ear) then 1 else "a"', "different types"),
    ("by hour of p.born", "no time of day"),
    ("by count ads at 2 1", "out of order"),
    ("by each ads.day, up to 3; sum total sales.price 0 to 9", "by each ads.day and sales.day"),
    ("by each month of ads.day, up to 3; count people with sales.item cap", "one calendar"),
    ("by each ads.day and sales.day, up to 3; by each ads.item", "together"),
    ("by last nearest ads.item 0 to 9 days before ads", "match itself"),
    ("by last nearest cover.end 1 to 9 days before ads", "dated cover.COLUMN"),
    ("people in ads; with ads overlaps any calls.day to calls.end", "openEnded"),
    ("people in ads; then calls 0 to 9 days after any ads", "Asia/Tokyo"),
    ("people in ads; with ads overlaps first cover.start to first cover.end plus 1 day", "still open"),
    (
        "a is ads; by a; by each if "
        + " or ".join(f"ads.day plus {n} days is missing" for n in range(60))
        + ' then "x" up to 2',
        "different calculations",
    ),
    (
        "a is sales; by a; by each " + 'if sales.number 0 or 2 or 4 or 6 or 8 then "x" else ' * 33 + '"y" up to 2',
        "comparisons",
    ),
    ("with " + " or ".join(["(count ads 1 or 3)"] * 513), "comparisons"),
    (
        "count sales with "
        + " or ".join(f"(nearest ads.item 1 to {n} days before sales cap)" for n in range(1, 23))
        + " up to 2",
        "comparisons",
    ),
    (
        "".join(f"s{n} is sales; with count s{n} 1;" for n in range(10))
        + f"by each sales.price at {' '.join(map(str, range(100)))}, up to 2",
        "comparisons",
    ),
    ("count people with hour of forged.day 9", "invalid time zone"),
    ("let x be count ads", "not used"),
    ("let ads be count ads", "already in use"),
    ('count people as "a"; count ads up to 3 as "a"', "already in use"),
    ('count people as "a\u202eb"', "cannot be shown"),
    (DOUBLING, "written out"),
    ("with " + "(" * 500 + "p.ward ear" + ")" * 500, "nested"),
    ("by " + "(" * 500, "nested"),
    ("by count ads" + " plus 1" * 500, "nested"),
    ("with " + " or ".join(f"count ads plus {n} above 1" for n in range(201)), "different calculations"),
    ("people in ads;" + "".join(f"with ads 1 to {n} days after any sales;" for n in range(1, 66)), "other rows"),
]


@pytest.mark.parametrize(("text", "words"), REFUSALS, ids=lambda text: text[:40])
def test_refusals(text: str, words: str) -> None:
    with pytest.raises(RefusedError) as refusal:
        plan_of(text)
    assert words in str(refusal.value)


def test_a_chosen_label_differs_from_the_derived_ones() -> None:
    plan = plan_of('count ads up to 2; count people with p.ward ear as "People"; count sales up to 2 as "Rows in ads"')
    assert [one.label for one in plan.measures] == ["People (all)", "Rows in ads (line 2)", "People", "Rows in ads"]
    assert plan_of('count people as "People"').measures[0].label == "People"


def test_labels_contain_no_formula() -> None:
    plan = plan_of('mean (if (p.ward ear) then count ads) 0 to 9 as "Rate"; mean if p.ward ear then 1 else 0 0 to 1')
    assert [one.label for one in plan.measures[1:]] == ["People for Rate", "Sum for Rate", "Sum for calculated value"]
    assert [one.label for one in plan.means] == ["Rate", "Mean calculated value per person"]


def test_a_cap_is_reported_if_it_can_change_a_condition() -> None:
    for test in ("bills.due 500", "bills.due 0 or more", "total bills.due above 600", "bills.due times 2 above 600"):
        assert plan_of(f"people in bills; with {test}").row_bounds.keys() == {"bills.due"}
    assert not plan_of("people in bills; with bills.due 500 or more or bills.due is missing").row_bounds


def test_decimals_of_a_rate() -> None:
    plan = parse("people in p\nmean count ads 0 to 1", {}, TABLES)
    answer = GaussianMechanism(plan, Decimal(1), 10).answer_from(Exact(((10_000,), (351,)), (0,), 10_000))
    assert answer["measures"][-1]["values"] == [0.0351]


def test_ended_periods_need_no_open_ended_column() -> None:
    plan_of("people in ads; with ads overlaps any calls.day to calls.end; with calls.end is not missing")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("by last ads.item", "then the time of day if it is recorded, and then chance"),
        ("mean count ads 0 to 8", "Divides this sum by the number of these people to give the mean."),
        ("mean (if (p.ward ear) then 100 else 0) 0 to 100", "percentage of the people for whom p.ward is “ear”"),
        ("mean (if (p.ward ear) then 100 else 0) 0 to 50", "Divides this sum"),
        ("count people with sales not 0 to 36600 days before first ads", "sales.day is later than the person's"),
        ("with p.born not 0 to 36600 days before first ads", "p.born is not 0 to 36600 days before"),
        ("count people with sales 1 to 9 days before first ads", "sales.day is 1 to 9 days before the person's"),
        ("count people with sales not 1 to 9 days after any ads", "has no row with ads.day 1 to 9 days before"),
        ("with count ads not 2 or more", "is below 2."),
        ("with most cover.end is missing", "still open do not count towards the person's latest cover.end"),
        ("by hour of last ads.day", "in the time zone UTC"),
        ('by if (p.ward ear) then "a” or “b"', "“a' or 'b” if"),
        ("with count ads not below 2 or above 5", "neither at most 1 nor at least 6"),
        ("with first sales.day above first ads.day", "ignoring the time of day"),
        ("by each ads.item, up to 2; count sales up to 9", "rows in sales count again in each"),
        ("count people with sales.price above 5", "have a row of sales in which sales.price is at least 5.01."),
        ("with p.ward ear or p.born is missing", "one of these holds: (p.ward is “ear”; p.born is missing)"),
        ("count people with cover.start to cover.end overlaps 2025-02-01", "an empty end is still open"),
        ("count people with sales 0 to 0 days after any ads", "before sales.day (but not later on the same day)"),
        ("people in ads and sales; by each ads.day and sales.day, up to 3", "have rows of each of ads and sales"),
    ],
)
def test_explanations(text: str, words: str) -> None:
    assert words in " ".join(explain(plan_of(text)))


def test_an_analysis_at_the_size_limits_can_be_computed(database: Database) -> None:
    lines = ["s0 is sales", *(f"s{n + 1} is s{n} with s{n}.number 0 to 9" for n in range(31)), "people in s31"]
    lines += [f"with s0 0 to {n} days after any ads" for n in range(64)]
    lines += ["with " + " or ".join(f"s0.number plus {n} above 1" for n in range(199))]
    lines += [f"by each s31.price at {' '.join(map(str, range(100)))}, up to 2"]
    assert exact(database, plan_of(";".join(lines))).people == 2
