"""The lease on a run in a fake clean room."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass, field
from typing import Any

from .server import RefusalError, invalid

RUNNER = re.compile(r"[0-9a-f]{32}")
LEASE_SECONDS = 90
MAX_ATTEMPTS = 5


@dataclass
class RunLease:
    """The current holder of a run, and the run's attempts so far."""

    holder: str | None = None
    attempt: int = 0
    expiry: float = 0.0
    started: set[int] = field(default_factory=set)
    withdrawn: set[int] = field(default_factory=set)
    """The started attempts that do not count towards the limit, because a withdrawal ended them."""
    obstacle: str | None = None

    def excludes(self, runner: str | None) -> bool:
        """Returns whether another runner holds the run."""
        return self.holder not in {None, runner} and time.monotonic() < self.expiry

    def claim(self, runner: Any) -> dict[str, int]:
        """Starts a new attempt, which supersedes all earlier attempts."""
        if not (isinstance(runner, str) and RUNNER.fullmatch(runner)):
            raise invalid("runner must consist of 32 lower-case hexadecimal digits.")
        self._require_free(runner)
        self.holder = runner
        self.attempt += 1
        self.extend()
        return {"attempt": self.attempt, "started": len(self.started)}

    def extend(self) -> None:
        """Starts a new lease period."""
        self.expiry = time.monotonic() + LEASE_SECONDS

    def require(self, body: dict[str, Any]) -> None:
        """Refuses a request unless it comes from the current attempt, or neither has nor needs a lease."""
        if "runner" not in body:
            self._require_free(None)
            if self.started:
                raise RefusalError(409, "QuestionClaimed", "The run was started under a lease. Claim it first.")
        elif (body["runner"], body.get("attempt")) != (self.holder, self.attempt):
            raise RefusalError(409, "LeaseLost", "This attempt no longer holds the run.")

    def begin(self) -> None:
        """Counts the current attempt once."""
        if self.holder is not None:
            if len(self.started - self.withdrawn - {self.attempt}) >= MAX_ATTEMPTS:
                raise RefusalError(409, "AttemptLimitReached", f"The run has been started {MAX_ATTEMPTS} times.")
            self.started.add(self.attempt)
        self.obstacle = None

    def release(self, body: dict[str, Any], *, is_withdrawn: bool) -> None:
        """Frees the run. An attempt that a withdrawal has ended does not count."""
        if self.holder is None and body.get("attempt") == self.attempt:
            return
        self.require(body)
        self.holder = None
        self.obstacle = body.get("code")
        if is_withdrawn and self.attempt in self.started and len(self.withdrawn) < MAX_ATTEMPTS:
            self.withdrawn.add(self.attempt)

    def _require_free(self, runner: str | None) -> None:
        if self.excludes(runner):
            raise RefusalError(409, "QuestionClaimed", "Another runner holds the run.")
