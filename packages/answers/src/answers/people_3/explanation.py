"""Explains a plan in plain sentences, for the people who approve an analysis or ask a question.

The sentences come from the plan rather than from the text, so they describe what the engine computes. The
idioms with which the SQL translator spells out SQL's rules get plain words, but only words that are exactly equivalent.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING

from ..lines import MOST_DAYS
from ..ranges import number_text
from ..tables import LARGEST_MOST_ROWS, Dates, Integers, Texts
from .operand import lowest
from .plan import Sum
from .query import (
    HOLDS,
    UNBOUNDED,
    Age,
    Aggregate,
    Arithmetic,
    Cases,
    Compound,
    Condition,
    Constant,
    Converted,
    DatePart,
    Days,
    Detail,
    Edges,
    Field,
    Meeting,
    Missing,
    Nearby,
    Nearest,
    Overlap,
    Periods,
    Picked,
    Presence,
    RowCount,
    Truth,
    conjuncts,
    inputs_of,
    is_always_known,
    marked,
    references,
)
from .size import joined_values
from .ties import shuffled_tables

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from ..tables import Column
    from .plan import Grouping, Measure, Plan
    from .query import Axis, Step, Term, Value

MOST_LISTED = 12
"""The number of a condition's values that are spelled out. The text of the analysis lists them all."""

PICKS = {
    "total": "the person's total of {}",
    "first": "{} in the person's earliest row",
    "last": "{} in the person's latest row",
    "least": "the person's lowest value of {}",
    "most": "the person's highest value of {}",
    "distinct": "the person's number of different values of {}",
}
DATE_PICKS = {**PICKS, "least": "the person's earliest {}", "most": "the person's latest {}"}
OPPOSITES = {"at least": "below", "at most": "above", "on or after": "before", "on or before": "after"}
DATE_COMPARISONS = {"below": "before", "above": "after", "at least": "on or after", "at most": "on or before"}
HAS = "the person has "
"""The start of a condition that `those` can turn into "the people who have"."""
ROW_TESTS: dict[object, bool] = {((1, UNBOUNDED),): True, ((0, 0),): False}
"""The ranges of a row count that stand for SQL's EXISTS and NOT EXISTS."""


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
            parts = [part for one in source.conditions for part in conjuncts(one)]
            conditions = ", and ".join(map(self._condition, without_implied(parts)))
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
                f"{joined(list(query.leaders), 'and')} that belong to that group."
            )
        if any(query.member(name) for value in joined_values(query) for name in references(value)):
            yield "However, a value or condition that is evaluated for each row sees all of the person's rows."
        required = [name for name in query.people if query.member(name)]
        if query.needs_all and len(required) > 1 and any(axis.shared for axis in query.axes):
            yield f"A person counts only in groups in which they have rows of each of {joined(required, 'and')}."
        yield from self._measures()
        if quantiles := self.plan.quantiles:
            percents = joined([f"{percent}%" for percent in quantiles.percents], "and")
            yield f"Estimates the quantiles at {percents} from the bands of {groupings[-1].heading}."
        yield from self._rules()
        yield from self._show_lines()

    def _show_lines(self) -> Iterator[str]:
        for derived in self.plan.derived:
            yield f"Calculates {quoted(derived.label)} from the noisy figures, as {derived.heading}."
        if listing := self.plan.listing:
            yield (
                f"Lists the groups {'; '.join(listing.lines)}. This uses the noisy figures. The answer still contains "
                "the other groups, so its recipients can read them."
            )

    def _measures(self) -> Iterator[str]:
        plan = self.plan
        means = {plan.means[index].sum for kind, index in plan.requested if kind == "mean"}
        for index, (term, measure) in list(enumerate(zip(plan.query.measures, plan.measures, strict=True)))[1:]:
            if index not in means:
                yield self._measure(term, measure)
            elif rate := self._rate(term):
                yield rate
            else:
                mean = f"Divides this sum by the number of these {'rows' if term.each else 'people'} to give the mean."
                yield f"{self._measure(term, measure)} {mean}"

    def _rate(self, term: Term) -> str | None:
        """Describes a mean of 1 or 100 for the people or rows that meet a condition, and of 0 for all others."""
        value = term.value
        if not isinstance(value, Cases) or len(value.conditions) > 1:
            return None
        for top, name in ((1, "share"), (100, "percentage")):
            if term.bounds == (0, top) and value.results == (Constant(Integers(top, top)), Constant(Integers(0, 0))):
                members = those(term, self._condition(value.conditions[0]))
                limit = (
                    f" A person's rows in a group are weighted to count as at most {counted(term.most_values, 'row')}."
                )
                rate = f"Reports the {name} of {members}, and a sum to which each of them adds {top}."
                return rate + limit if term.each else rate
        return None

    def _rules(self) -> Iterator[str]:
        """Yields the rules that affect this analysis, but that its text does not show."""
        parts = self.plan.query.parts
        query = self.plan.query
        measured = [RowCount(term.each) if term.each else term.value for term in query.measures]
        sources = {part.source for one in measured if one for part in inputs_of(one) if isinstance(part, Aggregate)}
        repeated = sorted(name for name in sources if not query.divider(name) and self.plan.table(name).has_several)
        if repeated and self.plan.most_groups > 1:
            yield f"All of a person's rows in {joined(repeated, 'and')} count again in each of the person's groups."
        if tables := sorted(shuffled_tables(self.plan)):
            yield (
                f"Where one row of {joined(tables, 'or')} is chosen, the date decides, then the time of day if it is "
                "recorded, and then chance."
            )
        latest = [self.plan.table(part.source) for part in parts if isinstance(part, Picked) and part.pick == "last"]
        for name, most in {table.name: table.most_rows for table in latest}.items():
            yield f"The latest row is chosen among the person's earliest {counted(most, 'row')} in {name}."
        for day in dict.fromkeys(part.day for part in parts if isinstance(part, Detail) and part.kind == "hour"):
            column = self.plan.column(day)
            if isinstance(column, Dates) and column.time_zone:
                yield f"The hours of {simple_value(day)} are in the time zone {column.time_zone}."
        periods = [part for part in parts if isinstance(part, Overlap | Meeting)]
        if any(one.start != one.end or one.other_start != one.other_end for one in periods):
            yield "A period with an empty end is still open."
        for end in dict.fromkeys(part for part in parts if self._skips_open_ends(part)):
            yield (
                f"Periods that are still open do not count towards {self._value(end)}, nor do ends that are invalid "
                "or outside the described range. It is missing if no other end remains, which need not mean that a "
                "period is open."
            )

    def _skips_open_ends(self, value: Value) -> bool:
        if not isinstance(value, Picked) or value.pick not in ("least", "most") or not isinstance(value.value, Field):
            return False
        column = self.plan.column(value)
        return self.plan.table(value.source).has_several and isinstance(column, Dates) and not column.hides_dropped

    def _people(self) -> str:
        query = self.plan.query
        if query.needs_all:
            tables = joined([f"in {name}" for name in query.people], "and")
        else:
            tables = f"in at least one of {joined(query.people, 'and')}"
        excluded = f", but not in {joined(query.excluded, 'or')}" if query.excluded else ""
        return f"Counts the people who are {tables}{excluded}."

    def _value(self, value: Value) -> str:
        match value:
            case Picked():
                words = self._picked(value)
            case Days():
                words = f"the number of days from {self._value(value.start)} to {self._value(value.end)}"
            case Age():
                birth = "year" if value.is_year else "date"
                words = f"the age at {self._value(value.day)} (with {self._value(value.born)} as the {birth} of birth)"
            case Constant(column=Texts(choices=choices)):
                words = quoted(choices[0])
            case Constant(column=column):
                words = range_words(lowest(column), lowest(column), column, None)
            case Converted(value=inner) | Detail(day=inner, kind="end"):
                words = self._value(inner)
            case DatePart(part=part) | Detail(kind=part):
                words = f"the {part}{' (1 is Monday)' if part == 'weekday' else ''} of {self._value(value.day)}"
            case Arithmetic():
                words = self._arithmetic(value)
            case Cases():
                words = self._cases(value)
            case Nearest():
                words = self._nearest(value)
            case Field() | RowCount() | Nearby() | Overlap():
                words = simple_value(value)
            case _:
                words = f"whether {self._truth(value, '')}"
        return words

    def _picked(self, value: Picked) -> str:
        words = self._value(value.value)
        table = self.plan.table(value.source)
        if not table.has_several:
            return words
        words = (DATE_PICKS if isinstance(self.plan.column(value), Dates) else PICKS)[value.pick].format(words)
        if value.order and (value.order.column != table.day or not isinstance(value.value, Field | Detail)):
            words += f" by {simple_value(value.order)}"
        return words

    def _arithmetic(self, value: Arithmetic) -> str:
        ending = " days" if isinstance(value.column, Dates) else ""
        if value.operator == "divided by":
            ending = f", rounded down to a multiple of {range_words(1, 1, value.column, None)}"
        left, right = self._value(value.left), self._value(value.right)
        first = unconverted(value.left)
        if isinstance(first, Arithmetic) and {first.operator, value.operator} <= {"plus", "minus"}:
            left = f"{left[1:-1]},"
        elif isinstance(first, Days):
            left += ","
        return f"({left} {value.operator} {right}{ending})"

    def _cases(self, value: Cases) -> str:
        results = [*map(self._value, value.results), "no value"]
        is_known = Condition(Missing(unconverted(value.results[0])), HOLDS, is_negated=True)
        # The translator writes COALESCE in this way.
        if value.conditions == (is_known,):
            return f"({results[0]}, or if that is missing, {results[1]})"
        cases = [f"{result} if {self._condition(one)}" for one, result in zip(value.conditions, results, strict=False)]
        has_default = len(value.results) > len(cases)
        is_decided = all(is_always_known(one.value) for one in value.conditions)
        missing = ", even if a value is missing" if has_default and not is_decided else ""
        return f"({', otherwise '.join(cases)}, and {results[len(cases)]} in all other cases{missing})"

    def _nearest(self, value: Nearest) -> str:
        window = f"{value.least} to {value.most} days {'after' if value.direction > 0 else 'before'}"
        columns = [self.plan.column(day) for day in (value.day, value.other)]
        is_timed = value.least == 0 and all(isinstance(column, Dates) and column.has_time for column in columns)
        row = f"the nearest row with {simple_value(value.other)} {window} {simple_value(value.day)}"
        return f"{self._value(value.value)} in {row}{same_day(value.direction if is_timed else 0)}"

    def _condition(self, condition: Condition) -> str:
        value = condition.value
        if isinstance(value, Picked) and not self.plan.table(value.source).has_several:
            value = value.value
        if isinstance(value, Truth):
            return self._truth(value, "not " if condition.is_negated else "")
        if isinstance(value, Overlap):
            verb = "overlaps no" if condition.is_negated else "overlaps a"
            own = period(value.start, value.end)
            return f"{own} {verb} row of {value.other_start.source} ({period(value.other_start, value.other_end)})"
        if isinstance(value, Nearby) and condition.ranges == ((1, LARGEST_MOST_ROWS),):
            return f"{HAS}{'no' if condition.is_negated else 'a'} row with {nearby_words(value)}"
        if isinstance(value, RowCount) and condition.ranges in ROW_TESTS:
            return f"{HAS}{'no' if ROW_TESTS[condition.ranges] == condition.is_negated else 'a'} row in {value.source}"
        if isinstance(value, Days) and len(condition.ranges) == 1:
            [(least, most)] = condition.ranges
            if least * most >= 0 and UNBOUNDED not in (-least, most):
                return self._window(value, condition)
        return self._listed(value, condition)

    def _window(self, days: Days, condition: Condition) -> str:
        """Describes a range of days on one side of a date."""
        [ends] = condition.ranges
        near, far = sorted(map(abs, ends))
        is_before = days.direction < 0 or ends[0] < 0
        side, opposite = ("before", "later") if is_before else ("after", "earlier")
        day, start = self._value(days.end), self._value(days.start)
        dates = [one for one in map(self.plan.column, (days.start, days.end)) if isinstance(one, Dates)]
        is_endless = far == MOST_DAYS and all((one.most - other.least).days <= far for one in dates for other in dates)
        window = f"{near} to {far} days {side}" if far else "on the same day as"
        if is_endless:
            window = f"at least {counted(near, 'day')} {side}" if near else f"on or {side}"
        if not condition.is_negated:
            return f"{day} is {window} {start}{same_day(days.direction if days.times else 0)}"
        if is_endless and not near:
            return f"{day} is {opposite} than {start} ({'by date and then time' if days.times else 'by date alone'})"
        return f"{day} is not {window} {start}{f' (or is {opposite} on the same day)' if days.times else ''}"

    def _listed(self, value: Value, condition: Condition) -> str:
        column = self.plan.column(value)
        most_rows = self.plan.table(value.other.source).most_rows if isinstance(value, Nearby) else None
        if isinstance(column, Texts):
            indexes = (index for least, most in condition.ranges for index in range(least, most + 1))
            values = [quoted(column.choices[index]) for index in indexes]
        else:
            values = [range_words(least, most, column, most_rows) for least, most in condition.ranges]
        if len(values) > MOST_LISTED:
            values[MOST_LISTED - 1 :] = [f"one of {len(values) - MOST_LISTED + 1} others"]
        if condition.is_negated and len(values) > 1 and UNBOUNDED in (-condition.ranges[0][0], condition.ranges[-1][1]):
            return f"{self._value(value)} is neither {' nor '.join(values)}"
        for side, opposite in OPPOSITES.items():
            if condition.is_negated and len(values) == 1 and values[0].startswith(side):
                return f"{self._value(value)} is {opposite}{values[0].removeprefix(side)}"
        return f"{self._value(value)} is {'not ' if condition.is_negated else ''}{joined(values, 'or')}"

    def _truth(self, value: Truth, negation: str) -> str:
        if isinstance(value, Missing):
            tested = value.value
            # SQL's test for a SUM that is NULL. An open end is not unknown, so `_rules` explains its case instead.
            if isinstance(tested, Picked) and tested.pick == "most" and not self._skips_open_ends(tested):
                row = f"row of {tested.source} in which {self._value(tested.value)} is known"
                return f"{HAS}{'a' if negation else 'no'} {row}"
            state = "empty or after the described range" if value.dropped else f"{negation}missing"
            return f"{self._value(value.value)} is {state}"
        if isinstance(value, Compound):
            parts = without_implied(value.conditions) if value.needs_all else value.conditions
            conditions = "; ".join(map(self._condition, parts))
            if len(parts) == 1:
                return conditions
            return f"{'all of these hold' if value.needs_all else 'at least one of these holds'}: ({conditions})"
        if isinstance(value, Meeting):
            periods = (value.start, value.end), (value.other_start, value.other_end)
            own, other = (" to ".join(map(self._value, dict.fromkeys(ends))) for ends in periods)
            return f"{own} {'does not overlap' if negation else 'overlaps'} {other}"
        words = {"equals": "equal to", **(DATE_COMPARISONS if isinstance(self.plan.column(value.left), Dates) else {})}
        comparison = words.get(value.operator, value.operator)
        columns = map(self.plan.column, (value.left, value.right))
        times = " (ignoring the time of day)" if all(isinstance(one, Dates) and one.has_time for one in columns) else ""
        return f"{self._value(value.left)} is {negation}{comparison} {self._value(value.right)}{times}"

    def _grouping(self, axis: Axis, grouping: Grouping) -> str:
        if isinstance(axis.scale, Presence):
            return f"Groups the people by whether they are in {grouping.heading}."
        scale = ""
        if isinstance(axis.scale, Periods):
            scale = f", with a group for each {axis.scale.period}"
        elif isinstance(axis.scale, Edges):
            scale = (
                f", into {joined(grouping.labels, 'and')}"
                if axis.scale.is_listed
                else ", in bands that double in width"
            )
        elif grouping.bands:
            scale = f", in {counted(len(grouping.bands), 'band')}"
        if axis.each:
            several = "A person counts in every group in which they have a row."
            rows = [f"the rows of {source} by {self._value(value)}" for source, value in axis.members.items()]
            return f"Groups {joined(rows, 'and')}{', using the same groups' if axis.shared else ''}{scale}. {several}"
        return f"Groups the people by {self._value(axis.value)}{scale}."

    def _measure(self, term: Term, measure: Measure) -> str:
        value, guard = term.value, None
        # An `if` without `else`, as in SQL's FILTER, only selects the people or rows that count.
        if isinstance(value, Cases) and len(value.results) == 1:
            guard = value.conditions[0]
            value = value.results[0]
        words = self._value(value) if value else ""
        tests = [f"{words} is known"] if value and not is_always_known(value) else []
        if guard:
            tests.append(self._condition(guard))
        members = those(term, " and ".join(tests))
        if isinstance(measure, Sum):
            least = number_text(measure.least, measure.decimals)
            most = number_text(measure.most, measure.decimals)
            among = f" for {members}" if guard else ""
            return f"Adds up {words}{among}, counting each {'row' if term.each else 'person'} as {least} to {most}."
        if isinstance(term.value, Picked) and (condition := marked(term.value)):
            return f"Counts the people who have a row of {term.value.source} in which {self._condition(condition)}."
        return f"Counts {members}{f', at most {measure.most} per person and group' if term.each else ''}."


def those(term: Term, holds: str) -> str:
    """Describes the people or rows of a term that meet a condition. Only rows can have an empty condition."""
    if term.each:
        return f"the rows of {term.each}{' in which ' if holds else ''}{holds}"
    return f"the people who have {holds.removeprefix(HAS)}" if holds.startswith(HAS) else f"the people for whom {holds}"


def without_implied(conditions: Sequence[Condition]) -> list[Condition]:
    """Drops `X not A` from conditions that must all hold, if another one requires X to be a value outside A.

    The translator adds such a test for the placeholder of unlisted text, for example in every test of a Boolean.
    """
    return [one for one in conditions if not any(implies(other, one) for other in conditions)]


def implies(listed: Condition, excluded: Condition) -> bool:
    """Returns whether one condition lists values, none of which the other condition excludes."""
    if listed.is_negated or not excluded.is_negated or listed.value != excluded.value:
        return False
    return all(most < start or end < least for least, most in listed.ranges for start, end in excluded.ranges)


def unconverted(value: Value) -> Value:
    """Returns a value without its conversion, which changes only how the value is stored."""
    return value.value if isinstance(value, Converted) else value


def simple_value(value: Field | RowCount | Nearby | Overlap) -> str:
    """Describes a value that does not depend on how a table is described."""
    if isinstance(value, Field):
        return f"{value.source}.{value.column}"
    if isinstance(value, RowCount):
        return f"the person's number of rows in {value.source}"
    if isinstance(value, Overlap):
        return f"the overlap of {period(value.start, value.end)} with {period(value.other_start, value.other_end)}"
    return f"the number of rows with {nearby_words(value)}"


def nearby_words(value: Nearby) -> str:
    """Describes the dates that are in a row's window."""
    window = f"{value.least} to {value.most} days after"
    if value.least < 0 or value.direction < 0:
        window = f"{-value.most} to {-value.least} days before"
    words = f"{simple_value(value.other)} {window} {simple_value(value.day)}"
    return words + same_day(value.direction)


def same_day(direction: int) -> str:
    """Says which times a window excludes on day 0, if any."""
    return f" (but not {'earlier' if direction > 0 else 'later'} on the same day)" if direction else ""


def step_sentence(number: int, step: Step) -> str:
    """Describes a funnel step, including which rows open its window and whether the same day counts."""
    after = simple_value(step.after)
    start = f"any {after}" if step.is_after_any else f"the person's first {after}"
    if number > 2:
        start += f" in step {number - 1}"
    return (
        f"A person reaches step {number} with a row in which {simple_value(step.day)} is {step.least} to {step.most} "
        f"days after {start}. The same day {'does not count' if step.least else 'counts'}"
        f"{', unless the time is earlier' if step.is_timed else ''}."
    )


def period(start: Field, end: Field) -> str:
    """Describes the period between two date columns, which can be the same column."""
    return simple_value(start) if start == end else f"{simple_value(start)} to {simple_value(end)}"


def range_words(least: int, most: int, column: Column | None, largest: int | None) -> str:
    """Describes a range of dates or scaled numbers. `largest` is a number that the value cannot exceed."""
    if UNBOUNDED in (-least, most):
        return open_range_words(least, most, column)
    if isinstance(column, Dates):
        ends = [date.fromordinal(day).isoformat() for day in (least, most)]
    else:
        decimals = 0 if column is None or isinstance(column, Texts) else column.decimals
        ends = [number_text(number, decimals) for number in (least, most)]
    if least == most:
        return ends[0]
    return f"at least {ends[0]}" if largest is not None and most >= largest else " to ".join(ends)


def open_range_words(least: int, most: int, column: Column | None) -> str:
    """Describes a range that is open at one end or at both."""
    if -least == most:
        return "any value"
    edge, side = (least, "at least") if most == UNBOUNDED else (most, "at most")
    if isinstance(column, Dates):
        if not 1 <= edge <= date.max.toordinal():
            return "outside the calendar"
        side = DATE_COMPARISONS[side]
    return f"{side} {range_words(edge, edge, column, None)}"


def quoted(text: str) -> str:
    """Puts a party's text in quotation marks, which the text cannot close."""
    return "“" + text.replace("“", "'").replace("”", "'") + "”"


def counted(number: int, noun: str) -> str:
    """Returns a number with a noun in the singular or plural."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def joined(items: Sequence[str], link: str) -> str:
    """Joins items into a list such as `a, b and c`."""
    return items[0] if len(items) == 1 else f"{', '.join(items[:-1])} {link} {items[-1]}"
