"""Random analyses for the oracle, and the operations that they must cover."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from random import Random
from typing import Any

from oracle import COLUMNS, ORDER, Analysis, Expression, Grouping, Measure, Person, Row, period
from oracle_expressions import ARITHMETIC, COMPARISONS, DATE_PARTS, DeadEndError, Expressions, window_text
from oracle_rows import TABLES, random_value

from answers.people_3.language import Plan, RefusedError, parse

PICKS = [rf"(?<!after )(?<!before )\b{pick} " for pick in ("first", "last", "least", "most", "total")]
OPERATIONS = {
    *PICKS,
    *(r"^people in .* or ", r"^people in .* not ", r"^\w+ is \w+ with", "days from", "age at", r"count \w+\.\w+ \d"),
    *(rf"with .* days \w+ {pick}" for pick in ("any", "first", "last")),
    *("overlaps any", "^then .* first", "^then .* any", r"^by [a-z]+$", "^by each", "in powers of two"),
    *(r"^count \w+ up to", "^sum", "^mean each"),
    *(rf" {word} (?!\d+ days)" for word in (*ARITHMETIC, *COMPARISONS, "divided by")),
    *(f"{word} of " for word in (*DATE_PARTS, "hour")),
    *("is missing", "is not missing", "or more", "or less", r"below \d", r"above \d", r"\) or \(", r"\) and \("),
    *(r"(age at|days from) \d", r"\) then -?\d", r'\) then \(?"', "else if", "count distinct", "^let ", r"total \("),
    *(r"nearest \S+ \d+ to \d+ days before", r"nearest \S+ \d+ to \d+ days after"),
    *(r"^by .* at -?[\d.]+ ", r"^by .* at [\d-]{10} \d", r"^by each \S+ and .* each [dwmqy]", r"^by each \S+ and \S+,"),
    *("^count people with", r"^count (?!people)\w+ with", ' as "', " dated ", r"us \d+ days"),
    *("overlaps (?!any)", r"days (before|after) \("),
    # An open period, and the order of two rows on the same day.
    *(r"overlaps any \S+ to", r"(stays.start|drugs.day) 0 to \d+ days \w+ (\w+ )?(stays.start|drugs.day)"),
}
"""A pattern for the text of each operation."""
NAMES = {
    "month": "January February March April May June July August September October November December",
    "weekday": "Monday Tuesday Wednesday Thursday Friday Saturday Sunday",
}
MOST_ATTEMPTS = 50_000
LONGEST_TEXT = 700


def operations(analysis: Analysis, among: set[str]) -> set[str]:
    """Returns the operations that an analysis uses."""
    return {pattern for pattern in among if re.search(pattern, analysis.text, re.MULTILINE)}


def analyses_with(missing: set[str], random: Random) -> Iterator[tuple[Analysis, Plan]]:
    """Yields accepted analyses that use operations in `missing`, until the caller has removed all of them."""
    for _ in range(MOST_ATTEMPTS):
        if not missing:
            return
        # Random lines can contradict each other, or have no effect.
        with suppress(DeadEndError, RefusedError):
            analysis = Writer(random).write()
            # Running an analysis costs far more than writing one, so each must cover a good share.
            if len(analysis.text) <= LONGEST_TEXT and len(operations(analysis, missing)) > len(missing) // 6:
                plan = parse(analysis.text, {}, TABLES)
                if plan.size <= 2000:
                    yield analysis, plan
    raise AssertionError(f"no accepted analysis covers {sorted(missing)}")


class Writer:
    """Writes one analysis, which the engine may refuse."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._analysis = Analysis(most_cells=random.choice([1, 2, 3, 50, 50, 50]))
        tables = [*random.sample(list(ORDER), random.choice([1, 2, 2])), random.choice(list(COLUMNS))]
        self._sources = list(dict.fromkeys(["patients"] * random.randrange(2) + tables))
        self._people = Expressions(random, self._analysis, self._sources)

    def write(self) -> Analysis:
        """Returns the analysis. Raises `DeadEndError`."""
        random = self._random
        analysis = self._analysis
        for name in ("some", "few")[: random.choice([0, 0, 0, 1, 1, 2])]:
            analysis.subsets[name] = random.choice(self._sources)
            self._sources.append(name)
        listed = self._select()
        for index, source in enumerate(self._sources):
            # A condition refers only to earlier sources, so conditions cannot form a circle.
            rows = replace(self._people, source=source, others=self._sources[:index])
            if source in analysis.subsets:
                self._require(f"{source} is {analysis.subsets[source]} with", rows.condition())
            elif random.random() < 0.25:
                self._require("with", rows.condition())
        if random.random() < 0.25:
            # A condition on a column of `patients` alone would test rows, not people.
            several = [source for source in self._sources if self._people.has_several(source)]
            self._require("with", replace(self._people, others=several).condition())
        previous = listed
        for _ in range(random.choice([0, 0, 0, 0, 1, 2])):
            window = replace(self._people.window(self._people.other("date"), previous), sign=1)
            analysis.steps.append((window, random.choice(["first", "any"])))
            analysis.lines.append(f"then {window_text(*analysis.steps[-1])}")
            previous = window.source
        analysis.groupings = [self._grouping() for _ in range(random.choice([0, 1, 1, 2, 3]))]
        analysis.measures = [self._measure() for _ in range(random.randint(0, 3))]
        for by in analysis.groupings:
            self._report(f"by each {by.text}, up to {analysis.most_cells}" if by.values[0].source else f"by {by.text}")
        for measure in analysis.measures:
            self._report(measure.text)
        return analysis

    def _require(self, start: str, condition: Expression) -> None:
        self._analysis.lines.append(f"{start} {condition.text}")
        self._analysis.conditions.append(condition)

    def _report(self, line: str) -> None:
        has_label = self._random.random() < 0.1
        self._analysis.lines.append(line + f' as "Up to {len(self._analysis.lines)}" in "€"' * has_label)

    def _select(self) -> str:
        """Adds the `people in` line, and returns its first source."""
        listed = self._random.sample(self._sources, min(len(self._sources), self._random.randint(1, 2)))
        link = self._random.choice(["and", "or", "or", "and not"])

        def of(person: Person, _: Row) -> bool:
            first, *rest = (bool(person.rows(source)) for source in listed)
            return {"and": first and all(rest), "or": first or any(rest), "and not": first and not any(rest)}[link]

        self._require("people in", Expression(f" {link} ".join(listed), of))
        return listed[0]

    def _grouping(self) -> Grouping:
        random = self._random
        writer = self._people.about(self._people.other() if random.random() < 0.45 else None)
        form = random.randrange(10)
        if form == 0:
            name = random.choice(self._sources)
            presence = Expression("", lambda person, _: f"in {name}" if person.rows(name) else f"not in {name}")
            return Grouping(name, (presence,))
        if form in (1, 9):
            return self._shared()
        if form == 2:
            part = writer.date_part()
            names = NAMES.get(part.text.split()[0], "").split()
            return Grouping(part.text, (mapped(part, lambda number: names[number - 1]) if names else part,))
        value = writer.value()
        if value.type.kind == "number":
            return self._bands(value)
        if value.type.kind == "date" and form < 6:
            return self._at(value)
        return Grouping(value.text, (value,)) if value.type.choices else self._periods(value)

    def _shared(self) -> Grouping:
        """Returns a line that divides several sources together."""
        kind = self._random.choice(["date", "text"])
        sources = dict.fromkeys(self._people.other(kind) for _ in range(4))
        values = tuple(replace(self._people, source=name, depth=0).value(kind) for name in sources)
        return self._periods(*values) if kind == "date" else Grouping(" and ".join(one.text for one in values), values)

    def _periods(self, *days: Expression) -> Grouping:
        unit = self._random.choice(["day", "week", "week", "month", "quarter", "year"])
        text = f"{' and '.join(day.text for day in days)} each {unit}"
        return Grouping(text, tuple(mapped(day, partial(period, unit)) for day in days))

    def _at(self, value: Expression) -> Grouping:
        edges = sorted({random_value(self._random, value.type) for _ in range(3)})
        return Grouping(f"{value.text} at {' '.join(map(str, edges))}", (value,), lambda start: start in edges)

    def _bands(self, value: Expression) -> Grouping:
        random = self._random
        edges = sorted({random_value(random, value.type) for _ in range(3)})
        form = random.randrange(6)
        if form == 0:
            return Grouping(f"{value.text} in powers of two", (value,), lambda start: int(start).bit_count() == 1)
        if form < 3:
            return self._at(value)
        width = round((edges[-1] - edges[0]) / 4, value.type.decimals) or Decimal(1)
        origin = random.choice([0, edges[0], edges[0]])
        top = random.choice([None, edges[-1], edges[-1]])
        text = f"{value.text} each {width}" + f" from {origin}" * bool(origin) + f" to {top}" * bool(top)
        return Grouping(text, (value,), lambda start: start == top or (start - origin) % width == 0)

    def _measure(self) -> Measure:
        most_rows = self._random.randint(1, 4)
        form = self._random.randrange(7)
        if form == 0:
            source = self._random.choice(self._sources)
            return Measure(f"count {source} up to {most_rows}", Expression("", lambda *_: 1, source), None, most_rows)
        if form in (1, 6):
            condition = self._people.about(self._random.choice([None, self._people.other()])).condition()
            met = mapped(condition, lambda is_met: is_met or None)
            if met.source and form == 1:
                return Measure(f"count {met.source} with {met.text}, up to {most_rows}", met, None, most_rows)
            return Measure(f"count people with {met.text}", Expression("", lambda cell, _: cell.values(met) or None))
        value = self._people.about(self._people.other() if form < 4 else None).value("number")
        middle = (value.type.least + value.type.most) // 2
        halves = replace(value.type, most=middle), replace(value.type, least=middle + 1)
        least, most = (random_value(self._random, half) for half in halves)
        text = f"{value.text} {least} to {most}"
        if value.source:
            return Measure(f"mean each {text}, up to {most_rows}", value, (least, most), most_rows)
        return Measure(f"{self._random.choice(['sum', 'mean'])} {text}", value, (least, most))


def mapped(value: Expression, function: Callable[[Any], Any]) -> Expression:
    """Applies a function to a value unless it is missing."""
    return replace(value, of=lambda *place: None if (found := value.of(*place)) is None else function(found))
