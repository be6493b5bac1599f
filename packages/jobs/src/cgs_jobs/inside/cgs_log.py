"""Writes to a run's `stderr.txt`.

Unless the job shows errors, standard error is discarded for all the script's processes, because any library can quote a
row there. The log then has only what this module writes. This protects the inputs from an honest script's failure, and
not from a script that prints them.
"""

import os
import re
import sys
import threading
import traceback
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_CONDITION = re.compile(r"[A-Z][A-Z0-9_.]*")


class UsageError(ValueError):
    """An error whose message cannot depend on the values in the inputs, and is therefore always shown."""


class StatementError(Exception):
    """An SQL engine failed at `place`. The cause gives the error's class, and `message` can quote a row."""

    def __init__(self, place: str, message: str) -> None:
        super().__init__(f"{place}: {message}")
        self.place = place


class _Log:
    descriptor = 2
    shows_errors = True
    work = Path()
    sources: Mapping[str, str] = {}
    advice: tuple[str, str] | None = None


def start(settings: Mapping[str, Any]) -> None:
    """Must be called before any of the script's code runs."""
    _Log.work, _Log.sources, _Log.shows_errors = Path(settings["work"]), settings["sources"], settings["shows_errors"]
    if _Log.shows_errors:
        return
    _Log.descriptor = os.dup(2)
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, 2)
    os.close(null)
    # A thread's failure does not end the script, and would otherwise leave no trace.
    threading.excepthook = _report_thread


def note(text: str) -> None:
    """Logs a line that contains no value from the inputs."""
    with open(_Log.descriptor, "w", encoding="utf-8", errors="backslashreplace", closefd=False) as log:
        print(text, file=log)


def note_raw_input(name: str, alternative: str) -> None:
    """Logs how an SQL script can read an input that has no view."""
    note(
        f"The input {name} is a raw file, so it has no view. Have its owner import it with `cgs data provide --table`, "
        f"or {alternative}."
    )


def advise(pattern: str, text: str) -> None:
    """Adds `text` below a traceback whose message matches. A withheld error gets none, as a row could cause that."""
    _Log.advice = pattern, text


def report(error: BaseException) -> None:
    """Logs the error that ends the script."""
    if not _Log.shows_errors:
        note(_summary(error))
    elif isinstance(error, StatementError):
        note(str(error))
    elif not isinstance(error, SystemExit):
        # The launcher's own frames mean nothing to the script's author.
        frames = error.__traceback__
        while frames and Path(frames.tb_frame.f_code.co_filename).parent == Path(__file__).parent:
            frames = frames.tb_next
        traceback.print_exception(type(error), error, frames)
        if _Log.advice and re.search(_Log.advice[0], traceback.format_exception_only(error)[0]):
            note(_Log.advice[1])
    elif not isinstance(error.code, int):
        print(error.code, file=sys.stderr)


def _report_thread(failure: "threading.ExceptHookArgs") -> None:
    if failure.exc_value is not None and failure.exc_type is not SystemExit:
        note(f"{_summary(failure.exc_value)} in a thread")


def _summary(error: BaseException) -> str:
    if isinstance(error, StatementError):
        cause = error.__cause__ or error
        return str(error) if isinstance(cause, UsageError) else f"{error.place}: {_kind(cause)}"
    if isinstance(error, SyntaxError) and (source := _source_name(error.filename)):
        return f"{source}, line {error.lineno}: {_kind(error)}: {error.msg}"
    places = [
        f"{source}, line {line}: "
        for frame, line in traceback.walk_tb(error.__traceback__)
        if (source := _source_name(frame.f_code.co_filename))
    ]
    return "".join(places[-1:]) + (str(error) if isinstance(error, UsageError) else _kind(error))


def _source_name(path: str | None) -> str | None:
    return next((name for name in _Log.sources if path == str(_Log.work / name)), None)


def _kind(error: BaseException) -> str:
    name = next(kind.__name__ for kind in type(error).__mro__ if _is_declared(kind))
    condition = _spark_condition(error)
    return f"{name} [{condition}]" if condition else name


def _is_declared(kind: type) -> bool:
    """Returns whether a class's name is written in code. `type(name, ...)` can take a name from a row."""
    module = sys.modules.get(kind.__module__)
    if _source_name(getattr(module, "__file__", None)):
        return any(re.search(rf"\bclass\s+{re.escape(kind.__name__)}\s*\(", text) for text in _Log.sources.values())
    return getattr(module, kind.__name__, None) is kind


def _spark_condition(error: Any) -> str | None:
    """Returns Spark's name for an error, such as `CAST_INVALID_INPUT`, or else the name of its class in Java."""
    if not type(error).__module__.startswith(("pyspark.", "py4j.")):
        return None
    try:
        if (thrown := getattr(error, "java_exception", None)) is None:
            condition = error.getCondition()
            return condition if _CONDITION.fullmatch(condition) else None
        while (cause := thrown.getCause()) is not None:
            thrown = cause
        condition = thrown.getCondition() if "getCondition" in dir(thrown) else None
        return str(condition if _CONDITION.fullmatch(condition or "") else thrown.getClass().getName())
    except Exception:
        # The error has no condition, or Java has exited.
        return None
