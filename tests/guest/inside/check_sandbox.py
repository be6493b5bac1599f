"""Runs in the job runner's image in place of the runner, and reports to `test_job_sandbox.py` on the console."""

import io
import json
import mmap
import os
import shutil
import sys
import tempfile
import termios
import time
from pathlib import Path

from cgs_jobs.execution import execute
from cgs_jobs.model import MIB, Limits, Script
from cgs_jobs.sandbox import Sandbox
from cgs_jobs.self_test import open_sandbox

HERE = Path(__file__).parent
SPARE_BYTES = 256 * MIB
MEMORY_HOG = """
import cgs_job, ctypes, mmap
ctypes.CDLL(None).prctl(15, cgs_job.parameters["name"].encode())
pages = [mmap.mmap(-1, 16 << 20, mmap.MAP_PRIVATE | mmap.MAP_POPULATE) for _ in range(64)]
"""


def report(name: str, value: object) -> None:
    print(f"\nreport {name} {json.dumps(value)}")
    termios.tcdrain(sys.stdout)


def sysctl(name: str) -> str:
    return Path("/proc/sys", name).read_text().split()[0]


def set_sysctl(name: str, value: str) -> None:
    Path("/emulator/sysctl").write_text(f"{name} {value}\n")
    while sysctl(name) != value:
        time.sleep(0.01)


def free_bytes() -> int:
    return os.sysconf("SC_AVPHYS_PAGES") * mmap.PAGESIZE


def run_containment_tests() -> int:
    sys.path.append(str(HERE / "libraries"))
    import pytest  # noqa: PLC0415

    return pytest.main(["-q", "--tb=short", "-p", "no:cacheprovider", str(HERE / "tests/test_containment.py")])


def exhaust_memory(sandbox: Sandbox, process_name: str) -> str:
    """Runs a script whose memory limit exceeds the free memory, and returns how it ended."""
    script = Script("python", MEMORY_HOG, {"name": process_name})
    record = execute(script, {}, Limits(memory_mib=2048), io.BytesIO(), sandbox=sandbox)
    return f"{record.outcome} {record.signal}"


def main() -> None:
    tempfile.tempdir = str(Path.cwd())
    report("ptrace_scope", sysctl("kernel/yama/ptrace_scope"))
    report("work_share", shutil.disk_usage(".").total / free_bytes())
    report("containment", run_containment_tests())

    sandbox = open_sandbox()
    with mmap.mmap(-1, free_bytes() - SPARE_BYTES, mmap.MAP_PRIVATE | mmap.MAP_POPULATE):
        level = sysctl("kernel/printk")
        set_sysctl("kernel/printk", "7")
        exhaust_memory(sandbox, "control-name")
        set_sysctl("kernel/printk", level)
        report("killed", exhaust_memory(sandbox, "secret-killed"))
        set_sysctl("vm/panic_on_oom", "1")
        report("survived", exhaust_memory(sandbox, "secret-panic"))


if __name__ == "__main__":
    main()
