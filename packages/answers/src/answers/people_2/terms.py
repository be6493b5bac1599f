"""Reads `count`, `sum`, `mean` and `quantiles` lines."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ..language import SPLIT, bounds_hint
from ..ranges import scaled_number, whole_number
from ..tables import LARGEST_MOST_ROWS, Integers
from ..words import listed
from .plan import Count, Cut, Mean, Quantiles, Sum
from .query import Picked, RowCount, Term, lineage
from .values import read_person_value, read_row_value, require

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..words import Line
    from .plan import Grouping, Measure
    from .scope import Scope
    from .values import Operand

MOST_MEASURE_LINES = 4
MOST_QUANTILES = 9
COUNT = "For example, write `count claims up to 20`."
QUANTILES = "For example, write `quantiles 25 50 75`."


class Measures:
    """Collects what an analysis reports for each group. Lines that need the same number share it, and its noise."""

    def __init__(self, scope: Scope, divided: Sequence[str], most_groups: int) -> None:
        """`divided` lists the sources of the `by each` lines."""
        self._scope = scope
        self._divided = divided
        self._most_groups = most_groups
        self._lines = 0
        self.measures: dict[Term, Measure] = {}
        self.cuts: dict[Term, Cut] = {}
        self.means: list[Mean] = []
        self._add(Term("count"), Count("people", "people"))

    def read(self, line: Line) -> None:
        """Reads a `count`, `sum` or `mean` line."""
        self._lines += 1
        if self._lines > MOST_MEASURE_LINES:
            text = f"An analysis can have at most {MOST_MEASURE_LINES} `count`, `sum` and `mean` lines."
            raise line.refused(text, SPLIT)
        line.drop_commas()
        kind = line.takes("count", "sum", "mean")
        most_rows = read_limit(line, LARGEST_MOST_ROWS)
        if kind == "count":
            source = self._scope.source(line, COUNT)
            line.end(COUNT)
            self._count_rows(line, Term("count", each=source), most_rows, f"rows in {source}")
            return
        if kind == "mean" and line.takes("each"):
            operand, each = read_row_value(line, self._scope)
            bounds = self._read_bounds(line, operand)
            counted = Term("count", operand.value, each)
            count = self._count_rows(line, counted, most_rows, f"rows with {operand.name}")
            term = Term("sum", operand.value, each, most_rows or 1, bounds)
        else:
            if most_rows is not None or line.ahead(1) == ["each"]:
                way_out = "To sum rows, write `sum total …`. For the mean per row, write `mean each …, up to 10`."
                raise line.refused("This line takes one value per person, so `each` and `up to` do not apply.", way_out)
            operand = read_person_value(line, self._scope)
            term = Term("sum", operand.value, bounds=self._read_bounds(line, operand))
            with_value = Count("people", f"people with {operand.name}", line=line.number)
            count = 0 if operand.typical else self._add(Term("count", operand.value), with_value)
        self._scope.note_comparisons(line, operand.value)
        index = self._sum(line, operand, term, count)
        if Mean(operand.name, index) not in self.means:
            self.means.append(Mean(operand.name, index))

    def read_quantiles(self, line: Line, groupings: Sequence[Grouping]) -> Quantiles:
        """Reads `quantiles PERCENT… of T`, after all other lines."""
        line.drop_commas()
        line.next()
        source = line.takes_ending("of")
        percents = {whole_number(line, line.expect("a percentage", QUANTILES))}
        while word := line.next():
            percents.add(whole_number(line, word.text))
        if len(percents) > MOST_QUANTILES or min(percents) < 1 or max(percents) > 99:
            raise line.refused(f"Quantiles must be at most {MOST_QUANTILES} percentages from 1 to 99.", QUANTILES)
        if not groupings or groupings[-1].kind != "bands":
            way_out = "Make the last `by` line one with bands, such as `by patients.age each 5`."
            raise line.refused("Quantiles are estimated from numeric bands.", way_out)
        counts = [index for index, term in enumerate(self.measures) if term.each == source and term.value is None]
        if not counts:
            text = f"The analysis does not count the rows of {source}."
            raise line.refused(text, f"Add a line such as `count {source} up to 10`, or remove `of {source}`.")
        return Quantiles(tuple(sorted(percents)), counts[0], line.number)

    def _count_rows(self, line: Line, term: Term, most: int | None, heading: str) -> int:
        if most is None:
            text = "The line must limit how many rows of one person count in a group."
            raise line.refused(text, f"Add a limit, as in `{line.said()} up to 20`.")
        term = replace(term, most_values=most)
        index = self._add(term, Count("rows", heading, most, line.number))
        if most < self._scope.table(line, term.each or "").most_rows:
            self.cuts[replace(term, kind="excess")] = Cut("rows", heading, index)
        return index

    def _read_bounds(self, line: Line, operand: Operand) -> tuple[int, int]:
        column = self._numbers(line, operand)
        is_total = isinstance(operand.value, Picked) and operand.value.pick == "total"
        way_out = bounds_hint(line.said(), column, is_total=operand.typical is not None)
        least = scaled_number(line, line.expect("a lower and an upper bound", way_out), column.decimals)
        require(line, way_out, "to")
        most = scaled_number(line, line.expect("an upper bound", way_out), column.decimals)
        line.end(way_out)
        if not is_total:
            least = max(least, column.least)
            most = min(most, column.most)
        if least >= most:
            raise line.refused("The bounds must allow at least two different values.", way_out)
        return least, most

    def _numbers(self, line: Line, operand: Operand) -> Integers:
        if not isinstance(operand.column, Integers):
            numbers = self._scope.tables.numbers()
            way_out = f"Use one of {listed(numbers)}." if numbers else "Use a numeric column, `days from` or `count`."
            raise line.refused(f"{operand.name} is not a numeric column.", way_out)
        return operand.column

    def _sum(self, line: Line, operand: Operand, term: Term, count: int) -> int:
        column = self._numbers(line, operand)
        least, most = term.bounds
        index = self._add(term, Sum(operand.name, least, most, column.decimals, count, term.most_values, line.number))
        cut = Cut("sum", operand.name, index, can_raise=least > column.least)
        if cut.can_raise or most < column.most:
            self.cuts[replace(term, kind="outside")] = cut
        return index

    def _add(self, term: Term, measure: Measure) -> int:
        self.measures.setdefault(term, replace(measure, is_split=self._is_split(term)))
        return list(self.measures).index(term)

    def _is_split(self, term: Term) -> bool:
        """Returns whether a term adds up rows, each of which belongs to only one of a person's cells."""
        source = term.each
        value = term.value
        if isinstance(value, RowCount) or (isinstance(value, Picked) and value.pick == "total"):
            source = value.source
        owners = lineage(self._scope.sources, source) if source else []
        return self._most_groups == 1 or all(divided in owners for divided in self._divided)


def read_limit(line: Line, largest: int) -> int | None:
    """Reads `up to N` from the end of a line."""
    word = line.takes_ending("up", "to")
    if word is None:
        return None
    limit = whole_number(line, word)
    if not 1 <= limit <= largest:
        raise line.refused(f"`up to {limit}` is out of range.", f"Use a number from 1 to {largest}.")
    return limit
