"""Synthetic rows on which a wrong translation is likely to give a wrong result.

Unlike the rows of a preview, they have missing values, ties, and values at the edges of the query's conditions. They
stand for an owner's file, so they can also have what an import changes: see `Misfits`.
"""

from __future__ import annotations

import io
import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import date
from fractions import Fraction
from random import Random

from answers import made_up
from answers.people_3.operand import lowest
from answers.ranges import NUMBER, number_text
from answers.rows import HOUR_STEP, TIME_SUFFIX
from answers.tables import Column, Dates, Integers, Table, Texts

from .model import Node, Pick, Span, Window, Within, column_of, decimals_of

PEOPLE = 500
MOST_ROWS = 6
MISSING = 0.1
"""The share of values that are missing."""
MISFITTING = 0.15
LARGEST = 10**12
"""Numbers stay within this limit if their range allows it, so that the widest bounds cut no total."""
HOURS = (0, 9, 9, 14, 23)


@dataclass(frozen=True)
class Misfits:
    """What the rows have that does not fit their description."""

    columns: frozenset[str] = frozenset()
    """Each `TABLE.COLUMN` with unlisted text, or with values outside its range."""
    crowded: frozenset[str] = frozenset()
    """The tables in which people have more rows than the row limit allows."""
    patterns: tuple[str, ...] = ()
    """Texts that match the query's patterns."""


@dataclass
class Focus:
    """The parts of a query that decide which rows are interesting."""

    edges: dict[Column, list[int]] = field(default_factory=lambda: defaultdict(list))
    distances: list[int] = field(default_factory=lambda: [0, 0, 0, 1, 2, 7, 30])
    ordered: set[tuple[str, str]] = field(default_factory=set)
    """The tables and date columns by which a row is chosen. SQL leaves the choice among ties open."""

    @classmethod
    def of(cls, roots: Iterable[Node]) -> Focus:
        """Examines values and conditions."""
        focus = cls()
        for node in (node for root in roots for node in root.walk()):
            match node:
                case Within(value, ranges):
                    ends = [
                        int(end * 10 ** decimals_of(value)) for pair in ranges for end in pair if math.isfinite(end)
                    ]
                    near = [end + step for end in ends for step in (-1, 0, 0, 1)]
                    if column := column_of(value):
                        focus.edges[column] += near
                    elif isinstance(value, Span) and value.unit == "days":
                        focus.distances += map(abs, near)
                case Window(_, rows, name, least, most, nearest=nearest):
                    focus.distances += [least, most, most + 1]
                    if nearest:
                        focus.ordered.add((rows.row.name, name))
                case Pick("first" | "last", rows):
                    focus.ordered.add((rows.row.name, rows.row.table.day or ""))
        return focus


def rows_of(tables: Iterable[Table], focus: Focus, misfits: Misfits, seed: int) -> dict[str, list[dict[str, str]]]:
    """Returns each table's rows. A missing value is empty, and the person column has the person's number."""
    random = Random(seed)  # noqa: S311
    tables = list(tables)
    dates = [column for table in tables for column in table.columns.values() if isinstance(column, Dates)]
    result: dict[str, list[dict[str, str]]] = {table.name: [] for table in tables}
    for person in range(PEOPLE):
        anchor = drawn(random, random.choice(dates), focus, 0) if dates else 0
        for table in (table for table in tables if random.random() < 0.75):
            ordering = [name for name in table.columns if (table.name, name) in focus.ordered]
            own: list[dict[str, str]] = []
            most = min(MOST_ROWS, table.most_rows) if table.has_several else 1
            for _ in range(random.randint(1, most + MOST_ROWS * (table.name in misfits.crowded))):
                row = {name: cell_text(random, column, focus, anchor) for name, column in table.columns.items()}
                for name, column in table.columns.items():
                    if f"{table.name}.{name}" in misfits.columns and random.random() < MISFITTING:
                        row[name] = misfit_text(random, column, misfits.patterns)
                # Rows that tie for a choice are made equal, so that every choice gives the same result.
                tied = (other for other in own if any(other[name] == row[name] for name in ordering))
                own.append(next(tied, {table.person: str(person), **row}))
            result[table.name] += own
    return result


def drawn(random: Random, column: Column, focus: Focus, anchor: int) -> int:
    """Returns a value as the engine numbers it. Most of a person's dates are near `anchor`."""
    least, most = lowest(column), lowest(column) + column.width
    wanted = None
    if isinstance(column, Dates) and anchor and random.random() < 0.75:
        wanted = anchor + random.choice(focus.distances)
    elif focus.edges.get(column) and random.random() < 0.5:
        wanted = random.choice(focus.edges[column])
    if wanted is not None and least <= wanted <= most:
        return wanted
    return random.randint(min(max(least, -LARGEST), most), max(min(most, LARGEST), least))


def cell_text(random: Random, column: Column, focus: Focus, anchor: int) -> str:
    """Returns a value as SQL writes it."""
    if random.random() < MISSING:
        return ""
    value = drawn(random, column, focus, anchor)
    if isinstance(column, Texts):
        return "" if column.choices[value] == column.other else column.choices[value]
    return value_text(random, column, value)


def misfit_text(random: Random, column: Column, patterns: tuple[str, ...]) -> str:
    """Returns a value that is outside a column's range, or that resembles its listed texts but is none of them."""
    if not isinstance(column, Texts):
        step = random.choice([1, 2, 40]) * (column.scale if isinstance(column, Integers) else 1)
        ends = [lowest(column) - step, lowest(column) + column.width + step]
        is_valid = (lambda day: 1 <= day <= date.max.toordinal()) if isinstance(column, Dates) else (lambda _: True)
        return random.choice([value_text(random, column, end) for end in ends if is_valid(end)] or [""])
    listed = [text for text in column.choices if text != column.other]
    if all(map(NUMBER.fullmatch, listed)):
        text = str(random.choice([-1, 1]) * random.randrange(10 ** random.randint(1, 5)))
        return "" if Fraction(text) in map(Fraction, listed) else text
    text = random.choice(listed)
    text = random.choice([f"{text}~", f"~{text}", *patterns])
    return "" if text in column.choices else text


def value_text(random: Random, column: Dates | Integers, value: int) -> str:
    """Writes a number or a date."""
    if isinstance(column, Integers):
        return number_text(value, column.decimals)
    return str(date.fromordinal(value)) + (f" {random.choice(HOURS):02}:00:00" if column.has_time else "")


def for_engine(table: Table, rows: list[dict[str, str]]) -> io.BytesIO:
    """Returns rows in the form that clean rooms read."""
    timed = [name for name, column in table.columns.items() if isinstance(column, Dates) and column.has_time]
    lines = [[table.person, *table.columns, *(name + TIME_SUFFIX for name in timed)]]
    for row in rows:
        values = [row[name][:10] if name in timed else row[name] for name in table.columns]
        times = [row[name] and str(int(row[name][11:13]) * HOUR_STEP) for name in timed]
        lines.append([made_up.name(table, int(row[table.person])), *values, *times])
    return io.BytesIO("".join("\t".join(line) + "\n" for line in lines).encode())
