"""An analysis with its parameter values: what it counts, and with how much noise."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from .figures import encoded
from .people_3.answer import MOST_BYTES, NONCE_BYTES, PADDING_BYTES, GaussianMechanism
from .people_3.language import parse
from .people_3.losses import check_zones
from .people_3.noise import TooWideError
from .people_3.plan import LANGUAGE
from .people_3.work import work_factor
from .words import RefusedError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .people_3.plan import Plan
    from .tables import Table

LEAST_BYTES = 1000
"""The length to which short answers are padded, which leaves room for the message of a failure."""
DATES = "inputDates"
LONGEST_DATE = "2027-06-30T00:00:00Z"


class BudgetError(RefusedError):
    """An analysis that does not pay for its privacy loss from the budget that protects a table."""


@dataclass(frozen=True)
class Approved:
    """An analysis that can be computed. Nothing in it comes from the rows."""

    plan: Plan
    budgets: frozenset[str]
    """The budgets that protect the tables."""
    mechanism: GaussianMechanism

    @classmethod
    def of(cls, analysis: Mapping[str, Any], parameters: Mapping[str, Any], tables: Mapping[str, Table]) -> Approved:
        """Reads the field `analysis` of a document. Raises `RefusedError`."""
        check_language(analysis)
        plan = parse(analysis["text"], parameters, tables)
        check_zones(plan, analysis["text"])
        budgets = frozenset(tables[name].budget for name in plan.tables)
        try:
            mechanism = GaussianMechanism(plan, charge(analysis, budgets), analysis.get("smallestGroup") or 1)
        except TooWideError as why:
            line = why.line or line_of(analysis["text"], "sum")
            text = f"The sum cannot be computed because {why}."
            raise RefusedError(line, text, "Narrow the bounds, or charge more of the budget.") from None
        approved = cls(plan, budgets, mechanism)
        if approved.length > MOST_BYTES:
            text = f"An answer could be {approved.length} bytes long, but the limit is {MOST_BYTES >> 10} KiB."
            raise RefusedError(line_of(analysis["text"], "by"), text, "Use fewer groups.")
        return approved

    @property
    def length(self) -> int:
        """The length of every answer in bytes."""
        return max(self.mechanism.longest + PADDING_BYTES + self._date_bytes, LEAST_BYTES)

    @property
    def _date_bytes(self) -> int:
        """The space for the tables' dates, or 0 in an answer that is too close to its size limit."""
        needed = len(encoded({DATES: dict.fromkeys(self.plan.tables, LONGEST_DATE)}))
        return needed if self.mechanism.longest + PADDING_BYTES + needed <= MOST_BYTES else 0

    def dated(self, content: dict[str, Any], dates: Mapping[str, str | None]) -> dict[str, Any]:
        """Adds to an answer when each table's file was encrypted, where that is known."""
        known = {name: date for name, date in dates.items() if date and len(date) <= len(LONGEST_DATE)}
        return content | {DATES: known} if known and self._date_bytes else content

    @property
    def work(self) -> int:
        """How many times longer than a simple count the analysis can take."""
        return work_factor(self.plan)

    def check_units(self, units: Mapping[str, str | None]) -> None:
        """Raises `BudgetError` unless the tables' budgets are in rho.

        The service checks this too. An amount in the wrong unit would understate the privacy loss without any error.
        """
        for budget in sorted(self.budgets & units.keys()):
            if units[budget] != "rho":
                text = f"The budget {budget!r} is not measured in rho."
                raise BudgetError(1, text, "Replace the contract with one that measures it in rho.")

    def filled_up(self, content: dict[str, Any]) -> dict[str, Any]:
        """Pads an answer, so that neither its length nor its digest reveals its numbers or a failure."""
        nonce = secrets.token_hex(NONCE_BYTES)
        missing = self.length - len(encoded({**content, "space": nonce}))
        return {**content, "space": nonce + " " * missing}


def check_language(analysis: Mapping[str, Any]) -> None:
    """Raises `RefusedError` unless an analysis is in the engine's language."""
    if (name := analysis.get("language")) != LANGUAGE:
        raise RefusedError(1, f"The language {name!r} is not supported.", f"Propose the query in SQL or in {LANGUAGE}.")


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
