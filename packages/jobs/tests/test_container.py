"""The runner as the first process of a container."""

import _thread
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from cgs.transport import Endpoint
from job_documents import NAME

from cgs_jobs.__main__ import main


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def first_process(directory, port):
    """Starts the runner in a new PID namespace."""
    user = [] if os.geteuid() == 0 else ["--map-current-user"]
    command = ["unshare", *user, "--pid", "--kill-child", "--mount-proc", sys.executable, "-m", "cgs_jobs"]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen(
        [*command, "--ready-port", str(port)], cwd=directory, env=environment, process_group=0
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def terminate(process):
    """Sends SIGTERM to the child of `unshare`. Like a container runtime, this spares the runner's own children."""
    for status in Path("/proc").glob("[0-9]*/status"):
        with suppress(OSError):
            if f"\nPPid:\t{process.pid}\n" in status.read_text(errors="replace"):
                os.kill(int(status.parent.name), signal.SIGTERM)
    return process.wait(60)


def test_runner_that_waits_for_its_sidecar_is_not_ready_and_stops_on_sigterm(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as silent_sidecar:
        silent_sidecar.settimeout(120)
        monkeypatch.setenv("GOVERNANCE_PORT", str(silent_sidecar.getsockname()[1]))
        port = free_port()
        with first_process(tmp_path, port) as process, silent_sidecar.accept()[0]:
            assert not is_open(port)
            assert terminate(process) == 128 + signal.SIGTERM


def test_signal_that_did_not_interrupt_the_wait_for_the_sidecar_is_handled_soon():
    with socket.create_server(("127.0.0.1", 0)) as silent_sidecar:
        sidecar = Endpoint(f"http://127.0.0.1:{silent_sidecar.getsockname()[1]}", unreachable="", headers={}, wait=0)
        previous = signal.signal(signal.SIGINT, signal.default_int_handler)
        started = time.monotonic()
        # Like a signal just before a system call, this only schedules the handler.
        threading.Timer(0.3, _thread.interrupt_main).start()
        try:
            with pytest.raises(KeyboardInterrupt):
                sidecar.limited(30).ask("GET", "/ready")
        finally:
            signal.signal(signal.SIGINT, previous)
        assert time.monotonic() - started < 20


def test_admitted_runner_is_ready_and_finishes_its_run_after_sigterm(setup):
    setup.approve("import time; time.sleep(3)")
    run = setup.fake.ask(NAME)
    port = free_port()
    with first_process(setup.directory.parent, port) as process:
        deadline = time.monotonic() + 120
        while not setup.events("run"):
            assert process.poll() is None and time.monotonic() < deadline
            time.sleep(0.02)
        assert is_open(port)
        assert terminate(process) == 0
    assert setup.manifest(run)["outcome"] == "succeeded"


@pytest.mark.parametrize("limit", ["8Gi", "0", "-1", ""])
def test_invalid_memory_limit_is_refused(limit, monkeypatch, capsys):
    monkeypatch.setenv("CGS_JOBS_MEMORY_LIMIT", limit)
    with pytest.raises(SystemExit):
        main([])
    assert "is not a positive integer" in capsys.readouterr().err
