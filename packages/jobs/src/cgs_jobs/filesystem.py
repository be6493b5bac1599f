"""The host files that a sandbox contains: the interpreter and its libraries, and nothing else."""

import os
import sys
import sysconfig
from collections.abc import Iterable, Sequence
from pathlib import Path

from .environment import interpreter, package_directories


def runtime_mounts(extra: Iterable[Path] = (), packages: Sequence[Path] | None = None) -> list[str]:
    """Returns the bubblewrap options that show the interpreter and its libraries at their host paths, read-only.

    `packages` lists top-level entries of any package directories, which then replace the installed packages.
    """
    directories = package_directories()
    wanted = [
        interpreter(),
        Path(sysconfig.get_path("stdlib")),
        *private_library_directories(),
        *_system_libraries(),
        *directories,
        *extra,
    ]
    links: dict[Path, Path] = {}
    targets = {_resolve(path, links) for path in wanted if path.exists()}
    # Arrow looks for time zones only at this path.
    if packages is None:
        with_zones = [directory for directory in directories if (directory / "tzdata/zoneinfo").is_dir()]
    else:
        with_zones = [directories[0] for path in packages if path.name == "tzdata"]
    if with_zones:
        links.setdefault(Path("/usr/share/zoneinfo"), with_zones[0] / "tzdata/zoneinfo")
    options = []
    for target in sorted(targets):
        if targets.isdisjoint(target.parents):
            options += mount("--ro-bind", target, target)
    for link, target in links.items():
        if targets.isdisjoint(link.parents):
            options += mount("--symlink", target, link)
    return options if packages is None else [*options, *_replace_packages(directories, packages)]


def mount(option: str, source: Path | str, destination: Path | str) -> list[str]:
    """Returns a bubblewrap option, preceded by one that creates the destination's parents.

    bubblewrap would otherwise make them accessible only to the runner's user, which the script's user can differ from.
    """
    return ["--dir", str(Path(destination).parent), option, str(source), str(destination)]


def private_library_directories() -> list[Path]:
    """Returns the `lib` directory of an interpreter that brings its own shared libraries, as pyenv, uv and conda do."""
    prefix = Path(sys.base_prefix).resolve()
    return [] if prefix in (Path("/"), Path("/usr")) else [prefix / "lib"]


def _replace_packages(directories: Sequence[Path], packages: Sequence[Path]) -> list[str]:
    """Covers the package directories, which can lie inside the standard library, and fills the first one again."""
    options = [word for directory in directories for word in ("--tmpfs", str(directory))]
    for path in packages:
        options += ["--ro-bind", str(path), str(directories[0] / path.name)]
    return options + [word for directory in directories for word in ("--remount-ro", str(directory))]


def _system_libraries() -> list[Path]:
    """Returns the dynamic loader and the directories in which it finds the system's shared libraries."""
    triplet = f"{os.uname().machine}-linux-gnu"
    paths = [Path("/lib", triplet), Path("/usr/lib", triplet), Path("/lib64"), Path("/usr/lib64")]
    return paths + sorted(Path("/lib").glob("ld-*.so*"))


def _resolve(path: Path, links: dict[Path, Path]) -> Path:
    """Resolves an existing path, and adds the symbolic links on the way to `links`."""
    resolved = Path("/")
    for part in path.parts[1:]:
        resolved = resolved.parent if part == ".." else resolved / part
        if resolved.is_symlink():
            links[resolved] = resolved.readlink()
            resolved = _resolve(resolved.parent / links[resolved], links)
    return resolved
