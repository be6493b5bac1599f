"""Random `people_2` analyses, and random rows for the tables that they read.

An analysis is built from parts whose `str` is their text, so that a test can evaluate it without the parser.
"""

from __future__ import annotations

import io
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from decimal import Decimal
from itertools import product
from random import Random
from typing import TYPE_CHECKING, Any

from answers.people_2.language import Plan, RefusedError, parse
from answers.people_2.plan import Exact, Sum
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
DATE_COLUMNS = {"stays": ["start", "end"], "claims": ["day"]}


@dataclass(frozen=True)
class Column:
    """`SOURCE.COLUMN`, where the source is a table or a subset."""

    source: str
    name: str

    def __str__(self) -> str:
        return f"{self.source}.{self.name}"


@dataclass(frozen=True)
class Picked:
    """`total`, `first`, `last`, `least` or `most` of a row value of `source`."""

    pick: str
    source: str
    value: Value

    def __str__(self) -> str:
        return f"{self.pick} {self.value}"


@dataclass(frozen=True)
class Count:
    """`count SOURCE`."""

    source: str

    def __str__(self) -> str:
        return f"count {self.source}"


@dataclass(frozen=True)
class Days:
    """`days from START to END`."""

    start: Column | Picked
    end: Column | Picked

    def __str__(self) -> str:
        return f"days from {self.start} to {self.end}"


@dataclass(frozen=True)
class Age:
    """`age at DAY born BIRTH`."""

    day: Column | Picked
    born: Column

    def __str__(self) -> str:
        return f"age at {self.day} born {self.born}"


@dataclass(frozen=True)
class Nearby:
    """`count OTHER A to B days before DAY`, a row value of the source of `day`."""

    other: Column
    least: int
    most: int
    direction: str
    day: Column

    def __str__(self) -> str:
        return f"count {self.other} {self.least} to {self.most} days {self.direction} {self.day}"


Value = Column | Picked | Count | Days | Age | Nearby


@dataclass(frozen=True)
class Among:
    """A condition that lists ranges. A text is a range with equal ends."""

    value: Value
    ranges: tuple[tuple[Cell, Cell], ...]
    is_negated: bool
    source: str | None
    """The source whose rows it tests, or None if it tests people."""

    def __str__(self) -> str:
        listed = [f'"{least}"' if isinstance(least, str) else f"{least} to {most}" for least, most in self.ranges]
        return f"{self.value} {'not ' * self.is_negated}{' or '.join(listed)}"


@dataclass(frozen=True)
class Window:
    """A condition on the rows of the source of `day`, or a funnel step."""

    day: Column
    least: int
    most: int
    direction: str
    which: str
    other: Column
    is_negated: bool = False

    def __str__(self) -> str:
        window = f"{self.least} to {self.most} days {self.direction} {self.which}"
        return f"{self.day} {'not ' * self.is_negated}{window} {self.other}"


@dataclass(frozen=True)
class Overlaps:
    """A condition on the rows of the source of `start`."""

    start: Column
    end: Column
    other_start: Column
    other_end: Column
    is_negated: bool

    def __str__(self) -> str:
        other = f"{self.other_start} to {self.other_end}"
        return f"{self.start} to {self.end} {'not ' * self.is_negated}overlaps any {other}"


Condition = Among | Window | Overlaps


@dataclass(frozen=True)
class By:
    """A `by` line. `value` is a string for `by SOURCE`."""

    value: Value | str
    each: str | None = None
    """The source that `by each` divides."""
    period: str | None = None
    width: Decimal | None = None
    start: Decimal | None = None
    top: Decimal | None = None
    in_powers: bool = False

    def __str__(self) -> str:
        options = {"each": self.period or self.width, "from": self.start, "to": self.top}
        scale = "".join(f" {word} {option}" for word, option in options.items() if option is not None)
        return f"by {'each ' * bool(self.each)}{self.value}{' in powers of two' * self.in_powers}{scale}"


@dataclass(frozen=True)
class Measure:
    """`count EACH up to M` without a value, `sum VALUE …` without `each`, and otherwise `mean each VALUE …`."""

    value: Value | None
    each: str | None
    least: Decimal = Decimal(0)
    most: Decimal = Decimal(0)
    most_rows: int = 1

    def __str__(self) -> str:
        if self.value is None:
            return f"count {self.each} up to {self.most_rows}"
        bounded = f"{self.value} {self.least} to {self.most}"
        return f"mean each {bounded}, up to {self.most_rows}" if self.each else f"sum {bounded}"


@dataclass
class Analysis:
    """An analysis in parts."""

    subsets: dict[str, str] = field(default_factory=dict)
    """The parent of each subset. A subset's own conditions are among `conditions`."""
    people: list[str] = field(default_factory=list)
    link: str = "and"
    excluded: list[str] = field(default_factory=list)
    conditions: list[Condition] = field(default_factory=list)
    steps: list[Window] = field(default_factory=list)
    by: list[By] = field(default_factory=list)
    most_cells: int = 1
    measures: list[Measure] = field(default_factory=list)

    def table(self, source: str) -> Table:
        """Returns the table of a source."""
        return self.table(self.subsets[source]) if source in self.subsets else TABLES[source]

    def text(self) -> str:
        """Returns the analysis in `people_2`."""
        people = f" {self.link} ".join([*self.people, *(f"not {source}" for source in self.excluded)])
        lines = [f"people in {people}", *(f"{name} is {parent}" for name, parent in self.subsets.items())]
        lines += [f"with {condition}" for condition in self.conditions]
        lines += [f"then {step}" for step in self.steps]
        lines += [f"{by}, up to {self.most_cells}" if by.each else str(by) for by in self.by]
        return "\n".join([*lines, *map(str, self.measures)])

    def plan(self) -> Plan:
        """Parses the text."""
        return parse(self.text(), {}, TABLES)


def random_analysis(random: Random) -> Analysis:
    """Returns an analysis that the parser accepts, with at most 2,000 groups."""
    while True:
        analysis = Composer(random).analysis()
        try:
            if analysis.plan().size <= 2000:
                return analysis
        except RefusedError:
            # Random lines can contradict each other, as when a condition depends on itself.
            continue


class Composer:
    """Chooses the parts of one analysis."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._analysis = Analysis()
        self._sources = [random.choice(["stays", "claims"])]
        self._sources += random.sample([name for name in TABLES if name not in self._sources], random.randint(0, 3))

    def analysis(self) -> Analysis:
        """Returns an analysis, which the parser may refuse."""
        random = self._random
        analysis = self._analysis
        for name in ("some", "few")[: random.choice([0, 0, 1, 2])]:
            analysis.subsets[name] = random.choice(self._sources)
            self._sources.append(name)
            analysis.conditions.append(self._condition(name))
        analysis.people = random.sample(self._sources, min(len(self._sources), random.choice([1, 1, 2])))
        analysis.link = random.choice(["and", "or"])
        if analysis.link == "and" and random.random() < 0.3:
            analysis.excluded = [random.choice(self._sources)]
        for _ in range(random.choice([0, 1, 1, 2])):
            analysis.conditions.append(self._condition(random.choice([*self._sources, None])))
        previous = analysis.people[0]
        for _ in range(random.choice([0, 0, 1, 2]) if self._is_dated(previous) else 0):
            step = self._window(self._dated(), previous)
            analysis.steps.append(replace(step, direction="after", which=random.choice(["first", "any"])))
            previous = step.day.source
        analysis.by = [self._by() for _ in range(random.choice([0, 1, 2, 2, 3]))]
        analysis.most_cells = random.choice([1, 2, 3, 50])
        analysis.measures = [self._measure() for _ in range(random.randint(0, 3))]
        return analysis

    def _is_dated(self, source: str) -> bool:
        return self._analysis.table(source).name in DATE_COLUMNS

    def _dated(self) -> str:
        return self._random.choice([source for source in self._sources if self._is_dated(source)])

    def _several(self) -> str:
        return self._random.choice([source for source in self._sources if self._analysis.table(source).has_several])

    def _date(self, source: str) -> Column:
        return Column(source, self._random.choice(DATE_COLUMNS[self._analysis.table(source).name]))

    def _picked_date(self) -> Picked:
        source = self._dated()
        return Picked(self._random.choice(["first", "last", "least", "most"]), source, self._date(source))

    def _birth(self) -> Column:
        return Column("patients", self._random.choice(["born", "year"]))

    def _window(self, source: str, other: str) -> Window:
        random = self._random
        least = random.choice([0, 1, 1, 5])
        most = least + random.choice([0, 7, 20, 90])
        direction = random.choice(["before", "after"])
        which = random.choice(["first", "last", "any", "any"])
        return Window(self._date(source), least, most, direction, which, self._date(other))

    def _row_value(self, source: str) -> Value:
        random = self._random
        if not self._is_dated(source) or random.random() < 0.6:
            return Column(source, random.choice(list(self._analysis.table(source).columns)))
        window = self._window(source, self._dated())
        values: list[Value] = [
            Days(self._date(source), self._date(source)),
            Days(self._picked_date(), self._date(source)),
            Age(self._date(source), self._birth()),
            Nearby(window.other, window.least, window.most, window.direction, window.day),
        ]
        return random.choice(values)

    def _person_value(self) -> Value:
        random = self._random
        source = random.choice(self._sources)
        if random.random() < 0.3:
            days = Days(self._picked_date(), self._picked_date())
            values: list[Value] = [Count(source), days, Age(self._picked_date(), self._birth())]
            return random.choice(values)
        value = self._row_value(source)
        if not self._analysis.table(source).has_several:
            return value
        picks = ["least", "most", *["first", "last"] * self._is_dated(source)]
        return Picked(random.choice(picks + ["total"] * 3 * isinstance(self._type(value), Integers)), source, value)

    def _type(self, value: Value) -> Dates | Texts | Integers:
        """Returns the type of a value, with the range in which it usually is."""
        if isinstance(value, Column):
            return self._analysis.table(value.source).columns[value.name]
        if isinstance(value, Picked):
            return self._type(value.value)
        return Integers(-30, 50) if isinstance(value, Days) else Integers(0, 5)

    def _range(self, column: Dates | Texts | Integers) -> tuple[Any, Any]:
        one: Any = random_cell(column, self._random)
        other: Any = one if isinstance(column, Texts) else random_cell(column, self._random)
        return min(one, other), max(one, other)

    def _condition(self, source: str | None) -> Condition:
        random = self._random
        is_negated = random.random() < 0.3
        if source and self._is_dated(source) and random.random() < 0.5:
            other = self._dated()
            if random.random() < 0.6:
                return replace(self._window(source, other), is_negated=is_negated)
            return Overlaps(self._date(source), self._date(source), self._date(other), self._date(other), is_negated)
        value = self._row_value(source) if source else self._person_value()
        ranges = tuple(self._range(self._type(value)) for _ in range(random.randint(1, 3)))
        return Among(value, ranges, is_negated, value.source if isinstance(value, Column) else source)

    def _by(self) -> By:
        random = self._random
        if random.random() < 0.15:
            return By(random.choice(self._sources))
        each = self._several() if random.random() < 0.5 else None
        value = self._row_value(each) if each else self._person_value()
        column = self._type(value)
        if isinstance(column, Texts):
            return By(value, each)
        if isinstance(column, Dates):
            return By(value, each, period=random.choice([None, "day", "week", "month", "quarter", "year"]))
        if random.random() < 0.2:
            return By(value, each, in_powers=True)
        start, top = self._range(column)
        width = Decimal(random.randint(max(column.width // 8, 1), column.width // 2)).scaleb(-column.decimals)
        return By(value, each, None, width, random.choice([None, start]), random.choice([None, top, top]))

    def _measure(self) -> Measure:
        random = self._random
        most_rows = random.randint(1, 4)
        if random.random() < 0.25:
            return Measure(None, random.choice(self._sources), most_rows=most_rows)
        while True:
            each = self._several() if random.random() < 0.3 else None
            value = self._row_value(each) if each else self._person_value()
            if isinstance(column := self._type(value), Integers):
                least, most = self._range(column)
                return Measure(value, each, least, most, most_rows if each else 1)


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
