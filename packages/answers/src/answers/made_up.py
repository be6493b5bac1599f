"""Made-up rows that follow from the description of a table, the same for everybody and in every version of Python."""

from __future__ import annotations

import hashlib
import io
from datetime import timedelta
from typing import TYPE_CHECKING

from .ranges import number_text
from .rows import HOUR_STEP, TIME_SUFFIX
from .tables import Dates, Texts

if TYPE_CHECKING:
    from datetime import date

    from .tables import Column, Table

PEOPLE = 6000
"""People of whom the tables have some."""
SHARE = 0.6
"""Share of the people that a table has. So two tables have a good third in common."""
MOST_ROWS = 4
"""Most rows of a person."""
FOLLOW = 0.25
"""Part of the days of a table within which a person has all rows."""


def rows(table: Table) -> io.BytesIO:
    """Returns made-up rows in the form that rooms read."""
    timed = [title + TIME_SUFFIX for title, one in table.columns.items() if isinstance(one, Dates) and one.has_time]
    lines = ["\t".join([table.person, *table.columns, *timed])]
    for number in range(PEOPLE):
        if chance(table.data, number) >= SHARE:
            continue
        person = name(table, number)
        count = row_count(table, number)
        for place in range(count):
            values = [value(column, title, number, place) for title, column in table.columns.items()]
            times = [str(int(24 * chance(table.data, title, number, place)) * HOUR_STEP) for title in timed]
            lines.append("\t".join([person, *values, *times]))
    return io.BytesIO(("\n".join(lines) + "\n").encode())


def row_count(table: Table, number: int) -> int:
    """Returns how many rows a person has: mostly one."""
    drawn = chance(table.data, number, "rows")
    return 1 + int(drawn * drawn * MOST_ROWS) if table.has_several else 1


def name(table: Table, number: int) -> str:
    """Returns how a table calls a person."""
    if table.person_kind == "id":
        return str(100_000 + number)
    # No country has the calling code 999.
    key = f"+999{10_000_000 + number}" if table.join_key.family == "phone" else f"person{number}@made-up.example"
    return hashlib.sha256(key.encode()).hexdigest() if table.is_hashed else key


def value(column: Column, title: str, number: int, place: int) -> str:
    """Returns a value in a row of a person."""
    drawn = chance(title, number, place)
    if isinstance(column, Texts):
        # The first choices are the most frequent.
        return column.choices[int(drawn * (1 + drawn) / 2 * len(column.choices))]
    if isinstance(column, Dates):
        return str(day(column, number, drawn))
    span = column.most - column.least + 1
    if column.least <= 0 < column.most and span > 1000 * column.scale:
        # An amount: most are small.
        position = drawn * drawn * drawn
    else:
        # A measure such as an age: most are in the middle.
        position = (drawn + chance(title, number, place, "again")) / 2
    return number_text(column.least + int(position * span), column.decimals)


def day(column: Dates, number: int, drawn: float) -> date:
    """Returns a day soon after the first one of a person, which is about the same in all tables."""
    share = (1 - FOLLOW) * chance("first day", number) + FOLLOW * drawn
    return column.least + timedelta(days=int(share * ((column.most - column.least).days + 1)))


def chance(*about: object) -> float:
    """Returns a number from 0 to below 1 that follows from its arguments."""
    digest = hashlib.sha256("\n".join(map(str, about)).encode()).digest()
    return int.from_bytes(digest[:6], "big") / 2**48
