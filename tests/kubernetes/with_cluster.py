"""Runs a command beside a new Kubernetes cluster of three machines, and then removes the cluster.

The cluster and the command share new network, mount and PID namespaces, which have no route to the outside. The
kernel's global settings are read-only in them. The kubelets authenticate nobody, so the cluster is only for tests.
"""

import argparse
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import cluster

CGROUPS = Path("/sys/fs/cgroup")
UNSHARE = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"]
#: As the first process, the shell reaps orphans. Without `exit`, it would replace itself with the command.
INIT = ["bash", "-c", '"$@"; exit', "init"]


def obstacle() -> str | None:
    """Returns why this machine cannot run the cluster."""
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        return "needs Linux on x86-64"
    if os.geteuid() != 0:
        return "needs root"
    if subprocess.run([*UNSHARE, "--cgroup", "true"], capture_output=True, check=False).returncode != 0:
        return "needs permission to create namespaces"
    own = own_cgroups()
    if "memory" not in own or not all(os.access(directory, os.W_OK) for directory in own.values()):
        return "needs writable cgroups of version 1"
    return None


def own_cgroups() -> dict[str, Path]:
    """Returns this process's version 1 cgroups, by the mount option that selects their hierarchy."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {name: CGROUPS / name.removeprefix("name=") / path.lstrip("/") for _, name, path in lines if name}


def create_cgroups(name: str) -> None:
    """Creates a child of each of this process's cgroups, so that their limits still apply."""
    for parent in own_cgroups().values():
        (parent / name).mkdir()
        for setting in ("cpuset.cpus", "cpuset.mems"):
            if (parent / setting).exists():
                (parent / name / setting).write_text((parent / setting).read_text())


def remove_cgroups(name: str) -> None:
    """Removes the cgroups of `create_cgroups`, whose processes may still be exiting."""
    deadline = time.monotonic() + 60
    for parent in own_cgroups().values():
        for directory, _, _ in os.walk(parent / name, topdown=False):
            while Path(directory, "tasks").read_text() and time.monotonic() < deadline:
                time.sleep(0.1)
            Path(directory).rmdir()


def environment(prefixes: list[Path], state: Path) -> dict[str, str]:
    """Returns the variables inside the namespaces. They include no proxy, profile or credentials of the caller."""
    libraries = [prefix.resolve() / "lib/x86_64-linux-gnu" for prefix in prefixes]
    prefixes = [*(prefix.resolve() for prefix in prefixes), Path("/usr"), Path("/")]
    return {
        **{name: value for name, value in os.environ.items() if name in ("CGS_BIN", "TERM")},
        "PATH": os.pathsep.join(str(prefix / name) for prefix in prefixes for name in ("bin", "sbin")),
        "LD_LIBRARY_PATH": os.pathsep.join(map(str, libraries)),
        "CNI_PATH": next(str(prefix / "lib/cni") for prefix in prefixes if (prefix / "lib/cni").exists()),
        "HOME": str(state),
        "KUBECONFIG": str(state / "kubeconfig"),
        "CGS_TEST_CLUSTER": cluster.API,
        "LANG": "C.UTF-8",
        "PYTHONDONTWRITEBYTECODE": "1",
    }


def run_outside(options: argparse.Namespace) -> int:
    """Runs this program again in the namespaces, and cleans up after it."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="cgs-k8s-") as directory, ExitStack() as cleanup:
        state = Path(directory)
        names = [f"{state.name}-{machine}" for machine in cluster.MACHINES]
        (state / "logs").mkdir()
        if options.logs:
            cleanup.callback(shutil.copytree, state / "logs", options.logs, dirs_exist_ok=True)
        for name in names:
            cleanup.callback(remove_cgroups, name)
            create_cgroups(name)
        command = [*UNSHARE, *INIT, sys.executable, __file__, "--inside", directory, *sys.argv[1:]]
        return subprocess.run(command, env=environment(options.prefix, state), check=False).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only print what this machine lacks")
    parser.add_argument("--prefix", type=Path, action="append", default=[], help="a directory with programs in bin")
    parser.add_argument("--images", type=Path, help="a directory with the images of cargo xtask dist")
    parser.add_argument("--logs", type=Path, help="a directory in which to keep the cluster's logs")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("command", nargs="*")
    options = parser.parse_args()
    if options.check:
        print(obstacle() or "", end="")
        return 0
    if not (options.images and options.command):
        parser.error("--images and a command are required")
    if options.inside and os.getppid() == 1:
        cluster.Cluster(options.inside).start(own_cgroups(), options.images)
        return subprocess.run(options.command, check=False).returncode
    if reason := obstacle():
        parser.error(f"the cluster {reason}")
    return run_outside(options)


if __name__ == "__main__":
    sys.exit(main())
