"""The SQL that converts the text of a table to the numbers that queries read."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from .rows import HOUR_STEP, LATE_MARK, TIME_SUFFIX
from .tables import Column, Dates, Integers, Table, Texts

if TYPE_CHECKING:
    from collections.abc import Iterable

    from .rows import Rows

TYPES = {"UTINYINT": 1 << 8, "USMALLINT": 1 << 16, "UINTEGER": 1 << 32}
"""Types for small numbers, and the first number that each cannot hold."""
BUCKET_HEADROOM = 4
"""The row limit is at least this many times the mean number of rows in a bucket of people."""
EMPTY = 1
LATE = 2
"""The states of a date that is empty in the file, and of one after the column's range. Any other date has state 0."""


@dataclass(frozen=True)
class Stored:
    """A table in the database.

    Its columns are `person`, a 128-bit number, and one for each described column, which holds the value's distance from
    the lower bound or its position among the choices. No text of an owner or a person therefore appears in a statement.
    Each date also has a state, and can have a time of day.
    """

    table: Table
    name: str
    uses_sha256: bool
    """Whether `person` is derived from the identifier's SHA-256. Only tables that agree on this can be joined."""

    def column(self, name: str) -> str:
        """Returns the name of a column in statements."""
        return f"c{list(self.table.columns).index(name)}"

    def time(self, name: str) -> str:
        """Returns a number below 2^42 that orders the dates of one day, or NULL if the time is unknown."""
        column = self.table.columns[name]
        return f"{self.column(name)}_time" if isinstance(column, Dates) and column.has_time else "NULL::BIGINT"

    def hour(self, name: str) -> str:
        """Returns a date's hour from 0 to 23, or NULL if the time is unknown."""
        return f"({self.time(name)} // {HOUR_STEP})"

    def state(self, name: str) -> str:
        """Returns the name of the column that says why a date is missing."""
        return f"{self.column(name)}_state"

    def is_empty(self, name: str) -> str:
        """Returns whether a date is missing because its field is empty, rather than invalid or out of range."""
        return f"({self.state(name)} = {EMPTY})"

    def is_late(self, name: str) -> str:
        """Returns whether a date is missing because it is after the column's range."""
        return f"({self.state(name)} = {LATE})"

    def types(self) -> dict[str, str]:
        """Returns the type of each column after `person`, with the described columns first."""
        types = {self.column(name): number_type(column) for name, column in self.table.columns.items()}
        for name, column in self.table.columns.items():
            if isinstance(column, Dates):
                types[self.state(name)] = "UTINYINT"
                if column.has_time:
                    types[self.time(name)] = "BIGINT"
        return types

    def choices_type(self, column: str) -> str:
        """Returns the name of the enum type that lists the choices of a text column."""
        return f"{self.name}_{self.column(column)}"


def needs_sha256(tables: Iterable[Table]) -> bool:
    """Returns whether joining these tables requires the SHA-256 of each identifier, which is slow to compute."""
    return any(table.is_hashed for table in tables)


def creation(stored: Stored) -> str:
    """Returns the statement that creates the empty table."""
    columns = [f"{name} {kind}" for name, kind in stored.types().items()]
    return f"CREATE TABLE {stored.name} ({', '.join(['person UHUGEINT', *columns])})"


def insertion(stored: Stored, rows: Rows, is_plain: bool) -> str:
    """Returns the statement that reads a header and checked rows from `$path`, in fewer than `$size` bytes.

    `is_plain` says that the rows are in ASCII and contain no spaces.
    """
    table = stored.table
    parsed = [f"{identifier(table, f'f{rows.place(table.person)}', is_plain)} AS person"]
    checked = [f"CASE WHEN {is_identifier(table)} THEN {person_number(stored)} END AS person"]
    derived = {}
    for name, column in table.columns.items():
        field = f"f{rows.place(name)}"
        value = stored.column(name)
        parsed += [field, f"TRY_CAST({field} AS {text_type(column, stored.choices_type(name))}) AS {value}"]
        checked.append(f"{distance(column, field, value)} AS {value}")
        if not isinstance(column, Dates):
            continue
        checked.append(f"{date_state(column, field, value)} AS {stored.state(name)}")
        if column.has_time:
            field = f"f{rows.place(name + TIME_SUFFIX)}"
            time = stored.time(name)
            parsed += [field, f"TRY_CAST({field} AS BIGINT) AS {time}"]
            checked.append(f"{distance(Integers(0, 24 * HOUR_STEP - 1), field, time)} AS {time}")
            derived[time] = f"CASE WHEN {value} IS NOT NULL THEN {time} END"
    values = ["person", *(f"({derived.get(name, name)})::{kind}" for name, kind in stored.types().items())]
    fields = ", ".join(f"f{place}: 'VARCHAR'" for place in range(1, len(rows.names) + 1))
    source = (
        f"read_csv($path, columns = {{{fields}}}, delim = '\t', quote = '', escape = '', new_line = '\\n',"
        " header = true, auto_detect = false, compression = 'none', hive_partitioning = false,"
        " max_line_size = $size, buffer_size = $size)"
    )
    for step in (parsed, checked):
        source = f"(SELECT {', '.join(step)} FROM {source})"
    return f"INSERT INTO {stored.name} SELECT {', '.join(values)} FROM {source}"


def excess_rows_deletion(stored: Stored, rows: int) -> str:
    """Returns the statement that deletes a person's rows beyond the cap, so that nobody adds much work to a question.

    The earliest rows stay, by day and time, and among simultaneous rows the lowest, column by column. Rows that tie
    are equal, so the choice depends neither on other people nor on the order of the file.
    """
    table = stored.table
    when = (stored.column(table.day), stored.time(table.day)) if table.day else ()
    names = sorted(stored.types(), key=lambda name: name not in when)
    order = ", ".join(f"{name} NULLS LAST" for name in names) or "rowid"
    # Counting by buckets is much faster than by people, and a bucket that is within the cap has no person above it.
    bucket = f"hash(person) & {(1 << (BUCKET_HEADROOM * rows // table.most_rows).bit_length()) - 1}"
    having = f"HAVING count(*) > {table.most_rows}"
    full_buckets = f"SELECT {bucket} FROM {stored.name} GROUP BY ALL {having}"
    above_cap = f"SELECT person FROM {stored.name} WHERE ({bucket}) IN ({full_buckets}) GROUP BY person {having}"
    return (
        f"DELETE FROM {stored.name} WHERE rowid IN (SELECT rowid FROM {stored.name} WHERE person IN ({above_cap})"
        f" QUALIFY row_number() OVER (PARTITION BY person ORDER BY {order}) > {table.most_rows})"
    )


def number_type(column: Column) -> str:
    """Returns the smallest type that holds the values of a column, counted from its lower bound."""
    return next((name for name, end in TYPES.items() if column.width < end), "BIGINT")


def text_type(column: Column, choices: str) -> str:
    """Returns the type as which a field is parsed."""
    if isinstance(column, Integers):
        return f"DECIMAL(18, {column.decimals})" if column.decimals else "BIGINT"
    return "DATE" if isinstance(column, Dates) else choices


def identifier(table: Table, field: str, is_plain: bool) -> str:
    """Returns a person's normalised identifier. The owner's converter has applied the other matching rules."""
    # `trim` is slow, so identifiers in ASCII without spaces skip it.
    is_clean = f"strlen({field}) = length({field}) AND NOT contains({field}, ' ')"
    trimmed = field if is_plain else f"CASE WHEN {is_clean} THEN {field} ELSE trim(nfc_normalize({field})) END"
    return trimmed if ("case", "keep") in table.matching and not table.is_hashed else f"lower({trimmed})"


def is_identifier(table: Table) -> str:
    """Returns the condition under which `person` identifies somebody."""
    if table.is_hashed:
        return "regexp_full_match(person, '[0-9a-f]{64}')"
    return "contains(person, '@')" if table.person_kind == "email" else "person <> ''"


def person_number(stored: Stored) -> str:
    """Returns the number that stands for `person` in joins.

    MD5 only shortens the identifier. A party that crafts a collision can merge two of its own identifiers, but matching
    somebody else's would take a second preimage.
    """
    return "md5_number(sha256(person))" if stored.uses_sha256 and not stored.table.is_hashed else "md5_number(person)"


def date_state(column: Dates, field: str, value: str) -> str:
    """Returns the state of a date. A file for a wider version of the description contains late dates unmarked."""
    is_late = f"{field} = '{LATE_MARK}' OR ({value} > DATE '{column.most}' AND {value}::VARCHAR = {field})"
    return f"CASE WHEN {field} IS NULL THEN {EMPTY} WHEN {is_late} THEN {LATE} ELSE 0 END"


def distance(column: Column, field: str, value: str) -> str:
    """Returns how far a parsed value is above its column's lower bound, or NULL for a missing value.

    A file can be written for a wider version of the description, so `other` and `clamp` apply here as they do in the
    owner's converter. DuckDB parses spellings such as `1e3` and `2025/01/31`, but only its own spelling counts.
    """
    if isinstance(column, Texts):
        if column.other is None:
            return f"enum_code({value})"
        other = column.choices.index(column.other)
        return f"CASE WHEN {field} IS NOT NULL THEN coalesce(enum_code({value}), {other}) END"
    is_exact = f"{value}::VARCHAR = {field}"
    if isinstance(column, Dates):
        least = f"DATE '{column.least}'"
        return f"CASE WHEN {is_exact} AND {value} BETWEEN {least} AND DATE '{column.most}' THEN {value} - {least} END"
    scaled = f"TRY_CAST(replace({field}, '.', '') AS BIGINT)" if column.decimals else value
    if column.is_clamped:
        clamped = f"greatest({column.least}, least({column.most}, {scaled}))"
        return f"CASE WHEN {is_exact} THEN {clamped} - {column.least} END"
    is_within = f"{scaled} BETWEEN {column.least} AND {column.most}"
    return f"CASE WHEN {is_exact} AND {is_within} THEN {scaled} - {column.least} END"
