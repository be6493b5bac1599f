"""Reads a job's files for a proposal. The agent selects, decodes and checks them."""

from __future__ import annotations

import base64
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .jobs import script_fields

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from .clean_room import FilePath

ENVIRONMENTS = ("sql", "standard", "ml", "spark")
MAX_UPLOAD_BYTES = 32 << 20
"""Far more than a job can have, because a notebook's file includes the outputs that the agent drops."""


def source_fields(source: FilePath, main: str | None, include: Sequence[str]) -> dict[str, Any]:
    """Reads a script, a notebook or a directory. Of a directory's other files, only the names leave this process."""
    root = Path(source)
    if not root.is_dir():
        if main is not None or include:
            raise ValueError(f"main and include apply only to a directory, but {root} is not one")
        if root.suffix.lower() != ".ipynb":
            return script_fields(root)
        return {"fileName": root.name, "script": read_files([root])[root]}
    chosen = {root / name for name in [*as_list("include", include), *([main] if main else [])]}

    def is_needed(file: Path) -> bool:
        can_be_main = main is None and file.parent == root and file.suffix.lower() in {".sql", ".ipynb"}
        return can_be_main or file.suffix.lower() == ".py" or not chosen.isdisjoint([file, *file.parents])

    found = list(files_below(root))
    # A link could lead out of the project, and every party reads a job's files.
    contents = read_files([file for file in found if is_needed(file) and file.is_file() and not file.is_symlink()])
    files = {file.relative_to(root).as_posix(): contents.get(file) for file in found}
    return {"files": files, "main": main, "include": list(include)}


def environment_fields(environment: FilePath | None) -> dict[str, str]:
    """Returns the name of a built-in environment, or reads a lock file."""
    if environment is None:
        return {}
    if environment in ENVIRONMENTS:
        return {"environment": os.fspath(environment)}
    lock = Path(environment)
    return {"lock": read_files([lock])[lock]}


def engine_fields(engine: str | None, workers: int | None) -> dict[str, Any]:
    """Returns only the options that are set, because an older cgs refuses them."""
    return {name: value for name, value in (("engine", engine), ("workers", workers)) if value is not None}


def as_list(argument: str, values: Sequence[str]) -> list[str]:
    """Returns the values as a list. A single string would otherwise be read as a list of letters."""
    if isinstance(values, str):
        raise TypeError(f"{argument} must be a list, such as [{values!r}]")
    return list(values)


def files_below(directory: Path) -> Iterator[Path]:
    """Yields a directory's files, without hidden files and virtual environments."""
    for entry in sorted(directory.iterdir()):
        if entry.name.startswith("."):
            continue
        if entry.is_symlink() or not entry.is_dir():
            yield entry
        elif not (entry / "pyvenv.cfg").exists():
            yield from files_below(entry)


def read_files(files: Sequence[Path]) -> dict[Path, str]:
    """Returns each file's content in base64."""
    contents = {}
    left = MAX_UPLOAD_BYTES
    for file in files:
        with file.open("rb") as opened:
            content = opened.read(left + 1)
        left -= len(content)
        if left < 0:
            raise ValueError(f"with {file}, the job's files exceed {MAX_UPLOAD_BYTES >> 20} MiB. Grant data as inputs")
        contents[file] = base64.b64encode(content).decode()
    return contents
