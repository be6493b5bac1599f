"""Exact budget amounts, sent as thousandths or, when more precision is needed, as a string such as "0.000001"."""

from __future__ import annotations

import re
from collections.abc import Mapping
from decimal import ROUND_CEILING, ROUND_FLOOR, Decimal
from numbers import Integral
from operator import index
from typing import Any, Union

from .errors import Refused
from .transport import get

Amount = Union[str, Decimal]
"""`"0.5"` or `Decimal("0.5")`. Integers are rejected as ambiguous, and floats as inexact."""
Written = Union[int, str]
"""An amount in JSON: thousandths, or a text where these are too coarse."""

TEXT = re.compile(r"([0-9]+)(?:\.([0-9]{1,9})0*)?")


def written(amount: Amount | Written) -> Written:
    """Returns an amount as the service takes it."""
    if isinstance(amount, (str, Decimal)):
        found = TEXT.fullmatch(f"{amount:f}" if isinstance(amount, Decimal) else amount)
        if found is None:
            raise ValueError(f'{str(amount)!r} is not a valid amount. Use up to nine decimal places, as in "0.5"')
        decimals = (found[2] or "").rstrip("0")
        return f"{found[1]}.{decimals}" if len(decimals) > 3 else int(found[1] + decimals.ljust(3, "0"))
    if not isinstance(amount, bool):
        try:
            return index(amount)
        except TypeError:
            pass
    raise TypeError(f'{amount!r} is not an exact amount. Use a decimal such as "0.5" or Decimal("0.5")')


def refuse_integers(amounts: object) -> None:
    """Raises `TypeError` for an integer amount, which the service would read as thousandths instead of whole units."""
    for budget, amount in amounts.items() if isinstance(amounts, Mapping) else ():
        if isinstance(amount, Integral) and not isinstance(amount, bool) and int(amount) > 0:
            raise TypeError(
                f"The integer amount {amount} for the budget {budget!r} is ambiguous. "
                f'Write "{amount}" for whole units, or "{shown(int(amount))}" for thousandths'
            )


def shown(amount: Written) -> Decimal:
    """Returns an amount as people read it."""
    return Decimal(amount) if isinstance(amount, str) else Decimal(amount).scaleb(-3)


def amounts_in(value: Any, name: str) -> dict[str, Decimal]:
    """Returns the amounts of a member of an answer."""
    found = get(value, name, dict)
    if not all(type(amount) is int for amount in found.values()):
        raise Refused("AnswerInvalid", f"The response has no valid amounts in the field {name!r}")
    exactly: dict[str, Written] = {**found, **(value.get(exact(name)) or {})}
    return {budget: shown(amount) for budget, amount in exactly.items()}


def amount_in(value: Any, name: str) -> Decimal:
    """Returns the amount of a member of an answer."""
    finer: Written | None = value.get(exact(name))
    return shown(get(value, name, int) if finer is None else finer)


def exact(name: str) -> str:
    """Returns the name of the member that has what is too fine for another one."""
    return f"exact{name[0].upper()}{name[1:]}"


def spent(name: str, amounts: Mapping[str, Decimal]) -> dict[str, Any]:
    """Returns the members of an answer that say what is spent. Thousandths are rounded up."""
    return members(name, amounts, ROUND_CEILING)


def left(name: str, amounts: Mapping[str, Decimal]) -> dict[str, Any]:
    """Returns the members of an answer that say what is left. Thousandths are rounded down."""
    return members(name, amounts, ROUND_FLOOR)


def members(name: str, amounts: Mapping[str, Decimal], rounding: str) -> dict[str, Any]:
    """Returns the members of an answer that say amounts."""
    rounded = {budget: int(amount.scaleb(3).to_integral_value(rounding)) for budget, amount in amounts.items()}
    finer = {budget: f"{amount:f}" for budget, amount in amounts.items() if shown(rounded[budget]) != amount}
    return {name: rounded, **({exact(name): finer} if finer else {})}
