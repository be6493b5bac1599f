"""Each check finds the fault that it is for, and nothing in an honest history."""

from __future__ import annotations

from pathlib import Path

import checks
from client import Event


def event(  # noqa: PLR0913, PLR0917
    kind: str, began: float, seqno: int, key: str = "k", wrote: object = None, answer: object = None
) -> Event:
    """Returns an answered request that took half a second."""
    return Event("c", 0, kind, key, began, began + 0.5, 200, transaction=f"2.{seqno}", wrote=wrote, answer=answer or {})


def unanswered(kind: str, began: float, key: str = "k", wrote: object = None) -> Event:
    """Returns a request that a node may have received."""
    return Event("c", 0, kind, key, began, began + 0.5, wrote=wrote)


def test_an_answer_that_misses_an_earlier_one_is_found() -> None:
    honest = [event("write", 1, 10), event("write", 1.2, 9), event("release", 2, 11)]
    assert not checks.real_time(honest)
    assert len(checks.real_time([*honest, event("consent", 3, 10)])) == 1


def test_a_release_after_an_answered_withdrawal_is_found() -> None:
    withdrawal = event("switch", 2, 5, wrote=False)
    honest = [event("release", 1, 4), event("release", 2.1, 4), withdrawal, event("switch", 4, 7, wrote=True)]
    assert not checks.grants([*honest, event("release", 4.2, 8), event("consent", 3, 6, answer={"status": "disabled"})])
    assert len(checks.grants([*honest, event("release", 3, 6)])) == 1
    # Consent that may have been given again makes it honest.
    assert not checks.grants([withdrawal, unanswered("switch", 2.6, wrote=True), event("release", 9, 6)])


def test_d56_a_withdrawal_cancels_an_unanswered_request_to_give_consent() -> None:
    history = [unanswered("switch", 1, wrote=True), event("switch", 2, 5, wrote=False), event("release", 3, 7)]
    assert len(checks.grants(history)) == 1


def test_d56_a_late_request_to_give_consent_must_fail() -> None:
    refused = Event("c", 0, "late give", "k", 1, 2, 412)
    assert not checks.late_gives([refused])
    assert len(checks.late_gives([refused, event("late give", 3, 7)])) == 1
    assert checks.late_gives([]) == ["no request to give consent was delayed"]


def test_a_refusal_without_a_withdrawal_is_found() -> None:
    refused = event("consent", 1, 4, answer={"status": "disabled"})
    assert len(checks.grants([refused])) == 1
    assert not checks.grants([unanswered("switch", 0.1, wrote=False), refused])


def test_a_lost_write_is_found() -> None:
    writes = [event("write", 1, 4, wrote="a"), unanswered("write", 2, wrote="b")]
    assert not checks.lost(writes, {"k": {"version": "2.4", "data": "a"}})
    assert not checks.lost(writes, {"k": {"version": "4.9", "data": "b"}})
    assert len(checks.lost(writes, {"k": {"version": "2.3", "data": "b"}})) == 1
    assert len(checks.lost(writes, {"k": {"version": "4.9", "data": "c"}})) == 1
    assert len(checks.lost(writes, {})) == 1


def test_reads_of_old_and_of_invented_values_are_found() -> None:
    write = event("write", 1, 4, wrote="a")
    assert not checks.reads([write, event("read", 2, 5, wrote="2.4", answer={"version": "2.4", "data": "a"})])
    assert len(checks.reads([write, event("read", 2, 5, wrote="2.6", answer={"version": "2.4", "data": "a"})])) == 1
    assert len(checks.reads([write, event("read", 2, 5, answer={"version": "2.4", "data": "b"})])) == 1
    assert len(checks.reads([write, event("read", 2, 5, answer={"version": "2.5", "data": "b"})])) == 1


def test_a_lost_update_is_found() -> None:
    first = event("change", 1, 4, wrote={"data": "a", "replaces": ""})
    second = event("change", 2, 6, wrote={"data": "b", "replaces": "2.4"})
    assert not checks.chains([first, second], {"k": ["2.4", "2.6"]})
    assert len(checks.chains([first, second], {"k": ["2.4", "2.5", "2.6"]})) == 1
    assert len(checks.chains([first, second], {"k": ["2.6"]})) == 2


def test_a_budget_that_is_exceeded_and_a_lost_charge_are_found() -> None:
    def record(seqno: int, amount: int, left: int, request: str) -> dict[str, object]:
        amounts = {"amounts": {"b": amount}, "left": {"b": left}}
        return {"transactionId": f"2.{seqno}", "request": request, **amounts}

    first, second = record(4, 3, 2, "aaa1"), record(6, 2, 0, "bbb1")
    events = [event("charge", 1, 4, wrote=3), event("charge", 2, 9, wrote=2, answer={"transactionId": "2.6"})]
    assert not checks.spending(events, [first, second], "b", 5)
    assert len(checks.spending(events, [first], "b", 5)) == 1
    assert len(checks.spending([], [first, record(6, 3, 0, "bbb1")], "b", 5)) == 1
    assert len(checks.spending([], [first, record(6, 2, 0, "aaa1")], "b", 5)) == 1


def test_an_accused_service_is_found() -> None:
    command = Event("c", -1, "command", "status", 1, 2, answer=11)
    sidecar = Event("c", -1, "sidecar release", "k", 1, 2, 502, answer={"error": {"code": "ServiceRolledBack"}})
    assert len(checks.accusations([command, sidecar, Event("c", -1, "command", "status", 1, 2, answer=3)])) == 2


def test_ledgers_that_differ_are_found(tmp_path: Path) -> None:
    def ledger(name: str, **chunks: bytes) -> Path:
        (tmp_path / name).mkdir()
        for chunk, text in chunks.items():
            # The header of a complete chunk has the place of its index.
            header = bytes(8) if chunk.endswith("_1") else b"\1" * 8
            (tmp_path / name / chunk.replace("_to_", "-")).write_bytes(header + text)
        return tmp_path / name

    whole = ledger("whole", ledger_1_to_9=b"one to nine and its index", ledger_10=b"ten")
    behind = ledger("behind", ledger_1=b"one to")
    other = ledger("other", ledger_1=b"one too")
    beyond = ledger("beyond", ledger_3_to_4=b"")
    assert not checks.same_files({"whole": whole, "behind": behind})
    assert len(checks.same_files({"whole": whole, "other": other})) == 1
    assert len(checks.same_files({"whole": whole, "beyond": beyond})) == 1


def test_silence_is_the_longest_time_between_writes() -> None:
    assert checks.silence([event("write", 1, 1), event("write", 4, 2)], 1, 5) == 3.0
