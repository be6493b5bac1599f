"""Budgets, charges and approved analyses."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, Any, Union

from .amounts import amount_in, amounts_in
from .transport import get

if TYPE_CHECKING:
    from decimal import Decimal

Parameter = Union[int, str, date]


@dataclass(frozen=True)
class Budget:
    """A budget defined in the contract's terms, with its total (`most`) and remaining (`left`) amounts."""

    name: str
    most: Decimal
    left: Decimal
    warn_at: int | None = None
    """The percentage of the budget that must be spent before charges start to return a warning."""
    unit: str | None = None
    """The unit of the amounts, which is `rho` for zero-concentrated differential privacy. A privacy budget without a
    unit is measured in epsilon.
    """


@dataclass(frozen=True)
class Charge:
    """The outcome of a successful budget charge."""

    left: dict[str, Decimal]
    """The amount remaining in each budget that was charged."""
    warnings: list[str]
    """One warning for each budget that has reached the warning threshold set by its owners."""
    is_repeated: bool = False
    """True if this call was not charged because it repeats the `request` ID of a previous call.

    In that case, return the result that you saved from the first call and do not compute a new one.
    """


@dataclass(frozen=True)
class Analysis:
    """An approved analysis whose cost has been charged to the budgets. The workload can run it once."""

    language: str
    text: str
    parameters: dict[str, Any]
    """The parameter values, which are within the approved ranges. Always bind them as query parameters instead of
    interpolating them into the text.
    """
    smallest_group: int
    amounts: dict[str, Decimal]
    """The amounts charged for this run.

    Add enough noise to keep the privacy loss within these amounts. Check that the budget of every dataset that you open
    is listed here, because only the owners of the listed budgets had to approve the analysis.
    """
    left: dict[str, Decimal]
    warnings: list[str]
    """One warning for each budget that has reached the warning threshold set by its owners."""
    digest: str
    """The SHA-256 digest of the approved document, as shown to the parties."""
    transaction: str
    is_repeated: bool = False
    """See `Charge.is_repeated`."""


@dataclass(frozen=True)
class Spending:
    """A charge made by a clean room, as recorded by the service."""

    amounts: dict[str, Decimal]
    left: dict[str, Decimal]
    """The amount remaining in each budget after the charge."""
    time: str
    analysis: str | None
    """The approved analysis that was run. Not set if the workload charged the budgets directly."""
    parameters: dict[str, Any]
    purpose: str | None
    seqno: int
    question: str | None = None
    """The ID of the query that the analysis was run for."""


def budget_of(found: Any) -> Budget:
    """Takes the members of an answer."""
    name = get(found, "name", str)
    return Budget(name, amount_in(found, "most"), amount_in(found, "left"), found.get("warnAt"), found.get("unit"))


def charge_of(found: Any) -> Charge:
    """Takes the members of an answer."""
    return Charge(amounts_in(found, "left"), found.get("warnings") or [], bool(found.get("repeated")))


def analysis_of(found: Any) -> Analysis:
    """Takes the members of an answer."""
    analysis = get(found, "analysis", dict)
    charge = charge_of(found)
    return Analysis(
        get(analysis, "language", str),
        get(analysis, "text", str),
        get(found, "parameters", dict),
        analysis.get("smallestGroup") or 1,
        amounts_in(found, "amounts"),
        charge.left,
        charge.warnings,
        get(found, "digest", str),
        get(found, "transactionId", str),
        charge.is_repeated,
    )


def spending_of(found: Any) -> Spending:
    """Takes the members of an answer."""
    return Spending(
        amounts_in(found, "amounts"),
        amounts_in(found, "left"),
        get(found, "time", str),
        found.get("analysis"),
        found.get("parameters") or {},
        found.get("purpose"),
        get(found, "seqno", int),
        found.get("question"),
    )
