"""Writes values and conditions in the query language. All text from the SQL passes through `quotation`."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import date
from fractions import Fraction

from answers.lines import MOST_DAYS
from answers.ranges import number_text
from answers.tables import MOST_CHOICE_CHARACTERS, Dates, is_clean
from answers.words import shown
from sqlglot import exp

from .calculations import AS_DATE, fixed_date
from .expressions import NUMBERING
from .logic import (
    NONE,
    SOME,
    all_of,
    alternatives,
    any_of,
    choice,
    complement,
    includes,
    mirrored,
    missing,
    negated,
    present,
    step_of,
    within,
)
from .model import (
    DAY,
    EVERYTHING,
    NULL,
    ONE,
    RATIO_DECIMALS,
    ZERO,
    AllOf,
    AnyOf,
    Arithmetic,
    Band,
    Cell,
    Choice,
    Condition,
    Constant,
    Count,
    Limit,
    Listed,
    Matches,
    Node,
    Overlap,
    Part,
    Pick,
    Quotient,
    Ranges,
    Rank,
    Ratio,
    Renamed,
    Rows,
    Shifted,
    Span,
    Truncated,
    Value,
    Window,
    Within,
    choices_of,
    column_of,
    decimals_of,
    extent_of,
    kind_of,
    number,
)
from .refusal import RefusedError, at
from .texts import among, is_listed, placeholder_of
from .windows import ORDERED

MISLEADING = re.compile("[\u2028-\u202e\u2066-\u2069]")
"""Line separators, and the characters that change the direction in which approvers would see the rest of a line."""
CALCULATED = (Arithmetic, Band, Ratio, Window, Shifted)
WITH_PARAMETER = {"=": "{}", "<>": "not {}", "<": "below {}", ">": "above {}", "<=": "{} or less", ">=": "{} or more"}


def quotation(text: str) -> str:
    """Returns text as a single quoted word."""
    if not is_clean(text) or MISLEADING.search(text):
        way_out = f"Use 1 to {MOST_CHOICE_CHARACTERS} characters, without control characters or outer spaces."
        raise RefusedError(f"{shown(text)} cannot appear in an analysis.", way_out)
    return '"' + text.replace('"', '""') + '"'


def numeral(exact: Limit) -> str:
    """Returns a number with as few decimals as possible."""
    decimals = decimals_of(number(Fraction(exact)))
    return number_text(int(exact * 10**decimals), decimals)


@dataclass(frozen=True)
class Phrases:
    """Writes parts of lines."""

    name: Callable[[Rows], str]
    origins: Mapping[Node, exp.Expr]
    definitions: dict[str, str]
    """The name of each value that needs a `let` line."""
    source: str = ""
    """The table or subset whose row is being examined."""

    def of(self, rows: Rows) -> Phrases:
        """Returns the writer for values of these rows."""
        return replace(self, source=self.name(rows))

    def operand(self, value: Value) -> str:
        """Writes a value, in parentheses unless it is simple."""
        text = self.value(value)
        is_simple = isinstance(value, Constant) or re.fullmatch(r"((least|most|total) )?\S+", text)
        return text if is_simple else f"({text})"

    def subject(self, value: Value) -> str:
        """Writes a value that other words follow."""
        text = self.value(value)
        return f"({text})" if text.startswith("if ") or isinstance(value, CALCULATED) else text

    def value(self, value: Value) -> str:
        """Writes a value."""
        with at(self.origins.get(value)):
            return self._from_rows(value) or self._calculated(value)

    def _from_rows(self, value: Value) -> str | None:
        match value:
            case Cell(_, column):
                return f"{self.source}.{column}"
            case Count(rows, distinct):
                return f"count distinct {self.of(rows).operand(distinct)}" if distinct else f"count {self.name(rows)}"
            case Pick("only", rows, inner):
                return self.of(rows).value(inner)
            case Pick("sum"):
                return self.value(Choice(present(value), replace(value, how="total"), NULL))
            case Pick(how, rows, inner):
                return f"{how} {self.of(rows).operand(inner)}"
            case Window(day, rows, column, nearest=nearest):
                name = self.name(rows)
                sought = f"nearest {name}.{nearest} dated" if nearest else "count"
                return f"{sought} {name}.{column} {days_of(value)} {self.value(day)}"
            case Overlap():
                return self.value(Choice(within(value, SOME), ONE, Choice(within(value, NONE), ZERO, NULL)))
        return None

    def _calculated(self, value: Value) -> str:
        match value:
            case Constant("text" | "boolean", text=text):
                return quotation(text)
            case Constant("number" | "date", exact):
                return constant_text(value, exact)
            case Choice(condition, then, otherwise) if then == NULL or fills_open_end(value):
                return self.value(Choice(negated(condition), otherwise, then))
            case Choice(condition, then, otherwise):
                first = f"if ({self.condition(condition)}) then {self.operand(then)}"
                return first if otherwise == NULL else f"{first} else {self.value(otherwise)}"
            case Arithmetic(operator, left, right):
                return f"{self.operand(left)} {operator} {self.operand(right)}"
            case Band(inner, width, factor):
                quotient = f"{self.operand(inner)} divided by {numeral(width)} to 0 decimals"
                return quotient if factor == 1 else f"({quotient}) times {numeral(factor)}"
            case Ratio(inner, divisor):
                return f"{self.operand(inner)} divided by {self.operand(divisor)} to {RATIO_DECIMALS} decimals"
            case Span("days", start, end):
                return f"days from {self.operand(start)} to {self.operand(end)}"
            case Span("years"):
                return self._signed_age(value)
            case Part(name, inner):
                return f"{name} of {self.operand(inner)}"
            case Shifted(inner, microseconds) if not microseconds % DAY:
                return (
                    f"{self.operand(inner)} {'minus' if microseconds < 0 else 'plus'} {abs(microseconds) // DAY} days"
                )
            case Renamed(inner, results, unlisted):
                classes: Value = NULL
                for text in sorted(set(results), key=lambda one: (one == unlisted, one), reverse=True):
                    classes = choice(among(value, text.__eq__), Constant("text", text=text), classes)
                # The engine lists the loss of unlisted text if a condition tests for it.
                return self.value(classes if unlisted else Choice(is_listed(inner), classes, NULL))
        raise unwritable(value)

    def _age(self, born: Value, day: Value) -> str:
        # Without parentheses, "age at least …" would read like a comparison.
        when = self.value(day)
        return f"age at {f'({when})' if ' ' in when else when} born {self.operand(born)}"

    def _signed_age(self, age: Span) -> str:
        """Writes SQL's age, which is zero or negative before the birth, where the engine's age is missing."""
        usual = self._age(age.start, age.end)
        if extent_of(age)[0] >= 0:
            return usual
        text = f"if ({usual} is not missing) then {usual} else 0 minus ({self._age(age.end, age.start)})"
        return self.definitions.setdefault(text, f"age_in_years_{len(self.definitions) + 1}".removesuffix("_1"))

    def condition(self, condition: Condition) -> str:
        """Writes a condition."""
        with at(self.origins.get(condition)):
            match condition:
                case Matches(value, operator, parameter):
                    return f"{self.subject(value)} {WITH_PARAMETER[operator].format('$' + parameter)}"
                case Within():
                    return self._test(condition)
                case AllOf(parts) | AnyOf(parts) if parts:
                    return linked(
                        "and" if isinstance(condition, AllOf) else "or", [self.condition(one) for one in parts]
                    )
            raise RefusedError("This condition is the same for all rows.", "Remove it.")

    def _test(self, test: Within) -> str:
        value, ranges = test.value, test.ranges
        is_sum = isinstance(value, Pick) and value.how == "sum"
        if ranges in ((), EVERYTHING):
            known = replace(value, how="most") if isinstance(value, Pick) and is_sum else value
            return f"{self.subject(known)} is {'not ' if ranges else ''}missing"
        if isinstance(value, Pick) and is_sum:
            total = within(replace(value, how="total"), ranges)
            if includes(ranges, 0) != test.or_missing:
                total = any_of(total, missing(value)) if test.or_missing else all_of(total, present(value))
            return self.condition(total)
        if isinstance(value, Listed) and not placeholder_of(value.value):
            # Unlisted text is missing.
            filled, empty = (f"{self.subject(value.value)} is {word}missing" for word in ("not ", ""))
            if ranges == SOME:
                return linked("or", [filled, empty][: 1 + test.or_missing])
            return linked("and", [empty, filled][: 2 - test.or_missing])
        if test.or_missing:
            return self.condition(AnyOf((Within(value, ranges), *alternatives(missing(value)))))
        negation = "not " if ranges == NONE else ""
        match value:
            case Listed(inner):
                return f"{self.subject(inner)} {'' if negation else 'not '}{quotation(placeholder_of(inner) or '')}"
            case Window(day, rows, column, nearest=None) if ranges in (SOME, NONE):
                return f"{self.value(day)} {negation}{days_of(value, is_reversed=True)} any {self.name(rows)}.{column}"
            case Overlap(start, end, rows, columns):
                own = " to ".join(dict.fromkeys(map(self.value, (start, end))))
                other = " to ".join(f"{self.name(rows)}.{column}" for column in dict.fromkeys(columns))
                return f"{own} {negation}overlaps any {other}"
            case Span("microseconds"):
                return linked("or", [self._order(value, least, most) for least, most in ranges])
            case Span("years", born, day) if ranges[0][0] > 0:
                return f"{self._age(born, day)} {listing(test)}"
            case Span("days", right, left) | Arithmetic("minus", left, right) if word := sign_word(test):
                return f"{self.operand(left)} {word} {self.operand(right)}"
            case Span("days") if ranges[-1][1] <= 0 and ranges[0][0] < 0:
                return self._test(mirrored(test))
        return f"{self.subject(value)} {listing(test)}"

    def _order(self, span: Span, least: Limit, most: Limit) -> str:
        """Writes the order of two moments as windows, which respect the time of day on day 0."""
        limits = [*extent_of(span.start), *extent_of(span.end)]
        after, before = (f"0 to {MOST_DAYS} days {side}" for side in ("after", "before"))
        windows: dict[tuple[Limit, Limit], list[str]] = {
            (0, math.inf): [after],
            (1, math.inf): [f"not {before}"],
            (-math.inf, 0): [before],
            (-math.inf, -1): [f"not {after}"],
            (0, 0): ["0 to 0 days after", "0 to 0 days before"],
        }
        if (least, most) not in windows or max(limits) - min(limits) > MOST_DAYS:
            way_out = f"{ORDERED} For a duration, write `date_diff('hour', a, b) >= 24`, which ignores the minutes."
            raise RefusedError("Times of day can be ordered, but windows count whole days.", way_out)
        return linked(
            "and", [f"{self.operand(span.end)} {one} {self.operand(span.start)}" for one in windows[least, most]]
        )


def fills_open_end(value: Choice) -> bool:
    """Returns whether a value is like `COALESCE(stop, …)`. It must test `is missing`, which excludes a dropped end."""
    test = value.condition
    if not isinstance(test, Within) or test != present(test.value) or value.otherwise == NULL:
        return False
    column = column_of(test.value)
    return isinstance(column, Dates) and not column.hides_dropped and test.value in value.then.walk()


def unwritable(value: Value) -> RefusedError:
    """Returns the refusal of a value that the query language cannot express where it stands."""
    match value:
        case Rank():
            return RefusedError(
                "A row number can only select the first row.",
                f"{NUMBERING} For the second row, take MIN of the later dates.",
            )
        case Quotient():
            return RefusedError("This quotient has no exact value.", "Compare it with a constant, or use its dividend.")
        case Truncated():
            way_out = "Group by it, compare it with a fixed date, or use `date_diff('month', a, b)`."
            return RefusedError("A truncated date cannot be used here.", way_out)
    way_out = AS_DATE if kind_of(value) == "timestamp" else "Use a column, or a CASE of columns and constants."
    return RefusedError("This value cannot be used here.", way_out)


def linked(word: str, conditions: list[str]) -> str:
    """Joins conditions with `and` or `or`."""
    return conditions[0] if len(conditions) == 1 else f" {word} ".join(f"({one})" for one in conditions)


def days_of(window: Window, *, is_reversed: bool = False) -> str:
    """Writes the length and direction of a window."""
    return f"{window.least} to {window.most} days {'before' if window.is_before != is_reversed else 'after'}"


def sign_word(test: Within) -> str | None:
    """Returns the comparison between two values that equals a test of the sign of their difference."""
    step = step_of(test.value)
    words: dict[Ranges, str] = {
        ((0, 0),): "equals",
        ((0, math.inf),): "at least",
        ((-math.inf, 0),): "at most",
        ((step, math.inf),): "above",
        ((-math.inf, -step),): "below",
        ((-math.inf, -step), (step, math.inf)): "not equals",
    }
    return words.get(test.ranges)


def constant_text(value: Value, exact: Limit) -> str:
    """Writes a constant of the same type as a value."""
    return str(date.fromordinal(int(fixed_date(int(exact)).number))) if kind_of(value) == "date" else numeral(exact)


def listing(test: Within) -> str:
    """Writes the values that a test accepts."""
    value, ranges = test.value, test.ranges
    if (ranges[0][0], ranges[-1][1]) == EVERYTHING[0]:
        return f"not {listing(complement(test))}"
    if choices := choices_of(value):
        return " or ".join(quotation(text) for least, most in ranges for text in choices[int(least) : int(most) + 1])
    return " or ".join(range_words(value, least, most) for least, most in ranges)


def range_words(value: Value, least: Limit, most: Limit) -> str:
    """Writes a range. An open range uses the rounder of its two spellings, such as `above 5` for `5.01 or more`."""
    if least == most or (isinstance(value, Count) and most == 0):
        return constant_text(value, most)
    if math.isfinite(least) and math.isfinite(most):
        return f"{constant_text(value, least)} to {constant_text(value, most)}"
    is_lower = math.isfinite(least)
    inside, outside = (least, least - step_of(value)) if is_lower else (most, most + step_of(value))
    is_rounder = (outside / step_of(value)) % 5 == 0 and kind_of(value) == "number" and not isinstance(value, Count)
    if is_rounder:
        return f"{'above' if is_lower else 'below'} {numeral(outside)}"
    return f"{constant_text(value, inside)} or {'more' if is_lower else 'less'}"
