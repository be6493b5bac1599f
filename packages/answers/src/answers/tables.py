"""Descriptions of tables, as their owners have signed them."""

from __future__ import annotations

import dataclasses
import re
import unicodedata
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from typing import Any, Literal, cast, get_args

PersonKind = Literal["id", "email", "email-sha256", "phone", "phone-sha256"]

MOST_COLUMNS = 256
DEFAULT_MOST_ROWS = 1000
"""Rows that are kept of one person if the description has no `mostRows`."""
LARGEST_MOST_ROWS = 10_000
"""Upper limit of `mostRows`. A party writes its own description, so it could otherwise lift the cap."""
MOST_CHOICES = 1000
MOST_CHOICE_CHARACTERS = 200
MOST_DECIMALS = 6
MOST_INTEGER = (1 << 53) - 1
"""Largest number that every reader of JSON keeps."""

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
DAY = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")

FOR_FILES = {"from", "written", "timeZone", "missing"}
"""Members of columns that say what they are called and how they are written in the owner's files."""
OPTIONAL_FIELDS = {"mostRows", "sheet", "encoding", "answers"}
"""The last three only say how the owner's files are read."""
MATCHING_RULES: dict[str, tuple[object, ...]] = {
    "gmail": (False, True),
    "case": ("ignore", "keep"),
    "spaces": ("keep", "remove"),
    "leadingZeros": ("keep", "remove"),
}
"""The values of each normalisation rule in `person.matching`, with the default first."""


class TableRefusedError(ValueError):
    """A description that is not understood. The text names the field."""

    def __init__(self, field: str, why: str) -> None:
        super().__init__(f"table.{field}: {why}" if field else f"table: {why}")


@dataclass(frozen=True)
class DescribedColumn:
    """What all types of column have in common."""

    descriptions: tuple[Mapping[str, Any], ...] = dataclasses.field(default=(), compare=False, repr=False, kw_only=True)
    """The column's JSON in this description, and in the latest version, with which the owner converts the file."""


@dataclass(frozen=True)
class Dates(DescribedColumn):
    """A column of days."""

    least: date
    most: date
    has_time: bool = False
    """Whether the rows also contain the time of day."""
    time_zone: str | None = None
    """The time zone of the dates and times, if the description specifies one."""
    hides_dropped: bool = False
    """Whether the owner's converter empties the dates that it drops, so that they look like open ends."""

    @property
    def width(self) -> int:
        """Days from the first to the last one."""
        return (self.most - self.least).days


@dataclass(frozen=True)
class Texts(DescribedColumn):
    """A column whose values are among some choices."""

    choices: tuple[str, ...]
    other: str | None = None
    """The choice that replaces any unlisted value."""

    @property
    def width(self) -> int:
        """Place of the last choice, from 0."""
        return len(self.choices) - 1


@dataclass(frozen=True)
class Integers(DescribedColumn):
    """A numeric column. With decimals, the bounds and values are scaled, so that 6.5 with two decimals is 650."""

    least: int
    most: int
    is_clamped: bool = False
    """Whether a value outside the range counts as the nearest bound. Otherwise it is a missing value."""
    decimals: int = 0

    @property
    def scale(self) -> int:
        """The stored integer that represents 1."""
        return int(10**self.decimals)

    @property
    def width(self) -> int:
        """Distance of the largest number from the least one."""
        return self.most - self.least


Column = Dates | Texts | Integers


@dataclass(frozen=True)
class JoinKey:
    """How a table identifies people. Two tables can be joined only if their keys are equal."""

    family: str
    """`id`, `email` or `phone`. A hashed key is in the same family as the key itself."""
    rules: tuple[tuple[str, object], ...] = ()
    """The normalisation rules that differ from their defaults."""

    def __str__(self) -> str:
        """Returns the key as refusals describe it, such as `id (case: keep)`."""
        rules = ", ".join(f"{name}: {str(value).lower()}" for name, value in self.rules)
        return f"{self.family} ({rules})" if rules else self.family


@dataclass(frozen=True)
class Table:
    """A table as its owner describes it. Nothing in it comes from the rows."""

    name: str
    data: str
    """The data that hold its rows, such as `birch/claims`."""
    budget: str
    person: str
    """The column that says whose row it is."""
    person_kind: PersonKind
    has_several: bool
    """Whether a person can have several rows."""
    day: str | None
    """The column with dates that orders the rows of a person."""
    columns: Mapping[str, Column]
    most_rows: int = DEFAULT_MOST_ROWS
    """The most rows that are kept of one person."""
    matching: tuple[tuple[str, object], ...] = ()
    """The normalisation rules of the person column that differ from their defaults."""

    @property
    def is_hashed(self) -> bool:
        """Whether the person column contains SHA-256 hashes."""
        return self.person_kind.endswith("-sha256")

    @property
    def join_key(self) -> JoinKey:
        """How the table identifies people."""
        return JoinKey(self.person_kind.removesuffix("-sha256"), self.matching)

    @property
    def when(self) -> str | None:
        """The column that says when a row was: that which orders them, or the only one with dates."""
        dates = [name for name, column in self.columns.items() if isinstance(column, Dates)]
        if self.has_several or len(dates) != 1:
            return self.day
        return dates[0]

    @classmethod
    def of(cls, name: str, description: object) -> Table:
        """Reads the member `table` of an accepted document; `name` is the last part of the document's id."""
        checked_name(name, "")
        fields = members(description, "", {"data", "budget", "person", "rows", "columns"}, OPTIONAL_FIELDS)
        for field in ("data", "budget"):
            if not isinstance(fields[field], str) or not fields[field].strip():
                raise TableRefusedError(field, "must be a non-empty string")
        person = members(fields["person"], "person", {"column", "kind"}, FOR_FILES | {"matching"})
        if person["kind"] not in get_args(PersonKind):
            raise TableRefusedError("person.kind", f"must be one of {', '.join(get_args(PersonKind))}")
        columns = columns_of(fields["columns"], checked_name(person["column"], "person.column"))
        has_several, day = rows_of(fields["rows"], columns)
        return cls(
            name=name,
            data=fields["data"],
            budget=fields["budget"],
            person=person["column"],
            person_kind=cast(PersonKind, person["kind"]),
            has_several=has_several,
            day=day,
            columns=columns,
            most_rows=most_rows_of(fields.get("mostRows")),
            matching=matching_of(person.get("matching", {})),
        )


def members(value: object, field: str, required: set[str], optional: set[str] | None = None) -> dict[str, Any]:
    """Returns an object of JSON that has all of these members and no others."""
    if not isinstance(value, dict):
        raise TableRefusedError(field, f"must be an object with the fields {', '.join(sorted(required))}")
    for missing in sorted(required - value.keys()):
        raise TableRefusedError(field, f"{missing} is missing")
    for unknown in sorted(value.keys() - required - (optional or set())):
        raise TableRefusedError(field, f"unknown field {unknown!r}")
    return value


def checked_name(name: object, field: str) -> str:
    """Returns a name that analyses can have in their words."""
    if not isinstance(name, str) or not NAME.fullmatch(name):
        raise TableRefusedError(field, f"{name!r} is not a valid name. Use ASCII letters, digits and underscores")
    return name


def matching_of(value: object) -> tuple[tuple[str, object], ...]:
    """Reads the normalisation rules. `region` only says how a file writes phone numbers, so joins ignore it."""
    given = members(value, "person.matching", set(), {*MATCHING_RULES, "region"})
    rules = []
    for name, allowed in MATCHING_RULES.items():
        rule = given.get(name, allowed[0])
        if rule not in allowed:
            raise TableRefusedError(f"person.matching.{name}", f"must be {' or '.join(map(str, allowed)).lower()}")
        if rule != allowed[0]:
            rules.append((name, rule))
    return tuple(rules)


def columns_of(value: object, person: str) -> dict[str, Column]:
    """Reads the columns beside that of the person."""
    if not isinstance(value, dict):
        raise TableRefusedError("columns", "must be an object that describes each column")
    if len(value) > MOST_COLUMNS:
        raise TableRefusedError("columns", f"a table can have at most {MOST_COLUMNS} columns")
    if person in value:
        raise TableRefusedError(f"columns.{person}", "the person column must not also be listed in columns")
    return {checked_name(name, f"columns.{name}"): column_of(value[name], f"columns.{name}") for name in value}


def column_of(value: object, field: str) -> Column:
    """Reads the description of a column."""
    kind = value.get("type") if isinstance(value, dict) else None
    if kind == "text":
        fields = members(value, field, {"type", "choices"}, FOR_FILES | {"other"})
        choices = choices_of(fields["choices"], field)
        return Texts(choices, fields["other"] if fields.get("other") in choices else None, descriptions=(fields,))
    if kind not in ("date", "integer"):
        raise TableRefusedError(f"{field}.type", "must be date, integer or text")
    flags = {"time", "openEnded"} if kind == "date" else set()
    bounds = members(value, field, {"type", "least", "most"}, FOR_FILES | {"clamp", "decimals"} | flags)
    for flag in sorted(flags):
        if not isinstance(bounds.get(flag, False), bool):
            raise TableRefusedError(f"{field}.{flag}", "must be true or false")
    least = bounds["least"]
    most = bounds["most"]
    column: Column
    if kind == "date":
        first = day_of(least)
        last = day_of(most)
        if first is None or last is None:
            raise TableRefusedError(field, "least and most must be dates such as 2025-01-31")
        zone = bounds.get("timeZone")
        column = Dates(
            first,
            last,
            has_time=bounds.get("time", False),
            time_zone=zone if isinstance(zone, str) else None,
            hides_dropped=not bounds.get("openEnded"),
        )
    else:
        decimals = bounds.get("decimals", 0)
        if not is_integer(decimals) or not 0 <= decimals <= MOST_DECIMALS:
            raise TableRefusedError(f"{field}.decimals", f"must be a whole number from 0 to {MOST_DECIMALS}")
        scale = 10**decimals
        if not all(is_integer(bound) and is_integer(bound * scale) for bound in (least, most)):
            raise TableRefusedError(field, "least and most must be integers below 2^53, including their decimals")
        column = Integers(least * scale, most * scale, is_clamped=bounds.get("clamp") is True, decimals=decimals)
    if column.width < 0:
        raise TableRefusedError(field, "least must not exceed most")
    return dataclasses.replace(column, descriptions=(bounds,))


def choices_of(value: object, field: str) -> tuple[str, ...]:
    """Reads the choices of a text."""
    if not isinstance(value, list) or not 1 <= len(value) <= MOST_CHOICES:
        raise TableRefusedError(f"{field}.choices", f"must be a list of 1 to {MOST_CHOICES} strings")
    for choice in value:
        if not isinstance(choice, str) or not is_clean(choice):
            why = f"must be 1 to {MOST_CHOICE_CHARACTERS} characters, with no tabs, line breaks or outer spaces"
            raise TableRefusedError(f"{field}.choices", f"{choice!r} {why}")
    if len(set(value)) < len(value):
        raise TableRefusedError(f"{field}.choices", "must not contain duplicates")
    return tuple(value)


def rows_of(value: object, columns: Mapping[str, Column]) -> tuple[bool, str | None]:
    """Reads whether a person can have several rows, and the column with dates that orders them."""
    if value == "one":
        return False, None
    if value == "several":
        return True, None
    day = value.get("several") if isinstance(value, dict) and len(value) == 1 else None
    if not isinstance(day, str) or not isinstance(columns.get(day), Dates):
        raise TableRefusedError("rows", 'must be "one", "several", or {"several": COLUMN} with a date column')
    return True, day


def most_rows_of(value: object) -> int:
    """Reads the cap on the rows of one person."""
    if value is None:
        return DEFAULT_MOST_ROWS
    if not isinstance(value, int) or isinstance(value, bool) or not 1 <= value <= LARGEST_MOST_ROWS:
        raise TableRefusedError("mostRows", f"{value!r} is not a whole number from 1 to {LARGEST_MOST_ROWS}")
    return value


def is_clean(text: str) -> bool:
    """Returns whether a text can be a choice."""
    has_controls = any(unicodedata.category(sign) in ("Cc", "Cs") for sign in text)
    return 1 <= len(text) <= MOST_CHOICE_CHARACTERS and text.strip() == text and not has_controls


def is_integer(value: object) -> bool:
    """Returns whether a value of JSON is a whole number that every reader keeps."""
    return isinstance(value, int) and not isinstance(value, bool) and abs(value) <= MOST_INTEGER


def day_of(text: object) -> date | None:
    """Returns the day that a text such as `2025-01-31` names."""
    if not isinstance(text, str) or not DAY.fullmatch(text):
        return None
    try:
        return date.fromisoformat(text)
    except ValueError:
        return None
