"""Random values and conditions, each with its text and its meaning according to the language reference."""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from decimal import Decimal
from fractions import Fraction
from functools import partial
from random import Random
from typing import Any

from oracle import COLUMNS, COUNT, DAY, ORDER, Analysis, Expression, Person, Row, Type, Window, age
from oracle_rows import random_value

DATE_PARTS: dict[str, tuple[Callable[[date], int], Type]] = {
    "year": (lambda day: day.year, Type(2024, 2025)),
    "quarter": (lambda day: (day.month + 2) // 3, Type(1, 4)),
    "month": (lambda day: day.month, Type(1, 12)),
    "weekday": (date.isoweekday, Type(1, 7)),
}
ARITHMETIC = {"plus": operator.add, "minus": operator.sub, "times": operator.mul}
OPEN_RANGES = {"{} or more": operator.ge, "{} or less": operator.le, "below {}": operator.lt, "above {}": operator.gt}
COMPARISONS = {
    "equals": operator.eq,
    "below": operator.lt,
    "above": operator.gt,
    "at least": operator.ge,
    "at most": operator.le,
}
CLASSES = ("low", "then", 'a "b" (c)', "$x")
KINDS = ("number", "number", "date", "text")


class DeadEndError(Exception):
    """The random choices cannot be completed, for example because a table has no date."""


@dataclass(frozen=True)
class Expressions:
    """Writes expressions about the rows of `source`, or about people if it is None."""

    random: Random
    analysis: Analysis
    others: Sequence[str]
    """The sources to which an expression can refer."""
    source: str | None = None
    depth: int = 2

    def about(self, source: str | None) -> Expressions:
        """Returns a writer for another source."""
        return replace(self, source=source)

    def choose(self, options: Sequence[Any]) -> Any:
        """Returns one of some options."""
        if not options:
            raise DeadEndError
        return self.random.choice(options)

    def other(self, kind: str = "number") -> Any:
        """Returns a source with several rows per person, and with a column of this kind."""
        return self.choose([name for name in self.others if self.has_several(name) and self._names(name, kind)])

    def has_several(self, source: str) -> bool:
        """Returns whether a person can have several rows in a source."""
        return self.analysis.table(source) != "patients"

    def _names(self, source: str, kind: str) -> list[str]:
        return [name for name, column in COLUMNS[self.analysis.table(source)].items() if column.kind == kind]

    def column(self, source: str, name: str) -> Expression:
        """Returns `T.COLUMN`."""
        column = COLUMNS[self.analysis.table(source)][name]
        value = Expression(f"{source}.{name}", lambda _, row: row[name], source, column)
        ends = {None: date.max, ">": column.most}
        return replace(
            value,
            time=lambda _, row: row.get(f"{name}.time"),
            end=lambda _, row: row[name] or ends.get(row.get(f"{name}.mark")),
            is_dropped=lambda _, row: row.get(f"{name}.mark") == "?",
        )

    def _operand(self, value: Expression) -> str:
        return f"({value.text})" if " " in value.text else value.text

    def value(self, kind: str = "") -> Expression:
        """Returns a row value of the source, or a person value."""
        kind = kind or self.choose([one for one in KINDS if not self.source or self._names(self.source, one)])
        inner = replace(self, depth=self.depth - 1)
        forms: list[Callable[[str], Expression]] = [self._stored] * 2
        if self.depth > 0:
            if kind == "number":
                forms += [inner._days, inner._age, inner._count]
                forms += [
                    inner._arithmetic,
                    inner._arithmetic,
                    inner._quotient,
                    inner.date_part,
                    inner._hour,
                ]
            forms += [inner._shifted] * (kind == "date")
            forms += [inner._choice, inner._nearest if self.source else self._stored]
        value: Expression = self.choose(forms)(kind)
        if self.random.random() < 0.1:
            name = f"v{len(self.analysis.lines)}"
            self.analysis.lines.append(f"let {name} be {value.text}")
            return replace(value, text=name)
        return value

    def _stored(self, kind: str) -> Expression:
        """Returns a column, or reduces a row value."""
        if self.source:
            return self.column(self.source, self.choose(self._names(self.source, kind)))
        source = self.choose([name for name in self.others if self._names(name, kind)])
        if not self.has_several(source):
            return self.reduced("", self.about(source)._stored(kind))
        picks = ["least", "most", *["first", "last"] * 2 * (self.analysis.table(source) in ORDER)]
        picks += ["total"] * 2 * (kind == "number")
        return self.reduced(self.choose(picks), self.about(source).value(kind))

    def reduced(self, pick: str, value: Expression) -> Expression:
        """Returns a person value such as `first VALUE`."""
        text = f"{pick} {self._operand(value)}".strip()
        result = Expression(text, lambda person, _: person.reduced(pick, value), None, value.type)
        return replace(
            result,
            time=lambda person, _: person.reduced_time(pick, value),
            end=lambda person, _: person.reduced(pick, as_end(value)),
            is_dropped=lambda person, _: (
                pick in ("first", "last") and person.reduced(pick, replace(value, of=value.is_dropped))
            ),
        )

    def _companion(self, kind: str) -> Expression:
        """Returns a second argument, which can also be a constant or a person value."""
        if self.random.random() < 0.3:
            numbers = Type(-3, 9, self.random.randrange(2))
            column = {"number": numbers, "date": DAY, "text": Type(choices=(self.choose(CLASSES),))}[kind]
            constant = random_value(self.random, column)
            return Expression(written(constant), lambda *_: constant, None, column)
        return self.about(self.choose([self.source, None]) if self.others else self.source).value(kind)

    def _computed(self, text: str, function: Callable[..., Any], column: Type, *parts: Expression) -> Expression:
        def of(person: Person, row: Row) -> Any:
            arguments = [part.of(person, row) for part in parts]
            return None if None in arguments else function(*arguments)

        return Expression(text.format(*map(self._operand, parts)), of, self.source, column)

    def _days(self, _: str) -> Expression:
        ends = self.random.sample([self.value("date"), self._companion("date")], 2)
        return self._computed("days from {} to {}", lambda start, end: (end - start).days, Type(-9, 30), *ends)

    def _age(self, _: str) -> Expression:
        born = self.reduced("", self.column("patients", self.choose(["born", "year"])))
        day = self.value("date") if self.source else self._companion("date")
        return self._computed("age at {} born {}", age, COUNT, day, born)

    def _arithmetic(self, kind: str) -> Expression:
        word = self.choose(list(ARITHMETIC))
        parts = self.random.sample([self.value(kind), self._companion(kind)], 2)
        decimals = (sum if word == "times" else max)(part.type.decimals for part in parts)
        column = Type(-10, max(part.type.most for part in parts), decimals)
        return self._computed(f"{{}} {word} {{}}", ARITHMETIC[word], column, *parts)

    def _quotient(self, kind: str) -> Expression:
        decimals = self.random.randrange(3)

        def divide(dividend: Decimal, divisor: Decimal) -> Decimal | None:
            return (
                Decimal(Fraction(dividend) * 10**decimals // Fraction(divisor)).scaleb(-decimals) if divisor else None
            )

        parts = self.random.sample([self.value(kind), self._companion(kind)], 2)
        return self._computed(f"{{}} divided by {{}} to {decimals} decimals", divide, Type(-3, 6, decimals), *parts)

    def _shifted(self, kind: str) -> Expression:
        word, days = self.choose(["plus", "minus"]), self.choose([1, 9])
        text = f"{{}} {word} {days} days"
        return self._computed(text, lambda day: ARITHMETIC[word](day, timedelta(days)), DAY, self.value(kind))

    def date_part(self, _: str = "") -> Expression:
        """Returns a value such as `month of DATE`."""
        word = self.choose(list(DATE_PARTS))
        return self._computed(f"{word} of {{}}", *DATE_PARTS[word], self.value("date"))

    def _hour(self, _: str) -> Expression:
        day = self.value("date")
        return self._computed("hour of {}", lambda time: time.hour, Type(0, 23), replace(day, of=day.time))

    def _choice(self, kind: str) -> Expression:
        cases = [(self.condition(), self._companion(kind)) for _ in range(self.random.randint(1, 2))]
        texts = [f"if ({condition.text}) then {self._operand(value)}" for condition, value in cases]
        if self.random.random() < 0.6:
            cases.append((Expression("", lambda *_: True), self._companion(kind)))
            texts.append(self._operand(cases[-1][1]))
        types = [value.type for _, value in cases]
        choices = tuple(dict.fromkeys(choice for one in types for choice in one.choices))

        def of(person: Person, row: Row) -> Any:
            return next((value.of(person, row) for condition, value in cases if condition.of(person, row)), None)

        column = replace(types[0], choices=choices, decimals=max(one.decimals for one in types))
        return Expression(" else ".join(texts), of, self.source, column)

    def window(self, source: str, other: str) -> Window:
        """Returns a window between two sources, usually between the dates that order their rows."""
        tables = [self.analysis.table(name) for name in (source, other)]
        own, others = (self.choose(self._names(one, "date") + [ORDER.get(one)] * 3 * (one in ORDER)) for one in tables)
        least = self.choose([1, 4] if tables[0] == tables[1] else [0, 0, 0, 1, 4])
        return Window(source, own, least, least + self.choose([0, 5, 30, 36_000]), self.choose([1, -1]), other, others)

    def _count(self, _: str) -> Expression:
        if self.source:
            window = self.window(self.source, self.other("date"))

            def of(person: Person, row: Row) -> Any:
                return row[window.column] and len(person.matches(window, row, person.rows(window.other)))

            return Expression(f"count {window.other}.{window.other_column} {seen_from_row(window)}", of, self.source)
        source = self.other()
        if self.random.random() < 0.6:
            return replace(self.reduced("count distinct", self.about(source).value()), type=Type(0, 3))
        return Expression(f"count {source}", lambda person, _: len(person.rows(source)))

    def _nearest(self, kind: str) -> Expression:
        other = self.other("date")
        window = self.window(self.source or "", other)
        value = self.about(other).value(kind)
        is_usual = window.other_column == ORDER[self.analysis.table(other)] and kind != "date"
        return nearest(window, replace(value, text=self._operand(value)), is_usual=is_usual)

    def condition(self) -> Expression:
        """Returns a condition on the rows of the source, or on people."""
        forms = [self._comparison] * 3
        if self.source and not self.has_several(self.source):
            return self._listed(self._stored(self.choose(KINDS)))
        if self.source and self.others and self._names(self.source, "date"):
            forms += [self._within, self._within, self._overlap]
        if self.depth > 0:
            inner = replace(self, depth=self.depth - 1)
            forms += [inner._compound, inner._compound, inner._two_values, inner._two_dates]
            forms += [inner._overlap_with_dates] * bool(self.source)
        condition: Expression = self.choose(forms)()
        return condition

    def _compound(self) -> Expression:
        word, combine = self.choose([("and", all), ("or", any), ("or", any)])
        second = self.about(self.choose([self.source, None]) if self.others else self.source)
        parts = self.random.sample([self.condition(), second.condition()], 2)
        text = f" {word} ".join(f"({part.text})" for part in parts)
        return Expression(text, lambda person, row: combine(part.of(person, row) for part in parts), self.source)

    def _comparison(self) -> Expression:
        value = self.value()
        if self.random.random() < 0.75:
            return self._listed(value)
        is_negated = self.random.random() < 0.5
        text = f"{self._operand(value)} is {'not ' * is_negated}missing"
        return Expression(
            text, lambda *at: (value.of(*at) is None) != is_negated and not value.is_dropped(*at), self.source
        )

    def _two_values(self) -> Expression:
        value = self.value()
        word = "equals" if value.type.choices else self.choose(list(COMPARISONS))
        is_negated = self.random.random() < 0.3
        text = f"{{}} {'not ' * is_negated}{word} {{}}"
        other = self._companion(value.type.kind)
        return self._computed(text, lambda *pair: COMPARISONS[word](*pair) != is_negated, COUNT, value, other)

    def _listed(self, value: Expression) -> Expression:
        is_negated = self.random.random() < 0.3
        ranges = dict(self._range(value.type) for _ in range(self.random.randint(1, 2)))

        def of(person: Person, row: Row) -> bool:
            found = value.of(person, row)
            return found is not None and any(contains(found) for contains in ranges.values()) != is_negated

        return Expression(f"{self._operand(value)} {'not ' * is_negated}{' or '.join(ranges)}", of, self.source)

    def _range(self, column: Type) -> tuple[str, Callable[[Any], bool]]:
        one, other = (random_value(self.random, column) for _ in range(2))
        if column.choices or one == other:
            return written(one), lambda value: value == one
        if self.random.random() < 0.6:
            text, compare = self.choose(list(OPEN_RANGES.items()))
            return text.format(one), lambda value: compare(value, one)
        least, most = sorted([one, other])
        return f"{least} to {most}", lambda value: least <= value <= most

    def _within(self) -> Expression:
        window = self.window(self.source or "", self.other("date"))
        pick = self.choose(["any", "first", "last"])
        return within(window, pick, is_negated=self.random.random() < 0.3)

    def _two_dates(self) -> Expression:
        days = self.random.sample([self.value("date"), self._companion("date")], 2)
        window = Window("", "", self.choose([0, 0, 1]), self.choose([1, 20]), self.choose([1, -1]), "", "")
        is_negated = self.random.random() < 0.3

        def of(person: Person, row: Row) -> bool:
            own, other = ((day.of(person, row), day.time(person, row)) for day in days)
            return bool(own[0] and other[0]) and window.contains(own, other) != is_negated

        span = f"{window.least} to {window.most} days {'after' if window.sign > 0 else 'before'}"
        return Expression(f"{self._operand(days[0])} {'not ' * is_negated}{span} ({days[1].text})", of, self.source)

    def _period(self, days: Sequence[Expression]) -> Expression:
        """Returns the period from the first date to the last, which is missing unless both are known."""
        start, end = days[0], as_end(days[1]) if len(days) == 2 else days[0]
        return self._computed(" to ".join(["{}"] * len(days)), lambda *ends: ends, DAY, start, end)

    def _own_period(self, source: str) -> Expression:
        names = self._names(source, "date")
        return self._period([self.column(source, name) for name in self.choose([[self.choose(names)], names, names])])

    def _overlap_with_dates(self) -> Expression:
        own = self._own_period(self.source or "")
        start = self._companion("date")
        # The start is calculated, so that it cannot be the same value as the end.
        earlier = self._computed("{} minus 1 days", lambda day: day - timedelta(1), DAY, start)
        other = self._period([start] if self.random.random() < 0.4 else [earlier, self._companion("date")])
        is_negated = self.random.random() < 0.3
        text = f"{own.text} {'not ' * is_negated}overlaps {other.text}"
        return self._computed(text, lambda *periods: overlap(*periods) != is_negated, COUNT, own, other)

    def _overlap(self) -> Expression:
        source = self.other("date")
        own, other = self._own_period(self.source or ""), self.about(source)._own_period(source)
        is_negated = self.random.random() < 0.3

        def of(person: Person, row: Row) -> bool:
            period = own.of(person, row)
            return bool(period) and any(overlap(period, one) for one in person.values(other)) != is_negated

        return Expression(f"{own.text} {'not ' * is_negated}overlaps any {other.text}", of, self.source)


def within(window: Window, pick: str, *, is_negated: bool = False) -> Expression:
    """Returns a condition such as `T A to B days after any S`."""

    def of(person: Person, row: Row) -> bool:
        others = [other for other in person.rows(window.other) if other[window.other_column]]
        is_known = row[window.column] is not None and (pick == "any" or bool(others))
        return is_known and bool(person.matches(window, row, others, pick)) != is_negated

    return Expression(window_text(window, pick, is_negated=is_negated), of, window.source)


def nearest(window: Window, value: Expression, *, is_usual: bool = True) -> Expression:
    """Returns `nearest VALUE …`, with `dated` unless the window uses the usual date."""
    other = window.other

    def of(part: Callable[[Person, Row], Any], person: Person, row: Row) -> Any:
        rows = person.matches(window, row, person.rows(other))
        pick = "last" if window.sign > 0 else "first"
        found = person.one_of(person.outermost(rows, window.other_column, pick), (other, pick))
        return found and part(person, found)

    dated = "" if is_usual else f" dated {other}.{window.other_column}"
    text = f"nearest {value.text}{dated} {seen_from_row(window)}"
    details = (partial(of, part) for part in (value.time, as_end(value).of, value.is_dropped))
    return Expression(text, partial(of, value.of), window.source, value.type, *details)


def overlap(one: tuple[date, date], other: tuple[date, date]) -> bool:
    """Returns whether each period starts by the end of the other."""
    return one[0] <= other[1] and other[0] <= one[1]


def as_end(day: Expression) -> Expression:
    """Returns a date as the end of a period."""
    return replace(day, of=day.end or day.of)


def written(value: object) -> str:
    """Returns a constant as an analysis writes it."""
    return '"' + value.replace('"', '""') + '"' if isinstance(value, str) else str(value)


def window_text(window: Window, pick: str, *, is_negated: bool = False) -> str:
    """Returns a window as a condition or a funnel step."""
    days = f"{window.least} to {window.most} days {'after' if window.sign > 0 else 'before'}"
    return f"{window.source}.{window.column} {'not ' * is_negated}{days} {pick} {window.other}.{window.other_column}"


def seen_from_row(window: Window) -> str:
    """Returns the end of a `count` or `nearest` value."""
    direction = "before" if window.sign > 0 else "after"
    return f"{window.least} to {window.most} days {direction} {window.source}.{window.column}"
