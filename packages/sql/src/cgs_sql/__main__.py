"""Translates the request on standard input. Exits with 1 if the SQL is refused, and 2 if the request is invalid."""

from __future__ import annotations

import json
import logging
import resource
import signal
import sys
from contextlib import suppress

from .refusal import too_complex
from .translation import respond

CPU_SECONDS = 20
"""Simplifying nested conditions can take exponential time."""
MEMORY_BYTES = 1 << 30
"""Approvers translate SQL that another party has written."""


def give_up(*_: object) -> None:
    """Ends a translation that has used up its time."""
    raise too_complex()


def main() -> int:
    """Prints the response."""
    # sqlglot's warnings quote the SQL, which could control a terminal.
    logging.getLogger("sqlglot").disabled = True
    # The limit cannot be raised if the process already has a lower one.
    with suppress(ValueError):
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    signal.signal(signal.SIGVTALRM, give_up)
    signal.setitimer(signal.ITIMER_VIRTUAL, CPU_SECONDS)
    try:
        response = respond(json.load(sys.stdin.buffer))
    except (ValueError, KeyError, TypeError, AttributeError) as why:
        print(f"cannot translate the request: {why!r}", file=sys.stderr)
        return 2
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    print(json.dumps(response))
    return 1 if "refused" in response else 0


if __name__ == "__main__":
    sys.exit(main())
