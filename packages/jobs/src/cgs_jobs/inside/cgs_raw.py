"""The rules and warnings for raw inputs that both SQL engines share. No warning contains a value."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import cgs_log
from cgs_columns import LEADING_ZERO, Column, check
from cgs_conversions import matches
from cgs_dialects import Dialect
from cgs_script_text import mentions, refers_to

_IMPORT = (
    "Its owner can import it with `cgs data provide --table`, which gives every engine the same columns and types."
)
_MAX_DECIMAL_DIGITS = 38
_INTEGER_DIGITS = {"TINYINT": 3, "SMALLINT": 5, "INT": 10, "INTEGER": 10, "BIGINT": 19}
_FLOATS = {"FLOAT", "DOUBLE"}
_DECIMAL = re.compile(r"DECIMAL\((\d+), ?(\d+)\)")


class NoViewError(Exception):
    """The message completes a sentence that ends in "because", and never quotes the input."""


@dataclass
class Warnings:
    """What is uncertain about one input."""

    general: list[str] = field(default_factory=list)
    #: Has each column's name and notes, in order.
    columns: list[tuple[str, list[str]]] = field(default_factory=list)

    def log(self, name: str, script: str, raw: str | None = None) -> None:
        """Logs the warnings about the input `name`. Their cause is that this input is raw, or else the input `raw`."""
        # A name can be a value from a row, if the file has no header. The log repeats only the script's names.
        subjects: dict[str, list[str]] = {}
        for number, (column, notes) in enumerate(self.columns, 1):
            for note in dict.fromkeys(notes):
                subjects.setdefault(note, []).append(
                    f"{number} ({column})" if mentions(script, column) else str(number)
                )
        lines = self.general + [
            f"{'column' if len(columns) == 1 else 'each of the columns'} {', '.join(columns)} {note}"
            for note, columns in subjects.items()
        ]
        for line in lines:
            cgs_log.note(f"Input {name}: {line}")
        if lines:
            cgs_log.note(f"Input {raw or name} is a raw file. {_IMPORT}")


def log_no_view(name: str, reason: object) -> None:
    cgs_log.note(f"The input {name} has no view, because {reason}. {_IMPORT}")


def log_table_with_history(name: str) -> None:
    cgs_log.note(
        f"The input {name} has no view, because a Delta, Hudi or Iceberg table keeps superseded files. Its owner can "
        "export the current rows, and import them with `cgs data provide --table`."
    )


def check_text_file(
    sql: Dialect, source: str, columns: Sequence[Column], header: Sequence[str] | None, script: str
) -> Warnings:
    """Settles the types of a CSV file's columns. Returns the notes on its layout."""
    total = check(sql, source, columns)
    warnings = Warnings()
    if len(columns) > 1 and all(column.rows < total for column in columns):
        values = f"coalesce({', '.join(sql.identifier(column.name) for column in columns)})"
        if sql.rows(f"SELECT 1 FROM {source} WHERE {values} IS NULL LIMIT 1"):
            warnings.general.append("lines that consist only of separators are counted as rows.")
    if header is None:
        warnings.general.append("the first line is read as a row, because it does not look like a header.")
    elif not any(mentions(script, name) for name in header if not _is_number(name)) and (
        not any(column.conversions for column in columns) or any(map(_is_number, header))
    ):
        warnings.general.append("the first line is read as the header, but it could be a row.")
    return warnings


def _is_number(name: str) -> bool:
    return re.fullmatch(r"[-+.\d]+", name) is not None


def check_widening(schemas: Iterable[Mapping[str, str]]) -> Warnings:
    """Raises `NoViewError` unless each column of some Parquet files has a type that holds the values of all of them."""
    types: dict[str, set[str]] = {}
    for schema in schemas:
        for name, kind in schema.items():
            types.setdefault(name, set()).add(kind.upper())
    return Warnings(columns=[(name, _widening_notes(kinds)) for name, kinds in types.items()])


def _widening_notes(kinds: set[str]) -> list[str]:
    if len(kinds) == 1 or kinds == _FLOATS:
        return []
    sizes = [size for kind in kinds if (size := _digits(kind))]
    if len(sizes) == len(kinds) and sum(map(max, zip(*sizes, strict=True))) <= _MAX_DECIMAL_DIGITS:
        return []
    if len(sizes) == len(kinds) - 1 and "DOUBLE" in kinds:
        return ["has floating-point numbers in some files, so its exact numbers are rounded to about 16 digits."]
    raise NoViewError("a column has types in its files that cannot be combined")


def _digits(kind: str) -> tuple[int, int] | None:
    """Returns the digits of an exact number before and after the point."""
    if decimal := _DECIMAL.fullmatch(kind):
        return int(decimal[1]) - int(decimal[2]), int(decimal[2])
    return (_INTEGER_DIGITS[kind], 0) if kind in _INTEGER_DIGITS else None


def warn_about_codes(sql: Dialect, views: list[str], tables: Collection[str], script: str) -> None:
    """Warns about codes such as `007` that the script may compare with another input's numbers.

    Both engines would cast the codes to numbers, so that `007` and `0007` would both match 7. This covers the text that
    `check_text_file` does not see, such as Parquet columns and the names of partitions.
    """
    views = [view for view in views if refers_to(script, view)]
    if len(views) < 2 or set(views) <= set(tables):
        return
    types = {view: {row[0]: row[1].upper() for row in sql.rows(f"DESCRIBE {sql.identifier(view)}")} for view in views}
    is_natural = refers_to(script, "natural")
    used = {
        view: {name: kind for name, kind in columns.items() if is_natural or refers_to(script, name)}
        for view, columns in types.items()
    }
    numeric = [view for view in views if any(_digits(kind) or kind in _FLOATS for kind in used[view].values())]
    for view in views:
        texts = [name for name, kind in used[view].items() if kind in ("VARCHAR", "STRING")]
        others = [other for other in numeric if other != view and not {view, other} <= set(tables)]
        if not texts or not others:
            continue
        tests = ", ".join(f"bool_or({matches(sql, sql.identifier(name), LEADING_ZERO)})" for name in texts)
        found = dict(zip(texts, sql.rows(f"SELECT {tests} FROM {sql.identifier(view)}")[0], strict=True))
        note = "has codes with leading zeros. To join it with another input's numbers, cast one of the two columns."
        warnings = Warnings(columns=[(name, [note] if found.get(name) else []) for name in types[view]])
        warnings.log(view, script, raw=others[0] if view in tables else view)
