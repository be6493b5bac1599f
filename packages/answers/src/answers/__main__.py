"""The program: `python3 -m answers` is the room, and `python3 -m answers try` computes on made-up rows."""

from __future__ import annotations

import argparse
import json
import logging
import resource
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from . import __version__
from .accuracy import accuracy_of
from .changes import outdated_queries
from .tables import TableRefusedError
from .words import printable

ACCURACY_MEMORY = 512 << 20
"""Memory limit of `accuracy` and `outdated` in bytes. They run on other members' analyses without being asked."""

FORM = '{"tables": {"NAME": {...}}, "analysis": {...}, "parameters": {...}}'
TRY = f"""Run an analysis on synthetic data.

Reads a JSON request from standard input:

  {FORM}

Each table is the "table" field of a table description, and the analysis is the "analysis" field of its document.
The answer is printed as JSON. If the analysis is invalid, the command prints
{{"refused": {{"line", "text", "wayOut"}}}} and exits with code 1."""
ACCURACY = f"""Print the margins of error for an analysis.

Reads the same JSON request as `try` from standard input:

  {FORM}

A figure is null if it may depend on the parameter values chosen for a query.
This command does not require DuckDB or OpenDP."""
ROOM = """Answer the parties' queries with differential privacy.

Run the query engine in a clean room, alongside `cgs sidecar`. It connects to the sidecar on the port given by
GOVERNANCE_PORT (default: 8300) and stores loaded rows in `answers-room` under the working directory. On SIGTERM, it
finishes the current query and exits."""


class PlainFormatter(logging.Formatter):
    """Shows the texts of members as text: nothing in them changes a terminal."""

    def format(self, record: logging.LogRecord) -> str:
        """Returns a line."""
        return printable(super().format(record))


def main() -> int:
    """Runs what the command line asks for."""
    form = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python3 -m answers", description=ROOM, formatter_class=form)
    parser.add_argument("--version", action="version", version=__version__)
    commands = parser.add_subparsers(title="commands", dest="command")
    commands.add_parser("try", help="run an analysis on synthetic data", description=TRY, formatter_class=form)
    commands.add_parser(
        "accuracy", help="print the margins of error for an analysis", description=ACCURACY, formatter_class=form
    )
    commands.add_parser("outdated", help="list the changes to tables that stop approved analyses")
    options = parser.parse_args()
    if options.command == "try":
        # Only this command and the room need DuckDB.
        from .try_out import answer_to  # noqa: PLC0415

        return respond(answer_to)
    if options.command:
        # The system refuses this if it has a lower limit already, or does not support one.
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_DATA, (ACCURACY_MEMORY, ACCURACY_MEMORY))
        return respond(accuracy_of if options.command == "accuracy" else outdated_queries)
    return run_room()


def respond(compute: Callable[[Any], dict[str, Any]]) -> int:
    """Answers the request on standard input."""
    try:
        found = compute(json.load(sys.stdin))
    except TableRefusedError as why:
        print(why, file=sys.stderr)
        return 2
    except (ValueError, KeyError, TypeError, AttributeError) as why:
        print(f"invalid request ({type(why).__name__}: {why}). Expected {FORM} on standard input", file=sys.stderr)
        return 2
    json.dump(found, sys.stdout, ensure_ascii=False)
    print()
    return 1 if "refused" in found else 0


def run_room() -> int:
    """Answers questions until the program is stopped."""
    # Trials need no sidecar, and no package for it.
    from cgs import CleanRoom  # noqa: PLC0415
    from cgs.questions import exit_on_sigterm  # noqa: PLC0415

    exit_on_sigterm()
    from .room import Room  # noqa: PLC0415

    handler = logging.StreamHandler()
    handler.setFormatter(PlainFormatter("%(asctime)s %(levelname)s %(message)s"))
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    folder = Path.cwd() / "answers-room"
    try:
        room = Room(CleanRoom(), folder)
    except OSError as why:
        logging.error("cannot store rows in %s: %s. Mount a disk or a tmpfs there", Path.cwd(), why.strerror)
        return 1
    try:
        room.run()
    except KeyboardInterrupt:
        return 130
    finally:
        room.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
