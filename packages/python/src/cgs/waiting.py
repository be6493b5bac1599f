"""How a long-running workload waits for the service."""

from __future__ import annotations

import logging
import time
from typing import TYPE_CHECKING, Any

from .errors import SERVICE_CHANGES, CgsError, Unavailable, is_outage

if TYPE_CHECKING:
    from .clean_room import CleanRoom, Consent

log = logging.getLogger("cgs")

FIRST_PAUSE = 5.0
LONGEST_PAUSE = 300.0


class WaitLog:
    """Logs why a loop is waiting whenever the reason changes, and logs when the loop continues."""

    def __init__(self, heading: str) -> None:
        self._heading = heading
        self.reason: CgsError | None = None

    def failed(self, why: CgsError) -> None:
        """Records a failed attempt."""
        if self.reason is None or self.reason.code != why.code:
            log.warning("%s: %s", self._heading, why)
        self.reason = why

    def succeeded(self) -> None:
        """Records a successful attempt."""
        if self.reason is not None:
            log.info("continuing after %s", self.reason.code)
        self.reason = None


def announce(room: CleanRoom, about: dict[str, Any], id: str) -> None:
    """Records a workload's first event. It waits on any error, because the contract may not be accepted yet."""
    waiting = WaitLog("not ready yet")
    pause = FIRST_PAUSE
    while True:
        try:
            room.event(about, id=id)
        except CgsError as why:
            waiting.failed(why)
            time.sleep(FIRST_PAUSE if is_outage(why) else pause)
            pause = min(2 * pause, LONGEST_PAUSE)
        else:
            waiting.succeeded()
            return


def document_consent(room: CleanRoom, document: str) -> Consent:
    """Checks consent to a document. Raises `Unavailable` while an approver has yet to confirm a restart or recovery."""
    consent = room.consent(document=document)
    if not consent and consent.code in SERVICE_CHANGES:
        raise Unavailable(str(consent.code), consent.reason or "")
    return consent
