"""Chooses the type of a raw file's column from the text of every value, by the same rules in both SQL engines."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from cgs_conversions import BOOLEAN, INTEGER, Conversion, matches
from cgs_dialects import Dialect

#: Builds an SQL expression from the expression for one value's text.
Expression = Callable[[str], str]

#: A code that a cast would turn into a shorter number.
LEADING_ZERO = r"[-+]?0\d+(\.\d*)?"

_MONTH = (
    "(?i:jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|"
    "(nov|dec)(ember)?)"
)
_LIKE_NUMBER_OR_DATE = "|".join(
    [
        r"[-+(]?[$€£]?[\d.,]*\d ?[%€)]?",
        r"\d+[-/.]\d+[-/.]\d+([ T]\d+:.*)?",
        r"\d\d?:\d\d.*",
        rf"(\d+[a-z]{{0,2}}[-/. ]*)?{_MONTH}[-/., ]*\d.*",
    ]
)
_AS_TEXT = "is read as text, because {}. Text is compared and sorted alphabetically, so cast it to calculate with it."


@dataclass
class Column:
    """A column, or a field that is nested in one, whose values are read as text."""

    name: str
    #: The conversions that have not been ruled out, best first. Without any, the values remain text.
    conversions: list[Conversion]
    #: Further conversions, which are tried after those if they suit the column's least and greatest text.
    fallbacks: Sequence[Conversion] = ()
    #: Whether the file declares the type. A JSON number is not a code, so its spelling does not matter.
    declared: bool = False
    #: For a nested field, turns a condition on one value into the condition that any value in the row meets it.
    nesting: Callable[[Expression], str] | None = None
    #: Sentences for the log, without their subject. They never contain a value.
    notes: list[str] = field(default_factory=list)
    #: The number of rows with a value, once the column has been checked.
    rows: int = 0
    was_rejected: bool = False

    def value(self, sql: Dialect) -> str:
        """Returns the converted value of a column that is not nested."""
        text = sql.identifier(self.name)
        return str(self.conversions[0].apply(sql, text) if self.conversions else text)


def check(sql: Dialect, source: str, columns: Sequence[Column]) -> int:
    """Leaves each column with a first conversion that suits all its values, or with none, and adds its notes.

    Returns the number of rows. All columns share one scan of `source`. Further scans are needed only after a column's
    conversion has changed, or to compare the spellings of numbers.
    """
    pending, total = list(columns), 0
    while pending:
        aggregates = [_aggregates(sql, column) for column in pending]
        selected = ", ".join(aggregate for named in aggregates for aggregate in named.values())
        results = iter(sql.rows(f"SELECT count(*), {selected} FROM {source}")[0])
        total = next(results)
        findings = [{name: next(results) for name in named} for named in aggregates]
        respelled = [
            column.name
            for column, found in zip(pending, findings, strict=True)
            if found.get("respelled") and not found["rejected"]
        ]
        merging = _columns_that_merge_numbers(sql, source, respelled)
        pending = [
            column
            for column, found in zip(pending, findings, strict=True)
            if not _settle(column, found, column.name in merging)
        ]
    return int(total)


def _settle(column: Column, found: dict[str, Any], merges_numbers: bool) -> bool:
    """Applies a scan's findings, and returns whether the column needs no further scan."""
    column.rows = found["present"] or 0
    if found.get("rejected"):
        del column.conversions[0]
        column.was_rejected = True
        return False
    if merges_numbers:
        column.conversions.clear()
        column.notes.append(_AS_TEXT.format("some of its values differ as text but are equal as numbers"))
    elif found.get("unambiguous") == 0 and column.conversions[0].is_optional:
        column.conversions.clear()
        column.notes.append(_AS_TEXT.format("none of its dates shows whether the day or the month comes first"))
    elif column.conversions:
        column.notes.extend(_conversion_notes(column.conversions[0], found))
    elif column.rows:
        column.conversions = [one for one in column.fallbacks if one.could_read([found["least"], found["greatest"]])]
        column.fallbacks = ()
        if column.conversions:
            return False
        column.notes.extend(_text_notes(column, found))
    return True


def _aggregates(sql: Dialect, column: Column) -> dict[str, str]:
    """Returns what a scan must find out about the column's current conversion, by name."""
    text = sql.identifier(column.name)
    aggregates = {
        name: f"count_if({column.nesting(condition) if column.nesting else condition(text)})"
        for name, condition in _conditions(sql, column).items()
    }
    if column.fallbacks:
        aggregates |= {"least": f"min({text})", "greatest": f"max({text})"}
    return aggregates


def _conditions(sql: Dialect, column: Column) -> dict[str, Expression]:
    def matching(pattern: str) -> Expression:
        return lambda text: matches(sql, text, pattern)

    tests: dict[str, Expression] = {"present": lambda text: f"{text} IS NOT NULL"}
    if not column.conversions:
        if not column.declared:
            tests["numeric"] = matching(_LIKE_NUMBER_OR_DATE)
            tests["leading_zero"] = matching(LEADING_ZERO)
            tests["padded"] = lambda text: f"{text} <> trim({text})"
        return tests
    conversion = column.conversions[0]
    tests["rejected"] = partial(conversion.rejects, sql)
    if conversion.type == "DOUBLE" and not column.declared:
        # Trailing zeros, codes such as `12E3`, and more digits than a double keeps.
        unusual = r"\.\d*0\s*$|\.\s*$|[eE]|[\d.]{17}"
        tests["respelled"] = lambda text: (
            f"CASE WHEN {sql.search(text, unusual)} "
            f"THEN CAST({conversion.apply(sql, text)} AS STRING) <> trim({text}) END"
        )
        tests["zero_fraction"] = matching(r"-?\d+\.0")
        tests["whole"] = matching(INTEGER)
    elif conversion.type == "BOOLEAN" and not column.declared:
        tests["abbreviated"] = lambda text: f"NOT {matches(sql, text, BOOLEAN)}"
    elif conversion.type.startswith("TIME"):
        tests["nanoseconds"] = lambda text: sql.search(text, r":\d+\.\d{6}0*[1-9]")
    if swapped := conversion.with_day_and_month_swapped():
        tests["unambiguous"] = partial(swapped.rejects, sql)
    return tests


def _columns_that_merge_numbers(sql: Dialect, source: str, names: list[str]) -> set[str]:
    """Returns the columns in which two values such as `250.1` and `250.10` would become one.

    Values without a decimal point or an exponent are left out, because amounts often mix `0` and `0.00`.
    """

    def select(candidates: list[str], rest: str) -> list[str]:
        if not candidates:
            return []
        values = f"SELECT {sql.stack([f'trim({sql.identifier(name)})' for name in candidates])} FROM {source}"
        query = f"SELECT DISTINCT position FROM ({values}) WHERE {sql.search('text', '[.eE]')} {rest}"
        return [candidates[position] for (position,) in sql.rows(query)]

    # Grouping by value takes memory for each value. Short numbers with equally many decimals do not need it.
    decimals = "length(text) - instr(text, '.')"
    irregular = f"length(text) > 16 OR {sql.search('text', '[eE]|^-?[.]')}"
    names = select(names, f"GROUP BY position HAVING min({decimals}) <> max({decimals}) OR bool_or({irregular})")
    return set(select(names, "GROUP BY position, CAST(text AS DOUBLE) HAVING min(hash(text)) <> max(hash(text))"))


def _text_notes(column: Column, found: dict[str, Any]) -> Iterator[str]:
    if column.was_rejected:
        yield _AS_TEXT.format("converting it would change some of its values")
    elif found.get("numeric", 0) * 2 >= column.rows:
        yield _AS_TEXT.format("not all of its values are plain numbers or dates of one format")
    if found.get("leading_zero"):
        yield "has leading zeros. A comparison with a number ignores them, so different codes can match that number."
    if found.get("padded"):
        yield "has values that start or end with a space. They differ from the same text without it."


def _conversion_notes(conversion: Conversion, found: dict[str, Any]) -> Iterator[str]:
    if conversion.is_optional:
        yield "is converted from text, because the script needs its values. That can change how they are written."
    if found.get("respelled") or (found.get("zero_fraction") and found["whole"]):
        yield "is read as numbers, which drops trailing zeros or other details that matter if it holds codes."
    if found.get("abbreviated"):
        yield "is read as true and false, but it could hold codes."
    if found.get("nanoseconds"):
        yield "is read to the microsecond, but has more precise times."
    if conversion.format and (found.get("unambiguous") == 0 or "%y" in conversion.format):
        yield f"is read with the date format {conversion.format}, but its values allow another reading."
