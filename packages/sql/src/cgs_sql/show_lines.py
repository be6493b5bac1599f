"""Writes the `show` lines, which read only the noisy figures of an answer."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fractions import Fraction

from answers.people_3.noise import FARTHEST
from answers.tables import MOST_DECIMALS, MOST_INTEGER
from sqlglot import exp

from .analysis import Analysis
from .calculations import calculate
from .figures import Column, Formula, Operation, Spread, Total
from .model import Parameter, Value, number
from .phrases import numeral, quotation
from .refusal import RefusedError, too_complex
from .syntax import MOST_CHARACTERS


@dataclass(frozen=True)
class Squares:
    """The squared distances of values from the middle of their range. They need a quarter of the noise of x * x."""

    middle: Fraction
    factor: int
    """The power of ten by which the squares are divided, so that their sum stays within the engine's limit."""
    most: Fraction

    @classmethod
    def within(cls, limits: str, rows: int, decimals: int) -> Squares:
        """Returns the squares for values in the range `LEAST to MOST`, of which a person has at most `rows`."""
        if 2 * decimals > MOST_DECIMALS:
            text = f"A variance needs values with at most {MOST_DECIMALS // 2} decimals."
            raise RefusedError(text, "Round them, as in `STDDEV(round(x, 3))`.")
        least, most = map(Fraction, limits.split(" to "))
        step = Fraction(1, 10**decimals)
        middle = math.floor((least + most) / 2 / step) * step
        square = min((most - middle) ** 2, MOST_INTEGER * step**2)
        powers = [10**power for power in range(MOST_DECIMALS - 2 * decimals + 1)]
        factor = next((one for one in powers if square * rows <= FARTHEST * one), powers[-1])
        return cls(middle, factor, square / factor)

    def of(self, value: Value) -> Value:
        """Returns the square for a value."""
        distance = calculate("minus", value, number(self.middle))
        return calculate("times", calculate("times", distance, distance), number(Fraction(1, self.factor)))


@dataclass(frozen=True)
class ShowWriter:
    """Writes formulas, given the squares for each measure that has them."""

    analysis: Analysis
    squares: Mapping[int, Squares]
    labels: dict[Formula, str] = field(default_factory=dict)
    """The calculated columns that have been written, which later lines can use."""

    def column(self, label: str | None, formula: Formula) -> str:
        """Writes the line for a calculated column, without its label."""
        text = self.labels.get(formula) or self.formula(formula)
        self.labels.setdefault(formula, quotation(label or ""))
        return f"show {text}"

    def formula(self, formula: Formula) -> str:
        """Writes a figure or a condition."""
        match formula:
            case Column(index):
                return quotation(self.analysis.measures[index][0].label or "")
            case Total(column, within):
                return f"total {self.formula(column)}" + "".join(f" within {self._grouping(one)}" for one in within)
            case Operation(words, operands):
                return words.format(*map(self._operand, operands))
            case Spread():
                return self._variance(formula)
            case Parameter(name):
                return f"${name}"
        return numeral(formula)

    def listing(self) -> Iterator[tuple[str, exp.Expr | None]]:
        """Yields the lines that start with `show groups`, each with the part of the SQL from which it comes."""
        listing = self.analysis.listing
        for condition, node in listing.conditions:
            yield f"show groups with {self.formula(condition)}", node
        keys = [
            (self._grouping(key.by) if isinstance(key.by, int) else self._operand(key.by)) + key.words
            for key in listing.keys
        ]
        numbers = {"first": listing.first, "after": listing.skipped}
        limit = " ".join(f"{word} {self.formula(one)}" for word, one in numbers.items() if one)
        if words := ", ".join(filter(None, [*keys, limit])):
            select = self.analysis.select
            yield f"show groups {'by ' * bool(keys)}{words}", select.args.get("order") or select.args.get("limit")

    def _operand(self, formula: Formula) -> str:
        if isinstance(formula, (Operation, Spread)) and formula in self.labels:
            return self.labels[formula]
        text = self.formula(formula)
        # Each `abs` doubles the text.
        if len(text) > MOST_CHARACTERS:
            raise too_complex()
        return f"({text})" if isinstance(formula, (Operation, Spread)) else text

    def _grouping(self, index: int) -> str:
        return quotation(self.analysis.groups[index].output.label or "")

    def _variance(self, spread: Spread) -> str:
        squares = self.squares[spread.squares.index]
        mean = self.formula(spread.mean)
        distance = f"({mean} minus {numeral(squares.middle)})" if squares.middle else mean
        scaled = self.formula(spread.squares) + f" times {squares.factor}" * (squares.factor > 1)
        variance = f"higher of 0 and ({scaled} minus {distance} times {distance})"
        correction = f" times (count of {mean} divided by (count of {mean} minus 1))"
        return f"({variance}){correction}" if spread.is_sample else variance
