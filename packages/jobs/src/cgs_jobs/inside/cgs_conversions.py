"""The ways to read a raw file's text as a type, in both SQL engines.

A cast succeeds even when it loses information: `0.40` becomes the integer 0, `0x1F` becomes 31, and a timestamp becomes
a date. Each conversion therefore has its own condition for the values that it can read.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from cgs_dialects import Dialect

INTEGER = r"-?(0|[1-9]\d*)"
BOOLEAN = "(?i:true|false)"

_NUMBER = r"(?i:-?((0|[1-9]\d*)(\.\d*)?|\.\d+)(e[-+]?\d+)?|[-+]?(nan|inf|infinity))"
_DAY = r"\d{4}[-/. ]\d\d?[-/. ]\d\d?"
_TIME = r"\d\d?:\d\d?(:\d\d?(\.\d*)?)?"
_SPECIAL_DAY = "-?infinity|epoch"
_PATTERNS = {
    "BIGINT": INTEGER,
    "HUGEINT": INTEGER,
    "BIGNUM": INTEGER,
    "DOUBLE": _NUMBER,
    "DATE": rf"{_DAY}([ T]00:00(:00(\.0*)?)?)?|{_SPECIAL_DAY}",
    "TIME": _TIME,
    "TIMESTAMP": rf"{_DAY}([ T]{_TIME}(Z| UTC|[-+]00(:?00)?)?)?|{_SPECIAL_DAY}",
    "TIMESTAMP WITH TIME ZONE": rf"{_DAY}([ T].*)?|{_SPECIAL_DAY}",
}
_WIDER = {"BIGINT": "DOUBLE", "HUGEINT": "DOUBLE", "DATE": "TIMESTAMP", "TIMESTAMP": "TIMESTAMP WITH TIME ZONE"}
_FIELDS = {
    **dict.fromkeys("HI", r"\d\d?"),
    **dict.fromkeys("MS", r"\d\d"),
    "d": r"(0?[1-9]|[12]\d|3[01])",
    "m": "(0?[1-9]|1[0-2])",
    "Y": r"\d{4}",
    "p": "(?i:[ap]m)",
}


def matches(sql: Dialect, text: str, pattern: str) -> str:
    """Returns the condition that the whole text matches, apart from any padding."""
    return str(sql.search(text, rf"\A\s*(?:{pattern})\s*\z"))


@dataclass(frozen=True)
class Conversion:
    """One way to read a column's text: as a type, with a `strptime` format unless the type's own cast applies."""

    type: str
    format: str | None = None
    #: A regular expression for the text that the conversion reads without a loss.
    pattern: str | None = None
    #: Whether approved scripts can rely on getting such values as text.
    is_optional: bool = False

    def apply(self, sql: Dialect, text: str) -> str:
        """Returns the converted value, or NULL if the text cannot be converted."""
        return str(sql.convert(text, self.type, self.format))

    def rejects(self, sql: Dialect, text: str) -> str:
        """Returns the condition that the conversion fails, or changes what the text means."""
        value = self.apply(sql, text)
        conditions = [f"{value} IS NULL"]
        if self.pattern is not None:
            conditions.insert(0, f"NOT {matches(sql, text, self.pattern)}")
        elif self.format is not None and "%Y" in self.format:
            # `%Y` would read 24 as the year 24.
            conditions.append(f"NOT {sql.search(text, '[0-9]{4}')}")
        if self.type == "DOUBLE":
            # From 2^53, a double cannot hold every integer. A number with an exponent is approximate anyway.
            conditions.append(f"abs({value}) >= {2**53} AND NOT {sql.search(text, '[eEnN]')}")
            conditions.append(f"abs({value}) = CAST('inf' AS DOUBLE) AND NOT {sql.search(text, '[nN]')}")
        return f"{text} IS NOT NULL AND ({' OR '.join(conditions)})"

    def could_read(self, values: Iterable[str]) -> bool:
        return all(re.fullmatch(self.pattern or ".*", value.strip(), re.ASCII) for value in values)

    def with_day_and_month_swapped(self) -> "Conversion | None":
        """Returns the other reading of a format that starts with the numbers of the day and the month."""
        if self.format is None or not re.match("%[dm].?%[dm]", self.format):
            return None
        return _formatted(self.type, re.sub("%[dm]", lambda code: "%d" if code[0] == "%m" else "%m", self.format))


def conversions_for(detected: str, formats: Sequence[str | None] = ()) -> list[Conversion]:
    """Returns the conversions to try for a detected type: with each format, without one, and then to wider types."""
    if detected == "VARCHAR":
        return []
    own = [
        Conversion(detected, one, None if one else _PATTERNS.get(detected)) for one in dict.fromkeys([*formats, None])
    ]
    return [*own, *conversions_for(_WIDER.get(detected, "VARCHAR"))]


def _formatted(kind: str, date_format: str) -> Conversion:
    if not set(re.findall("%(.)", date_format)) <= _FIELDS.keys():
        return Conversion(kind, date_format)
    return Conversion(kind, date_format, re.sub("%(.)", lambda code: _FIELDS[code[1]], date_format.replace(".", "[.]")))


_DAY_FORMATS = [f"{first}{mark}{second}{mark}%Y" for first, second in (("%d", "%m"), ("%m", "%d")) for mark in "/-."]

#: The conversions that Spark always makes, best first. The patterns exclude padding.
PLAIN = [
    Conversion(kind, pattern=rf"(?<!\s)(?:{pattern})(?!\s)")
    for kind, pattern in {
        "BIGINT": r"0|-?[1-9]\d*",
        "DOUBLE": r"-?(0|[1-9]\d{0,14})(\.\d+([eE][-+]?\d{1,2})?|[eE]-\d{1,2})?",
        "DATE": r"\d{4}-\d\d-\d\d",
        "TIMESTAMP": r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d(\.\d{1,6})?)?",
        "BOOLEAN": BOOLEAN,
    }.items()
]

#: DuckDB's further conversions, which Spark makes only if text would give a script wrong results.
OPTIONAL = [
    replace(conversion, is_optional=True)
    for conversion in (
        *conversions_for("BIGINT"),
        *conversions_for("DATE"),
        *(_formatted("DATE", day) for day in _DAY_FORMATS),
        *(_formatted("TIMESTAMP", f"{day} {time}") for day in _DAY_FORMATS for time in ("%H:%M:%S", "%I:%M:%S %p")),
    )
]
