"""Bounds the size of the values in a `people_3` analysis, and with it the size of the statement."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from .numbers import MOST_COMPARED_RANGES
from .query import (
    Aggregate,
    Calculation,
    Cases,
    Compound,
    Constant,
    Converted,
    Edges,
    Nearest,
    Picked,
    Window,
    children,
    inputs_of,
    used_values,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from ..words import Line, RefusedError
    from .query import Query, Value

MOST_DEPTH = 32
MOST_VALUES = 2000
"""Each use of a `let` name counts as its definition, so names cannot multiply the size."""
LISTED_PER_VALUE = 50
MOST_CALCULATIONS = 200
MOST_LOOKUPS = 64
MOST_COMPARISONS = 1024
"""DuckDB skips the conditions that a row does not reach, so one private value can decide whether all of them run."""
SEARCH = 16
"""The work of a binary search in a long list, in comparisons. It grows by one for every `SEARCHED` ranges."""
SEARCHED = 32
NEAREST = 48
"""The work of finding the nearest row, in comparisons."""
SIMPLIFY = "Simplify the analysis, or split it in two."


class Size:
    """Counts the values that have been read."""

    def __init__(self) -> None:
        self.values = 0
        self._depth = 0

    def add(self, line: Line, count: int = 1) -> None:
        """Counts some values."""
        self.values += count
        if self.values > MOST_VALUES:
            text = f"The analysis has more than {MOST_VALUES} values, with each `let` name written out."
            raise line.refused(text, SIMPLIFY)

    def add_list(self, line: Line, length: int) -> None:
        """Counts a list of ranges or choices."""
        self.add(line, length // LISTED_PER_VALUE)

    @contextmanager
    def nested(self, line: Line) -> Iterator[None]:
        """Counts a value or condition, and limits the parser's recursion within it."""
        self.add(line)
        if self._depth == MOST_DEPTH:
            raise too_deep(line)
        self._depth += 1
        yield
        self._depth -= 1


def check_depth(line: Line, value: Value) -> None:
    """Refuses a value that names or a chain of operators have made too deep."""
    level = [value]
    for _ in range(MOST_DEPTH):
        level = [child for one in level for child in children(one)]
    if level:
        raise too_deep(line)


def too_deep(line: Line) -> RefusedError:
    """Returns the error for a line that nests too deeply."""
    return line.refused(f"Values and conditions can be nested at most {MOST_DEPTH} deep.", SIMPLIFY)


def check_query(line: Line, query: Query) -> None:
    """Refuses a query that would take DuckDB too long to plan, or in which one person could cause much work."""
    if sum(not isinstance(value, Constant | Converted) for value in calculations(query)) > MOST_CALCULATIONS:
        raise line.refused(f"The analysis has more than {MOST_CALCULATIONS} different calculations.", SIMPLIFY)
    if len(joined_values(query)) > MOST_LOOKUPS:
        raise line.refused(f"The analysis compares rows with other rows more than {MOST_LOOKUPS} times.", SIMPLIFY)
    if comparisons(query) > MOST_COMPARISONS:
        raise line.refused(f"The analysis needs more than {MOST_COMPARISONS} comparisons.", SIMPLIFY)


def comparisons(query: Query) -> int:
    """Returns the number of comparisons in conditions and bands, once for each pass in which they are evaluated."""
    nested = [value for value in calculations(query) if isinstance(value, Cases | Compound)]
    conditions = [*query.conditions, *query.row_conditions, *(one for value in nested for one in value.conditions)]
    lengths = [len(one.ranges) for one in conditions]
    number = sum(length if length <= MOST_COMPARED_RANGES else SEARCH + length // SEARCHED for length in lengths)
    for axis in query.axes:
        if isinstance(axis.scale, Edges):
            passes = sum(query.member(name) in axis.members for name in query.sources)
            number += len(axis.scale.edges) * max(passes, 1)
    return number + NEAREST * sum(isinstance(value, Nearest) for value in joined_values(query))


def row_values(query: Query) -> Iterator[list[Value]]:
    """Yields the values that are evaluated in each pass over the rows of a source."""
    of_rows = [[one.value for one in source.conditions] for source in query.sources.values()]
    picks = [part for value in used_values(query) for part in inputs_of(value) if isinstance(part, Picked)]
    for name in query.sources:
        member = query.member(name) or ""
        of_rows.append([axis.members[member] for axis in query.axes if member in axis.members])
        counted = [term.value for term in query.measures if term.value and term.each == name]
        of_rows.append([*counted, *(pick.value for pick in picks if pick.source == name)])
    while of_rows:
        values = of_rows.pop()
        yield values
        of_rows += [[part.value] for part in lookups(values) if isinstance(part, Picked | Nearest)]


def lookups(values: Iterable[Value]) -> set[Value]:
    """Returns the windows and person values that some row values need."""
    return {part for value in values for part in inputs_of(value) if isinstance(part, Aggregate | Window)}


def joined_values(query: Query) -> list[Value]:
    """Returns the windows and person values that are added to rows, once for each join or sort that this takes."""
    return [part for values in row_values(query) for part in lookups(values)]


def calculations(query: Query) -> list[Value]:
    """Returns the calculations, once for each pass in which they are evaluated."""
    of_people = [condition.value for condition in query.conditions]
    of_people += [axis.value for axis in query.axes if not axis.each]
    of_people += [term.value for term in query.measures if term.value and not term.each]
    found: list[Value] = []
    for values in (of_people, *row_values(query)):
        distinct: set[Value] = set()
        pending = list(values)
        while pending:
            value = pending.pop()
            if isinstance(value, Calculation):
                distinct.add(value)
                pending.extend(children(value))
        found += distinct
    return found
