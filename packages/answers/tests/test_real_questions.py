"""Questions from public query libraries, asked on synthetic tables and compared with plain SQL in SQLite.

The questions are paraphrased from the examples of AWS Clean Rooms, Snowflake, Ads Data Hub, Amazon Marketing Cloud,
OHDSI and OpenSAFELY. The SQL has no bounds, so each analysis must also report that its bounds cut nobody.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from datetime import date, timedelta
from decimal import Decimal
from random import Random
from typing import Any

import pytest
from random_tables import Row, description, load, random_cell, table_of

from answers.database import Database
from answers.people_3.language import parse
from answers.people_3.queries import exact
from answers.tables import Table

PEOPLE = 200
YEAR = {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}
YEARS = {"type": "date", "least": "2023-01-01", "most": "2025-12-31"}
BY_DAY = {"several": "day"}
OPEN = {"openEnded": True}
BY_START = {"several": "start"}


def text(*choices: str) -> dict[str, object]:
    return {"type": "text", "choices": list(choices)}


def number(least: int, most: int, **more: int) -> dict[str, object]:
    return {"type": "integer", "least": least, "most": most, **more}


def described(name: str, rows: object, **columns: object) -> tuple[str, Table]:
    return name, Table.of(name, description(name, rows, **columns))


STATUS = text("gold", "silver", "basic")
YES_NO = text("yes", "no")
SEX = text("female", "male")
TABLES = dict(
    [
        described(
            "members",
            "one",
            salary=number(0, 200_000),
            city=text("Toronto", "Ottawa", "Quebec City"),
            gender=SEX,
            education=text("school", "college"),
            married=YES_NO,
            card=STATUS,
            enrolled=text("standard", "promotion"),
        ),
        described("flights", BY_DAY, day=YEAR, booked=number(0, 3), points=number(0, 900)),
        described("customers", "one", status=STATUS, pets=YES_NO),
        described("viewers", "one", status=STATUS, age=number(18, 79)),
        described(
            "ads", BY_DAY, day=YEAR, campaign=text("a", "b"), item=text("x", "y", "z"), device=text("tv", "phone")
        ),
        described("sales", BY_DAY, day=YEAR, product=text("p", "q"), price=number(1, 300, decimals=2), new=YES_NO),
        described(
            "persons",
            "one",
            sex=SEX,
            year=number(1990, 2012),
            born={"type": "date", "least": "1990-01-01", "most": "2012-12-31"},
        ),
        described(
            "drugs", BY_START, start=YEARS, end=YEARS | OPEN, drug=text("a", "b", "c"), copay=number(0, 20, decimals=2)
        ),
        described("conditions", BY_DAY, day=YEARS, code=text("hip fracture", "asthma", "infarction")),
        described("stays", BY_START, start=YEARS, end=YEARS),
        described("observed", BY_START, start=YEARS, end=YEARS),
        described("deaths", "one", day=YEARS),
        described("tests", BY_DAY, day=YEAR, code=text("HbA1c", "sodium")),
        described("registered", BY_START, start=YEAR, end=YEAR | OPEN, practice=text("north", "south")),
    ]
)
LONGEST = {"drugs": 300, "stays": 40, "observed": 1000}
"""The longest period from `start` to `end`, in days."""


def days(start: str, end: str) -> str:
    return f"CAST(julianday({end}) - julianday({start}) AS INTEGER)"


def age(day: str) -> str:
    return f"(replace({day}, '-', '') - replace(born, '-', '')) / 10000"


def band(value: str, width: int) -> str:
    return f"(({value}) / {width} * {width}) || ' to ' || (({value}) / {width} * {width} + {width - 1})"


def capped(value: str, top: int) -> str:
    return f"iif({value} >= {top}, '{top} or more', '' || {value})"


def first(code: str) -> str:
    return f"(SELECT who, min(day) AS day FROM conditions WHERE code = '{code}' GROUP BY who)"


def presence(name: str, test: str) -> str:
    return f"iif({test}, 'in {name}', 'not in {name}')"


EXPOSED = f"ads JOIN sales USING (who) WHERE {days('ads.day', 'sales.day')} BETWEEN 1 AND 365"
WATCHED = f"""(SELECT DISTINCT who, day FROM {first("infarction")} JOIN observed USING (who)
    WHERE {days("start", "day")} >= 180 AND day <= end)"""

# Each SQL query returns the labels of a group, its people, and then the other measures. Money is in cents.
QUESTIONS = {
    "loyalty members": ("people in members", "SELECT count(*) FROM members"),
    "their mean salary": (
        "people in members; mean members.salary 0 to 200000",
        "SELECT count(*), count(salary), sum(salary) FROM members",
    ),
    "members outside one town": (
        "people in members; with members.city not Quebec City",
        "SELECT count(*) FROM members WHERE city <> 'Quebec City'",
    ),
    "members by six attributes": (
        """people in members; by members.city; by members.gender; by members.education; by members.married
        by members.card; by members.enrolled""",
        """SELECT ifnull(city, 'no value'), gender, education, married, card, enrolled, count(*) FROM members
        GROUP BY 1, 2, 3, 4, 5, 6""",
    ),
    "members with a booking in each month": (
        "people in members and flights; with flights.booked 1 to 3; by each flights.day each month, up to 12",
        """SELECT strftime('%Y-%m', day), count(DISTINCT who) FROM members JOIN flights USING (who) WHERE booked > 0
        GROUP BY 1""",
    ),
    "mean points redeemed in January by city": (
        """people in members and flights; with flights.day 2025-01-01 to 2025-01-31; by members.city
        mean total flights.points 0 to 9000""",
        """SELECT ifnull(city, 'no value'), count(DISTINCT who), sum(points) FROM members JOIN flights USING (who)
        WHERE day LIKE '2025-01-%' GROUP BY 1""",
    ),
    "sales to people who saw an ad per campaign": (
        "people in ads and sales; by each ads.campaign, up to 2; sum total sales.price 0 to 3000",
        """SELECT campaign, count(DISTINCT who), sum(price) FROM (SELECT DISTINCT who, campaign FROM ads)
        JOIN sales USING (who) GROUP BY 1""",
    ),
    "customers whom two firms share": (
        "people in customers and viewers",
        "SELECT count(*) FROM customers JOIN viewers USING (who)",
    ),
    "shared customers by status, pets and age": (
        "people in customers and viewers; by viewers.status; by customers.pets; by viewers.age each 31 from 18",
        """SELECT viewers.status, pets, iif(age < 49, '18 to 48', '49 to 79'), count(*)
        FROM customers JOIN viewers USING (who) GROUP BY 1, 2, 3""",
    ),
    "overlap of three firms by status": (
        "people in customers and viewers and members; by viewers.status",
        """SELECT viewers.status, count(*) FROM customers JOIN viewers USING (who) JOIN members USING (who)
        GROUP BY 1""",
    ),
    "buyers after an exposure per product and campaign": (
        """people in ads and sales; then sales 1 to 365 days after any ads; by each sales.product
        by each ads.campaign, up to 4""",
        f"""SELECT 'ads and sales', product, campaign, count(DISTINCT who) FROM ads JOIN sales USING (who) GROUP BY 2, 3
        UNION ALL SELECT 'sales 1 to 365 days after any ads (same day excluded)', product, campaign, count(DISTINCT who)
        FROM {EXPOSED} GROUP BY 2, 3""",
    ),
    "people by the number of ads seen": (
        "people in ads; by count ads each 1 to 5",
        f"SELECT {capped('n', 5)}, count(*) FROM (SELECT count(*) AS n FROM ads GROUP BY who) GROUP BY 1",
    ),
    "impressions per campaign and customer attribute": (
        "people in ads and customers; by each ads.campaign, up to 2; by customers.status; count ads up to 20",
        "SELECT campaign, status, count(DISTINCT who), count(*) FROM ads JOIN customers USING (who) GROUP BY 1, 2",
    ),
    "overlap of three line items by device": (
        """people in x or y or z; x is ads with ads.item x; y is ads with ads.item y; z is ads with ads.item z
        by each ads.device, up to 2; by x; by y; by z""",
        f"""SELECT device, {presence("x", "x")}, {presence("y", "y")}, {presence("z", "z")}, count(*)
        FROM (SELECT device, max(item = 'x') AS x, max(item = 'y') AS y, max(item = 'z') AS z FROM ads
        GROUP BY who, device) GROUP BY 1, 2, 3, 4""",
    ),
    "reached buyers who are new to the brand": (
        "people in ads and sales; by first sales.new",
        """SELECT (SELECT new FROM sales WHERE who = buyers.who ORDER BY day, new DESC LIMIT 1), count(*)
        FROM (SELECT DISTINCT who FROM ads JOIN sales USING (who)) AS buyers GROUP BY 1""",
    ),
    "sales by the number of ads seen before them": (
        """people in sales; by each count ads 1 to 90 days before sales each 1 to 3, up to 4; count sales up to 20
        sum total sales.price 0 to 3000""",
        f"""SELECT {capped("n", 3)}, count(DISTINCT who), count(*), sum(price) FROM (SELECT *, (SELECT count(*) FROM ads
        WHERE who = sales.who AND {days("ads.day", "sales.day")} BETWEEN 1 AND 90) AS n FROM sales) GROUP BY 1""",
    ),
    "patients by sex": ("people in persons; by persons.sex", "SELECT sex, count(*) FROM persons GROUP BY 1"),
    "patients by sex and year of birth": (
        "people in persons; by persons.sex; by persons.born each year",
        "SELECT sex, strftime('%Y', born), count(*) FROM persons GROUP BY 1, 2",
    ),
    "users of a class of drugs": (
        "people in drugs; with drugs.drug a or b",
        "SELECT count(DISTINCT who) FROM drugs WHERE drug IN ('a', 'b')",
    ),
    "users of each drug by sex": (
        "people in drugs and persons; by each drugs.drug, up to 3; by persons.sex",
        "SELECT drug, sex, count(DISTINCT who) FROM drugs JOIN persons USING (who) GROUP BY 1, 2",
    ),
    "users by drug, year, age in that year and sex": (
        """people in drugs and persons; by each drugs.drug, up to 9; by each drugs.start each year
        by each age at drugs.start born persons.year each 1; by persons.sex""",
        """SELECT drug, strftime('%Y', start), '' || (strftime('%Y', start) - year), sex, count(DISTINCT who)
        FROM drugs JOIN persons USING (who) GROUP BY 1, 2, 3, 4""",
    ),
    "prescriptions per month": (
        "people in drugs; by each drugs.start each month, up to 36; count drugs up to 10",
        "SELECT strftime('%Y-%m', start), count(DISTINCT who), count(*) FROM drugs GROUP BY 1",
    ),
    "patients by their number of stays": (
        "people in persons; by count stays each 1 to 10",
        """SELECT '' || n, count(*) FROM (SELECT count(start) AS n FROM persons LEFT JOIN stays USING (who)
        GROUP BY who) GROUP BY 1""",
    ),
    "age at a hip fracture by sex": (
        """people in persons and conditions; with conditions.code hip fracture; by persons.sex
        by age at first conditions.day born persons.born each 2; quantiles 25 50 75
        mean age at first conditions.day born persons.born 0 to 110""",
        f"""SELECT sex, {band(age("day"), 2)}, count(*), count(*), sum({age("day")})
        FROM persons JOIN {first("hip fracture")} USING (who) GROUP BY 1, 2""",
    ),
    "users of one drug who take another at the same time": (
        """people in a; a is drugs with drugs.drug a; b is drugs with drugs.drug b
        with b.start to b.end overlaps any a.start to a.end; by b""",
        f"""SELECT {presence("b", "both")}, count(*) FROM (SELECT count(b.who) AS both FROM drugs AS a
        LEFT JOIN drugs AS b ON b.who = a.who AND b.drug = 'b' AND b.start <= a.end AND a.start <= b.end
        WHERE a.drug = 'a' GROUP BY a.who) GROUP BY 1""",
    ),
    "a drug after a diagnosis that rules it out": (
        """people in conditions; with conditions.code asthma; with drugs.drug a
        then drugs 1 to 36600 days after first conditions""",
        f"""SELECT 'conditions', count(*) FROM {first("asthma")}
        UNION ALL SELECT 'drugs 1 to 36600 days after first conditions (same day excluded)', count(DISTINCT who)
        FROM {first("asthma")} JOIN drugs USING (who) WHERE drug = 'a' AND start > day""",
    ),
    "deaths after a first infarction with 180 days of observation before it": (
        """people in conditions and observed; with conditions.code infarction
        with observed.start 180 to 36600 days before first conditions
        with observed.end 0 to 36600 days after first conditions; then deaths 0 to 365 days after first conditions""",
        f"""SELECT 'conditions and observed', count(*) FROM {WATCHED}
        UNION ALL SELECT 'deaths 0 to 365 days after first conditions (same day included)', count(*)
        FROM {WATCHED} AS onset JOIN deaths USING (who) WHERE {days("onset.day", "deaths.day")} BETWEEN 0 AND 365""",
    ),
    "mean time from infarction to death": (
        """people in conditions and deaths; with conditions.code infarction
        with days from first conditions.day to deaths.day 0 to 1095
        mean days from first conditions.day to deaths.day 0 to 1095""",
        f"""SELECT count(*), count(*), sum({days("onset.day", "deaths.day")})
        FROM {first("infarction")} AS onset JOIN deaths USING (who) WHERE deaths.day >= onset.day""",
    ),
    "mean length of a stay": (
        "people in stays; mean each days from stays.start to stays.end 0 to 60, up to 10",
        f"SELECT count(DISTINCT who), count(end), sum({days('start', 'end')}) FROM stays",
    ),
    "quartiles of the co-payment per prescription": (
        "people in drugs; by each drugs.copay each 0.50, up to 10; count drugs up to 10; quantiles 25 50 75 of drugs",
        """SELECT iif(copay = 2000, '20.00', printf('%.2f to %.2f', copay / 50 * 0.5, copay / 50 * 0.5 + 0.49)),
        count(DISTINCT who), count(*) FROM drugs GROUP BY 1""",
    ),
    # The language cannot divide one long period into months, so `registered` must have a row for each month.
    "monthly share of registered adults with an HbA1c test per practice": (
        """people in registered; with age at registered.start born persons.born 18 to 120; with tests.code HbA1c
        tested is registered with registered.start to registered.end overlaps any tests.day
        by each registered.start each month, up to 12; by each registered.practice; by tested""",
        f"""SELECT strftime('%Y-%m', start), practice, {presence("tested", "tested")}, count(*)
        FROM (SELECT *, EXISTS (SELECT 1 FROM tests WHERE who = registered.who AND code = 'HbA1c'
        AND strftime('%Y-%m', day) = strftime('%Y-%m', start)) AS tested FROM registered) JOIN persons USING (who)
        WHERE {age("start")} >= 18 GROUP BY 1, 2, 3""",
    ),
}


def person_rows(table: Table, who: int, random: Random) -> Iterator[Row]:
    """Yields plausible rows: periods end after they start, and a few columns have missing values."""
    months = range(random.randint(1, 6), random.randint(6, 12) + 1)
    count = random.choice([0, 1, 2, 4, 7] if table.has_several else [0, 1, 1, 1])
    for index in months if table.name == "registered" else range(count):
        row: dict[str, Any] = {name: random_cell(column, random) for name, column in table.columns.items()}
        if table.name == "registered":
            row["start"] = date(2025, index, 1)
            row["end"] = date(2025 + index // 12, index % 12 + 1, 1) - timedelta(days=1)
        elif table.name in LONGEST:
            row["end"] = min(row["start"] + timedelta(random.randint(0, LONGEST[table.name])), date(2025, 12, 31))
        for name in {"members": ["salary", "city"], "stays": ["end"]}.get(table.name, []):
            row[name] = None if random.random() < 0.1 else row[name]
        yield {"who": who, **row}


def stored(value: object) -> object:
    """Returns a value for SQLite: a date as text, and a number in units of its last decimal."""
    if isinstance(value, Decimal):
        return int(str(value).replace(".", ""))
    return value.isoformat() if isinstance(value, date) else value


@pytest.fixture(scope="module")
def databases(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Database, sqlite3.Connection]]:
    random = Random(1)
    plain = sqlite3.connect(":memory:")
    with Database(tmp_path_factory.mktemp("rows"), memory=1 << 28, threads=1) as database:
        for name, table in TABLES.items():
            rows = [row for who in range(PEOPLE) for row in person_rows(table, who, random)]
            load(database, {name: rows}, TABLES)
            plain.execute(f"CREATE TABLE {name} (who, {', '.join(table.columns)})")
            insertion = f"INSERT INTO {name} VALUES (?{', ?' * len(table.columns)})"
            plain.executemany(insertion, [[stored(value) for value in row.values()] for row in rows])
        yield database, plain
    plain.close()


@pytest.mark.parametrize("question", QUESTIONS)
def test_exact_result_equals_plain_sql(question: str, databases: tuple[Database, sqlite3.Connection]) -> None:
    database, plain = databases
    analysis, sql = QUESTIONS[question]
    plan = parse(analysis.replace(";", "\n"), {}, TABLES)
    result = exact(database, plan)
    expected = sorted(plain.execute(sql))
    assert expected, "the synthetic tables must give the question an answer"
    assert sorted(table_of(plan, result)) == expected
    assert not any(result.cuts)
