"""What the name of a file in an input says about it, for the views of both SQL engines."""

import re
from collections.abc import Iterable
from pathlib import Path

_INTEGER_OR_NULL = re.compile(r"0|-?[1-9][0-9]{0,17}|__HIVE_DEFAULT_PARTITION__")


def format_of(name: str) -> str:
    return name.lower().removesuffix(".parts").removesuffix(".gz").removesuffix(".zst").partition(".")[2].split(".")[-1]


def is_data(path: Path) -> bool:
    """Leaves out markers and checksums, as Spark does, and the files that Windows adds to a folder."""
    if path.name.lower() in ("desktop.ini", "thumbs.db"):
        return False
    return not any(name.startswith(".") or (name.startswith("_") and "=" not in name) for name in path.parts)


def table_parts(path: Path) -> list[Path]:
    """Returns the files of an imported table, whose names mean nothing."""
    return sorted(file for file in path.rglob("*") if file.is_file()) if path.is_dir() else [path]


def partition_types(files: Iterable[Path]) -> dict[str, str]:
    """Returns the SQL types of the columns that directories define. `month=9` sorts before 10, and 007 stays text."""
    types: dict[str, str] = {}
    for name, value in (folder.split("=", 1) for file in files for folder in file.parent.parts if "=" in folder):
        types[name] = types.get(name, "BIGINT") if _INTEGER_OR_NULL.fullmatch(value) else "STRING"
    return types


def is_table_log(path: Path) -> bool:
    """Returns whether a path belongs to a transaction log, which determines which of the other files are current."""
    return not {"_delta_log", ".hoodie"}.isdisjoint(path.parts) or path.match("metadata/*.metadata.json")
