"""The locked set of libraries that scripts can import."""

import hashlib
import inspect
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Any, Self

from .environment import package_directories

#: Where cgs and the runner's images put the lock file.
INSTALLED_LOCK = Path(__file__).with_name("environment.lock")

_PIN = re.compile(r"^[ \t]*([A-Za-z0-9][\w.-]*)(?:\[[^\]]*\])?[ \t]*==[ \t]*([\w.+!]+)((?:.*\\\r?\n)*.*)", re.MULTILINE)
_HASH = re.compile(r"--hash=(\S+)")
#: The packages that can be installed without being in the lock.
_UNLOCKED = re.compile(r"pip|setuptools|cgs(-.+)?")


class LockError(ValueError):
    """The lock file cannot be read, or differs from the installed packages."""


@dataclass(frozen=True)
class Lock:
    """A lock file, whose packages need not be installed."""

    digest: str
    #: The hashes of the files that pip accepts, by the name and version of each package.
    pins: Mapping[tuple[str, str], frozenset[str]]
    path: Path = field(compare=False)

    @classmethod
    def read(cls, path: Path) -> Self:
        try:
            content = path.read_bytes()
            entries = _PIN.findall(content.decode("utf-8-sig"))
        except (OSError, UnicodeDecodeError) as error:
            raise LockError(f"cannot read the lock file {path}: {error}") from error
        pins = {(_normalise(name), version.lower()): frozenset(_HASH.findall(rest)) for name, version, rest in entries}
        return cls(hashlib.sha256(content).hexdigest(), pins, path)

    @property
    def packages(self) -> dict[str, str]:
        return dict(sorted(self.pins))

    def contains(self, other: "Lock") -> bool:
        """Returns whether installing this lock installs every package of `other`, from a file that `other` accepts."""
        return all(self.pins.get(pin) and self.pins[pin] <= hashes for pin, hashes in other.pins.items())

    def to_json(self) -> dict[str, Any]:
        """Returns the `environment` of the jobs that have this lock."""
        return {"digest": self.digest, "packages": self.packages}


@dataclass(frozen=True)
class Libraries:
    """A lock file whose packages are installed."""

    digest: str
    packages: Mapping[str, str]
    #: The top-level names under which the packages are imported.
    modules: frozenset[str]

    @classmethod
    def load(cls, lock: Path | None = None) -> Self | None:
        """Reads a lock file, or else the installed one if there is one, and compares it with this Python's packages."""
        if lock is None and not INSTALLED_LOCK.exists():
            return None
        return cls.verify(Lock.read(lock or INSTALLED_LOCK), package_directories())

    @classmethod
    def verify(cls, lock: Lock, directories: Sequence[Path]) -> Self:
        """Raises `LockError` unless `directories` contain exactly the packages of `lock`."""
        pins, names = set(lock.pins), lock.packages
        installed = {pin for pin, _ in _installed(directories) if pin[0] in names or not _UNLOCKED.fullmatch(pin[0])}
        if installed != pins:
            raise LockError(
                f"the installed packages differ from {lock.path} (missing: {_describe(pins - installed)}; not in the "
                f"lock: {_describe(installed - pins)}). Install the lock into an empty virtual environment"
            )
        return cls.within(lock, directories)

    @classmethod
    def within(cls, lock: Lock, directories: Sequence[Path]) -> Self:
        """Describes the packages of `lock` in `directories`, which can also contain other packages."""
        modules = (_modules(package) for pin, package in _installed(directories) if pin in lock.pins)
        return cls(lock.digest, lock.packages, frozenset().union(*modules))

    def to_json(self) -> dict[str, Any]:
        """Returns the `environment` of the jobs that run with these libraries."""
        return {"digest": self.digest, "packages": dict(self.packages)}


def package_paths(lock: Lock, directories: Sequence[Path]) -> list[Path]:
    """Returns the entries of `directories` that belong to the packages of `lock`."""
    paths = set()
    for directory in directories:
        for pin, package in _installed([directory]):
            if pin in lock.pins:
                # `__pycache__` also has the bytecode of other packages.
                tops = {path.partition("/")[0] for path in _files(package)} - {"", ".", "..", "__pycache__"}
                paths |= {directory / top for top in tops}
    return sorted(filter(Path.exists, paths))


def _installed(directories: Sequence[Path]) -> Iterator[tuple[tuple[str, str], Distribution]]:
    for package in distributions(path=[str(directory) for directory in directories]):
        metadata = package.metadata
        yield (_normalise(metadata["Name"]), metadata["Version"].lower()), package


def _normalise(name: str) -> str:
    """Returns the form of a package's name that PEP 503 defines."""
    return re.sub(r"[-_.]+", "-", name).lower()


def _files(package: Distribution) -> Iterator[str]:
    return (line.partition(",")[0] for line in (package.read_text("RECORD") or "").splitlines())


def _modules(package: Distribution) -> set[str]:
    tops = {path.partition("/")[0] for path in _files(package) if path.endswith((".py", ".so"))}
    return set(filter(str.isidentifier, (inspect.getmodulename(top) or top for top in tops)))


def _describe(pins: set[tuple[str, str]]) -> str:
    return ", ".join(f"{name} {version}" for name, version in sorted(pins)) or "none"
