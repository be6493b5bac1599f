"""What must hold, whatever fails: checks of the requests that clients have recorded, and of the files of all nodes.

Every answer names a transaction, and the ledger has one order of transactions. So the history is strictly serializable
if the transactions are in the order of real time, and each answer fits the state at its transaction.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from client import Event

# Answers about the latest state, whichever node gives them.
CURRENT = ("write", "change", "switch", "release", "consent", "charge", "sidecar release", "sidecar consent")
GRANTS = ("release", "consent", "charge", "sidecar release", "sidecar consent")
# Exit codes of commands that accuse the service
ACCUSATIONS = {10: "another service", 11: "forked", 13: "not as expected", 14: "a proof does not verify"}
SIDECAR_ACCUSATIONS = ("ServiceRolledBack", "ServiceNotProven")
OPEN_CHUNK = re.compile(r"ledger_\d+")
# The errors of a disk that a test has filled or blocked, and of a clock that it has set
EXPECTED = ("No space left on device", "disk is not completing writes", "clock differs from most other nodes")
# The beginning of a chunk file: the place of its index, once it is complete.
CHUNK_HEADER = 8


def order(transaction: str) -> tuple[int, int]:
    """Returns the place of a transaction, `VIEW.SEQNO`."""
    view, _, seqno = transaction.partition(".")
    return (int(view or 0), int(seqno or 0))


def real_time(events: Iterable[Event]) -> list[str]:
    """An answer about the latest state includes all that was answered before its request was sent."""
    done = [event for event in events if event.kind in CURRENT and event.is_done and event.transaction]
    steps = [(event.began, 0, event) for event in done] + [(event.ended, 1, event) for event in done]
    steps.sort(key=lambda step: step[:2])
    latest: Event | None = None
    floors: dict[int, Event | None] = {}
    wrong = []
    for _, is_end, event in steps:
        if not is_end:
            floors[id(event)] = latest
            continue
        before = floors.pop(id(event))
        if before and event.seqno < before.seqno:
            wrong.append(f"{told(event)} is older than {told(before)}, which was answered before it was sent")
        if latest is None or event.seqno > latest.seqno:
            latest = event
    return wrong


def grants(events: Sequence[Event]) -> list[str]:
    """Clean rooms get nothing after an answered withdrawal, and are not refused without one."""
    switches = [event for event in events if event.kind == "switch" and (event.is_done or event.is_open)]
    wrong = []
    for event in events:
        if event.kind not in GRANTS:
            continue
        if not (event.is_done or event.code == "ContractDisabled"):
            continue
        granted = event.is_done and event.answer.get("status") != "disabled"
        # The last switch that was answered before the request, and all that may have had their effect since.
        before = [switch for switch in switches if switch.is_done and switch.ended < event.began]
        last = max(before, key=lambda switch: switch.seqno, default=None)
        since = [one for one in switches if one.began < event.ended and (one.is_open or one not in before)]
        # A withdrawal cancels all earlier requests to give consent, however late they arrive (D56).
        withdrawn = max((switch.began for switch in before if not switch.wrote), default=0.0)
        since = [one for one in since if not one.wrote or one.began > withdrawn]
        allowed = {True if last is None else bool(last.wrote)} | {bool(switch.wrote) for switch in since}
        if granted not in allowed:
            cause = f"after {told(last)}" if last else "without a withdrawal"
            wrong.append(f"{told(event)} was {'granted' if granted else 'refused'} {cause}")
    return wrong


def late_gives(events: Iterable[Event]) -> list[str]:
    """A request to give consent fails if it arrives after a later withdrawal was acknowledged (D56)."""
    late = [event for event in events if event.kind == "late give"]
    if not late:
        return ["no request to give consent was delayed"]
    return [f"{told(event)} has undone a withdrawal" for event in late if event.is_done]


def reads(events: Sequence[Event]) -> list[str]:
    """A reader gets values that were written, under their versions, and nothing older than what it has seen."""
    written = {event.transaction: event for event in events if event.kind in ("write", "change") and event.is_done}
    maybe = {(event.key, text(event)) for event in events if event.kind in ("write", "change") and event.is_open}
    wrong = []
    for event in events:
        if event.kind != "read":
            continue
        if event.wrote and event.transaction and event.is_done and order(event.transaction) < order(event.wrote):
            wrong.append(f"{told(event)} is older than {event.wrote}, which the reader had seen")
        if event.is_done:
            wrong += value(event, event.answer, written, maybe)
    return wrong


def value(event: Event, found: dict[str, Any], written: dict[str, Event], maybe: set[tuple[str, str]]) -> list[str]:
    """Compares a draft with the request that has written it."""
    cause = written.get(found["version"])
    if cause and (cause.key, text(cause)) == (event.key, found["data"]):
        return []
    if cause is None and (event.key, found["data"]) in maybe:
        return []
    return [f"{told(event)} has the text {found['data']!r} in version {found['version']}, which nobody has written"]


def text(event: Event) -> str:
    """Returns the text that a request has written."""
    return str(event.wrote["data"] if isinstance(event.wrote, dict) else event.wrote)


def lost(events: Sequence[Event], final: dict[str, Any]) -> list[str]:
    """The final draft of each key is the last answered one, or a later one without an answer."""
    last: dict[str, Event] = {}
    later: dict[str, set[str]] = defaultdict(set)
    for event in events:
        if event.kind in ("write", "change"):
            if event.is_done and (event.key not in last or last[event.key].seqno < event.seqno):
                last[event.key] = event
            if event.is_open:
                later[event.key].add(text(event))
    wrong = []
    for key, event in last.items():
        found = final.get(key)
        if found is None:
            wrong.append(f"{told(event)} is lost")
        elif found["version"] != event.transaction and not (
            order(found["version"]) > order(event.transaction) and found["data"] in later[key]
        ):
            wrong.append(f"{told(event)} is lost: there is {found['data']!r} in version {found['version']}")
    return wrong


def chains(events: Sequence[Event], versions: dict[str, list[str]]) -> list[str]:
    """Each change of a shared draft replaces the version that its author has read. `versions` has the oldest first."""
    wrong = []
    for event in events:
        if event.kind != "change" or not event.is_done:
            continue
        known = versions[event.key]
        if event.transaction not in known:
            wrong.append(f"{told(event)} is missing in the history of the draft")
            continue
        place = known.index(event.transaction)
        before = known[place - 1] if place else ""
        if before != event.wrote["replaces"]:
            wrong.append(
                f"{told(event)} replaces {before}, and its author had read {event.wrote['replaces'] or 'none'}"
            )
    return wrong


def spending(events: Iterable[Event], charges: Sequence[dict[str, Any]], budget: str, most: int) -> list[str]:
    """All answered charges are recorded, each request once, and together they stay within the budget.

    `charges` are the records, the earliest first.
    """
    wrong = []
    left = most
    slots: dict[str, str] = {}
    for charge in charges:
        left -= charge["amounts"][budget]
        if left < 0 or charge["left"][budget] != left:
            wrong.append(f"{charge['transactionId']} says {charge['left'][budget]} are left, and it is {left}")
        # The service remembers one request for each beginning of its digest.
        if slots.get(charge["request"][:3]) == charge["request"]:
            wrong.append(f"{charge['transactionId']} has counted a request again")
        slots[charge["request"][:3]] = charge["request"]
    recorded = {charge["transactionId"]: charge["amounts"][budget] for charge in charges}
    for event in events:
        if event.kind == "charge" and event.is_done:
            # A repeated request names the transaction that has counted it.
            transaction = event.answer.get("transactionId", event.transaction)
            if recorded.get(transaction) != event.wrote:
                wrong.append(f"{told(event)} is not recorded in {transaction}")
    return wrong


def accusations(events: Iterable[Event]) -> list[str]:
    """No client takes an honest service for a forked or forged one."""
    wrong = []
    for event in events:
        if event.kind == "command" and event.answer in ACCUSATIONS:
            wrong.append(f"`cgs {event.key}` says {ACCUSATIONS[event.answer]}: {event.error}")
        if event.kind.startswith("sidecar") and event.code in SIDECAR_ACCUSATIONS:
            wrong.append(f"the sidecar says {event.code}: {event.answer}")
    return wrong


def same_files(ledgers: dict[str, Path]) -> list[str]:
    """All nodes have the same bytes, as far as each has come."""
    wrong = []
    names = list(ledgers)
    files = {name: {file.name: file for file in ledgers[name].glob("ledger_*")} for name in names}
    first = max(names, key=lambda name: sum(file.stat().st_size for file in files[name].values()))
    for name in names:
        for chunk, file in files[name].items():
            if chunk in files[first]:
                other: Path | None = files[first][chunk]
            else:
                # An open chunk of a node that has stopped earlier is complete elsewhere.
                complete = [path for known, path in files[first].items() if known.startswith(f"{chunk}-")]
                other = complete[0] if complete and OPEN_CHUNK.fullmatch(chunk) else None
            if other is None:
                wrong.append(f"{name} has the chunk {chunk}, and {first} has none like it")
                continue
            own, known = file.read_bytes()[CHUNK_HEADER:], other.read_bytes()[CHUNK_HEADER:]
            if not known.startswith(own) and not (chunk in files[first] and own.startswith(known)):
                place = next(number for number, pair in enumerate(zip(own, known, strict=False)) if pair[0] != pair[1])
                wrong.append(f"{chunk} of {name} differs from that of {first} from byte {place + CHUNK_HEADER} on")
    return wrong


def complaints(logs: dict[str, Path]) -> list[str]:
    """No node has met an error of its own."""
    bad = re.compile(r"panicked|internal error| ERROR ")
    lines = [(name, line) for name, log in logs.items() for line in log.read_text(errors="replace").splitlines()]
    return [f"{name}: {line}" for name, line in lines if bad.search(line) and not any(why in line for why in EXPECTED)]


def silence(events: Iterable[Event], began: float, ended: float) -> float:
    """Returns the longest time without an answered write."""
    answered = sorted(e.ended for e in events if e.kind == "write" and e.is_done and began <= e.ended <= ended)
    points = [began, *answered, ended]
    return max(after - before for before, after in pairwise(points))


def told(event: Event) -> str:
    """Describes a request for people."""
    when = f"{event.began:.3f} to {event.ended:.3f}"
    return f"{event.kind} of {event.key} by {event.client} at node {event.node} in {event.transaction or '-'} ({when})"
