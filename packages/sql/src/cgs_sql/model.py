"""The meaning of SQL expressions, in terms of one person's rows.

A value depends on the *free rows* over which the surrounding joins range. A value without free rows belongs to the
person. Conditions are true or false: the reader resolves SQL's third truth value.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, field, fields
from fractions import Fraction
from functools import cached_property
from typing import Literal

from answers.people_3.query import Period
from answers.tables import Column, Dates, Integers, Table, Texts

from .refusal import too_complex

Kind = Literal["number", "date", "timestamp", "text", "boolean", "person", "interval", "null"]
Limit = Fraction | float
"""An end of a range. The only floats are the infinities."""
Ranges = tuple[tuple[Limit, Limit], ...]
EVERYTHING: Ranges = ((-math.inf, math.inf),)
DAY = 86_400_000_000
"""Microseconds in a day."""
MOST_NODES = 20_000
RATIO_DECIMALS = 6


@dataclass(frozen=True)
class Row:
    """A variable that ranges over a person's rows in a table. Number 0 is the row that an enclosing node examines."""

    name: str
    number: int
    table: Table = field(compare=False, repr=False)


@dataclass(frozen=True)
class Node:
    """A value, a condition or a set of rows."""

    def __post_init__(self) -> None:
        """Limits the size, which aliases that refer to each other could double again and again."""
        if self.size > MOST_NODES:
            raise too_complex()

    @cached_property
    def children(self) -> list[Node]:
        """The nodes in this node's fields."""
        values = [getattr(self, one.name) for one in fields(self)]
        return [
            one for value in values for one in (value if isinstance(value, tuple) else [value]) if isinstance(one, Node)
        ]

    @cached_property
    def size(self) -> int:
        """The number of nodes in the tree."""
        return 1 + sum(child.size for child in self.children)

    @cached_property
    def free(self) -> frozenset[Row]:
        """The free rows."""
        if isinstance(self, Cell):
            return frozenset([self.row] if self.row.number else [])
        return frozenset(row for child in self.children for row in child.free)

    def walk(self) -> Iterator[Node]:
        """Yields all nodes in the tree."""
        yield self
        for child in self.children:
            yield from child.walk()


class Value(Node):
    """Something that can be NULL."""


class Condition(Node):
    """Something that is true or false."""


@dataclass(frozen=True)
class Within(Condition):
    """A value is in one of the closed ranges. Dates count as ordinals, and text as positions in `choices_of`."""

    value: Value
    ranges: Ranges
    or_missing: bool = False


@dataclass(frozen=True)
class Matches(Condition):
    """A value compares with a parameter in this way."""

    value: Value
    operator: str
    parameter: str


@dataclass(frozen=True)
class AllOf(Condition):
    """A conjunction."""

    parts: tuple[Condition, ...]


@dataclass(frozen=True)
class AnyOf(Condition):
    """A disjunction."""

    parts: tuple[Condition, ...]


TRUE: Condition = AllOf(())
FALSE: Condition = AnyOf(())


@dataclass(frozen=True)
class Rows(Node):
    """The person's rows in a table that meet a condition."""

    row: Row
    condition: Condition = TRUE
    division: int = 0
    """If only the rows in the answer's current group count, the number of the row variable that the groups divide."""
    hint: str = field(default="", compare=False)
    """The name of the CTE from which the rows come."""


@dataclass(frozen=True)
class Constant(Value):
    """A number, a date as its ordinal, a boolean as 0 or 1, or text."""

    kind: Kind
    number: Fraction = Fraction(0)
    text: str = ""


def number(value: int | Fraction) -> Constant:
    """Returns a numeric constant."""
    return Constant("number", Fraction(value))


NULL = Constant("null")
ZERO = number(0)
ONE = number(1)
YES = Constant("boolean", Fraction(1), "true")
NO = Constant("boolean", Fraction(0), "false")


@dataclass(frozen=True)
class Parameter(Value):
    """`$name`, with its choices or the ends of its range."""

    name: str
    examples: tuple[str, ...]


@dataclass(frozen=True)
class Interval(Value):
    """A constant length of time."""

    months: int
    microseconds: int


@dataclass(frozen=True)
class Cell(Value):
    """A column of a row. The column without a name is 1, unless a left join has found no row."""

    row: Row
    column: str = ""


@dataclass(frozen=True)
class Person(Value):
    """The person's identifier if `present` holds. `origin` numbers the entry of FROM that provides it."""

    present: Condition = TRUE
    origin: int | None = None


@dataclass(frozen=True)
class Count(Value):
    """The number of rows, or of the distinct values in them."""

    rows: Rows
    distinct: Value | None = None


@dataclass(frozen=True)
class Pick(Value):
    """A value from rows. Without any value, `total` is 0 and `sum` is NULL. `only` is for tables with one row."""

    how: Literal["only", "first", "last", "least", "most", "total", "sum"]
    rows: Rows
    value: Value


@dataclass(frozen=True)
class Choice(Value):
    """One of two values."""

    condition: Condition
    then: Value
    otherwise: Value


@dataclass(frozen=True)
class Arithmetic(Value):
    """An exact calculation."""

    operator: Literal["plus", "minus", "times"]
    left: Value
    right: Value


@dataclass(frozen=True)
class Quotient(Value):
    """A division whose divisor is positive unless the dividend is NULL. It can only be compared or rounded down."""

    value: Value
    divisor: Value


@dataclass(frozen=True)
class Ratio(Value):
    """A division by any number, rounded down to `RATIO_DECIMALS`. It is NULL if the divisor is 0."""

    value: Value
    divisor: Value


@dataclass(frozen=True)
class Band(Value):
    """`floor(value / width) * factor`, with a positive width and factor."""

    value: Value
    width: Fraction
    factor: Fraction = Fraction(1)


@dataclass(frozen=True)
class Span(Value):
    """The time between two dates, which can be negative. Only `microseconds` takes the times of day into account."""

    unit: Literal["days", "years", "microseconds"]
    start: Value
    end: Value


@dataclass(frozen=True)
class Part(Value):
    """The year, quarter, month, weekday or hour of a date."""

    name: str
    value: Value


@dataclass(frozen=True)
class Moment(Value):
    """A date together with its time of day."""

    value: Value


@dataclass(frozen=True)
class Shifted(Value):
    """A date or moment plus a constant time."""

    value: Value
    microseconds: int


@dataclass(frozen=True)
class Truncated(Value):
    """The first day of a date's period, or the period's name if `is_text`."""

    value: Value
    period: Period
    is_text: bool = False


@dataclass(frozen=True)
class Renamed(Value):
    """A function of text, given by its result for each choice."""

    value: Value
    results: tuple[str, ...]
    unlisted: str | None = None
    """The result for the placeholder of unlisted text, which no listed text has."""


@dataclass(frozen=True)
class Listed(Value):
    """1 for a text that its description lists, and 0 for the placeholder of all others."""

    value: Value


@dataclass(frozen=True)
class Unknown(Value):
    """The outcome of a test or function for the unlisted text of a column. See `unknowns.py`."""

    source: str
    test: str


@dataclass(frozen=True)
class Rank(Value):
    """The position of a row among `rows`, counted from the first or the last."""

    marker: Value
    rows: Rows
    how: Literal["first", "last"]


@dataclass(frozen=True)
class Window(Value):
    """The number of `rows` whose `column` is `least` to `most` days after `day`, or a value of the nearest of them.

    If both dates have times, day 0 includes only the rows on the side that `is_before` specifies.
    """

    day: Value
    rows: Rows
    column: str
    least: int
    most: int
    is_before: bool
    """Whether the days count backwards."""
    nearest: str | None = None


@dataclass(frozen=True)
class Overlap(Value):
    """1 if a period overlaps the period of one of `rows`, and otherwise 0. A period with a missing end is open."""

    start: Value
    end: Value
    rows: Rows
    columns: tuple[str, str]


def column_of(value: Value) -> Column | None:
    """Returns the description of the column from which a value is taken unchanged."""
    match value:
        case Cell(row, name):
            return row.table.columns.get(name)
        case Pick(how, _, inner) if how not in ("total", "sum"):
            return column_of(inner)
        case Window(rows=rows, nearest=str(name)):
            return rows.row.table.columns[name]
    return None


def kind_of(value: Value) -> Kind:
    """Returns a value's type."""
    match value:
        case Constant(kind):
            return kind
        case Pick(value=inner) | Shifted(value=inner):
            return kind_of(inner)
        case Choice(_, then, otherwise):
            kinds = kind_of(then), kind_of(otherwise)
            return kinds[1] if kinds[0] == "null" or kinds[1] == "timestamp" else kinds[0]
        case Truncated(is_text=is_text):
            return "text" if is_text else "date"
    by_class: dict[type, Kind] = {Person: "person", Interval: "interval", Moment: "timestamp", Renamed: "text"}
    by_class |= {Dates: "date", Texts: "text"}
    return by_class.get(type(column_of(value) or value), "number")


def choices_of(value: Value) -> tuple[str, ...]:
    """Returns all possible results of a text value."""
    match value:
        case Constant("text", text=text):
            return (text,)
        case Choice(_, then, otherwise):
            return tuple(dict.fromkeys([*choices_of(then), *choices_of(otherwise)]))
        case Pick(value=inner):
            return choices_of(inner)
        case Renamed(results=results):
            return results
    column = column_of(value)
    return column.choices if isinstance(column, Texts) else ()


def decimals_of(value: Value) -> int:
    """Returns the number of decimals that a value can have."""
    match value:
        case Constant(number=exact):
            return next((count for count in range(18) if 10**count % exact.denominator == 0), 18)
        case Ratio():
            return RATIO_DECIMALS
        case Band(factor=factor):
            return decimals_of(number(factor))
        case Arithmetic("times", left, right):
            return decimals_of(left) + decimals_of(right)
        case Arithmetic(_, left, right) | Choice(_, left, right):
            return max(decimals_of(left), decimals_of(right))
        case Pick(value=inner):
            return decimals_of(inner)
    column = column_of(value)
    return column.decimals if isinstance(column, Integers) else 0


def extent_of(value: Value) -> tuple[Limit, Limit]:
    """Returns limits that the descriptions guarantee for a number or date. They are infinite if none are known."""
    match column_of(value) or value:
        case Integers(least, most, scale=scale):
            return Fraction(least, scale), Fraction(most, scale)
        case Dates(first, last):
            return first.toordinal(), last.toordinal()
        case Constant(number=exact):
            return exact, exact
        case Count(rows) | Window(rows=rows):
            return 0, rows.row.table.most_rows
        case Choice():
            extents = [extent_of(one) for one in results_of(value) if one != NULL]
            return min(one[0] for one in extents), max(one[1] for one in extents)
        case Span(_, start, end) if extent_of(start)[1] <= extent_of(end)[0]:
            return 0, math.inf
        case Part():
            return 0, math.inf
    return EVERYTHING[0]


def divisions_in(node: Node) -> set[int]:
    """Returns the row variables of which something sees only the rows in the answer's current group."""
    return {part.division for part in node.walk() if isinstance(part, Rows) and part.division}


def results_of(value: Value) -> list[Value]:
    """Returns the different values among which nested choices decide."""
    if isinstance(value, Choice):
        return list(dict.fromkeys([*results_of(value.then), *results_of(value.otherwise)]))
    return [value]


def constants_of(value: Value) -> list[Constant]:
    """Returns the results other than NULL in ascending order, or nothing unless all results are constants."""
    results = [one for one in results_of(value) if one != NULL]
    constants = [one for one in results if isinstance(one, Constant)]
    return sorted(constants, key=lambda one: (one.number, one.text)) if len(constants) == len(results) else []
