"""Lists the ways in which each column of an answer can differ from the same calculation on the owners' files.

The list follows from the analysis and the descriptions alone. It costs no budget, and does not reveal whether any row
was affected.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, get_args

from ..ranges import number_text, range_text
from ..tables import Dates, Integers, Texts
from ..words import RefusedError
from . import settings
from .explanation import counted, joined, quoted
from .formulas import Figure, Total, terms_of
from .operand import lowest
from .plan import Sum
from .query import (
    UNBOUNDED,
    Age,
    Cases,
    Compound,
    Converted,
    Days,
    Field,
    Missing,
    Nearby,
    Nearest,
    Overlap,
    Picked,
    Presence,
    RowCount,
    children,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from ..tables import Column
    from .formulas import Formula
    from .plan import Cut, Plan
    from .query import Condition, Term, Value

Code = Literal[
    "Bound", "UnlistedText", "UnlistedGroup", "HiddenGroups", "Range", "RowLimit", "RepeatedPerson", "WithoutPerson"
]
CODES: tuple[Code | settings.Code, ...] = (*get_args(Code), *get_args(settings.Code))
LISTED_ONLY = "listed values only"


@dataclass(frozen=True)
class Loss:
    """One way in which a figure can differ."""

    code: Code | settings.Code
    of: tuple[str, ...]
    """The tables, the columns as `TABLE.COLUMN`, or the heading of a bound."""
    text: str


@dataclass(frozen=True)
class Test:
    """The use of a value in a condition. Text is given by the choices that the condition names."""

    ranges: tuple[tuple[int, int], ...]
    is_negated: bool
    texts: frozenset[str]


Use = Test | Literal["presence", "group", "any"]
"""What an analysis needs to know about a value."""


class Losses:
    """The losses of one plan."""

    def __init__(self, plan: Plan, *, has_settings: bool = True) -> None:
        """Without `has_settings`, the list omits what `settings` reports."""
        self._plan = plan
        query = plan.query
        shared = Finder(plan)
        shared.read_people()
        self._own = []
        for term in query.measures:
            finder = Finder(plan)
            finder.read_term(term)
            found = finder.found | shared.found | set(unidentified_rows(plan))
            self._own.append({loss for loss in found if has_settings or loss.code in get_args(Code)})

    def of(self, formula: Formula) -> list[Loss]:
        """Returns the losses of a measure or a mean. A calculated figure inherits those of its inputs."""
        found: set[Loss] = set()
        for index in self._plan.inputs_of(formula):
            found |= self._own[index]
            found.update(bound_loss(cut, self._plan) for cut in self._plan.cuts if cut.measure in (None, index))
        if any(isinstance(term, Total) for term in terms_of(formula)):
            found.add(Loss("HiddenGroups", (), "A total leaves out the groups that are too small to show."))
        return in_order(found)

    def qualifier(self, formula: Formula) -> str:
        """Returns the few words that belong in the heading of a column."""
        plan = self._plan
        codes = {loss.code for loss in self.of(formula)}
        indexes = self._plan.inputs_of(formula)
        cuts = [cut for cut in plan.cuts if cut.measure in indexes]
        words = []
        if isinstance(formula, Figure):
            if formula.kind == "measure" and plan.measures[formula.index].kind == "rows":
                words.append("rows that identify a person")
            words += [bound_words(cut, plan, is_count=len(indexes) == 1) for cut in reversed(cuts)]
        elif cuts:
            words.append("from capped values")
        words += ["of the groups shown"] if "HiddenGroups" in codes else []
        words += [LISTED_ONLY] if "UnlistedText" in codes else []
        return ", ".join(words)


class Finder:
    """Follows values to the columns from which they come, and collects the losses on the way."""

    def __init__(self, plan: Plan) -> None:
        self.found: set[Loss] = set()
        self._plan = plan
        self._query = plan.query
        self._sources: set[str] = set()
        self.compared: list[dict[str, Dates]] = []
        """Each set of date columns that must be on the same clock, by `TABLE.COLUMN`."""

    def read_all(self) -> Finder:
        """Reads the whole query."""
        self.read_people()
        for term in self._query.measures:
            self.read_term(term)
        return self

    def read_people(self) -> None:
        """Reads what decides who is counted, and in which group."""
        query = self._query
        for name in (*query.people, *query.excluded):
            self._source(name)
        for condition in query.conditions:
            self._condition(condition)
        for step in query.steps:
            self._value(step.day, "any")
            self._value(step.after, "any")
            self._compare([step.day, step.after])
        for axis in query.axes:
            self._compare(axis.members.values())
            if isinstance(axis.scale, Presence) and isinstance(axis.value, RowCount):
                self._source(axis.value.source)
            else:
                for value in axis.members.values() or [axis.value]:
                    self._value(value, "group")

    def read_term(self, term: Term) -> None:
        """Reads what a person adds to a measure."""
        if term.each:
            self._rows(term.each)
        if term.value:
            self._value(term.value, "presence" if term.kind == "count" else "any")

    def _source(self, name: str) -> None:
        if name not in self._sources:
            self._sources.add(name)
            source = self._query.sources[name]
            if source.parent:
                self._source(source.parent)
            for condition in source.conditions:
                self._condition(condition)

    def _rows(self, source: str) -> None:
        """Reads the rows of a source. The row limit never removes all of them, so presence alone is not affected."""
        self._source(source)
        table = self._plan.table(source)
        if table.has_several:
            which = f"the earliest {counted(table.most_rows, 'row')}" if table.day else counted(table.most_rows, "row")
            later = ", so later dates can be missing" if table.day else ""
            text = f"Of each person in {table.name}, at most {which} can be used{later}."
            self.found.add(Loss("RowLimit", (table.name,), text))

    def _condition(self, condition: Condition) -> None:
        column = self._plan.column(condition.value)
        choices = column.choices if isinstance(column, Texts) else ()
        texts = frozenset(text for least, most in condition.ranges for text in choices[max(least, 0) : most + 1])
        self._value(condition.value, Test(condition.ranges, condition.is_negated, texts))

    def _compare(self, values: Iterable[Value]) -> None:
        """Reads values whose dates are compared, subtracted or put on one calendar."""
        fields = [(self._plan.table(one.source), one.column) for value in values for one in fields_in(value)]
        columns = {f"{table.name}.{name}": table.columns[name] for table, name in fields}
        self.compared.append({name: column for name, column in columns.items() if isinstance(column, Dates)})

    def _value(self, value: Value, use: Use) -> None:
        self._compare(combined_in(value))
        match value:
            case Field(source, name):
                self._rows(source)
                table = self._plan.table(source)
                title, column = f"{table.name}.{name}", table.columns[name]
                if loss := column_loss(title, column, use):
                    self.found.add(loss)
                self.found.update(Loss(code, (title,), text) for code, text in settings.column_changes(title, column))
            case RowCount(source):
                self._rows(source)
            case Picked():
                self._picked(value, use)
            case Nearest(day, other, value=inner):
                self._value(day, "any")
                self._value(other, "any")
                self._value(inner, use)
            case Cases():
                self._cases(value, use)
            case Compound(_, conditions):
                for condition in conditions:
                    self._condition(condition)
            case Converted(inner, places=places) if places:
                self._value(inner, use)
            case Missing(inner, None):
                self._value(inner, "presence")
            case _:
                for child in children(value):
                    self._value(child, "any")

    def _cases(self, value: Cases, use: Use) -> None:
        for condition in value.conditions:
            self._condition(condition)
        for result in value.results:
            self._value(result, use if isinstance(value.column, Texts) or use == "presence" else "any")

    def _picked(self, value: Picked, use: Use) -> None:
        self._rows(value.source)
        table = self._plan.table(value.source)
        is_ordered = value.pick in ("first", "last")
        if is_ordered and value.order:
            self._value(value.order, "any")
        is_one_row = is_ordered or (not table.has_several and value.pick != "total")
        keeps_presence = use == "presence" and value.pick in ("least", "most")
        self._value(value.value, use if is_one_row or keeps_presence else "any")


def check_zones(plan: Plan, text: str) -> None:
    """Raises `RefusedError` if the analysis compares different time zones. A column without one can be in any."""
    for compared in Finder(plan).read_all().compared:
        zones = {name: column.time_zone for name, column in sorted(compared.items())}
        if len(set(zones.values())) > 1:
            columns = [f"{name} ({settings.shown(zone) if zone else 'no time zone'})" for name, zone in zones.items()]
            lines = enumerate(text.splitlines(), 1)
            raise RefusedError(
                next((number for number, line in lines if any(name in line for name in zones)), 1),
                f"{joined(columns, 'and')} cannot be compared, because their days can start at different times.",
                "Ask the owners to provide their tables again with the same time zone, as with the column choice "
                "`NAME=zone:Europe/Berlin`.",
            )


def combined_in(value: Value) -> Iterable[Value]:
    """Returns the operands that must be on the same clock if they are dates. A date of birth is on none."""
    if isinstance(value, Nearest):
        return value.day, value.other
    if isinstance(value, Age | Compound | Picked):
        return ()
    return value.results if isinstance(value, Cases) else children(value)


def fields_in(value: Value) -> Iterator[Field]:
    """Yields the columns whose values, or parts of them, are in a result. A duration is in no time zone."""
    if isinstance(value, Field):
        yield value
    elif isinstance(value, Picked | Nearest):
        yield from fields_in(value.value)
    elif not isinstance(value, Days | Nearby | Overlap):
        for part in combined_in(value):
            yield from fields_in(part)


def column_loss(name: str, column: Column, use: Use) -> Loss | None:
    """Returns the loss from the values that do not fit a column's description, unless they cannot affect this use."""
    if isinstance(column, Texts):
        return text_loss(name, column, use)
    is_clamped = isinstance(column, Integers) and column.is_clamped
    if is_clamped and use == "presence":
        return None
    if isinstance(use, Test):
        # A range that reaches an end of the column may have been longer in the text.
        ends = [end for least, most in use.ranges for end in (least, most + 1)]
        ends = [end for end in ends if abs(end) < UNBOUNDED or not is_clamped]
        is_inside = all(lowest(column) < end <= lowest(column) + column.width for end in ends)
        if is_inside and (is_clamped or not use.is_negated):
            return None
    kind = "Dates" if isinstance(column, Dates) else "Values"
    fate = "the nearest end" if is_clamped else "missing"
    return Loss("Range", (name,), f"{kind} of {name} outside {range_text(column)} count as {fate}.")


def text_loss(name: str, column: Texts, use: Use) -> Loss | None:
    """Returns the loss from unlisted values, which are all stored as `other`, or else as missing."""
    if use == "group":
        group = quoted(column.other or "no value")
        return Loss("UnlistedGroup", (name,), f"Values of {name} that its description does not list are in {group}.")
    if isinstance(use, Test):
        is_exact = column.other not in use.texts if column.other else not use.is_negated
    else:
        is_exact = use == "presence" and column.other is not None
    text = (
        f"Values of {name} that its description does not list cannot be told apart, so they are not matched or counted "
        "as in the file. To include them, ask the owner to describe the column with a code list."
    )
    return None if is_exact else Loss("UnlistedText", (name,), text)


def unidentified_rows(plan: Plan) -> list[Loss]:
    """Returns the losses that every measure has, because SQL can count any of them as rows."""
    losses = [Loss("WithoutPerson", plan.tables, "Only rows that identify a person are used.")]
    if single := [name for name, table in plan.described.items() if not table.has_several]:
        text = f"If a person has several rows in {joined(single, 'or')}, only one is used."
        losses.append(Loss("RepeatedPerson", tuple(single), text))
    ignored = {name: settings.ignored_in_identifiers(table) for name, table in plan.described.items()}
    for words in filter(None, set(ignored.values())):
        names = tuple(name for name in ignored if ignored[name] == words)
        losses.append(Loss("Matching", names, f"Identifiers that differ only in {words} count as one person."))
    return losses


def bound_loss(cut: Cut, plan: Plan) -> Loss:
    """Describes a bound of the analysis."""
    if cut.measure is None:
        text = f"A person counts in at most {counted(plan.most_groups, 'group')}, chosen at random."
    elif isinstance(measure := plan.measures[cut.measure], Sum):
        least, most = (plain_number(end, measure.decimals) for end in (measure.least, measure.most))
        text = f"A value of {cut.of} outside {least} to {most} counts as the nearest end."
    else:
        text = f"A person counts with at most {measure.most} of their {cut.of}{' in a group' * bool(plan.groupings)}."
    return Loss("Bound", (cut.of,), text)


def bound_words(cut: Cut, plan: Plan, *, is_count: bool) -> str:
    """Returns the bound on a measure for a heading, such as `at most 200 per person`."""
    index = cut.measure or 0
    measure = plan.measures[index]
    person = "person" if plan.most_groups == 1 else "person and group"
    if not isinstance(measure, Sum):
        return f"at most {measure.most if is_count else counted(measure.most, 'row')} per {person}"
    least, most = (plain_number(end, measure.decimals) for end in (measure.least, measure.most))
    limits = f"capped to {least} to {most}" if cut.can_raise else f"at most {most}"
    return f"{limits} per {'row' if plan.query.measures[index].each else person}"


def plain_number(scaled: int, decimals: int) -> str:
    """Writes a scaled number without trailing zeros."""
    text = number_text(scaled, decimals)
    return text.rstrip("0").removesuffix(".") if decimals else text


def in_order(losses: Iterable[Loss]) -> list[Loss]:
    """Sorts losses, with those that usually matter most first."""
    return sorted(set(losses), key=lambda loss: (CODES.index(loss.code), loss.of, loss.text))
