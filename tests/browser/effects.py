"""Reads what a collaboration has left in its ledger, and masks the IDs, keys, digests and times in such records."""

from __future__ import annotations

import base64
import json
import re
from pathlib import Path
from typing import Any

import cbor2
from ccf.ledger import Ledger

State = dict[str, dict[str, Any]]

# These tables hold signatures, encrypted records, or which actions shared a proposal. `effects` lists each action.
HISTORY = re.compile(r"ccf\.internal\.|ccf\.gov\.(cose_|proposals)|cgs\.(policy_votes-|last_consents)|events-")
# The start of a tagged COSE_Sign1 message in base64.
SIGNED_REQUEST = "0oR"
MASKS = {
    r"-----BEGIN ([A-Z ]+)-----[^-]+-----END \1-----": r"<\1>",
    r"(?<![0-9a-z])[0-9a-f]{32,}(?![0-9a-z])": "<hex>",
    r"\b(spend|overlap)-[0-9a-f]{8,}": r"\1-<hex>",
    r"[A-Za-z0-9+/_-]{80,}=*": "<base64>",
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\dZ)?|\b\d{10}(\d{3})?\b": "<time>",
    r"\b[0-9a-f]{16} \d+\b": "<uptime>",
    r"^\d+\.\d+$": "<transaction>",
    r"127\.0\.0\.1:\d+": "<address>",
}


def public_state(ledger: Path) -> State:
    """Returns the last value of each key in the public tables. The node must have stopped."""
    state: State = {}
    for chunk in Ledger([str(ledger)], committed_only=False):
        for transaction in chunk:
            for table, writes in transaction.get_public_domain().get_tables().items():
                records = state.setdefault(table.removeprefix("public:"), {})
                for key, value in writes.items():
                    name = re.sub(r"[\x00-\x1f]", "", key.decode(errors="replace"))
                    records.pop(name, None)
                    if value is not None:
                        records[name] = parse(value)
    return state


def effects(state: State, names: dict[str, str]) -> list[str]:
    """Returns a line for each record, and for each action of a proposal, with its outcome and votes."""
    lines = [
        f"{table} {mask(key, names)}: {describe(value, names)}"
        for table, records in state.items()
        if not HISTORY.match(table)
        for key, value in records.items()
    ]
    for proposal, info in state["ccf.gov.proposals_info"].items():
        outcome = describe([info["state"], info["proposer_id"], info.get("final_votes")], names)
        actions = state["ccf.gov.proposals"][proposal]["actions"]
        lines += [f"action {describe(action, names)}: {outcome}" for action in actions]
    return sorted(lines)


def describe(value: object, names: dict[str, str]) -> str:
    return json.dumps(normalise(value, names), sort_keys=True, ensure_ascii=False)


def normalise(value: object, names: dict[str, str]) -> object:
    """Masks a record, and shows the payloads of its signed requests."""
    match value:
        case dict():
            if "parties" in value and isinstance(value.get("budgets"), list):
                # A budget without owners belongs to all parties.
                value = {**value, "budgets": [{"owners": value["parties"], **budget} for budget in value["budgets"]]}
            return {mask(key, names): normalise(field, names) for key, field in value.items()}
        case list():
            items = [normalise(item, names) for item in value]
            # A list of members is a set, which is often in the order of their random IDs.
            is_set = all(any(member in json.dumps(item) for member in names) for item in value)
            return sorted(items, key=lambda item: json.dumps(item, sort_keys=True)) if is_set else items
        case str() if value.startswith(SIGNED_REQUEST):
            payload = parse(cbor2.loads(base64.b64decode(value)).value[2])
            return normalise(payload, names) if isinstance(payload, dict) else "<request>"
        case str():
            return mask(value, names)
        case int() if value >= 10**9:
            return "<time>"
    return value


def mask(text: str, names: dict[str, str]) -> str:
    """Replaces the members' IDs, which are the keys of `names`, and whatever else differs between any two services."""
    for member, name in names.items():
        text = text.replace(member, name)
    for pattern, replacement in MASKS.items():
        text = re.sub(pattern, replacement, text)
    return text


def parse(data: bytes) -> Any:  # noqa: ANN401
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="replace")
