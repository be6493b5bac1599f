"""The files of an input, as arguments for DuckDB's readers."""

import glob
from pathlib import Path

from cgs_dialects import literal
from cgs_file_names import format_of, is_data, is_table_log, partition_types


class InputFiles:
    """A single file, or the data files in a directory."""

    def __init__(self, path: Path) -> None:
        paths = [path]
        #: The types of the columns that directories such as `year=2026` define.
        self.partitions: dict[str, str] = {}
        if path.is_dir():
            found = sorted(file for file in path.rglob("*") if file.is_file() and is_data(file.relative_to(path)))
            # Spark writes an empty text file for a partition without rows.
            paths = [file for file in found if file.stat().st_size] or found or paths
            self.partitions = partition_types(file.relative_to(path) for file in paths)
        #: Whether a transaction log determines which of the files are current.
        self.has_log = any(is_table_log(entry.relative_to(path)) for entry in path.rglob("*"))
        named = [path] if "." in path.name else paths
        formats = {format_of(file.name) for file in named}
        #: The files' common format, or `None` if they differ.
        self.format = formats.pop() if len(formats) == 1 else None
        #: Each file, and the file from which a layout is detected.
        self.each = [_exact(file) for file in paths]
        self.largest = _exact(max(paths, key=lambda file: file.stat().st_size))
        #: All files, without and with their partition columns.
        listed = file_list(paths)
        self.plain = f"{listed}, hive_partitioning = false"
        types = ", ".join(f"{literal(name)}: {literal(kind)}" for name, kind in self.partitions.items())
        with_partitions = f"{listed}, hive_partitioning = true, hive_types_autocast = false, hive_types = {{{types}}}"
        self.partitioned = with_partitions if self.partitions else self.plain


def file_list(paths: list[Path]) -> str:
    return f"[{', '.join(map(_exact, paths))}]"


def _exact(path: Path) -> str:
    return str(literal(glob.escape(str(path))))
