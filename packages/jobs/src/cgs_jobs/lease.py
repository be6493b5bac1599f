"""A runner's exclusive claim to a run. Each renewal has the service check consent, which is how a run is stopped."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Self, TypeVar

from cgs import CgsError, Refused
from cgs.errors import is_outage
from cgs.waiting import WaitLog

from .model import RunStoppedError

if TYPE_CHECKING:
    from cgs import Question

T = TypeVar("T")

AWAITING_OWNER = "AwaitingOwner"
RETRY_SECONDS = 0.25
RENEWAL_SECONDS = 5.0
MAX_OUTAGE_SECONDS = 600.0
"""How long a script continues, or its output is kept, while the service cannot confirm consent."""


class ConsentWatch:
    """Has the service confirm a run at intervals, in a thread so that the script's supervisor never waits for it."""

    def __init__(self, confirm: Callable[[], object]) -> None:
        self._confirm = confirm
        self._confirmed = time.monotonic()
        self._refusal: Refused | None = None
        self._ended = threading.Event()

    def __enter__(self) -> Self:
        threading.Thread(target=self._keep, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()

    def checkpoint(self) -> None:
        """Raises `RunStoppedError` if the run must stop. It sends no request."""
        if self._refusal is not None:
            raise RunStoppedError(str(self._refusal))
        if time.monotonic() - self._confirmed > MAX_OUTAGE_SECONDS:
            raise RunStoppedError(f"the service has not confirmed consent for {MAX_OUTAGE_SECONDS:.0f} s")

    def _keep(self) -> None:
        waiting = WaitLog("cannot confirm consent to the current run")
        while not self._ended.wait(RENEWAL_SECONDS):
            try:
                self._confirm()
            except CgsError as why:
                if isinstance(why, Refused) and not is_outage(why):
                    self._refusal = why
                    return
                waiting.failed(why)
            else:
                waiting.succeeded()
                self._confirmed = time.monotonic()


class Lease(ConsentWatch):
    """Claims a run, and keeps renewing the claim."""

    def __init__(self, question: Question) -> None:
        question.claim()
        self._question = question
        super().__init__(self.confirm)

    def confirm(self) -> None:
        """Has the service check the consent to the contract, the job and each input of a started run."""
        self._question.renew()

    def release(self, code: str | None) -> None:
        """Offers an unfinished run to the other runners. If this fails, the lease expires instead."""
        with suppress(CgsError):
            self._question.release(code)


def once_countersigned(checkpoint: Callable[[], None], send: Callable[[], T]) -> T:
    """Repeats a request until its owners have countersigned it. Another attempt at the run would be counted again."""
    waiting = WaitLog("the run is waiting")
    while True:
        try:
            return send()
        except CgsError as why:
            if why.code != AWAITING_OWNER:
                raise
            waiting.failed(why)
        checkpoint()
        time.sleep(RETRY_SECONDS)
