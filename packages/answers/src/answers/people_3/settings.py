"""Says how the settings of a description change the values of an owner's file.

A setting is reported unless it is known to change nothing, so a new setting cannot be forgotten. Nothing here depends
on the rows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from ..tables import MATCHING_RULES
from .explanation import counted, joined, quoted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ..tables import Column, Table

Code = Literal["TimeZone", "TimeOfDay", "MissingCodes", "Rounding", "Spelling", "Setting", "Matching"]
NOT_REPORTED = {"type", "from", "least", "most", "clamp", "other"}
"""The first two change no value. `losses` reports the others, because their effect depends on how a value is used."""
IGNORED_IN_IDENTIFIERS = {
    ("case", "ignore"): "letter case",
    ("spaces", "remove"): "spaces",
    ("leadingZeros", "remove"): "leading zeros",
    ("gmail", True): "the dots and suffixes of Gmail addresses",
}
MOST_QUOTED = 64
"""The characters of a setting's value that an answer repeats."""


def column_changes(name: str, column: Column) -> Iterator[tuple[Code, str]]:
    """Yields a sentence for each setting of a column that changes values."""
    for description in column.descriptions:
        settings = {key: value for key, value in description.items() if value and key not in NOT_REPORTED}
        if description["type"] == "date" and not settings.pop("time", False):
            yield (
                "TimeOfDay",
                f"Any time of day{' and UTC offset' * ('timeZone' not in settings)} in {name} is dropped.",
            )
        if description["type"] == "integer" and "written" in settings:
            # With neither a format nor decimals, a fraction is an error instead.
            settings.setdefault("decimals", 0)
        yield from (change_by(name, key, value) for key, value in settings.items())


def change_by(name: str, setting: str, value: object) -> tuple[Code, str]:
    """Describes what one setting does to the column `name`."""
    match setting, value:
        case "decimals", int(decimals):
            precision = counted(decimals, "decimal") if decimals else "whole numbers"
            return "Rounding", f"Values of {name} are rounded to {precision}."
        case "choices", _:
            return "Spelling", f"In {name}, letter case is ignored, and unlisted words such as NULL or NA are missing."
        case "timeZone", _:
            return "TimeZone", f"Times with a UTC offset in {name} are converted to the time zone {shown(value)}."
        case "missing", list(codes):
            return "MissingCodes", f"In {name}, {joined(list(map(shown, codes)), 'or')} counts as missing."
        case "openEnded", _:
            return "MissingCodes", f"In {name}, a date in the year 9999 counts as missing, so its period is still open."
    return "Setting", f"Values of {name} are read as its description specifies ({setting}: {shown(value)})."


def ignored_in_identifiers(table: Table) -> str:
    """Lists the differences between identifiers that the import removes. It cannot remove any from a hash."""
    if table.is_hashed or table.person_kind == "phone":
        return "" if table.is_hashed else "their formatting or a default calling code"
    rules = {name: values[0] for name, values in MATCHING_RULES.items()} | dict(table.matching)
    ignored = [words for rule, words in IGNORED_IN_IDENTIFIERS.items() if rule in rules.items()]
    return joined(ignored, "or") if ignored else ""


def shown(value: object) -> str:
    """Quotes a value that another party has written, and that the engine has not checked."""
    return quoted("".join(sign if sign.isprintable() else "?" for sign in str(value)[:MOST_QUOTED]))
