"""Selects the files of an input by their names."""

from pathlib import Path


def is_data(path: Path) -> bool:
    """Leaves out markers and checksums, as Spark does, and the files that Windows adds to a folder."""
    if path.name.lower() in ("desktop.ini", "thumbs.db"):
        return False
    return not any(name.startswith(".") or (name.startswith("_") and "=" not in name) for name in path.parts)


def table_parts(path: Path) -> list[Path]:
    """Returns the files of an imported table, whose names mean nothing."""
    return sorted(file for file in path.rglob("*") if file.is_file()) if path.is_dir() else [path]
