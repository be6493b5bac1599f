"""Rows that are not as described, and questions that take too much."""

from __future__ import annotations

import hashlib
import io
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import duckdb
import pytest

from answers import database as database_module
from answers.database import Database, QueryError, RowsError
from answers.people_3.language import parse
from answers.people_3.queries import exact
from answers.rows import HOUR_STEP
from answers.tables import Table, TableRefusedError

YEAR = {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}
COLUMNS = {
    "day": YEAR,
    "place": {"type": "text", "choices": ["Köln", "O'Neill\"s", "NULL"]},
    "amount": {"type": "integer", "least": -(2**53) + 1, "most": 2**53 - 1},
}


def described(kind: str = "email", name: str = "claims") -> Table:
    person = {"column": "who", "kind": kind}
    rows = {"several": "day"}
    return Table.of(name, {"data": "a/b", "budget": "p", "person": person, "rows": rows, "columns": COLUMNS})


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with Database(tmp_path, memory=1 << 26, threads=2) as database:
        yield database


def answer(database: Database, text: str, *tables: Table) -> list[tuple[int, ...]]:
    """Returns the measures of each group."""
    plan = parse(text, {}, {table.name: table for table in tables})
    return list(zip(*exact(database, plan).measures, strict=True))


def test_values_that_do_not_fit_count_nowhere(database: Database) -> None:
    table = described()
    rows = [
        "who\tday\tplace\tamount",
        "a@x.example\t2025-01-31\tKöln\t9007199254740991",
        "b@x.example\t2024-12-31\tKOLN\t9007199254740992",
        "c@x.example\t2025-02-30\tnull\t9223372036854775807",
        "d@x.example\t2025/01/31\tO'Neill\"s\t-9223372036854775808",
        "e@x.example\tinfinity\t'); DROP TABLE t1; --\t99999999999999999999999999999999999999999",
        "f@x.example\t2025-01-31 (BC)\t\t1e3",
        "g@x.example\t\tNULL\t1.5",
        "\t2025-01-31\tKöln\t1",
        "unknown\t2025-01-31\tKöln\t1",
    ]
    database.load(table, io.BytesIO(("\n".join(rows) + "\n").encode()))
    assert answer(database, "people in claims", table) == [(7,)]
    assert answer(database, "people in claims\nby first claims.day", table) == [(1,), *[(0,)] * 11, (6,)]
    assert answer(database, "people in claims\nby least claims.place", table) == [(1,), (1,), (1,), (4,)]
    assert answer(database, "people in claims\nwith claims.amount 9007199254740991", table) == [(1,)]
    assert answer(database, "people in claims\nwith claims.amount is not missing", table) == [(1,)]


def test_a_person_is_the_same_in_all_tables_however_it_is_written(database: Database) -> None:
    emails = described("email", "emails")
    digests = described("email-sha256", "digests")
    database.load(emails, io.BytesIO("who\tday\tplace\tamount\n Ann@X.Example \t\t\t\nZOË@x.example\t\t\t\n".encode()))
    digest = [hashlib.sha256(email.encode()).hexdigest() for email in ("ann@x.example", "zoë@x.example")]
    lines = f"amount\tplace\tday\twho\n\t\t\t{digest[0].upper()}\n\t\t\t{digest[1]}\n\t\t\tann@x.example\n"
    database.load(digests, io.BytesIO(lines.encode()))
    assert answer(database, "people in emails and digests", emails, digests) == [(2,)]
    assert answer(database, "people in emails or digests", emails, digests) == [(2,)]


@pytest.mark.parametrize(
    ("rows", "why"),
    [
        (b"", "The data is empty"),
        (b"who\tday\tplace", "The data ends in the middle of a line."),
        (b"who\tday\tplace\n", "The data has no column named amount"),
        (b"who\tday\tplace\tamount\tday\n", "The data has more than one column named day"),
        (b"who\tday\tplace\tamount\na@x\t\t\t\nb@x\t\t\n", "Line 3 of the data has 2 tabs, but the header has 3"),
        (b"who\tday\tplace\tamount\na@x\t\t\t\n\n", "Line 3 of the data has 0 tabs"),
        (b"who\tday\tplace\tamount\na@x\t\t\0\t\n", "Line 2 of the data contains a control character"),
        (b"who\tday\tplace\tamount\r\na@x\t\t\t\r\n", "The data has no column named amount"),
        (b"who\tday\tplace\tamount\na@x\t\t\t\nM\xfcller\t\t\t\n", "Line 3 of the data is not valid UTF-8"),
        (b"who\tday\tplace\tamount\n" + b"a" * (9 << 20), "The data contains a line longer than 4 MiB."),
        (b"PAR1\x15\x04\x15", "The data ends in the middle of a line."),
    ],
)
def test_other_texts_are_refused_and_leave_nothing(rows: bytes, why: str, database: Database) -> None:
    table = described()
    database.load(table, io.BytesIO(b"who\tday\tplace\tamount\na@x\t\t\t\n"))
    with pytest.raises(RowsError, match=why):
        database.load(table, io.BytesIO(rows))
    with pytest.raises(ValueError, match="were not loaded"):
        answer(database, "people in claims", table)


class Trickle(io.RawIOBase):
    """A source that gives a few bytes at once, as a network does."""

    def __init__(self, text: bytes) -> None:
        self._rest = io.BytesIO(text)

    def read(self, size: int = -1) -> bytes:
        return self._rest.read(min(size, 7))


def test_rows_can_come_in_small_pieces(database: Database) -> None:
    table = described()
    lines = b"".join(b"p%d@x\t2025-01-31\t\t%d\n" % (number % 500, number) for number in range(2000))
    database.load(table, Trickle(b"who\tday\tplace\tamount\n" + lines))  # type: ignore[arg-type]
    total = sum(range(2000))
    assert answer(database, "people in claims\nsum total claims.amount -100000 to 100000", table) == [(500, total)]


def test_a_question_beyond_its_time_or_memory_has_no_answer(tmp_path: Path) -> None:
    table = described("id")
    lines = "".join(f"{number}\t2025-01-31\t\t{number}\n" for number in range(200_000))
    text = "people in claims\nby first claims.day\nsum total claims.amount 0 to 9"
    plan = parse(text, {}, {"claims": table})
    with Database(tmp_path, memory=1 << 27, threads=1) as database:
        database.load(table, io.BytesIO(f"who\tday\tplace\tamount\n{lines}".encode()))
        began = time.monotonic()
        with pytest.raises(QueryError, match="timed out"):
            exact(database, plan, seconds=0.001)
        assert time.monotonic() - began < 5
        # The next one is not interrupted.
        assert exact(database, plan).measures[0][0] == 200_000


def test_rows_can_be_loaded_again_after_a_full_disk(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        # So it ends if it cannot write a table, and then refuses all statements.
        raise duckdb.FatalException("failed to offload data block of size 256.0 KiB")

    table = described()
    rows = b"who\tday\tplace\tamount\na@x\t\t\t\n"
    database.load(table, io.BytesIO(rows))
    with monkeypatch.context() as patched, pytest.raises(QueryError, match="out of memory or disk"):
        patched.setattr(Database, "_fill", fail)
        database.load(described(name="others"), io.BytesIO(rows))
    assert not database.has("claims")
    database.load(table, io.BytesIO(rows))
    assert answer(database, "people in claims", table) == [(1,)]


def test_duckdb_shows_no_progress(tmp_path: Path) -> None:
    # Without a file, Python counts as interactive, and DuckDB shows how far long statements are.
    program = f"""
import io, pathlib
from answers.database import Database
with Database(pathlib.Path({str(tmp_path)!r}), memory=1 << 28, threads=1) as database:
    for connection in (database._duckdb, *database._writers):
        print(connection.execute("SELECT current_setting('enable_progress_bar')").fetchone())
"""
    source = Path(database_module.__file__).parent.parent
    ran = subprocess.run(
        [sys.executable, "-B", "-c", program], env={"PYTHONPATH": str(source)}, capture_output=True, check=True
    )
    assert ran.stdout == b"(False,)\n(False,)\n"


def test_statements_reach_nothing_else(database: Database, tmp_path: Path) -> None:
    secret = tmp_path / "secret.csv"
    secret.write_text("a\n1\n")
    for statement in (
        f"FROM read_csv('{secret}')",
        f"FROM '{secret}'",
        f"COPY (SELECT 1) TO '{tmp_path / 'copy.csv'}'",
        f"ATTACH '{tmp_path / 'other.db'}'",
        "LOAD httpfs",
        "SET enable_external_access = true",
        "SET threads = 1",
        "FROM statement",
    ):
        with pytest.raises(Exception, match="Error"):
            database.select(statement, 5)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["secret.csv"]


def table_of(name: str, person: dict[str, object], **columns: object) -> Table:
    description = {"data": "a/b", "budget": "p", "person": {"column": "who", **person}, "rows": "one"}
    return Table.of(name, {**description, "columns": columns})


def stored_values(database: Database, table: Table, column: str, fields: list[str]) -> list[int | None]:
    found = []
    for field in fields:
        database.load(table, io.BytesIO(f"who\t{column}\na\t{field}\n".encode()))
        stored = database.stored(table)
        [(value,)] = database.select(f"SELECT {stored.column(column)} FROM {stored.name}", 5)
        found.append(value)
    return found


def test_decimals_load_exactly(database: Database) -> None:
    table = table_of("labs", {"kind": "id"}, level={"type": "integer", "decimals": 2, "least": -1, "most": 20})
    fields = ["6.50", "-0.25", "0.00", "20.00", "20.01", "6.5", "6.505", ""]
    assert stored_values(database, table, "level", fields) == [750, 75, 100, 2100, None, None, None, None]


def test_file_of_a_wider_description_is_folded_and_clamped(database: Database) -> None:
    ward = {"type": "text", "choices": ["heart", "other"], "other": "other"}
    assert stored_values(database, table_of("a", {"kind": "id"}, ward=ward), "ward", ["heart", "skin", ""]) == [
        0,
        1,
        None,
    ]
    age = {"type": "integer", "least": 10, "most": 90, "clamp": True}
    assert stored_values(database, table_of("b", {"kind": "id"}, age=age), "age", ["5", "120", ""]) == [0, 80, None]


def dated(**flags: object) -> Table:
    return table_of("visits", {"kind": "id"}, n={"type": "integer", "least": 0, "most": 99}, day={**YEAR, **flags})


def selected(database: Database, table: Table, rows: list[str], *parts: str) -> list[tuple[object, ...]]:
    """Loads one person's days and times, and returns parts of them in the order of the file."""
    lines = "".join(f"a\t{number}\t{row}\n" for number, row in enumerate(rows))
    database.load(table, io.BytesIO(f"who\tn\tday\tday.time\n{lines}".encode()))
    stored = database.stored(table)
    columns = ", ".join(getattr(stored, part)("day") for part in parts)
    return database.select(f"SELECT {columns} FROM {stored.name} ORDER BY {stored.column('n')}", 5)


def test_time_loads_only_if_it_is_described_and_valid(database: Database) -> None:
    last = 24 * HOUR_STEP - 1
    rows = [f"2025-01-01\t{clock}" for clock in (0, last, last + 1, -1, "1e3", "09:30", "")] + ["2024-12-31\t5"]
    assert selected(database, dated(time=True), rows, "time", "hour") == [(0, 0), (last, 23), *[(None, None)] * 6]
    assert selected(database, dated(), rows, "time", "hour") == [(None, None)] * 8
    with pytest.raises(RowsError, match=r"no column named day\.time"):
        database.load(dated(time=True), io.BytesIO(b"who\tn\tday\n"))
    with pytest.raises(TableRefusedError, match="must be true or false"):
        dated(time="yes")


def test_dropped_date_is_not_empty(database: Database) -> None:
    rows = [f"{day}\t" for day in ("", ">", "2026-01-01", "?", "2024-12-31", "2026/01/01", "2025-12-31")]
    states = selected(database, dated(openEnded=True), rows, "is_empty", "is_late")
    assert states == [(True, False), *[(False, True)] * 2, *[(False, False)] * 4]


def test_row_limit_keeps_the_earliest_times(database: Database) -> None:
    table = replace(dated(time=True), has_several=True, day="day", most_rows=2)
    rows = ["2025-01-03\t1", "2025-01-02\t", "2025-01-02\t7", "2025-01-02\t6", "2025-01-01\t9"]
    assert selected(database, table, rows, "time") == [(6,), (9,)]


@pytest.mark.parametrize(("matching", "people"), [({}, 1), ({"case": "keep"}, 2)])
@pytest.mark.parametrize("uses_sha256", [False, True])
def test_case_sensitive_ids_stay_apart(
    database: Database, matching: dict[str, str], people: int, uses_sha256: bool
) -> None:
    table = table_of("leads", {"kind": "id", "matching": matching})
    database.load(table, io.BytesIO(b"who\n001aB\n\n001Ab\n"), uses_sha256=uses_sha256)
    assert answer(database, "people in leads", table) == [(people,)]


def test_sheet_and_encoding_of_source_files_are_ignored() -> None:
    description = {"data": "a/b", "budget": "p", "person": {"column": "who", "kind": "id"}, "rows": "one"}
    source = {"sheet": "Orders", "encoding": "windows-1250"}
    assert Table.of("leads", {**description, **source, "columns": {}}) == table_of("leads", {"kind": "id"})


def test_phone_numbers_join_their_hashes(database: Database) -> None:
    phones = table_of("phones", {"kind": "phone", "matching": {"region": "DE"}})
    hashes = table_of("hashes", {"kind": "phone-sha256"})
    database.load(phones, io.BytesIO(b"who\n+49301234567\n+49307654321\n"))
    database.load(hashes, io.BytesIO(f"who\n{hashlib.sha256(b'+49301234567').hexdigest()}\n".encode()))
    assert answer(database, "people in phones and hashes", phones, hashes) == [(1,)]


def test_loading_leaves_no_file_in_a_folder_with_an_unusual_name(tmp_path: Path) -> None:
    folder = tmp_path / "a=[b] 'c'*"
    folder.mkdir()
    table = table_of("leads", {"kind": "id"})
    with Database(folder, memory=1 << 26, threads=1) as database:
        database.load(table, io.BytesIO('who\n\ufeffa\na\n"a\n#\n'.encode()))
        assert answer(database, "people in leads", table) == [(4,)]
        assert not list(folder.iterdir())
