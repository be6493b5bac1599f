"""Reads `count`, `sum`, `mean` and `quantiles` lines."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Literal, TypeVar

from ..lines import SPLIT
from ..ranges import range_text, scaled_number, whole_number
from ..tables import LARGEST_MOST_ROWS, Dates, Integers
from ..words import listed, shown
from .calculations import marker, nested_clause
from .conditions import read_condition
from .labels import Caption, capitalised, is_formula, plain, read_caption
from .plan import Count, Cut, Mean, Quantiles, Sum
from .query import Aggregate, Arithmetic, Converted, Picked, RowCount, Term, inputs_of, is_always_known, marked
from .values import read_person_value, read_row_value, require

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..words import Line
    from .operand import Operand
    from .plan import Grouping, Measure
    from .query import Query, Value
    from .scope import Scope

MOST_MEASURE_LINES = 8
MOST_QUANTILES = 9
COUNT = "For example, write `count claims up to 20`."
QUANTILES = "For example, write `quantiles 25 50 75`."

Request = tuple[Literal["measure", "mean"], int]
Result = TypeVar("Result", bound=Count | Sum | Mean)


class Measures:
    """Collects what an analysis reports for each group. Lines that need the same number share it, and its noise."""

    def __init__(self, scope: Scope, query: Query, most_groups: int, calendars: Sequence[str]) -> None:
        """`calendars` lists the sources in `Query.divided` that are divided by date."""
        self._scope = scope
        self._query = query
        self._most_groups = most_groups
        self._calendars = calendars
        self._captions: dict[Request, Caption] = {}
        self.measures: dict[Term, Measure] = {}
        self.cuts: dict[Term, Cut] = {}
        self.means: list[Mean] = []
        self.requested: list[Request] = []
        self._add(Term("count"), Count("people", "people"))

    def read(self, line: Line) -> None:
        """Reads a `count`, `sum` or `mean` line."""
        if len(self.requested) == MOST_MEASURE_LINES:
            text = f"An analysis can have at most {MOST_MEASURE_LINES} `count`, `sum` and `mean` lines."
            raise line.refused(text, SPLIT)
        caption = read_caption(line)
        line.drop_commas()
        kind = line.takes("count", "sum", "mean")
        most_rows = read_limit(line, LARGEST_MOST_ROWS)
        if kind == "count":
            index = self._read_count(line, most_rows)
            request: Request = "measure", index
        else:
            mean = self._read_sum(line, most_rows, caption, is_mean=kind == "mean")
            index = self.means[mean].sum
            request = ("mean", mean) if kind == "mean" else ("measure", index)
        term = list(self.measures)[index]
        if term.value:
            self._scope.note_comparisons(line, term.value)
        if self._calendars:
            self._check_calendar(line, term)
        self.requested.append(request)
        if caption != Caption():
            self._name(line, request, term, caption)

    def _read_count(self, line: Line, most_rows: int | None) -> int:
        scope = self._scope
        [first] = line.ahead(1)
        if first == "people" and (most_rows is None or first not in scope.sources):
            if most_rows is not None:
                raise line.refused("A person counts once in a group, so `up to` does not apply.", "Remove `up to`.")
            return self._read_people(line)
        if first == "distinct" and first not in scope.sources:
            text = "An answer cannot count distinct values across people, only within each person."
            way_out = "Write `count people`, or `mean count distinct claims.kind 0 to 10` for the number per person."
            raise line.refused(text, f"{way_out} To see which values occur, use a `by` line.")
        if first == "(" or "." in first:
            raise line.refused("`count` takes a table, or `people`.", COUNT)
        source = scope.source(line, COUNT)
        value = None
        if line.keyword("with"):
            clause = nested_clause(line, scope, read_condition(line, scope))
            if clause.rows not in (None, source):
                raise line.refused(f"The condition does not test the rows of {source}.", f"Test a column of {source}.")
            value = marker(clause)
        line.end(COUNT)
        return self._count_rows(line, Term("count", value, source), most_rows, f"rows in {line.said(1)}")

    def _read_people(self, line: Line) -> int:
        line.next()
        if line.keyword("with") is None:
            line.end("For example, write `count people with count claims 1 or more`.")
            return 0
        clause = nested_clause(line, self._scope, read_condition(line, self._scope))
        value = Picked(clause.rows, "most", marker(clause)) if clause.rows else marker(clause)
        return self._add(Term("count", value), Count("people", line.said(1), line=line.number))

    def _read_sum(self, line: Line, most_rows: int | None, caption: Caption, *, is_mean: bool) -> int:
        """Adds a sum with its count and mean, and returns the index of the mean."""
        known = len(self.measures)
        if is_mean and line.takes("each"):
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
            count = 0 if is_always_known(operand.value) else self._add(Term("count", operand.value), with_value)
        index = self._sum(line, operand, term, count)
        sums = [mean.sum for mean in self.means]
        if index in sums:
            return sums.index(index)
        words = summed(operand.name)
        if is_formula(words):
            words = caption.label or "calculated value"
            for key, one in list(self.measures.items())[known:]:
                label = self._unique(f"{capitalised(one.kind)} for {words}", line.number)
                self.measures[key] = replace(one, label=label)
        label = f"Mean {words} per {'row' if term.each else 'person'}"
        self.means.append(Mean(operand.name, index, self._unique(label, line.number)))
        return len(sums)

    def _check_calendar(self, line: Line, term: Term) -> None:
        """Refuses a term that would add up the same dated rows in every period."""
        parts = [RowCount(term.each)] if term.each else inputs_of(term.value) if term.value else []
        for part in parts:
            if isinstance(part, Aggregate) and (is_always_known(part) or marked(part)):
                table = self._scope.table(line, part.source)
                dates = [name for name, column in table.columns.items() if isinstance(column, Dates)]
                if table.has_several and dates and self._query.divider(part.source) not in self._calendars:
                    divided = self._calendars[0]
                    own = self._scope.table(line, divided)
                    text = f"This would repeat all of a person's rows in {part.source} in every period of {divided}."
                    both = f"{divided}.{own.day or 'DATE'} and {part.source}.{table.day or dates[0]}"
                    way_out = f"Put both on one calendar, as in `by each {both} each month, up to 12`."
                    raise line.refused(text, f"Divide {table.name} itself instead." if own is table else way_out)

    def _name(self, line: Line, request: Request, term: Term, caption: Caption) -> None:
        """Labels a result. A sum and its mean share a unit, unless each has its own."""
        if self._captions.setdefault(request, caption) != caption:
            raise line.refused("An earlier line asks for the same result under another label.", "Remove one of them.")
        if caption.label and sum(one.label == caption.label for one in self._captions.values()) > 1:
            raise line.refused(f"The label {shown(caption.label)} is already in use.", "Use a different label.")

        def named(result: Result, *, is_requested: bool) -> Result:
            if is_requested:
                return replace(result, label=caption.label or result.label, unit=caption.unit or result.unit)
            return replace(result, unit=result.unit or caption.unit)

        def distinct(result: Result) -> Result:
            """Changes a derived label that this line has chosen."""
            if result.label != caption.label:
                return result
            number = (list(self.measures.values())[result.sum] if isinstance(result, Mean) else result).line
            is_everybody = result is self.measures[Term("count")]
            return replace(result, label=f"{result.label} ({'all' if is_everybody else f'line {number}'})")

        self.means = [distinct(one) for one in self.means]
        self.measures = {key: distinct(one) for key, one in self.measures.items()}
        self.measures[term] = named(self.measures[term], is_requested=request[0] == "measure")
        index = list(self.measures).index(term)
        self.means = [named(one, is_requested=request[0] == "mean") if one.sum == index else one for one in self.means]

    def _unique(self, label: str, line: int) -> str:
        taken = [one.label for one in self.measures.values()] + [one.label for one in self.means]
        return f"{label} (line {line})" if label in taken else label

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
        if most < self._scope.most_rows(line, term.each or ""):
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
        label = summed(measure.heading) if isinstance(measure, Sum) else plain(measure.heading)
        label = self._unique(capitalised(label), measure.line)
        self.measures.setdefault(term, replace(measure, label=label, is_split=self._is_split(term)))
        return list(self.measures).index(term)

    def _is_split(self, term: Term) -> bool:
        """Returns whether a term adds up rows, each of which belongs to only one of a person's cells."""
        value = RowCount(term.each) if term.each else term.value
        return self._most_groups == 1 or (value is not None and self._is_additive(value))

    def _is_additive(self, value: Value) -> bool:
        if isinstance(value, Converted):
            return self._is_additive(value.value)
        if isinstance(value, Arithmetic) and value.operator in ("plus", "minus"):
            return self._is_additive(value.left) and self._is_additive(value.right)
        if isinstance(value, RowCount) or (isinstance(value, Picked) and value.pick == "total"):
            return self._query.divided == [self._query.divider(value.source)]
        return False


def summed(name: str) -> str:
    """Puts a summed value into words."""
    return plain(name.removeprefix("total "), with_source=True)


def read_limit(line: Line, largest: int) -> int | None:
    """Reads `up to N` from the end of a line."""
    word = line.takes_ending("up", "to")
    if word is None:
        return None
    limit = whole_number(line, word)
    if not 1 <= limit <= largest:
        raise line.refused(f"`up to {limit}` is out of range.", f"Use a number from 1 to {largest}.")
    return limit


def bounds_hint(start: str, column: Integers, *, is_total: bool) -> str:
    """Says how to write the bounds of a sum. It proposes none for a total, since a column describes single rows."""
    cut = "Values outside the bounds are capped at the nearest bound, and the margin of error covers only the noise"
    if is_total:
        return f"Write `{start} LEAST to MOST`, where the bounds apply to each person's total across all rows. {cut}."
    return f"For example, write `{start} {range_text(column)}`. {cut}."
