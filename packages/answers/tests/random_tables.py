"""Small tables with random rows, and helpers that load rows and read exact results."""

from __future__ import annotations

import io
from collections.abc import Mapping, Sequence
from datetime import date, timedelta
from decimal import Decimal
from itertools import product
from random import Random
from typing import TYPE_CHECKING

from answers.people_3.language import Plan
from answers.people_3.plan import Exact, Sum
from answers.tables import Dates, Integers, Table, Texts

if TYPE_CHECKING:
    from answers.database import Database

Cell = date | Decimal | str | None
Row = Mapping[str, int | Cell]
"""The values of a row by column, with the person's number as `who`. Numbers are in the column's unit."""
Rows = Mapping[str, Sequence[Row]]

PEOPLE = 12
DAYS = {"type": "date", "least": "2024-12-10", "most": "2025-02-10"}


def description(name: str, rows: object, **columns: object) -> dict[str, object]:
    """Returns the description of a table whose people have IDs."""
    person = {"column": "who", "kind": "id"}
    return {"data": f"ada/{name}", "budget": "privacy", "person": person, "rows": rows, "columns": columns}


DESCRIPTIONS = {
    "patients": description(
        "patients",
        "one",
        ward={"type": "text", "choices": ["heart", "old age", "not known"]},
        born={"type": "date", "least": "2019-12-15", "most": "2025-01-10"},
        year={"type": "integer", "least": 2019, "most": 2025},
        hba1c={"type": "integer", "least": 4, "most": 9, "decimals": 1},
    ),
    "stays": description(
        "stays", {"several": "start"}, start=DAYS, end=DAYS, kind={"type": "text", "choices": ["planned", "urgent"]}
    ),
    "claims": description(
        "claims",
        {"several": "day"},
        day={"type": "date", "least": "2024-12-25", "most": "2025-03-05"},
        kind={"type": "text", "choices": ["drug", "device", "care"]},
        amount={"type": "integer", "least": -5, "most": 20, "decimals": 2},
    ),
    "visits": description("visits", "several", score={"type": "integer", "least": -9, "most": 12}),
}
TABLES = {name: Table.of(name, described) for name, described in DESCRIPTIONS.items()}


def random_cell(column: Dates | Texts | Integers, random: Random) -> Cell:
    """Returns a value that fits a column."""
    if isinstance(column, Texts):
        return random.choice(column.choices)
    if isinstance(column, Dates):
        return column.least + timedelta(days=random.randint(0, column.width))
    return Decimal(random.randint(column.least, column.most)).scaleb(-column.decimals)


def person_rows(table: Table, who: int, count: int, random: Random) -> list[Row]:
    """Returns rows of one person, in which a tenth of the values are missing."""
    columns = table.columns.items()
    return [
        {"who": who, **{name: None if random.random() < 0.1 else random_cell(one, random) for name, one in columns}}
        for _ in range(count)
    ]


def random_rows(random: Random, people: int = PEOPLE) -> dict[str, list[Row]]:
    """Returns rows for all tables. Some people have two rows in a table that is described as having one."""
    rows: dict[str, list[Row]] = {name: [] for name in TABLES}
    for name, table in TABLES.items():
        for who in range(people):
            count = random.choice([0, 1, 2, 3, 6] if table.has_several else [0, 1, 1, 1, 1, 2])
            rows[name] += person_rows(table, who, count, random)
        random.shuffle(rows[name])
    return rows


def load(database: Database, rows: Rows, tables: Mapping[str, Table] = TABLES) -> None:
    """Loads, or replaces, each table that has an entry in `rows`."""
    for name, own in rows.items():
        names = ["who", *tables[name].columns]
        lines = [names, *(["" if row[column] is None else str(row[column]) for column in names] for row in own)]
        database.load(tables[name], io.BytesIO("".join("\t".join(line) + "\n" for line in lines).encode()))


def table_of(plan: Plan, result: Exact) -> list[tuple[str | int, ...]]:
    """Returns the labels and measures of each non-empty group, with cumulative funnel steps and uncentred sums."""
    columns = [plan.at_least(numbers) for numbers in result.measures]
    for index, measure in enumerate(plan.measures):
        if isinstance(measure, Sum):
            pairs = zip(columns[index], columns[measure.count], strict=True)
            columns[index] = [centred + measure.middle * count for centred, count in pairs]
    groups = zip(product(*(grouping.labels for grouping in plan.groupings)), *columns, strict=True)
    return [(*labels, *numbers) for labels, *numbers in groups if any(numbers)]
