"""The locked set of libraries that scripts can import."""

import hashlib
import inspect
import re
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Any, Self

from .environment import package_directories

#: Where cgs and the runner's images put the lock file.
INSTALLED_LOCK = Path(__file__).with_name("environment.lock")

_PIN = re.compile(r"^[ \t]*([A-Za-z0-9][\w.-]*)(?:\[[^\]]*\])?[ \t]*==[ \t]*([\w.+!]+)", re.MULTILINE)
#: The packages that can be installed without being in the lock.
_UNLOCKED = re.compile(r"pip|setuptools|cgs(-.+)?")


class LockError(ValueError):
    """The lock file cannot be read, or differs from the installed packages."""


@dataclass(frozen=True)
class Libraries:
    """A lock file whose packages are exactly the installed ones."""

    digest: str
    packages: Mapping[str, str]
    #: The top-level names under which the packages are imported.
    modules: frozenset[str]

    @classmethod
    def load(cls, lock: Path | None = None) -> Self | None:
        """Reads a lock file, or else the installed one if there is one."""
        if lock is None and not INSTALLED_LOCK.exists():
            return None
        lock = lock or INSTALLED_LOCK
        try:
            content = lock.read_bytes()
            pins = {(_normalise(name), version.lower()) for name, version in _PIN.findall(content.decode("utf-8-sig"))}
        except (OSError, UnicodeDecodeError) as error:
            raise LockError(f"cannot read the lock file {lock}: {error}") from error
        packages = dict(sorted(pins))
        installed = set()
        modules: set[str] = set()
        for found in distributions(path=[str(directory) for directory in package_directories()]):
            metadata = found.metadata
            name = _normalise(metadata["Name"])
            if name in packages or not _UNLOCKED.fullmatch(name):
                installed.add((name, metadata["Version"].lower()))
                modules |= _modules(found)
        if installed != pins:
            raise LockError(
                f"the installed packages differ from {lock} (missing: {_describe(pins - installed)}; not in the lock: "
                f"{_describe(installed - pins)}). Install the lock into an empty virtual environment"
            )
        return cls(hashlib.sha256(content).hexdigest(), packages, frozenset(modules))

    def to_json(self) -> dict[str, Any]:
        """Returns the `environment` of the jobs that run with these libraries."""
        return {"digest": self.digest, "packages": dict(self.packages)}


def _normalise(name: str) -> str:
    """Returns the form of a package's name that PEP 503 defines."""
    return re.sub(r"[-_.]+", "-", name).lower()


def _modules(package: Distribution) -> set[str]:
    paths = (line.partition(",")[0] for line in (package.read_text("RECORD") or "").splitlines())
    tops = {path.partition("/")[0] for path in paths if path.endswith((".py", ".so"))}
    return set(filter(str.isidentifier, (inspect.getmodulename(top) or top for top in tops)))


def _describe(pins: set[tuple[str, str]]) -> str:
    return ", ".join(f"{name} {version}" for name, version in sorted(pins)) or "none"
