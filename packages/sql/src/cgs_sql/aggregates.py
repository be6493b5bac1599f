"""Aggregates over one person's rows in a join."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal

from answers.people_3.query import MONTHS_IN

from .calculations import calculate, date_part, divide, expect
from .comparisons import compare
from .joins import Binding, exists
from .logic import all_of, choice, given, has, missing, negated, present
from .model import (
    FALSE,
    NULL,
    ONE,
    ZERO,
    Band,
    Cell,
    Choice,
    Condition,
    Constant,
    Count,
    Moment,
    Overlap,
    Person,
    Pick,
    Quotient,
    Rank,
    Row,
    Rows,
    Shifted,
    Truncated,
    Value,
    Window,
    constants_of,
    kind_of,
    number,
    results_of,
)
from .refusal import RefusedError
from .substitution import Expression, closed, substitute
from .texts import is_listed, listed_choices, rename
from .windows import ORDERED, distance_of, has_time, unpairable, windows_of

PER_PERSON = "`WITH t AS (SELECT person, SUM(x) AS total FROM claims GROUP BY person)`"


@dataclass(frozen=True)
class Selection:
    """The combinations of a person's rows that meet a condition."""

    bindings: tuple[Binding, ...]
    condition: Condition

    def where(self, condition: Condition) -> Selection:
        """Adds a condition."""
        return replace(self, condition=all_of(self.condition, condition))

    def exists(self) -> Condition:
        """Returns whether there is any combination."""
        return exists(self.bindings, self.condition)

    def peeled(self, value: Value, *neutral: Value) -> tuple[Selection, Value]:
        """Turns a CASE into a condition if its other result does not affect the aggregate."""
        value = given(self.condition, value)
        if isinstance(value, Choice) and value.otherwise in (NULL, *neutral):
            is_coalesce = value.condition == present(value.then)
            return (self if is_coalesce else self.where(value.condition)).peeled(value.then, *neutral)
        if isinstance(value, Choice) and value.then in (NULL, *neutral):
            return self.where(negated(value.condition)).peeled(value.otherwise, *neutral)
        return self, value

    def repeated(self) -> Binding | None:
        """Returns the table that gives a person several rows, for an aggregate in which every row counts."""
        several = [one for one in self.bindings if one.keys != ()]
        if several and len(self.bindings) > 1:
            names = " and ".join(one.row.name for one in self.bindings)
            raise RefusedError(
                f"The join multiplies rows, because a person can have several in {names}.",
                f"Use `COUNT(DISTINCT person)`, test one table with EXISTS, or aggregate it first, as in {PER_PERSON}.",
            )
        return several[0] if several else None

    def rows_of(self, value: Value) -> tuple[Rows, Value]:
        """Returns the rows from which a value comes, and the value in terms of these rows."""
        binding = next((one for one in self.bindings if value.free == {one.row}), None)
        if binding is None:
            raise unpairable()
        condition = exists([one for one in self.bindings if one is not binding], self.condition)
        if binding.if_unmatched(all_of(condition, present(value))) != FALSE:
            text = f"This value would also count for people without a row in {binding.row.name}."
            raise RefusedError(text, f"Use an inner join, or aggregate that table first, as in {PER_PERSON}.")
        return binding.rows(binding.if_matched(condition)), closed(value, binding.row)

    def counted_rows(self, value: Value) -> tuple[Rows, Value] | None:
        """Returns `rows_of` for a sum or mean, or None if a person has at most one row."""
        binding = self.repeated()
        if any(one.keys is not None and (one.keys or value.free) for one in self.bindings):
            raise RefusedError(
                "Rows cannot be added up after DISTINCT.", "Use `COUNT(DISTINCT person)`, or remove DISTINCT."
            )
        if binding and not value.free:
            text = f"The join repeats this value for each of a person's rows in {binding.row.name}."
            way_out = (
                "To count each person once in each group, join only the distinct people and groups, as in "
                "`JOIN (SELECT DISTINCT person, kind FROM claims) USING (person)` for `GROUP BY kind`, and move the "
                "conditions on rows into that subquery."
                if binding.divided
                else f"To count each person once, use `WHERE person IN (SELECT person FROM {binding.row.name})`."
            )
            raise RefusedError(text, f"{way_out} For a share of rows, select `COUNT(*)` with and without FILTER.")
        return self.rows_of(value) if binding else None

    def count(self) -> Value:
        """Returns `COUNT(*)`."""
        binding = self.repeated()
        if binding is None:
            return choice(self.exists(), ONE, ZERO)
        if binding.keys:
            if len(binding.keys) > 1:
                raise RefusedError("Distinct combinations cannot be counted.", "Group by all of their columns.")
            has_null = self.where(missing(binding.keys[0])).exists()
            return calculate("plus", self.count_distinct(binding.keys[0]), choice(has_null, ONE, ZERO))
        if self.is_correlated():
            outer, windows = self.windows()
            total: Value = ZERO
            for window in windows:
                total = calculate("plus", total, window)
            return choice(all_of(outer, present(total)), total, ZERO)
        rows = binding.rows(binding.if_matched(self.condition))
        return choice(binding.if_unmatched(self.condition), ONE, ZERO if rows.condition == FALSE else Count(rows))

    def count_distinct(self, value: Value) -> Value:
        """Returns `COUNT(DISTINCT value)`."""
        if isinstance(value, Person) or not value.free:
            return choice(self.where(present(value)).exists(), ONE, ZERO)
        if isinstance(value, Truncated) and value.period in MONTHS_IN:
            years, rest = (date_part(name, value.value) for name in ("year", value.period))
            value = years if value.period == "year" else calculate("plus", calculate("times", years, number(12)), rest)
        selection, value = self.peeled(expect(value, "date", "number", "text"))
        if not value.free:
            return selection.count_distinct(value)
        rows, inner = selection.rows_of(value)
        return ZERO if rows.condition == FALSE else Count(rows, inner)

    def total(self, value: Value) -> Value:
        """Returns `COALESCE(SUM(value), 0)`, except that a person with one row keeps a NULL."""
        selection, value = self.peeled(expect(value, "number"), ZERO)
        if isinstance(value, Quotient) and isinstance(value.divisor, Constant):
            return divide(selection.total(value.value), value.divisor)
        if isinstance(value, Constant):
            return ZERO if value in (NULL, ZERO) else calculate("times", selection.count(), value)
        if found := selection.counted_rows(value):
            return pick("total", *found)
        return choice(selection.exists(), value, ZERO)

    def sum(self, value: Value) -> Value:
        """Returns `SUM(value)`."""
        if isinstance(value, Quotient) and isinstance(value.divisor, Constant):
            return divide(self.sum(value.value), value.divisor)
        total = self.total(value)
        if isinstance(total, Pick) and total.how == "total" and self.bindings and ZERO not in results_of(value):
            return replace(total, how="sum")
        return choice(self.where(present(value)).exists(), total if self.bindings else value)

    def extreme(self, how: Literal["least", "most"], value: Value) -> Value:
        """Returns `MIN(value)` or `MAX(value)`."""
        if constants := constants_of(value):
            result: Value = NULL
            for constant in constants if how == "most" else reversed(constants):
                # The last resort applies to every row that has a value.
                test = present(value) if result == NULL else compare("=", value, constant)
                result = choice(self.where(test).exists(), constant, result)
            return result
        selection, value = self.peeled(value)
        if isinstance(value, (Moment, Truncated, Band, Shifted)):
            return rebuilt_around(value, selection.extreme(how, value.value))
        if not expect(value, "number", "date", "text").free:
            return choice(selection.exists(), value)
        if kind_of(value) == "text":
            selection = selection.where(is_listed(value))
            if listed_choices(value) != sorted(listed_choices(value)):
                # The engine compares positions, and writes the results of a function in alphabetical order.
                value = rename(value, str)
        if selection.is_correlated():
            return selection.nearest(value, value, is_last=how == "most")
        return pick(how, *selection.rows_of(value))

    def at_extreme(self, how: Literal["first", "last"], value: Value, order: Value) -> Value:
        """Returns `arg_min(value, order)` or `arg_max(value, order)`, which skip rows where either is NULL."""
        selection = self.where(all_of(present(value), present(order)))
        if selection.is_correlated():
            day = ordering_cell(order)
            return through_wrappers(value, lambda inner: selection.nearest(inner, day, is_last=how == "last"))
        row = ordered_row(order)
        if value.free - {row}:
            raise unpairable()
        rows = selection.rows_of(ordering_cell(order))[0]
        return choice(has(rows), of_chosen_row(value, row, rows, how))

    def is_correlated(self) -> bool:
        """Returns whether the selection depends on a row of an enclosing query."""
        return bool(self.condition.free - {one.row for one in self.bindings})

    def windows(self) -> tuple[Condition, list[Window]]:
        """Returns the selection as a condition on the enclosing query and disjoint windows around one of its dates."""
        if len(self.bindings) != 1 or self.bindings[0].optional or self.bindings[0].divided:
            raise unpairable()
        binding = self.bindings[0]
        outer, own, paired = binding.split(self.condition)
        distances = [found for part in paired if (found := distance_of(part, binding.row))]
        windows = windows_of(binding.rows(own), distances) if paired and len(distances) == len(paired) else None
        if windows is None:
            raise unpairable()
        if [window.least for window in windows] == [0, 0]:
            raise RefusedError("Both columns have times, so the window must say which row comes first.", ORDERED)
        return outer, windows

    def nearest(self, value: Value, day: Value, *, is_last: bool) -> Value:
        """Returns a column of the last row before a date of the enclosing query, or of the first row after it."""
        outer, windows = self.windows()
        row = self.bindings[0].row
        match windows, value:
            case [window], Cell(source, column) if (source, day, is_last) == (
                row,
                Cell(row, window.column),
                window.is_before,
            ):
                return choice(outer, replace(window, nearest=column))
        way_out = "Use `arg_max(column, day)` for a window before the row, or `arg_min(column, day)` for one after it."
        raise RefusedError("Only a column of the nearest row in a window can be selected.", way_out)


def pick(how: Literal["first", "last", "least", "most", "total"], rows: Rows, value: Value) -> Value:
    """Returns a value from rows, of which there may evidently be none."""
    if rows.condition == FALSE or value == NULL:
        return ZERO if how == "total" else NULL
    if how in ("first", "last") and value == Cell(rows.row, rows.row.table.day or ""):
        how = "least" if how == "first" else "most"
    return Pick(how, rows, value)


def rebuilt_around(wrapper: Moment | Truncated | Band | Shifted, value: Value) -> Value:
    """Applies the same conversion to another value."""
    return NULL if value == NULL else replace(wrapper, value=value)


def through_wrappers(value: Value, function: Callable[[Value], Value]) -> Value:
    """Applies a function to the value within conversions."""
    if isinstance(value, (Moment, Truncated, Band, Shifted)):
        return rebuilt_around(value, through_wrappers(value.value, function))
    return function(value)


def ordering_cell(order: Value) -> Cell:
    """Returns the date column by which rows are ordered."""
    cell = order.value if isinstance(order, Moment) else order
    if not isinstance(cell, Cell) or kind_of(cell) != "date" or has_time(order):
        text = "A row can be chosen only by a plain date column of a table with several rows per person."
        raise RefusedError(text, "Order by that column without a cast, or use MIN or MAX.")
    return cell


def ordered_row(order: Value) -> Row:
    """Returns the row variable of a date column, which must be the column that the description orders rows by."""
    cell = ordering_cell(order)
    day = cell.row.table.day
    if cell.column != day:
        text = f"The description of {cell.row.name} does not order a person's rows by {cell.column}."
        raise RefusedError(text, f"Order by {day}, or use MIN or MAX." if day else "Use MIN or MAX.")
    return cell.row


def of_chosen_row(node: Expression, row: Row, rows: Rows, how: Literal["first", "last"]) -> Expression:
    """Evaluates something for the first or last of some rows."""

    def chosen(value: Value) -> Value | None:
        if value == Rank(Cell(row), rows, how):
            return ONE
        return pick(how, rows, closed(value, row)) if isinstance(value, (Cell, Window, Overlap)) else None

    return substitute(node, row, chosen)
