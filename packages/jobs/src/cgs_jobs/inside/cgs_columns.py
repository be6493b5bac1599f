"""Checks the type that DuckDB detected for a column against the text of every value.

DuckDB's casts succeed even when they lose information: `0.40` becomes the integer 0, `0x1F` becomes 31, and a timestamp
becomes a date. Each conversion therefore has its own condition for the values that it can read.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

import duckdb

#: Builds an SQL expression from the expression for one value's text.
Expression = Callable[[str], str]

_INTEGER = r"-?(0|[1-9]\d*)"
_NUMBER = r"(?i)(-?((0|[1-9]\d*)(\.\d*)?|\.\d+)(e[-+]?\d+)?|[-+]?(nan|inf|infinity))"
_DAY = r"\d{4}[-/. ]\d\d?[-/. ]\d\d?"
_TIME = r"\d\d?:\d\d?(:\d\d?(\.\d*)?)?"
_SPECIAL_DAY = "-?infinity|epoch"
_PATTERNS = {
    "BIGINT": _INTEGER,
    "HUGEINT": _INTEGER,
    "BIGNUM": _INTEGER,
    "DOUBLE": _NUMBER,
    "DATE": rf"{_DAY}([ T]00:00(:00(\.0*)?)?)?|{_SPECIAL_DAY}",
    "TIME": _TIME,
    "TIMESTAMP": rf"{_DAY}([ T]{_TIME}(Z| UTC|[-+]00(:?00)?)?)?|{_SPECIAL_DAY}",
    "TIMESTAMP WITH TIME ZONE": rf"{_DAY}([ T].*)?|{_SPECIAL_DAY}",
}
_WIDER = {"BIGINT": "DOUBLE", "HUGEINT": "DOUBLE", "DATE": "TIMESTAMP", "TIMESTAMP": "TIMESTAMP WITH TIME ZONE"}

_AS_TEXT = "is read as text, because {}. Text is compared and sorted alphabetically, so cast it to calculate with it."


def literal(text: str) -> str:
    """Returns an SQL string literal."""
    return "'" + text.replace("'", "''") + "'"


def identifier(name: str) -> str:
    """Returns a quoted SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


@dataclass(frozen=True)
class Conversion:
    """One way to read a column's text: as a type, with a `strptime` format unless the type's own cast applies."""

    type: str
    format: str | None = None

    def apply(self, text: str) -> str:
        """Returns the converted value, or NULL if the text cannot be converted."""
        value = text if self.format is None else f"try_strptime({text}, {literal(self.format)})"
        return f"TRY_CAST({value} AS {self.type})"

    def rejects(self, text: str) -> str:
        """Returns the condition that the conversion fails, or changes what the text means."""
        conditions = [f"{self.apply(text)} IS NULL"]
        if self.format is None and self.type in _PATTERNS:
            conditions.append(f"NOT {_matches(text, _PATTERNS[self.type])}")
        if self.format is not None and "%Y" in self.format:
            # `%Y` would read 24 as the year 24.
            conditions.append(f"NOT regexp_matches({text}, '[0-9]{{4}}')")
        if self.type == "DOUBLE":
            # From 2^53, a double cannot hold every integer. A number with an exponent is approximate anyway.
            number = self.apply(text)
            conditions.append(f"abs({number}) >= {2**53} AND NOT regexp_matches({text}, '[eEnN]')")
            conditions.append(f"isinf({number}) AND NOT regexp_matches({text}, '[nN]')")
        return f"{text} IS NOT NULL AND ({' OR '.join(conditions)})"

    def with_day_and_month_swapped(self) -> "Conversion | None":
        """Returns the other reading of a format that starts with the day or the month."""
        if self.format is None or not self.format.startswith(("%d", "%m")):
            return None
        return Conversion(self.type, re.sub("%[dm]", lambda code: "%d" if code[0] == "%m" else "%m", self.format))


@dataclass
class Column:
    """A column, or a field that is nested in one, whose values are read as text."""

    name: str
    #: The conversions that have not been ruled out, best first. Without any, the values remain text.
    conversions: list[Conversion]
    #: Whether the file declares the type. A JSON number is not a code, so its spelling does not matter.
    declared: bool = False
    #: For a nested field, turns a condition on one value into the condition that any value in the row meets it.
    nesting: Callable[[Expression], str] | None = None
    #: Sentences for the log, without their subject. They never contain a value.
    notes: list[str] = field(default_factory=list)
    #: The number of rows with a value, once the column has been checked.
    rows: int = 0

    def count(self, condition: Expression) -> str:
        """Returns the aggregate for the number of rows with a value that meets the condition."""
        return f"count_if({self.nesting(condition) if self.nesting else condition(identifier(self.name))})"

    def value(self) -> str:
        """Returns the converted value of a column that is not nested."""
        return self.conversions[0].apply(identifier(self.name)) if self.conversions else identifier(self.name)


def conversions_for(detected: str, formats: Sequence[str | None] = ()) -> list[Conversion]:
    """Returns the conversions to try for a detected type: with each format, without one, and then to wider types."""
    if detected == "VARCHAR":
        return []
    own = [Conversion(detected, date_format) for date_format in dict.fromkeys([*formats, None])]
    return [*own, *conversions_for(_WIDER.get(detected, "VARCHAR"))]


def check(connection: duckdb.DuckDBPyConnection, source: str, columns: Sequence[Column]) -> None:
    """Leaves each column with a first conversion that suits all its values, or with none, and adds its notes.

    All columns share one scan of `source`. Further scans are needed only after a conversion is ruled out, or to
    compare the spellings of numbers.
    """
    pending = list(columns)
    while pending:
        tests = [_tests(column) for column in pending]
        aggregates = [
            column.count(condition)
            for column, conditions in zip(pending, tests, strict=True)
            for condition in conditions.values()
        ]
        counts = iter(connection.execute(f"SELECT {', '.join(aggregates)} FROM {source}").fetchall()[0])
        findings = [{name: next(counts) or 0 for name in conditions} for conditions in tests]
        respelled = [
            column.name
            for column, found in zip(pending, findings, strict=True)
            if found.get("respelled") and not found["rejected"]
        ]
        merging = _columns_that_merge_numbers(connection, source, respelled)
        unsettled = []
        for column, found in zip(pending, findings, strict=True):
            column.rows = found["present"]
            if found.get("rejected"):
                del column.conversions[0]
                if column.conversions:
                    unsettled.append(column)
                else:
                    column.notes.append(_AS_TEXT.format("converting it would change some of its values"))
            elif column.name in merging:
                column.conversions.clear()
                column.notes.append(_AS_TEXT.format("some of its values differ as text but are equal as numbers"))
            else:
                column.notes.extend(_notes(column, found))
        pending = unsettled


def _matches(text: str, pattern: str) -> str:
    padded = rf"\s*({pattern})\s*"
    return f"regexp_full_match({text}, {literal(padded)})"


def _tests(column: Column) -> dict[str, Expression]:
    """Returns the conditions to count for the column's current conversion, by name."""
    tests: dict[str, Expression] = {"present": lambda text: f"{text} IS NOT NULL"}
    if not column.conversions:
        if not column.declared:
            tests["numeric"] = lambda text: _matches(text, r"[-+]?[\d.,]*\d|\d+[-/.]\d+[-/.]\d+([ T]\d+:.*)?")
        return tests
    conversion = column.conversions[0]
    tests["rejected"] = conversion.rejects
    if conversion.type == "DOUBLE" and not column.declared:
        # Trailing zeros, codes such as `12E3`, and more digits than a double keeps.
        tests["respelled"] = lambda text: (
            rf"CASE WHEN regexp_matches({text}, '\.\d*0\s*$|\.\s*$|[eE]|[\d.]{{17}}') "
            f"THEN CAST({conversion.apply(text)} AS VARCHAR) <> trim({text}) END"
        )
        tests["zero_fraction"] = lambda text: _matches(text, r"-?\d+\.0")
        tests["whole"] = lambda text: _matches(text, _INTEGER)
    elif conversion.type == "BOOLEAN" and not column.declared:
        tests["abbreviated"] = lambda text: f"NOT {_matches(text, '(?i)true|false')}"
    elif conversion.type.startswith("TIME"):
        tests["nanoseconds"] = lambda text: rf"regexp_matches({text}, ':\d+\.\d{{6}}0*[1-9]')"
    if swapped := conversion.with_day_and_month_swapped():
        tests["unambiguous"] = swapped.rejects
    return tests


def _columns_that_merge_numbers(connection: duckdb.DuckDBPyConnection, source: str, names: list[str]) -> set[str]:
    """Returns the columns in which two values such as `250.1` and `250.10` would become one.

    Values without a decimal point or an exponent are left out, because amounts often mix `0` and `0.00`.
    """

    def select(candidates: list[str], rest: str) -> list[str]:
        if not candidates:
            return []
        texts = ", ".join(map(identifier, candidates))
        values = f"SELECT unnest(range({len(candidates)})) AS position, trim(unnest([{texts}])) AS text FROM {source}"
        query = f"SELECT DISTINCT position FROM ({values}) WHERE regexp_matches(text, '[.eE]') {rest}"
        return [candidates[position] for (position,) in connection.execute(query).fetchall()]

    # Grouping by value takes memory for each value. Short numbers with equally many decimals do not need it.
    decimals = "length(text) - strpos(text, '.')"
    irregular = "length(text) > 16 OR regexp_matches(text, '[eE]|^-?[.]')"
    names = select(names, f"GROUP BY position HAVING min({decimals}) <> max({decimals}) OR bool_or({irregular})")
    return set(select(names, "GROUP BY position, CAST(text AS DOUBLE) HAVING min(hash(text)) <> max(hash(text))"))


def _notes(column: Column, found: dict[str, int]) -> Iterator[str]:
    if found.get("numeric", 0) * 2 >= found["present"] > 0:
        yield _AS_TEXT.format("not all of its values are plain numbers or dates of one format")
    if found.get("respelled") or (found.get("zero_fraction") and found["whole"]):
        yield (
            "is read as numbers, which drops trailing zeros or other details of how they are written. If it holds "
            "codes, read the file with all_varchar = true."
        )
    if found.get("abbreviated"):
        yield "is read as true and false. If it holds codes, read the file with all_varchar = true."
    if found.get("nanoseconds"):
        yield "is read to the microsecond, but has more precise times."
    date_format = column.conversions[0].format if column.conversions else None
    if date_format and (found.get("unambiguous") == 0 or "%y" in date_format):
        yield f"is read with the date format {date_format}, but its values allow another reading."
