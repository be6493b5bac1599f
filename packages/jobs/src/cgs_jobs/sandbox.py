"""Starts the first process of a run, inside bubblewrap or without a sandbox.

The first process is `inside/init.py`. It completes the confinement, starts the script and reports how the script ended.
The runner enforces the limits and collects the outputs from outside, where the script cannot reach it.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import stat
import struct
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from . import environment, filesystem, seccomp
from .engine import Engine, Seat
from .model import GROUP_PROFILE, MIB, SINGLE_PROFILE, Limits, Profile, Script
from .staging import make_readable

#: The script's user and group ID. If the runner is root, the script also has this ID on the host.
NOBODY = 65534

#: The script's working directory.
WORK = Path("/job")

_LAUNCHER = Path("/cgs")
_SUPPORT = Path("/engine")
_INPUTS = Path("/inputs")
_DEVICES = ("/dev/null", "/dev/random", "/dev/urandom")


class SandboxError(Exception):
    """The sandbox is unavailable or does not confine scripts. The message gives the reason."""


@dataclass(frozen=True)
class Launch:
    """What a run starts with."""

    script: Script
    #: The input files, by the name that the script sees.
    inputs: Mapping[str, Path]
    limits: Limits
    #: An empty private directory, which the caller removes after the run.
    directory: Path
    #: The first process's end of its connection to the runner.
    control: socket.socket
    seat: Seat | None = None

    @property
    def profile(self) -> Profile:
        return SINGLE_PROFILE if self.seat is None else GROUP_PROFILE


@dataclass(frozen=True)
class ProcessTree:
    """The processes of one run."""

    #: The runner's child, whose pipes carry the script's standard output and standard error.
    child: "subprocess.Popen[bytes]"
    #: The process ID of `init.py`, as the runner sees it.
    init: int
    is_sandboxed: bool
    profile: Profile

    def kill(self) -> None:
        """Kills every process. In a sandbox, all of them are gone when this returns."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            if not self.is_sandboxed:
                os.killpg(self.init, signal.SIGKILL)
            elif self.child.poll() is None:
                # The kernel kills and reaps the rest of a PID namespace before it reports that its first process has
                # exited (see pid_namespaces(7)), and bubblewrap waits for that report.
                os.kill(self.init, signal.SIGKILL)
        self.child.wait()


@dataclass(frozen=True)
class Sandbox:
    """The means to confine scripts on this machine. `self_test.open_sandbox` returns one that is known to work."""

    bwrap: str
    runtime_mounts: tuple[str, ...]
    seccomp_filter: bytes
    #: The libraries' cache files with which every run starts, by their paths in the working directory.
    caches: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def find(cls) -> Self:
        """Locates bubblewrap and the interpreter's files, without testing them."""
        system = os.uname()
        architecture = seccomp.ARCHITECTURES.get(system.machine)
        if system.sysname != "Linux" or architecture is None or struct.calcsize("P") != 8:
            raise SandboxError(
                f"the sandbox needs 64-bit Linux on x86-64 or AArch64, but this is {system.sysname} on {system.machine}"
            )
        # The host of a clean room can set the PATH, so the image's own copy comes first.
        bwrap = shutil.which("/usr/bin/bwrap") or shutil.which("bwrap")
        if bwrap is None:
            raise SandboxError("the sandbox needs bubblewrap, but bwrap was not found. Install the bubblewrap package")
        return cls(bwrap, tuple(filesystem.runtime_mounts()), seccomp.build_filter(architecture))

    def start(self, launch: Launch) -> ProcessTree:
        changes_user = _must_change_user()
        profile = launch.profile
        mounts, seccomp_filter = self.runtime_mounts, self.seccomp_filter
        if launch.seat is not None:
            mounts = tuple(_engine_mounts(launch, launch.seat.engine))
            seccomp_filter = seccomp.build_filter(seccomp.ARCHITECTURES[os.uname().machine], has_tcp=profile.has_tcp)
        confinement = {
            "user": NOBODY if changes_user else None,
            "devices": _DEVICES,
            "inputs": str(_INPUTS),
            "scratch_bytes": launch.limits.scratch_mib * MIB + profile.scratch_margin,
            "scratch_files": profile.scratch_files,
            # One more for `init.py`, and one more so that the runner can see that the limit was exceeded.
            "tasks": launch.limits.processes + 2,
            "descriptors": profile.descriptors,
            "seccomp_filter": seccomp_filter.hex(),
        }
        launcher = _write_launcher(launch, WORK, confinement, self.caches)
        variables = environment.variables(launch.limits, _LAUNCHER, WORK / ".tmp")
        # Without procfs, the dynamic loader cannot expand `$ORIGIN` in the interpreter's library path.
        if libraries := filesystem.private_library_directories():
            variables["LD_LIBRARY_PATH"] = os.pathsep.join(map(str, libraries))
        options = [*_isolation(changes_user), *mounts, *_job_mounts(launch, launcher, changes_user)]
        for name, value in variables.items():
            options += ["--setenv", name, value]

        ours, theirs = socket.socketpair()
        gate, gate_opener = socket.socketpair()
        with ours, gate_opener:
            with theirs, gate:
                options += ["--info-fd", str(theirs.fileno()), "--userns-block-fd", str(gate.fileno())]
                command = [self.bwrap, *options, "--", *_init_command(_LAUNCHER, launch)]
                child = _spawn(command, {}, [launch.control, theirs, gate])
            with ours.makefile("rb") as reader:
                info = reader.read()
            if not info:
                raise SandboxError(child.communicate()[1].decode(errors="replace").strip())
            tree = ProcessTree(child, json.loads(info)["child-pid"], is_sandboxed=True, profile=profile)
            try:
                _prepare_process(tree.init, changes_user)
            except OSError as error:
                os.kill(tree.init, signal.SIGKILL)
                child.kill()
                child.communicate()
                hint = ". Run as a user other than root" if changes_user else ""
                raise SandboxError(f"cannot set up the sandbox's user namespace: {error}{hint}") from error
        return tree


def start_unconfined(launch: Launch) -> ProcessTree:
    """Starts a run with the same layout and environment as in a sandbox, but with all the rights of the caller."""
    work = launch.directory / "job"
    for name in ("inputs", ".tmp"):
        (work / name).mkdir(parents=True)
    for name, path in launch.inputs.items():
        (work / "inputs" / name).symlink_to(path.resolve())
    launcher = _write_launcher(launch, work, None, {})
    variables = environment.variables(launch.limits, launcher, work / ".tmp")
    child = _spawn(_init_command(launcher, launch), variables, [launch.control])
    return ProcessTree(child, child.pid, is_sandboxed=False, profile=launch.profile)


def _must_change_user() -> bool:
    """Returns whether the script needs a host user other than the runner's, because `RLIMIT_NPROC` exempts root.

    Root in a user namespace with a single ID has no other user to change to. That root is normally an ordinary user on
    the host, and the self-test fails if it is not.
    """
    if os.getuid() != 0:
        return False
    ranges = (map(int, line.split()) for line in Path("/proc/self/uid_map").read_text().splitlines())
    return any(first <= NOBODY < first + count for first, _, count in ranges)


def _isolation(changes_user: bool) -> list[str]:
    options = ["--unshare-user", "--unshare-pid", "--unshare-net", "--unshare-ipc", "--unshare-uts"]
    options += ["--hostname", "job", "--as-pid-1", "--new-session", "--die-with-parent", "--cap-drop", "ALL"]
    # These apply only inside the new namespaces, and `init.py` drops them before the script starts. bubblewrap
    # itself cannot limit the number of files in a tmpfs, or change to a second user.
    capabilities = ["SYS_ADMIN", "CHOWN", "SETUID", "SETGID"] if changes_user else ["SYS_ADMIN"]
    for capability in capabilities:
        options += ["--cap-add", f"CAP_{capability}"]
    return options


def _job_mounts(launch: Launch, launcher: Path, changes_user: bool) -> list[str]:
    options = ["--ro-bind", str(launcher), str(_LAUNCHER)]
    for directory in (WORK, _INPUTS, "/tmp", "/dev/shm"):  # noqa: S108
        options += ["--dir", str(directory)]
    # /dev/zero is left out because a shared mapping of it is shared anonymous memory, which the seccomp filter denies.
    for device in _DEVICES:
        options += ["--dev-bind", device, device]
    for name, path in launch.inputs.items():
        source = _world_readable(path.resolve(), launch.directory / f"input-{name}") if changes_user else path.resolve()
        options += ["--ro-bind", str(source), str(_INPUTS / name)]
    return [*options, *_processor_mounts(launch), "--remount-ro", "/", "--chdir", "/"]


def _processor_mounts(launch: Launch) -> list[str]:
    """Returns synthetic descriptions of the processors, from which libraries size their pools.

    PyTorch and ONNX Runtime detect vector instructions with CPUID, but use them only if they can parse these files.
    """
    count = environment.thread_count(launch.limits)
    files = {f"/sys/devices/system/cpu/{name}": f"0-{count - 1}\n" for name in ("online", "possible", "present")}
    files["/sys/devices/system/cpu/kernel_max"] = f"{count - 1}\n"
    files["/proc/cpuinfo"] = "".join(f"processor\t: {number}\napicid\t\t: {number}\n\n" for number in range(count))
    return _file_mounts(launch, files)


def _engine_mounts(launch: Launch, engine: Engine) -> list[str]:
    # Hadoop does not start without names for the user and the machine.
    names = {"/etc/passwd": f"job:x:{NOBODY}:{NOBODY}::{WORK}/.tmp:\n", "/etc/hosts": "127.0.0.1 localhost job\n"}
    support = ["--ro-bind", str(engine.support), str(_SUPPORT)] if engine.support else []
    return [*filesystem.runtime_mounts(engine.paths), *support, *_file_mounts(launch, names)]


def _file_mounts(launch: Launch, files: Mapping[str, str]) -> list[str]:
    options = []
    for path, text in files.items():
        source = launch.directory / Path(path).name
        source.write_text(text)
        source.chmod(0o444)
        options += filesystem.mount("--ro-bind", source, path)
    return options


def _prepare_process(pid: int, changes_user: bool) -> None:
    """Maps the sandbox's users while bubblewrap waits (see user_namespaces(7))."""
    process = Path("/proc", str(pid))
    if changes_user:
        # bubblewrap needs root to reach the files that it mounts.
        users = groups = f"0 0 1\n{NOBODY} {NOBODY} 1\n"
        if os.getgid() not in (0, NOBODY):
            groups += f"{os.getgid()} {os.getgid()} 1\n"
    else:
        users = f"{NOBODY} {os.getuid()} 1\n"
        groups = f"{NOBODY} {os.getgid()} 1\n"
        (process / "setgroups").write_text("deny")
    (process / "uid_map").write_text(users)
    (process / "gid_map").write_text(groups)
    # If the machine runs out of memory, the kernel kills the script before the runner.
    (process / "oom_score_adj").write_text("1000")


def _write_launcher(
    launch: Launch, work: Path, confinement: Mapping[str, Any] | None, caches: Mapping[str, str]
) -> Path:
    """Writes the code that runs inside the sandbox, and its settings, to a directory that any user can read."""
    launcher = launch.directory / "launcher"
    launcher.mkdir()
    for source in (Path(__file__).parent / "inside").glob("[!_]*.py"):
        shutil.copyfile(source, launcher / source.name)
    settings: dict[str, Any] = {
        "kind": launch.script.kind,
        "file_name": launch.script.file_name,
        "sources": launch.script.sources,
        "caches": dict(caches),
        "parameters": dict(launch.script.parameters),
        "inputs": list(launch.inputs),
        "tables": sorted(launch.script.tables),
        "shows_errors": launch.script.shows_errors,
        "work": str(work),
        "confinement": confinement,
        "group": None,
    }
    if seat := launch.seat:
        shutil.copyfile(seat.engine.module, launcher / seat.engine.module.name)
        if seat.engine.support:
            (launcher / "support").symlink_to(_SUPPORT if confinement else seat.engine.support)
        settings["inputs"] = list(seat.inputs)
        settings["group"] = {
            "module": seat.engine.module.stem,
            "engine": dict(seat.engine.settings),
            "member": seat.member,
            "size": seat.size,
            "memory_mib": launch.limits.memory_mib,
            "processes": launch.limits.processes,
        }
    (launcher / "job.json").write_text(json.dumps(settings))
    for file in launcher.glob("*.*"):
        file.chmod(0o444)
    launcher.chmod(0o755)
    return launcher


def _init_command(launcher: Path, launch: Launch) -> list[str]:
    # -S keeps the interpreter's own site-packages and start-up hooks out. PYTHONPATH lists the libraries.
    return [str(environment.interpreter()), "-S", str(launcher / "init.py"), str(launch.control.fileno())]


def _spawn(
    command: Sequence[str], variables: Mapping[str, str], sockets: Sequence[socket.socket]
) -> "subprocess.Popen[bytes]":
    return subprocess.Popen(  # noqa: S603
        command,
        env=variables,
        cwd="/",
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        pass_fds=[connection.fileno() for connection in sockets],
        # A signal to the runner's process group, such as Ctrl-C, must not look like a failure of the script.
        start_new_session=True,
    )


def _world_readable(source: Path, copy: Path) -> Path:
    """Returns an input that another user can read, which is copied to `copy` if necessary."""
    if all(path.stat().st_mode & stat.S_IROTH for path in (source, *source.rglob("*"))):
        return source
    if source.is_dir():
        make_readable(shutil.copytree(source, copy))
    else:
        shutil.copyfile(source, copy).chmod(0o444)
    return copy
