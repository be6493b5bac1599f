"""A workload that answers a party's question, but only by running an approved analysis."""

from __future__ import annotations

import hashlib
import json
import math
import sys
from decimal import Decimal
from typing import Any

import pandas as pd
from cgs import CgsError, CleanRoom
from private_counts import Noise, Query

EPSILON = "privacy of people"
"""Budget for epsilon, which bounds what an answer tells about a person."""
DELTA = "delta"
"""Budget for delta, the probability that an answer tells more. A contract can do without."""
UNCOUNTED_DELTA = "0.000001"
"""Delta of each run if the contract has no budget for it."""
TYPES = {"person": str, "age": "Int64", "stays": "Int64", "readmitted": "Int64", "refills": float, "visits": "Int64"}
"""Column types, without which one cell of text would turn a column of numbers into text."""

room = CleanRoom()


def approved(name: str) -> tuple[dict[str, Any], str]:
    """Returns an approved analysis with the digest of its document. Reading it charges nothing."""
    document = room.user_document(name)["data"]
    if not isinstance(document, dict) or "analysis" not in document:
        raise ValueError("the document is not an analysis")
    written = json.dumps(document, ensure_ascii=False, separators=(",", ":"))
    return document["analysis"], hashlib.sha256(written.encode()).hexdigest()


def noise_for(analysis: dict[str, Any]) -> Noise:
    """Returns the noise that the amounts of a run stand for."""
    # Whole numbers are thousandths. Finer amounts are texts.
    amounts = {
        budget: Decimal(amount) if isinstance(amount, str) else Decimal(amount).scaleb(-3)
        for budget, amount in analysis.get("amounts", {}).items()
    }
    if EPSILON not in amounts:
        # Then the owners of the data may not have been asked, and there is nothing to take the noise from.
        raise ValueError(f"it does not charge the budget {EPSILON!r}")
    if DELTA not in amounts and DELTA in [budget.name for budget in room.budgets()]:
        raise ValueError(f'it does not charge the budget {DELTA!r}. Add "{DELTA}" to its amounts')
    delta = amounts.get(DELTA, Decimal(UNCOUNTED_DELTA))
    return Noise(float(amounts[EPSILON]), float(delta), analysis.get("smallestGroup", 1))


try:
    question = json.loads(room.secret("birch/question"))
    name, parameters = question["analysis"], question["parameters"]
except (KeyError, TypeError, ValueError):
    sys.exit('the question must have the form {"analysis": "readmissions", "parameters": {"youngest": 60}}')
with room.open("ada/patients") as patients, room.open("birch/claims") as claims:
    people = pd.read_csv(patients, dtype=TYPES).merge(pd.read_csv(claims, dtype=TYPES), on="person")

# Charges are not given back, so everything that could prevent the run is checked first.
try:
    analysis, digest = approved(name)
    noise = noise_for(analysis)
    query = Query(people, analysis, parameters)
except (CgsError, ValueError) as why:
    sys.exit(f"{name} cannot run, and nothing was charged: {why}")
try:
    run = room.run_analysis(name, parameters)
except CgsError as refused:
    sys.exit(str(refused))
if run.digest != digest:
    sys.exit(f"{name} was charged but did not run, because a different version was approved after the check")

counts = noise.count(query.groups())
exactness = (
    f"Margin of error: ±{math.ceil(3 * noise.scale)} (95%). Groups with a count below {noise.threshold} are omitted."
)
result = {"counts": counts, "noiseScale": noise.scale, "threshold": noise.threshold, "exactness": exactness}
file = f"{name}-{run.transaction}.json"
charged = ", ".join(f"{amount} of {budget}" for budget, amount in run.amounts.items())
summary = f"{len(counts)} counts. Charged: {charged}. {exactness}"
room.submit(json.dumps(result).encode(), name=file, to=f"{file}.enc", summary=summary)
print(file)
