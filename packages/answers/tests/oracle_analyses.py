"""Random tables and analyses for the SQLite oracle."""

from __future__ import annotations

from dataclasses import replace
from datetime import date
from decimal import Decimal
from random import Random
from typing import Any

from oracle import (
    CHOICES,
    COLUMNS,
    DATES,
    DECIMALS,
    ORDER,
    Analysis,
    Expression,
    Measure,
    Row,
    column,
    reduced,
    rows_of,
)

RANGES = {
    "born": (date(2016, 1, 1).toordinal(), date(2025, 1, 31).toordinal()),
    "level": (0, 200),
    "cost": (-500, 2000),
    **dict.fromkeys(("start", "until", "day"), (date(2024, 12, 20).toordinal(), date(2025, 2, 10).toordinal())),
    **{name: (0, len(choices) - 1) for name, choices in CHOICES.items()},
}


def written(name: str, value: int | None) -> str:
    """Returns a value as files and analyses write it."""
    if value is None:
        return ""
    if name in CHOICES:
        return CHOICES[name][value]
    return str(date.fromordinal(value) if name in DATES else Decimal(value).scaleb(-DECIMALS.get(name, 0)))


def description(table: str) -> dict[str, Any]:
    """Returns a table's description."""
    columns: dict[str, Any] = {}
    for name in COLUMNS[table]:
        least, most = RANGES[name]
        if name in CHOICES:
            columns[name] = {"type": "text", "choices": CHOICES[name]}
        elif name in DATES:
            columns[name] = {"type": "date", "least": written(name, least), "most": written(name, most)}
        else:
            scale = 10 ** DECIMALS[name]
            columns[name] = {
                "type": "integer",
                "decimals": DECIMALS[name],
                "least": least // scale,
                "most": most // scale,
            }
    rows = {"several": ORDER[table]} if table in ORDER else "one"
    return {"data": "a/b", "budget": "p", "person": {"column": "id", "kind": "id"}, "rows": rows, "columns": columns}


def random_rows(random: Random, table: str) -> list[Row]:
    """Returns rows of up to 60 people, with missing values and ties."""
    counts = (0, 1, 1, 2, 3, 6) if table in ORDER else (0, 1, 1, 1, 1)
    return [
        (f"p{person}", *(None if random.random() < 0.1 else random.randint(*RANGES[name]) for name in COLUMNS[table]))
        for person in range(60)
        for _ in range(random.choice(counts))
    ]


class Writer:
    """Writes a random analysis. `urgent` is a subset of `stays`."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._subsets = {"urgent": "stays"} if random.random() < 0.3 else {}
        self._several = [*ORDER, *self._subsets]

    def _base(self, table: str) -> str:
        return self._subsets.get(table, table)

    def _day(self, table: str) -> Expression:
        return column(table, self._random.choice([name for name in COLUMNS[self._base(table)] if name in DATES]))

    def _person_day(self, table: str) -> Expression:
        pick = self._random.choice(["first", "last", "least", "most"])
        return reduced(pick, self._day(table), ORDER[self._base(table)])

    def _window(self, table: str, other: str) -> tuple[int, int]:
        start = self._random.randint(int(self._base(table) == self._base(other)), 3)
        return start, start + self._random.choice([0, 5, 30])

    def _age(self, day: Expression) -> Expression:
        born = (
            reduced("", column("patients", "born"))
            .sql.replace(" r ", " s ")
            .replace("r.", "s.")
            .replace(", r)", ", s)")
        )
        return Expression(f"age at {day.text} born patients.born", f"age({day.sql}, {born})", day.table)

    def _row_value(self, table: str, others: list[str]) -> Expression:
        """Returns a value of a row, which may refer to the tables `others`."""
        choices = [column(table, name) for name in COLUMNS[self._base(table)]]
        if self._base(table) == "stays":
            choices.append(Expression(f"days from {table}.start to {table}.until", "(r.until - r.start)", table))
        if table != "patients":
            choices.append(self._age(self._day(table)))
        for other in others:
            day = self._day(table)
            start, end = self._window(table, other)
            word, sign = self._random.choice([("before", 1), ("after", -1)])
            near = f"{sign} * ({day.sql} - s.{ORDER[self._base(other)]}) BETWEEN {start} AND {end}"
            count = f"SELECT count(*) FROM {other} AS s WHERE s.person = r.person AND {near}"
            text = f"count {other} {start} to {end} days {word} {day.text}"
            choices.append(Expression(text, f"CASE WHEN {day.sql} NOT NULL THEN ({count}) END", table, is_total=True))
        return self._random.choice(choices)

    def _person_value(self) -> Expression:
        table = self._random.choice(self._several)
        kind = self._random.randrange(7)
        if kind == 0:
            return reduced("", self._row_value("patients", []))
        if kind == 1:
            return Expression(f"count {table}", f"(SELECT count(*) {rows_of(table)})", is_total=True)
        if kind == 2:
            first = self._person_day(table)
            second = self._person_day(self._random.choice(self._several))
            return Expression(f"days from {first.text} to {second.text}", f"({second.sql} - {first.sql})")
        if kind == 3:
            return self._age(self._person_day(table))
        value = self._row_value(table, [other for other in ORDER if other != self._base(table)])
        picks = ["first", "last", "least", "most", *["total"] * is_number(value)]
        result = reduced(self._random.choice(picks), value, ORDER[self._base(table)])
        return replace(result, is_total=result.is_total or value.is_total)

    def _range(self, value: Expression) -> tuple[int, int]:
        least, most = RANGES.get(value.column, (0, 8))
        start = self._random.randint(least, (least + most) // 2)
        return start, start if value.column in CHOICES else self._random.randint((least + most) // 2 + 1, most)

    def _comparison(self, value: Expression) -> Expression:
        start, end = self._range(value)
        values = " to ".join(dict.fromkeys(written(value.column, bound) for bound in (start, end)))
        negation = self._random.choice(["", "not "])
        return replace(
            value, text=f"{value.text} {negation}{values}", sql=f"{value.sql} {negation}BETWEEN {start} AND {end}"
        )

    def _row_condition(self, table: str, others: list[str]) -> Expression:
        if not others or self._random.random() < 0.5:
            return self._comparison(self._row_value(table, others))
        other = self._random.choice(others)
        day = self._day(table)
        name = self._day(other).column
        start, end = self._window(table, other)
        word, sign = self._random.choice([("after", 1), ("before", -1)])
        pick = self._random.choice(["any", "first", "last", *["overlaps"] * (self._base(table) == "drugs")])
        negation = self._random.choice(["", "not "])
        rows = f"FROM {other} AS s WHERE s.person = r.person"
        text = f"{day.text} {negation}{start} to {end} days {word} {pick} {other}.{name}"
        if pick == "overlaps":
            text = f"{day.text} {negation}overlaps any {other}.start to {other}.until"
            sql = f"EXISTS (SELECT 1 {rows} AND s.start <= {day.sql} AND s.until >= {day.sql})"
        elif pick == "any":
            sql = f"EXISTS (SELECT 1 {rows} AND {sign} * ({day.sql} - s.{name}) BETWEEN {start} AND {end})"
        else:
            anchor = f"(SELECT {'min' if pick == 'first' else 'max'}(s.{name}) {rows})"
            sql = f"{sign} * ({day.sql} - {anchor}) BETWEEN {start} AND {end}"
        return Expression(text, f"{day.sql} NOT NULL AND {negation}({sql})", table)

    def _grouping(self, value: Expression) -> Expression:
        """Returns a grouping, whose SQL gives a label or a value within the band."""
        if value.column in CHOICES:
            cases = " ".join(f"WHEN {place} THEN '{word}'" for place, word in enumerate(CHOICES[value.column]))
            return replace(value, sql=f"CASE {value.sql} {cases} END")
        if value.column in DATES:
            unit = "year" if value.column == "born" else self._random.choice(["week", "month", "quarter", "year"])
            return replace(value, text=f"{value.text} each {unit}", sql=f"period('{unit}', {value.sql})")
        each = self._random.choice({"level": [25, 40], "cost": [250, 333]}.get(value.column, [1, 2]))
        start = self._random.randint(1, 2)
        end = start + 3 * each
        width, lowest, highest = (written(value.column, number) for number in (each, start, end))
        band = f"max(-1, min(3, ({value.sql} - {start} + 100000 * {each}) / {each} - 100000))"
        sql = f"max({start - 1}, {start} + {each} * {band})"
        return replace(value, text=f"{value.text} each {width} from {lowest} to {highest}", sql=sql)

    def _measure(self) -> Measure:
        table = self._random.choice(self._several)
        most = self._random.randint(1, 4)
        kind = self._random.randrange(4)
        if kind == 0:
            return Measure(f"count {table} up to {most}", "0", f"(SELECT count(*) {rows_of(table)})", most=most)
        value = Expression("", "", column="day")
        while not is_number(value):
            value = self._row_value(table, []) if kind == 1 else self._person_value()
        least, highest = self._range(value)
        text = f"{value.text} {written(value.column, least)} to {written(value.column, highest)}"
        clamped = f"max({least}, min({highest}, {value.sql}))"
        if kind != 1:
            return Measure(f"sum {text}", clamped, f"{value.sql} NOT NULL", (least, highest))
        total, count = (f"(SELECT {function}({clamped}) {rows_of(table)})" for function in ("sum", "count"))
        return Measure(f"mean each {text}, up to {most}", total, count, (least, highest), most)

    def _people(self, tables: list[str]) -> Expression:
        link = self._random.choice(["and", "and", "or", "and not"])
        present = [f"EXISTS (SELECT 1 {rows_of(table)})" for table in tables]
        return Expression(f" {link} ".join(tables), f" {link} ".join(present))

    def _add_funnel(self, analysis: Analysis, previous: str) -> None:
        day = self._day(previous)
        analysis.first_step = f"SELECT {day.sql} AS day {rows_of(previous)}"
        anchor = day.text
        for _ in range(self._random.randint(1, 2)):
            table = self._random.choice(self._several)
            day = self._day(table)
            start, end = self._window(table, previous)
            pick = self._random.choice(["first", "any"])
            dates = "SELECT min(day) AS day FROM (PREVIOUS)" if pick == "first" else "PREVIOUS"
            window = f"SELECT 1 FROM ({dates}) AS p WHERE {day.sql} - p.day BETWEEN {start} AND {end}"
            sql = f"SELECT {day.sql} AS day {rows_of(table)} AND EXISTS ({window})"
            analysis.steps.append(Expression(f"{day.text} {start} to {end} days after {pick} {anchor}", sql))
            previous = table
            anchor = day.text

    def analysis(self, most_groups: int) -> Analysis:
        """Returns an analysis. The engine may refuse it, for example because a line has no effect."""
        random = self._random
        tables = random.sample(["patients", *self._several], random.randint(1, 2))
        analysis = Analysis(self._people(tables), self._subsets)
        candidates: dict[str, list[str]] = {
            "patients": [],
            "stays": [],
            "drugs": ["stays"],
            "urgent": ["stays", "drugs"],
        }
        for table in ["patients", *self._several]:
            if random.random() < (0.9 if table in self._subsets else 0.3):
                analysis.row_conditions.append(self._row_condition(table, candidates[table]))
        value = self._person_value()
        # A column of `patients` is a row value, even though a person has only one row.
        if random.random() < 0.3 and not value.text.startswith("patients."):
            analysis.person_conditions.append(self._comparison(value))
        if tables[0] != "patients" and " or " not in analysis.people.text and random.random() < 0.35:
            self._add_funnel(analysis, tables[0])
        for _ in range(random.randint(0, 3)):
            if random.random() < 0.4:
                table = random.choice(list(ORDER))
                by = self._grouping(self._row_value(table, [other for other in ORDER if other != table]))
                analysis.groupings.append(replace(by, text=f"each {by.text}, up to {most_groups}"))
            else:
                analysis.groupings.append(self._grouping(self._person_value()))
        measures = [self._measure() for _ in range(random.randint(0, 2))]
        # The engine reports equal lines only once.
        analysis.measures = list(dict.fromkeys(measures))
        return analysis


def is_number(value: Expression) -> bool:
    """Returns whether a value can be summed."""
    return value.column not in DATES and value.column not in CHOICES
