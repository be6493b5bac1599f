"""Tables and columns that the lines of an analysis name."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal, get_args

from .tables import NAME, Column, Integers, Table
from .words import Line, listed, shown

Pick = Literal["total", "first", "last", "least", "most"]
"""Which value counts of a person with several rows."""

MOST_TABLES = 16
PICKS: tuple[Pick, ...] = get_args(Pick)


@dataclass(frozen=True)
class Found:
    """A column that a line names."""

    table: Table
    column_name: str
    column: Column

    @property
    def name(self) -> str:
        """The column as lines name it."""
        return f"{self.table.name}.{self.column_name}"


class Sources:
    """The described tables, and those of them that were named."""

    def __init__(self, tables: Mapping[str, Table]) -> None:
        self._tables = tables
        self.read: dict[str, Table] = {}
        """The tables that were named, in this order."""

    def table(self, line: Line, name: str) -> Table:
        """Returns the description of a table."""
        if name in self.read:
            return self.read[name]
        table = self._tables.get(name) if NAME.fullmatch(name) else None
        if table is None:
            way_out = "Use the name of a published table."
            if self.read:
                way_out = f"Use the name of a published table, such as {next(iter(self.read))}."
            raise line.refused(f"There is no table named {shown(name)}.", way_out)
        for other in self.read.values():
            if other.join_key != table.join_key:
                text = f"{other.name} identifies people by {other.join_key}, but {name} uses {table.join_key}."
                raise line.refused(text, "Use the same kind of person column in both table descriptions.")
        if len(self.read) == MOST_TABLES:
            raise line.refused(f"The analysis uses more than {MOST_TABLES} tables.", "Use fewer tables.")
        self.read[name] = table
        return table

    def column(self, line: Line, word: str) -> Found:
        """Returns a column from its name, such as `patients.age`."""
        table_name, dot, name = word.partition(".")
        if not dot:
            raise line.refused(
                f"{shown(word)} is not a column name.", "Use the form TABLE.COLUMN, as in `patients.age`."
            )
        table = self.table(line, table_name)
        column = table.columns.get(name)
        if column is None:
            columns = [f"{table_name}.{other}" for other in table.columns]
            way_out = f"Use one of {listed(columns)}." if columns else f"{table_name} only has a person column."
            if name == table.person:
                raise line.refused(f"{word} identifies individuals, so it cannot be used in an analysis.", way_out)
            raise line.refused(f"{table_name} has no column named {shown(name)}.", way_out)
        return Found(table, name, column)

    def numbers(self) -> list[str]:
        """Returns the columns with numbers of the tables that were named."""
        tables = self.read.values()
        return [
            f"{table.name}.{name}"
            for table in tables
            for name, column in table.columns.items()
            if isinstance(column, Integers)
        ]


def checked_pick(line: Line, start: str, pick: Pick | None, name: str, *, table: Table, column: Column) -> Pick:
    """Returns the keyword that reduces a person's rows to one value. `start` is the part of the line before it."""
    if not table.has_several:
        if pick is not None:
            text = f"{table.name} has only one row per person, so `{pick}` does not apply."
            raise line.refused(text, f"Write `{start} {name}`.")
        return "least"
    usual: Pick = "total" if isinstance(column, Integers) else "first" if table.day else "least"
    unusable = set() if isinstance(column, Integers) else {"total"}
    if table.day is None:
        unusable |= {"first", "last"}
    usable = listed([one for one in PICKS if one not in unusable])
    way_out = f"Choose one of {usable}, as in `{start} {usual} {name}`."
    if pick is None:
        raise line.refused(
            f"A person can have several rows in {table.name}, so you must specify which value to use.", way_out
        )
    if pick == "total" and not isinstance(column, Integers):
        raise line.refused(f"{name} is not a numeric column, so `total` does not apply.", way_out)
    if pick in ("first", "last") and table.day is None:
        text = f"The description of {table.name} does not specify a date column to order each person's rows by."
        raise line.refused(text, 'Use `least` or `most`, or set its `rows` to {"several": COLUMN}.')
    return pick
