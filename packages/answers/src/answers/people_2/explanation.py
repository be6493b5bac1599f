"""Explains a plan in plain sentences, for the people who approve an analysis or ask a question.

The sentences come from the plan rather than from the text, so they describe what the engine computes.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING

from ..ranges import number_text
from ..tables import Dates, Texts
from .plan import Sum
from .query import Age, Days, Edges, Field, Nearby, Overlap, Periods, Picked, Presence, RowCount

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from ..tables import Column, Table
    from .plan import Grouping, Measure, Plan
    from .query import Axis, Condition, Step, Term, Value

MOST_LISTED = 12
"""The number of a condition's values that are spelled out. The text of the analysis lists them all."""

PICKS = {
    "total": "the person's total of {}",
    "first": "{} in the person's earliest row",
    "last": "{} in the person's latest row",
    "least": "the person's lowest value of {}",
    "most": "the person's highest value of {}",
}
DATE_PICKS = {**PICKS, "least": "the person's earliest {}", "most": "the person's latest {}"}


def explain(plan: Plan) -> list[str]:
    """Returns sentences that say who is counted, in which groups, and what is reported."""
    return list(Explainer(plan).sentences())


@dataclass(frozen=True)
class Explainer:
    """Puts the parts of a plan into words."""

    plan: Plan

    def sentences(self) -> Iterator[str]:
        """Yields the sentences in the order in which the analysis is evaluated."""
        query = self.plan.query
        yield self._people()
        for name, source in query.sources.items():
            conditions = ", and ".join(map(self._condition, source.conditions))
            if source.parent:
                yield f"{name} consists of the rows of {source.parent}{' where ' if conditions else ''}{conditions}."
            elif conditions:
                yield f"Uses only the rows of {name} where {conditions}."
        for condition in query.conditions:
            yield f"Counts a person only if {self._condition(condition)}."
        for number, step in enumerate(query.steps, 2):
            yield step_sentence(number, step)
        groupings = [grouping for grouping in self.plan.groupings if grouping.kind != "steps"]
        for axis, grouping in zip(query.axes, groupings, strict=True):
            yield self._grouping(axis, grouping)
        if query.divided:
            yield f"A person counts in at most {counted(self.plan.most_groups, 'group')}."
            yield (
                "In each group, conditions on people and all other values of a person use only the rows of "
                f"{joined(query.divided, 'and')} that belong to that group."
            )
        for term, measure in list(zip(query.measures, self.plan.measures, strict=True))[1:]:
            yield self._measure(term, measure)
        if quantiles := self.plan.quantiles:
            percents = joined([f"{percent}%" for percent in quantiles.percents], "and")
            yield f"Estimates the quantiles at {percents} from the bands of {groupings[-1].heading}."

    def _people(self) -> str:
        query = self.plan.query
        if query.needs_all:
            tables = joined([f"in {name}" for name in query.people], "and")
        else:
            tables = f"in at least one of {joined(query.people, 'and')}"
        excluded = f", but not in {joined(query.excluded, 'or')}" if query.excluded else ""
        return f"Counts the people who are {tables}{excluded}."

    def _table(self, source: str) -> Table:
        return self.plan.described[self.plan.query.sources[source].table]

    def _column(self, value: Value) -> Column | None:
        """Returns the column whose type a value has, or None for a count, a number of days or an age."""
        if isinstance(value, Picked):
            return self._column(value.value)
        if isinstance(value, Field):
            return self._table(value.source).columns[value.column]
        return None

    def _value(self, value: Value) -> str:
        if isinstance(value, Picked):
            words = self._value(value.value)
            if not self._table(value.source).has_several:
                return words
            return (DATE_PICKS if isinstance(self._column(value), Dates) else PICKS)[value.pick].format(words)
        if isinstance(value, Days):
            return f"the number of days from {self._value(value.start)} to {self._value(value.end)}"
        if isinstance(value, Age):
            birth = "year" if value.is_year else "date"
            return f"the age at {self._value(value.day)} (with {self._value(value.born)} as the {birth} of birth)"
        return simple_value(value)

    def _condition(self, condition: Condition) -> str:
        value = condition.value
        if isinstance(value, Overlap):
            verb = "overlaps no" if condition.is_negated else "overlaps a"
            own = period(value.start, value.end)
            return f"{own} {verb} row of {value.other_start.source} ({period(value.other_start, value.other_end)})"
        column = self._column(value)
        most_rows = self._table(value.other.source).most_rows if isinstance(value, Nearby) else None
        if isinstance(column, Texts):
            indexes = (index for least, most in condition.ranges for index in range(least, most + 1))
            values = [f"“{column.choices[index]}”" for index in indexes]
        else:
            values = [range_words(least, most, column, most_rows) for least, most in condition.ranges]
        if len(values) > MOST_LISTED:
            values[MOST_LISTED - 1 :] = [f"one of {len(values) - MOST_LISTED + 1} others"]
        return f"{self._value(value)} is {'not ' if condition.is_negated else ''}{joined(values, 'or')}"

    def _grouping(self, axis: Axis, grouping: Grouping) -> str:
        if isinstance(axis.scale, Presence):
            return f"Groups the people by whether they are in {grouping.heading}."
        scale = ""
        if isinstance(axis.scale, Periods):
            scale = f", with a group for each {axis.scale.period}"
        elif isinstance(axis.scale, Edges):
            scale = ", in bands that double in width"
        elif axis.scale is not None:
            scale = f", in {counted(len(grouping.bands), 'band')}"
        if axis.each:
            several = "A person counts in every group in which they have a row."
            return f"Groups the rows of {axis.each} by {self._value(axis.value)}{scale}. {several}"
        return f"Groups the people by {self._value(axis.value)}{scale}."

    def _measure(self, term: Term, measure: Measure) -> str:
        value = "" if term.value is None else self._value(term.value)
        if isinstance(measure, Sum):
            least = number_text(measure.least, measure.decimals)
            most = number_text(measure.most, measure.decimals)
            return f"Adds up {value}, counting each {'row' if term.each else 'person'} as {least} to {most}."
        if term.each is None:
            return f"Counts the people for whom {value} is known."
        known = f" in which {value} is known" if value else ""
        return f"Counts the rows of {term.each}{known}, at most {measure.most} per person and group."


def simple_value(value: Field | RowCount | Nearby | Overlap) -> str:
    """Describes a value that does not depend on how a table is described."""
    if isinstance(value, Field):
        return f"{value.source}.{value.column}"
    if isinstance(value, RowCount):
        return f"the person's number of rows in {value.source}"
    if isinstance(value, Overlap):
        return f"the overlap of {period(value.start, value.end)} with {period(value.other_start, value.other_end)}"
    window = f"{value.least} to {value.most} days after"
    if value.least < 0:
        window = f"{-value.most} to {-value.least} days before"
    return f"the number of rows with {simple_value(value.other)} {window} {simple_value(value.day)}"


def step_sentence(number: int, step: Step) -> str:
    """Describes a funnel step, including which rows open its window and whether the same day counts."""
    after = simple_value(step.after)
    start = f"any {after}" if step.is_after_any else f"the person's first {after}"
    if number > 2:
        start += f" in step {number - 1}"
    return (
        f"A person reaches step {number} with a row in which {simple_value(step.day)} is {step.least} to {step.most} "
        f"days after {start}. The same day {'does not count' if step.least else 'counts'}."
    )


def period(start: Field, end: Field) -> str:
    """Describes the period between two date columns, which can be the same column."""
    return simple_value(start) if start == end else f"{simple_value(start)} to {simple_value(end)}"


def range_words(least: int, most: int, column: Column | None, largest: int | None) -> str:
    """Describes a range of dates or scaled numbers. `largest` is a number that the value cannot exceed."""
    if isinstance(column, Dates):
        ends = [date.fromordinal(day).isoformat() for day in (least, most)]
    else:
        decimals = 0 if column is None or isinstance(column, Texts) else column.decimals
        ends = [number_text(number, decimals) for number in (least, most)]
    if least == most:
        return ends[0]
    return f"at least {ends[0]}" if largest is not None and most >= largest else " to ".join(ends)


def counted(number: int, noun: str) -> str:
    """Returns a number with a noun in the singular or plural."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def joined(items: Sequence[str], link: str) -> str:
    """Joins items into a list such as `a, b and c`."""
    return items[0] if len(items) == 1 else f"{', '.join(items[:-1])} {link} {items[-1]}"
