"""An evaluation of `people_2` on SQLite, written from the language reference. It shares no code with the engine.

An analysis is built from expressions that carry both their text and their SQL, so the oracle needs no parser either.
Row expressions refer to the row `r`, and person expressions refer to the cell `c`.
"""

from __future__ import annotations

import sqlite3
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import date
from typing import Any

ORDER = {"stays": "start", "drugs": "day"}
"""The date column that orders the rows of each table with several rows per person."""
CHOICES = {"ward": ["lungs", "heart", "skin"], "kind": ["planned", "emergency"], "drug": ["b", "a", "c"]}
COLUMNS = {"patients": ["ward", "born", "level"], "stays": ["start", "until", "kind", "cost"], "drugs": ["day", "drug"]}
DECIMALS = {"level": 1, "cost": 2}
DATES = {"born", "start", "until", "day"}

Row = tuple[Any, ...]
"""A person, and a value for each column: a day's ordinal, a choice's position or a scaled number."""
Cell = tuple[Any, ...]


@dataclass(frozen=True)
class Expression:
    """A value or a condition."""

    text: str
    sql: str
    table: str | None = None
    """The table or subset whose rows it describes, or None if it describes a person."""
    column: str = ""
    """The column that gives a value its type, or nothing for a whole number."""
    is_total: bool = False


@dataclass(frozen=True)
class Measure:
    """A line that adds numbers to the answer. Its SQL gives a cell's sum, and its number of values or rows."""

    text: str
    sum: str
    count: str
    bounds: tuple[int, int] | None = None
    most: int = 1


@dataclass
class Analysis:
    """The parts of an analysis. Subsets and row conditions are listed in the order in which they can be evaluated."""

    people: Expression
    subsets: dict[str, str] = field(default_factory=dict)
    row_conditions: list[Expression] = field(default_factory=list)
    person_conditions: list[Expression] = field(default_factory=list)
    groupings: list[Expression] = field(default_factory=list)
    """A grouping with a `table` is a `by each` line."""
    steps: list[Expression] = field(default_factory=list)
    """Each step's SQL selects its dates, and refers to those of the previous step as PREVIOUS."""
    first_step: str = ""
    measures: list[Measure] = field(default_factory=list)

    @property
    def text(self) -> str:
        """The analysis in `people_2`."""
        lines = [f"{name} is {parent}" for name, parent in self.subsets.items()]
        lines.append(f"people in {self.people.text}")
        lines += [f"with {condition.text}" for condition in self.row_conditions + self.person_conditions]
        lines += [f"then {step.text}" for step in self.steps]
        lines += [f"by {grouping.text}" for grouping in self.groupings]
        return "\n".join(lines + [measure.text for measure in self.measures])


def rows_of(table: str, alias: str = "r") -> str:
    """Returns the rows of the current cell. For a row expression, the cell is the whole person."""
    return f"FROM {table} AS {alias} WHERE {alias}.person = c.person AND IN_CELL({table}, {alias})"


def column(table: str, name: str) -> Expression:
    """Returns `T.COLUMN`."""
    return Expression(f"{table}.{name}", f"r.{name}", table, name)


def reduced(pick: str, value: Expression, order: str = "") -> Expression:
    """Returns a person value. An empty `pick` stands for a table with one row per person."""
    rows = rows_of(value.table or "")
    ranked = f"SELECT {value.sql} AS v {rows} AND r.{order} IS NOT NULL AND v IS NOT NULL ORDER BY"
    sql = {
        "": f"SELECT min({value.sql}) {rows}",
        "least": f"SELECT min({value.sql}) {rows}",
        "most": f"SELECT max({value.sql}) {rows}",
        "total": f"SELECT coalesce(sum({value.sql}), 0) {rows}",
        "first": f"{ranked} r.{order}, v LIMIT 1",
        "last": f"{ranked} r.{order} DESC, v DESC LIMIT 1",
    }[pick]
    return replace(value, text=f"{pick} {value.text}".strip(), sql=f"({sql})", table=None, is_total=pick == "total")


def age(day: int | None, birth: int | None) -> int | None:
    """Returns the age in completed years."""
    if day is None or birth is None:
        return None
    now = date.fromordinal(day)
    born = date.fromordinal(birth)
    years = now.year - born.year - ((now.month, now.day) < (born.month, born.day))
    return years if years >= 0 else None


def period(unit: str, ordinal: int | None) -> str | None:
    """Returns the label of the period that contains a day."""
    if ordinal is None:
        return None
    day = date.fromordinal(ordinal)
    if unit == "quarter":
        return f"{day.year}-Q{(day.month + 2) // 3}"
    return day.strftime({"week": "%G-W%V", "month": "%Y-%m", "year": "%Y"}[unit])


class Evaluation:
    """The cells of all people under one analysis."""

    def __init__(self, analysis: Analysis, rows: Mapping[str, list[Row]]) -> None:
        self._analysis = analysis
        self._sqlite = sqlite3.connect(":memory:")
        self._sqlite.create_function("age", 2, age)
        self._sqlite.create_function("period", 2, period)
        self._each = {place: by for place, by in enumerate(analysis.groupings) if by.table}
        self._relations = [*COLUMNS, *analysis.subsets]
        for table, names in COLUMNS.items():
            self._sqlite.execute(f"CREATE TABLE raw_{table} (person, {', '.join(names)})")
            self._sqlite.executemany(f"INSERT INTO raw_{table} VALUES (?{', ?' * len(names)})", rows[table])
        self._sqlite.execute(
            f"CREATE TABLE persons AS {' UNION '.join(f'SELECT person FROM raw_{table}' for table in COLUMNS)}"
        )
        self._filter()
        self._divide()

    def _filter(self) -> None:
        """Applies the row conditions. Each table refers only to tables that come before it."""
        for name in self._relations:
            parent = self._analysis.subsets.get(name, f"raw_{name}")
            conditions = [condition.sql for condition in self._analysis.row_conditions if condition.table == name]
            kept = self._whole_person(" AND ".join(["1", *conditions]))
            self._sqlite.execute(
                f"CREATE TABLE {name} AS SELECT r.* FROM {parent} AS r JOIN persons AS c USING (person) WHERE {kept}"
            )

    def _divide(self) -> None:
        """Labels each row with its groups, and lists every person's cells."""
        for place, by in self._each.items():
            for name in self._relations:
                if by.table in (name, self._analysis.subsets.get(name)):
                    label = f"(SELECT {self._whole_person(by.sql)} FROM persons AS c WHERE c.person = r.person)"
                    self._sqlite.execute(f"ALTER TABLE {name} ADD COLUMN g{place}")
                    self._sqlite.execute(f"UPDATE {name} AS r SET g{place} = {label}")
        tables = {by.table for by in self._each.values()}
        labels = "".join(f", {by.table}.g{place}" for place, by in self._each.items())
        joins = "".join(f" LEFT JOIN {table} ON {table}.person = persons.person" for table in tables)
        self._sqlite.execute(f"CREATE TABLE cells AS SELECT DISTINCT persons.person{labels} FROM persons{joins}")

    def _expand(self, sql: str, condition: Callable[[str, str], str]) -> str:
        for name in self._relations:
            for alias in "rs":
                sql = sql.replace(f"IN_CELL({name}, {alias})", condition(name, alias))
        return sql

    def _whole_person(self, sql: str) -> str:
        return self._expand(sql, lambda *_: "1")

    def _in_cell(self, name: str, alias: str) -> str:
        places = [place for place, by in self._each.items() if by.table in (name, self._analysis.subsets.get(name))]
        return " AND ".join(["1", *(f"{alias}.g{place} IS c.g{place}" for place in places)])

    def cells(self) -> list[tuple[str, Cell, list[tuple[int, int]]]]:
        """Returns the person, the group and each measure's sum and count, for every selected cell."""
        analysis = self._analysis
        groups = [f"c.g{place}" if by.table else by.sql for place, by in enumerate(analysis.groupings)]
        if analysis.steps:
            dates = analysis.first_step
            reached = []
            for step in analysis.steps:
                dates = step.sql.replace("PREVIOUS", dates)
                reached.append(f"EXISTS ({dates})")
            groups.insert(0, " + ".join(reached))
        numbers = [part for measure in analysis.measures for part in (measure.sum, measure.count)]
        selected = " AND ".join(f"({one.sql})" for one in [analysis.people, *analysis.person_conditions])
        statement = f"SELECT {', '.join(['c.person', *groups, *numbers])} FROM cells AS c WHERE {selected}"
        found = []
        for person, *values in self._sqlite.execute(self._expand(statement, self._in_cell)):
            rest = values[len(groups) :]
            found.append((person, tuple(values[: len(groups)]), list(zip(rest[::2], rest[1::2], strict=True))))
        return found


def add_up(measure: Measure, total: int | None, count: int) -> tuple[int, int]:
    """Returns what a cell adds to a measure's sum and count, once its rows are capped."""
    if measure.bounds is None or count <= measure.most:
        return total or 0, min(count, measure.most)
    middle = sum(measure.bounds) // 2
    scaled = ((total or 0) - middle * count) * measure.most
    return abs(scaled) // count * (1 if scaled > 0 else -1) + middle * measure.most, measure.most


def evaluate(analysis: Analysis, rows: Mapping[str, list[Row]]) -> tuple[dict[Cell, list[int]], Counter[str]]:
    """Returns each group's people and measures without a limit on groups, and each person's number of cells."""
    groups: dict[Cell, list[int]] = defaultdict(lambda: [0] * (1 + 2 * len(analysis.measures)))
    cells: Counter[str] = Counter()
    for person, group, numbers in Evaluation(analysis, rows).cells():
        cells[person] += 1
        added = [add_up(measure, *pair) for measure, pair in zip(analysis.measures, numbers, strict=True)]
        for place, number in enumerate([1, *(number for pair in added for number in pair)]):
            groups[group][place] += number
    return groups, cells
