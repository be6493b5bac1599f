"""Descriptions and random rows for the oracle's tables."""

from __future__ import annotations

import io
from collections.abc import Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from random import Random
from typing import TYPE_CHECKING, Any

from oracle import COLUMNS, ORDER, Row, Type

from answers.tables import Table

if TYPE_CHECKING:
    from answers.database import Database

Rows = Mapping[str, list[Row]]
BUSY_DAYS = [date(2024, 12, 31), date(2025, 1, 1), date(2025, 1, 5)]
"""Many rows of all tables fall on these days, so that their times decide."""
ENDS = ("until", "due")
"""The ends of periods, which can be empty, after the column's range (`>`) or invalid (`?`)."""
TIMES = [None, time.min, time(9), time(9, 0, 0, 1), time(18, 30), time.max]


def description(table: str) -> dict[str, Any]:
    """Returns a table's description."""
    columns: dict[str, Any] = {}
    for name, column in COLUMNS[table].items():
        if column.choices:
            columns[name] = {"type": "text", "choices": list(column.choices)}
        else:
            kind, bound = ("date", str) if column.kind == "date" else ("integer", int)
            columns[name] = {"type": kind, "least": bound(column.least), "most": bound(column.most)}
            options = {"decimals": column.decimals, "time": column.has_time, "openEnded": name in ENDS}
            columns[name] |= {key: value for key, value in options.items() if value}
    rows = {"several": ORDER[table]} if table in ORDER else "one" if table == "patients" else "several"
    return {"data": "a/b", "budget": "p", "person": {"column": "id", "kind": "id"}, "rows": rows, "columns": columns}


TABLES = {name: Table.of(name, description(name)) for name in COLUMNS}


def random_value(random: Random, column: Type) -> Any:
    """Returns a value of a type, which is often at an end of the range."""
    if column.choices:
        return random.choice(column.choices)
    share = min(1, max(0, random.uniform(-0.1, 1.1)))
    if column.kind == "date":
        return column.least + timedelta(round((column.most - column.least).days * share))
    scale = 10**column.decimals
    return Decimal(column.least * scale + round((column.most - column.least) * scale * share)).scaleb(-column.decimals)


def random_row(random: Random, table: str, person: int) -> Row:
    """Returns a row in which an eighth of the values are missing."""
    row: dict[str, Any] = {"id": person}
    for name, column in COLUMNS[table].items():
        is_busy = name == ORDER.get(table) and random.random() < 0.6
        value = random.choice(BUSY_DAYS) if is_busy else random_value(random, column)
        row[name] = None if random.random() < 0.125 else value
        if name in ENDS:
            row[name] = None if random.random() < 0.3 else row[name]
            row[f"{name}.mark"] = None if row[name] else random.choice([None, None, ">", "?"])
        if column.has_time:
            row[f"{name}.time"] = row[name] and random.choice(TIMES)
    return row


def random_person(random: Random, person: int, *, has_ties: bool) -> Rows:
    """Returns a person's rows. Without `has_ties`, only identical rows have the same date and time."""
    tables: dict[str, list[Row]] = {}
    for table in COLUMNS:
        count = random.choice([0, 1, 1, 1, 1] if table == "patients" else [0, 1, 2, 3, 6])
        rows = [random_row(random, table, person) for _ in range(count)]
        order = [name for row in rows[:1] for name in row if name.partition(".")[0] == ORDER.get(table)]
        if order:
            rows = list({tuple(row[name] for name in order): row for row in rows}.values())
        if has_ties:
            rows = rows[:2]
            rows += [{**random_row(random, table, person), **{name: row[name] for name in order}} for row in rows]
        tables[table] = [*rows, *rows[: random.random() < 0.2]]
    return tables


def load(database: Database, people: list[Rows], random: Random) -> None:
    """Replaces all tables with the rows of some people, in a random order."""
    for table, columns in COLUMNS.items():
        names = ["id", *columns, *(f"{name}.time" for name, column in columns.items() if column.has_time)]
        lines = ["\t".join(cell(row, name) for name in names) for person in people for row in person[table]]
        random.shuffle(lines)
        database.load(TABLES[table], io.BytesIO("\n".join(["\t".join(names), *lines, ""]).encode()))


def cell(row: Row, name: str) -> str:
    """Returns a value as an encrypted table holds it."""
    value = row.get(f"{name}.mark") or row[name]
    if isinstance(value, time):
        return str(value.hour * 10**11 + (value.minute * 60 + value.second) * 10**6 + value.microsecond)
    return "" if value is None else str(value)
