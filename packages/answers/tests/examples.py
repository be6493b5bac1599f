"""Tables and analyses that the tests of answers share."""

from __future__ import annotations

import io
from typing import TYPE_CHECKING, Any

from answers.approved import Approved
from answers.people_3.answer import GaussianMechanism
from answers.people_3.plan import Plan
from answers.tables import Table

if TYPE_CHECKING:
    from collections.abc import Iterable

    from answers.database import Database

DAY = {"type": "date", "least": "2025-01-01", "most": "2025-06-30"}


def described(data: str, rows: object, **columns: object) -> dict[str, Any]:
    return {
        "data": data,
        "budget": "privacy",
        "person": {"column": "id", "kind": "id"},
        "rows": rows,
        "columns": columns,
    }


def choices(*words: str) -> dict[str, Any]:
    return {"type": "text", "choices": list(words)}


DESCRIPTIONS = {
    "patients": described(
        "ada/patients",
        "one",
        ward=choices("heart", "lungs", "brain"),
        age={"type": "integer", "least": 0, "most": 99},
        hba1c={"type": "integer", "least": 0, "most": 20, "decimals": 2},
    ),
    "claims": described(
        "birch/claims",
        {"several": "day"},
        day=DAY,
        kind=choices("drug", "device", "visit"),
        amount={"type": "integer", "least": 0, "most": 5000, "clamp": True},
    ),
    "ads": described("birch/ads", {"several": "day"}, day=DAY, campaign=choices("spring", "summer")),
    "wide": described(
        "ada/wide",
        "one",
        a=choices(*(f"region {number}" for number in range(99))),
        b=choices(*(f"product {number}" for number in range(99))),
        dose={"type": "integer", "least": -1, "most": 1, "decimals": 6},
    ),
}
TABLES = {name: Table.of(name, description) for name, description in DESCRIPTIONS.items()}


def analysis(text: str, rho: str = "0.02", **parameters: Any) -> dict[str, Any]:
    amounts = {"privacy": rho}
    return {"language": "people_3", "text": text, "amounts": amounts, "smallestGroup": 10, "parameters": parameters}


def request(text: str, rho: str = "0.02", **parameters: Any) -> dict[str, Any]:
    return {"tables": DESCRIPTIONS, "analysis": analysis(text, rho, **parameters)}


def prepared(text: str, rho: str = "0.02") -> tuple[Plan, GaussianMechanism]:
    approved = Approved.of(analysis(text, rho), {}, TABLES)
    return approved.plan, approved.mechanism


def load(database: Database, name: str, rows: Iterable[Iterable[object]]) -> None:
    table = TABLES[name]
    lines = ["\t".join(map(str, row)) + "\n" for row in [(table.person, *table.columns), *rows]]
    database.load(table, io.BytesIO("".join(lines).encode()))


def measure(answer: dict[str, Any], kind: str) -> dict[str, Any]:
    [found] = (one for one in answer["measures"] if one["kind"] == kind)
    return dict(found)
