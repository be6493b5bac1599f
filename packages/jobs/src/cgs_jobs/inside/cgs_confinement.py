"""The steps of the confinement that bubblewrap cannot take. They all happen before any of the script's code runs."""

import ctypes
import os
import resource
import struct
from pathlib import Path
from typing import Any

_MS_RDONLY = 1
_MS_NOSUID = 2
_MS_NODEV = 4
_MS_NOEXEC = 8
_MS_REMOUNT = 32
_MS_BIND = 4096
_MS_REC = 16384

_PR_SET_SECCOMP = 22
_PR_SET_NO_NEW_PRIVS = 38
_PR_SET_THP_DISABLE = 41
_SECCOMP_MODE_FILTER = 2
_CAPABILITY_VERSION_3 = 0x20080522

_libc = ctypes.CDLL(None, use_errno=True)


def confine(settings: dict[str, Any], work: Path, source_sizes: list[int]) -> None:
    """Mounts the scratch space on `work`, and then gives up every privilege."""
    _mount_scratch(settings, work, source_sizes)
    # The device nodes belong to the host, and their timestamps would outlast the run.
    for device in settings["devices"]:
        _mount("", device, _MS_REMOUNT | _MS_BIND | _MS_RDONLY | _MS_NOSUID | _MS_NOEXEC)
    null = os.open(os.devnull, os.O_RDONLY)
    os.dup2(null, 0)
    os.close(null)

    user = settings["user"]
    if user is not None:
        os.setgroups([])
        os.setresgid(user, user, user)
        os.setresuid(user, user, user)
    _call("capset", struct.pack("Ii", _CAPABILITY_VERSION_3, 0), bytes(24))

    _lower_limit(resource.RLIMIT_NPROC, settings["tasks"])
    _lower_limit(resource.RLIMIT_NOFILE, settings["descriptors"])
    _lower_limit(resource.RLIMIT_SIGPENDING, 1024)
    # A core dump would hand rows to the host. Linux ignores a limit of 0 if `core_pattern` is a pipe, but aborts the
    # dump at a limit of 1, which is also too small for a file.
    _lower_limit(resource.RLIMIT_CORE, 1)
    for limit in (resource.RLIMIT_MEMLOCK, resource.RLIMIT_NICE, resource.RLIMIT_RTPRIO):
        _lower_limit(limit, 0)
    # A partly unmapped huge page takes more memory than the resident set shows.
    _call("prctl", _PR_SET_THP_DISABLE, 1, 0, 0, 0)

    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    instructions = bytes.fromhex(settings["seccomp_filter"])
    buffer = ctypes.create_string_buffer(instructions)
    program = struct.pack("HP", len(instructions) // 8, ctypes.addressof(buffer))
    _call("prctl", _PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, program, 0, 0)


def _mount_scratch(settings: dict[str, Any], work: Path, source_sizes: list[int]) -> None:
    # Each file takes whole pages. A page remains free at the limit, so a full tmpfs has exceeded the limit.
    page = resource.getpagesize()
    size = settings["scratch_bytes"] + sum(-(-length // page) * page for length in source_sizes) + page
    options = f"size={size},nr_inodes={settings['scratch_files']},mode=0755"
    _mount("tmpfs", work, _MS_NOSUID | _MS_NODEV | _MS_NOEXEC, options)
    for name in ("inputs", ".tmp", ".shm"):
        (work / name).mkdir()
    if settings["user"] is not None:
        for directory in (work / ".tmp", work / ".shm", work):
            os.chown(directory, settings["user"], settings["user"])
    _mount(settings["inputs"], work / "inputs", _MS_BIND | _MS_REC)
    _mount(work / ".shm", "/dev/shm", _MS_BIND)  # noqa: S108
    # An interpreter or a library that is installed below /tmp must stay visible. TMPDIR works in either case.
    temporary = Path("/tmp")  # noqa: S108
    if not any(temporary.iterdir()):
        _mount(work / ".tmp", temporary, _MS_BIND)


def _mount(source: str | Path, target: str | Path, flags: int, options: str = "") -> None:
    _call("mount", os.fsencode(source), os.fsencode(target), b"tmpfs", flags, options.encode())


def _lower_limit(limit: int, value: int) -> None:
    maximum = resource.getrlimit(limit)[1]
    if maximum != resource.RLIM_INFINITY:
        value = min(value, maximum)
    resource.setrlimit(limit, (value, value))


def _call(function: str, *arguments: int | bytes) -> None:
    converted = [ctypes.c_ulong(argument) if isinstance(argument, int) else argument for argument in arguments]
    if getattr(_libc, function)(*converted) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{function}: {os.strerror(number)}")
