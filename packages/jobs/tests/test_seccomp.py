"""Evaluates the filter for both architectures, since a machine can run only its own."""

import errno
import signal
import socket
import struct

import pytest

from cgs_jobs.seccomp import ALLOW, ARCHITECTURES, ERRNO, KILL_PROCESS, build_filter
from cgs_jobs.syscalls import RESTRICTED, UNRESTRICTED

DENIED = {
    "io_uring_setup": (425, 425),
    "clone3": (435, 435),
    "pidfd_getfd": (438, 438),
    "unshare": (272, 97),
    "setns": (308, 268),
    "mount": (165, 40),
    "ptrace": (101, 117),
    "process_vm_writev": (311, 271),
    "keyctl": (250, 219),
    "add_key": (248, 217),
    "bpf": (321, 280),
    "perf_event_open": (298, 241),
    "userfaultfd": (323, 282),
    "memfd_create": (319, 279),
    "shmget": (29, 194),
    "vmsplice": (278, 75),
}


def evaluate(program, audit_id, number, *arguments):
    data = struct.pack("<IIQ6Q", number, audit_id, 0, *arguments, *[0] * (6 - len(arguments)))
    instructions = list(struct.iter_unpack("<HBBI", program))
    position = 0
    accumulator = 0
    while True:
        code, if_true, if_false, value = instructions[position]
        position += 1
        if code == 0x06:
            return value
        if code == 0x20:
            accumulator = struct.unpack_from("<I", data, value)[0]
        elif code == 0x54:
            accumulator &= value
        else:
            position += if_true if {0x15: accumulator == value, 0x35: accumulator >= value}[code] else if_false


@pytest.mark.parametrize("machine", ARCHITECTURES)
def test_filter_decides_by_abi_call_and_arguments(machine):
    architecture = ARCHITECTURES[machine]
    program = build_filter(architecture)
    refused = ERRNO | errno.EPERM

    def call(name, *arguments):
        number = (RESTRICTED | UNRESTRICTED | DENIED)[name][architecture.column]
        return evaluate(program, architecture.audit_id, number, *arguments)

    assert {call(name) for name in DENIED} == {ERRNO | errno.ENOSYS}
    assert {call(name) for name, numbers in UNRESTRICTED.items() if numbers[architecture.column]} == {ALLOW}
    for name in ("socket", "socketpair"):
        assert [family for family in range(64) if call(name, family) == ALLOW] == [socket.AF_UNIX]
        assert call(name, 1 << 32 | socket.AF_VSOCK) == refused
    fork_flags = 0x1200011
    thread_flags = 0x3D0F00
    assert (call("clone", fork_flags), call("clone", thread_flags)) == (ALLOW, ALLOW)
    # CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNS, and a process that shares its parent's memory.
    assert {call("clone", fork_flags | flag) for flag in (0x10000000, 0x20000000, 0x20000, 0x100)} == {refused}
    # Private and anonymous, a shared file, then shared and anonymous in both spellings.
    assert [call("mmap", 0, 0, 0, flags) for flags in (0x22, 0x01, 0x21, 0x23)] == [ALLOW, ALLOW, refused, refused]

    i386 = 0x40000003
    arm = 0x40000028
    assert {evaluate(program, audit_id, 1) for audit_id in (i386, arm)} == {KILL_PROCESS}


def test_x32_call_kills_the_script(run_script):
    run = run_script("import ctypes; ctypes.CDLL(None).syscall(0x40000000 | 39)")
    assert (run.record.exit_status, run.record.signal) == (None, signal.SIGSYS)
