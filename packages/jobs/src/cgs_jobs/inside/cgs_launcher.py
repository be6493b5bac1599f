"""Runs the script in the current process. Nothing here is trusted, because the script can change all of it."""

import errno
import os
import re
import signal
import site
import sys
import types
from pathlib import Path
from typing import Any

#: The signals that tell `init` why a process is about to fail. The runner samples the resources in use, so it can miss
#: a script that is refused a resource and exits immediately. A script that sends one itself only relabels its failure.
LIMIT_SIGNALS: dict[int, str] = {
    signal.SIGUSR1: "memory_limit",
    signal.SIGUSR2: "process_limit",
    signal.SIGXFSZ: "scratch_limit",
}

#: How long a script can take to clean up after it has failed.
GRACE_SECONDS = 3


def encode_source(text: str) -> bytes:
    """Returns the script as UTF-8, with any encoding declaration (PEP 263) disabled.

    In an encoding such as UTF-7, what reviewers read as a comment can be code. Compiling the text instead of the file
    would not be enough, because `multiprocessing` and tracebacks read the file again.
    """
    lines = text.removeprefix("\ufeff").encode().splitlines(keepends=True)
    for index, line in enumerate(lines[:2]):
        if line.strip() and not line.lstrip().startswith(b"#"):
            break
        lines[index] = re.sub(rb"coding[:=]", b"coding ", line)
    return b"".join(lines)


def run(settings: dict[str, Any], init: int) -> None:
    """Runs the script as `python SCRIPT` would. The interpreter then exits in the usual way."""
    script = Path(settings["work"], settings["file_name"])
    sys.argv = [str(script)]
    import cgs_log  # noqa: PLC0415 (the runner also imports this module, but as part of a package)

    cgs_log.start(settings)
    process = os.getpid()
    try:
        if settings["group"] is not None:
            __import__(settings["group"]["module"]).run(settings, lambda: _run_python(script))
        elif settings["kind"] == "sql":
            import cgs_sql  # noqa: PLC0415 (importing DuckDB takes time)

            cgs_sql.run(script.name, settings["sources"][script.name], settings["tables"])
        else:
            _run_python(script)
    except BaseException as error:
        code = error.code if isinstance(error, SystemExit) else 1
        if code is None or (isinstance(code, int) and code == 0):
            raise
        is_wrapped = isinstance(error, (SystemExit, cgs_log.StatementError))
        if (number := _limit_signal((error.__cause__ or error) if is_wrapped else error)) is not None:
            os.kill(init, number)
        status = code & 0xFF if isinstance(code, int) else 1
        try:
            cgs_log.report(error)
        finally:
            if os.getpid() == process:
                _exit_soon(status)
        sys.exit(status)


def _exit_soon(status: int) -> None:
    """Python waits for threads and child processes before it exits, and those of a failed script may never end."""
    signal.signal(signal.SIGALRM, lambda *_: os._exit(status))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
    signal.alarm(GRACE_SECONDS)


def _run_python(script: Path) -> None:
    site.setquit()
    _let_joblib_stop_its_workers()
    module = types.ModuleType("__main__")
    module.__file__ = str(script)
    sys.modules["__main__"] = module
    exec(compile(script.read_bytes(), script, "exec", dont_inherit=True), vars(module))  # noqa: S102


def _let_joblib_stop_its_workers() -> None:
    """After a task's error, joblib looks for `pgrep`, and then calls `kill`, which its own processes do not support.

    The workers would live on, and keep even a script that handles the error from exiting.
    """
    from multiprocessing.process import BaseProcess  # noqa: PLC0415

    kill = BaseProcess.kill

    def kill_or_terminate(process: Any) -> None:
        (kill if hasattr(process._popen, "kill") else BaseProcess.terminate)(process)

    BaseProcess.kill = kill_or_terminate  # type: ignore[assignment]


def _limit_signal(error: BaseException) -> int | None:
    duckdb = sys.modules.get("duckdb")
    if isinstance(error, (MemoryError, getattr(duckdb, "OutOfMemoryException", MemoryError))):
        return signal.SIGUSR1
    # Python reports a refused thread only through this message.
    if isinstance(error, RuntimeError) and error.args == ("can't start new thread",):
        return signal.SIGUSR2
    if isinstance(error, OSError):
        return {errno.EAGAIN: signal.SIGUSR2, errno.ENOSPC: signal.SIGXFSZ}.get(error.errno or 0)
    return None
