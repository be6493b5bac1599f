"""The environments that a runner serves besides its own. A job's sandbox contains only the packages of its lock."""

import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from .environment import package_directories
from .filesystem import runtime_mounts
from .font_cache import with_font_cache
from .libraries import Libraries, Lock, LockError, package_paths
from .sandbox import Sandbox

#: Where cgs and the runner's images put the default locks of jobs.
INSTALLED_LOCKS = Path(__file__).with_name("locks")

_DESCRIBE_PYTHON = "import json, site, sys; print(json.dumps([sys.implementation.cache_tag, site.getsitepackages()]))"


@dataclass(frozen=True)
class Runtime:
    """The sandbox for one environment, and the modules that it contains."""

    sandbox: Sandbox
    modules: frozenset[str]


@dataclass(frozen=True)
class OnDemand:
    """An environment that is installed when a job first needs it."""

    lock: Lock
    #: Returns the Python of the environment after installing it, or raises `LockError`.
    install: Callable[[], str]


class OtherEnvironments:
    """The locks whose packages are all among the runner's own, and one that can be installed."""

    def __init__(self, own: Lock, candidates: Iterable[Lock], on_demand: OnDemand | None = None) -> None:
        self._contained = [lock for lock in candidates if lock != own and own.contains(lock)]
        self._on_demand = on_demand if on_demand and not own.contains(on_demand.lock) else None
        self._runtimes: dict[str, Runtime] = {}
        #: The environment of jobs that have no lock, which is the larger one if the runner started with a part of it.
        self.default = self._on_demand.lock if self._on_demand and self._on_demand.lock.contains(own) else own
        self.locks = [*self._contained, *([self._on_demand.lock] if self._on_demand else [])]

    def find(self, environment: Mapping[str, Any] | None) -> Lock | None:
        """Returns the lock of a job's environment, unless that is the runner's own or is not served."""
        wanted = environment or self.default.to_json()
        return next((lock for lock in self.locks if lock.to_json() == wanted), None)

    def must_install(self, lock: Lock) -> bool:
        return lock not in self._contained and lock.digest not in self._runtimes

    def open(self, lock: Lock, own: Sandbox) -> Runtime:
        """Returns the runtime for one of `locks`. Raises `LockError` if it cannot be installed."""
        if lock.digest not in self._runtimes:
            if self._on_demand and lock == self._on_demand.lock:
                directories = _package_directories_of(self._on_demand.install())
                modules = Libraries.verify(lock, directories).modules
                sandbox = with_font_cache(replace(_showing(own, lock, directories), caches={}))
            else:
                directories = package_directories()
                modules = Libraries.within(lock, directories).modules
                sandbox = _showing(own, lock, directories)
            self._runtimes[lock.digest] = Runtime(sandbox, modules)
        return self._runtimes[lock.digest]


def ask_parent() -> str:
    """Has `cgs room run` install the environment. Standard input is a socket, on which cgs answers in JSON."""
    try:
        with socket.fromfd(0, socket.AF_UNIX, socket.SOCK_STREAM) as parent, parent.makefile("rb") as answers:
            parent.sendall(b"\n")
            python = json.loads(answers.readline())
    except (OSError, ValueError) as error:
        raise LockError(f"cgs did not answer the request to install them: {error}") from None
    if not isinstance(python, str):
        raise LockError("cgs could not install them")
    return python


def _package_directories_of(python: str) -> list[Path]:
    """Returns where another Python keeps its packages, provided that the runner's interpreter can load them."""
    try:
        tag, directories = json.loads(subprocess.check_output([python, "-I", "-c", _DESCRIBE_PYTHON]))  # noqa: S603
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        raise LockError(f"cannot run {python}: {error}") from None
    if tag != sys.implementation.cache_tag:
        raise LockError(f"{python} is another version of Python than {sys.executable}")
    return sorted({path for directory in directories if (path := Path(directory).resolve()).is_dir()})


def _showing(sandbox: Sandbox, lock: Lock, directories: list[Path]) -> Sandbox:
    return replace(sandbox, runtime_mounts=tuple(runtime_mounts(packages=package_paths(lock, directories))))
