"""An analysis with its parameter values, in any language: what it counts, and with how much noise."""

from __future__ import annotations

from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from . import answer, language
from .figures import encoded
from .noise import TooWideError
from .people_2 import language as language_2
from .people_2 import plan as plan_2
from .people_2.answer import MOST_BYTES, GaussianMechanism
from .people_2.work import work_factor
from .words import RefusedError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from .plan import Plan
    from .tables import Table

LEAST_BYTES = 1000
"""The length to which short answers are padded, which leaves room for the message of a failure."""


class Mechanism(Protocol):
    """Turns the exact result of an analysis into an answer."""

    longest: int
    """The most bytes that an answer can have, before it is padded."""

    def private_answer(self, result: Any) -> dict[str, Any]:
        """Returns the answer that may leave the clean room."""

    def answer_from(self, numbers: Any) -> dict[str, Any]:
        """Returns the answer with these numbers, without adding noise."""

    def accuracy(self) -> dict[str, Any]:
        """Returns the figures that all answers have in common."""


@dataclass(frozen=True)
class Language:
    """A query language with its privacy mechanism."""

    name: str
    unit: str
    """The unit of the budgets that its analyses charge."""
    most_bytes: int
    parse: Callable[[str, Mapping[str, Any], Mapping[str, Table]], Plan | plan_2.Plan]
    mechanism: Callable[[Any, Decimal, int], Mechanism]


PEOPLE_1 = Language(language.LANGUAGE, "epsilon", answer.MOST_BYTES, language.parse, answer.LaplaceMechanism)
PEOPLE_2 = Language(plan_2.LANGUAGE, "rho", MOST_BYTES, language_2.parse, GaussianMechanism)
PEOPLE_3 = replace(PEOPLE_2, name=plan_2.LANGUAGE_3, parse=partial(language_2.parse, language=plan_2.LANGUAGE_3))
LANGUAGES = {one.name: one for one in (PEOPLE_1, PEOPLE_2, PEOPLE_3)}


class BudgetError(RefusedError):
    """An analysis that does not pay for its privacy loss from the budget that protects a table."""


@dataclass(frozen=True)
class Approved:
    """An analysis that can be computed. Nothing in it comes from the rows."""

    language: Language
    plan: Plan | plan_2.Plan
    budgets: frozenset[str]
    """The budgets that protect the tables."""
    mechanism: Mechanism

    @classmethod
    def of(cls, analysis: Mapping[str, Any], parameters: Mapping[str, Any], tables: Mapping[str, Table]) -> Approved:
        """Reads the field `analysis` of a document. Raises `RefusedError`."""
        used = language_of(analysis)
        plan = used.parse(analysis["text"], parameters, tables)
        budgets = frozenset(tables[name].budget for name in plan.tables)
        try:
            mechanism = used.mechanism(plan, charge(analysis, budgets), analysis.get("smallestGroup") or 1)
        except TooWideError as why:
            line = why.line or line_of(analysis["text"], "sum")
            text = f"The sum cannot be computed because {why}."
            raise RefusedError(line, text, "Narrow the bounds, or charge more of the budget.") from None
        approved = cls(used, plan, budgets, mechanism)
        if approved.length > used.most_bytes:
            text = f"An answer could be {approved.length} bytes long, but the limit is {used.most_bytes >> 10} KiB."
            raise RefusedError(line_of(analysis["text"], "by"), text, "Use fewer groups.")
        return approved

    @property
    def length(self) -> int:
        """The length of every answer in bytes."""
        return max(self.mechanism.longest + answer.PADDING_BYTES, LEAST_BYTES)

    @property
    def work(self) -> int:
        """How many times longer than a simple count the analysis can take."""
        return work_factor(self.plan) if isinstance(self.plan, plan_2.Plan) else 1

    def check_units(self, units: Mapping[str, str | None]) -> None:
        """Raises `BudgetError` unless the tables' budgets are in the language's unit. A missing unit is epsilon.

        The service checks this too. An amount in the wrong unit would understate the privacy loss without any error.
        """
        for budget in sorted(self.budgets & units.keys()):
            unit = units[budget] or PEOPLE_1.unit
            if unit != self.language.unit:
                text = f"{self.language.name} charges {self.language.unit}, but the budget {budget!r} is in {unit}."
                raise BudgetError(1, text, "Write the analysis in the language for that unit.")

    def filled_up(self, content: dict[str, Any]) -> dict[str, Any]:
        """Pads an answer with spaces, so that its length reveals neither its numbers nor a failure."""
        missing = self.length - len(encoded({**content, "space": ""}))
        return {**content, "space": " " * missing}


def language_of(analysis: Mapping[str, Any]) -> Language:
    """Returns the language of an analysis. Raises `RefusedError`."""
    name = analysis.get("language")
    if not isinstance(name, str) or name not in LANGUAGES:
        raise RefusedError(1, f"The language {name!r} is not supported.", f"Use {' or '.join(map(repr, LANGUAGES))}.")
    return LANGUAGES[name]


def charge(analysis: Mapping[str, Any], budgets: frozenset[str]) -> Decimal:
    """Returns the privacy loss that an answer may have: the smallest amount charged to one of the tables' budgets."""
    amounts = {budget: exact(amount) for budget, amount in analysis.get("amounts", {}).items()}
    if missing := sorted(budget for budget in budgets if amounts.get(budget, 0) <= 0):
        text = f"The analysis does not charge the budget {missing[0]!r}, which protects one of its tables."
        raise BudgetError(1, text, "Add this budget to the analysis's amounts.")
    return min(amounts[budget] for budget in budgets)


def with_defaults(analysis: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a value for each parameter, using the first allowed value where none is given."""
    agreed = analysis.get("parameters") or {}
    first = {name: place["choices"][0] if "choices" in place else place["least"] for name, place in agreed.items()}
    return {**first, **given}


def exact(amount: int | str) -> Decimal:
    """Returns an amount of an analysis: whole numbers are thousandths, and finer amounts are strings."""
    return Decimal(amount) if isinstance(amount, str) else Decimal(amount).scaleb(-3)


def line_of(text: str, word: str) -> int:
    """Returns the number of the first line that begins with a word."""
    lines = text.splitlines()
    return next((number for number, line in enumerate(lines, 1) if line.split()[:1] == [word]), 1)
