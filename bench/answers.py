"""Measures the program that answers questions about people, beside the same work in DuckDB alone.

pip install duckdb==2.0.1
python3 bench/answers.py                    # 10 million rows of 2 million people, and ten times as many
python3 bench/answers.py --rows 1000000 --people 200000 --times 1      # a quick look
python3 bench/answers.py --time-of-day      # each claim also has a time, to the microsecond
"""

from __future__ import annotations

import multiprocessing
import os
import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import duckdb

from common import REPOSITORY, argument_parser

sys.path.insert(0, str(REPOSITORY / "packages/answers/src"))

from answers.database import Database
from answers.people_3.language import parse
from answers.people_3.queries import exact
from answers.rows import HOUR_STEP
from answers.tables import Dates, Table

MIB = 1 << 20
PERSON = {"column": "email", "kind": "email"}
TABLES = {
    "patients": Table.of(
        "patients",
        {
            "data": "ada/patients",
            "budget": "privacy",
            "person": PERSON,
            "rows": "one",
            "columns": {"ward": {"type": "text", "choices": ["heart", "lungs", "skin"]}},
        },
    ),
    "claims": Table.of(
        "claims",
        {
            "data": "birch/claims",
            "budget": "privacy",
            "person": PERSON,
            "rows": {"several": "day"},
            "columns": {
                "day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
                "kind": {"type": "text", "choices": ["drug", "device"]},
                "amount": {"type": "integer", "least": 0, "most": 5000},
            },
        },
    ),
}
QUESTION = """people in patients and claims
by patients.ward
by first claims.day
sum total claims.amount 0 to 20000"""
ROWS = {
    "patients": """SELECT 'person' || i || '@mail.example' AS email,
        ['heart', 'lungs', 'skin'][1 + (hash(i) % 3)::INT] AS ward FROM range({people}) AS r(i)""",
    "claims": """SELECT 'person' || hash(i) % {people} || '@mail.example' AS email,
        strftime(DATE '2025-01-01' + (hash(i + 1) % 365)::INT, '%Y-%m-%d') AS day,
        ['drug', 'device'][1 + (hash(i + 2) % 2)::INT] AS kind, hash(i + 3) % 5001 AS amount{time}
        FROM range({rows}) AS r(i)""",
}
TIME = f', hash(i + 4) % 24 * {HOUR_STEP} + hash(i + 5) % 3600000000 AS "day.time"'
TYPES = {
    "patients": {"email": "VARCHAR", "ward": "VARCHAR"},
    "claims": {"email": "VARCHAR", "day": "DATE", "kind": "VARCHAR", "amount": "BIGINT"},
}
BY_HAND = """SELECT ward, date_trunc('month', first), count(*), sum(least(total, 20000))
    FROM patients JOIN (SELECT email, min(day) AS first, sum(amount) AS total FROM claims GROUP BY email) USING (email)
    GROUP BY ALL"""


@dataclass(frozen=True)
class Measured:
    """Seconds, and the most memory of the process in MiB."""

    load: float
    load_cpu: float
    ask: float
    memory: int
    people: int


@dataclass(frozen=True)
class Settings:
    """Where the files are, and what a process may use."""

    folder: Path
    memory: int
    threads: int
    asked: int = 3
    """How often the question is asked; its time is the median."""
    uses_sha256: bool = False
    """Whether the addresses are hashed, as they are for a join with a table of hashed addresses."""
    has_time: bool = False
    """Whether the claims have a time of day."""


def described(settings: Settings) -> dict[str, Table]:
    """Returns the descriptions of both tables."""
    claims = TABLES["claims"]
    columns = {
        name: replace(column, has_time=settings.has_time) if isinstance(column, Dates) else column
        for name, column in claims.columns.items()
    }
    return {**TABLES, "claims": replace(claims, columns=columns)}


def with_answers(settings: Settings) -> Measured:
    """Loads the tables and asks, as the clean room does."""
    tables = described(settings)
    with Database(settings.folder, memory=settings.memory * MIB, threads=settings.threads) as database:

        def load() -> None:
            for name, table in tables.items():
                with (settings.folder / name).open("rb") as rows:
                    database.load(table, rows, uses_sha256=settings.uses_sha256)

        plan = parse(QUESTION, {}, tables)
        return measure(settings, load, lambda: exact(database, plan).people)


def with_duckdb(settings: Settings) -> Measured:
    """Does the same with DuckDB's own reader, and a join that somebody wrote for this question."""
    config: dict[str, str | bool | int | float | list[str]] = {
        "memory_limit": f"{settings.memory}MiB",
        "threads": settings.threads,
        "temp_directory": str(settings.folder / "alone"),
        "preserve_insertion_order": False,
    }
    with duckdb.connect(config=config) as database:
        database.execute("SET enable_progress_bar = false")

        def load() -> None:
            for name, plain in TYPES.items():
                types = {**plain, "day.time": "BIGINT"} if settings.has_time and "day" in plain else plain
                source = f"read_csv('{settings.folder / name}', delim='\t', quote='', header=true, columns={types})"
                database.execute(f"CREATE TABLE {name} AS FROM {source}")

        return measure(settings, load, lambda: sum(row[2] for row in database.execute(BY_HAND).fetchall()))


def measure(settings: Settings, load: Callable[[], None], ask: Callable[[], int]) -> Measured:
    """Times the load, and then the question, whose answer is a number of people."""
    began, cpu_began = time.monotonic(), time.process_time()
    load()
    loaded, load_cpu = time.monotonic() - began, time.process_time() - cpu_began
    seconds = []
    for _ in range(settings.asked):
        began = time.monotonic()
        people = ask()
        seconds.append(time.monotonic() - began)
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    return Measured(loaded, load_cpu, statistics.median(seconds), memory, people)


def write_rows(folder: Path, rows: int, people: int, has_time: bool) -> None:
    """Writes both tables in the form that rooms read."""
    with duckdb.connect() as database:
        database.execute("SET enable_progress_bar = false")
        for name, select in ROWS.items():
            made = select.format(rows=rows, people=people, time=TIME if has_time else "")
            database.execute(f"COPY ({made}) TO '{folder / name}' (FORMAT csv, DELIMITER '\t', HEADER, QUOTE '')")


def main() -> None:
    """Prints a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--rows", type=int, default=10_000_000)
    parser.add_argument("--people", type=int, default=2_000_000)
    parser.add_argument("--times", type=int, default=10, help="size of the larger tables, compared with the usual ones")
    parser.add_argument("--memory", type=int, default=4096, help="MiB that DuckDB may use")
    parser.add_argument("--little", type=int, default=256, help="MiB for the comparison of sizes")
    parser.add_argument("--threads", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--time-of-day", action="store_true", help="give each claim a time of day")
    options = parser.parse_args()
    print(f"{options.threads} threads, load average {os.getloadavg()[0]:.1f}\n")
    print("| | text, MiB | DuckDB may use, MiB | load, s | question, s | most memory, MiB |\n|---|---|---|---|---|---|")

    def show(title: str, work: Callable[[Settings], Measured], settings: Settings) -> Measured:
        # Each measurement has a process of its own, since memory is counted for a whole process.
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            found = pool.apply(work, (settings,))
        size = sum((settings.folder / name).stat().st_size for name in ROWS) // MIB
        figures = f"{found.load:.1f} | {found.ask:.1f} | {found.memory}"
        print(f"| {title} | {size} | {settings.memory} | {figures} |", flush=True)
        return found

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_rows(folder, options.rows, options.people, options.time_of_day)
        ample = Settings(folder, options.memory, options.threads, has_time=options.time_of_day)
        little = replace(ample, memory=options.little)
        answers = show(f"{options.rows} rows, {options.people} people", with_answers, ample)
        alone = show("the same in DuckDB alone", with_duckdb, ample)
        if answers.people != alone.people:
            sys.exit(f"the answers differ: {answers.people} and {alone.people} people")
        show("for a join with hashed addresses", with_answers, replace(ample, uses_sha256=True))
        show("with little memory", with_answers, little)
        if options.times > 1:
            write_rows(folder, options.rows * options.times, options.people * options.times, options.time_of_day)
            show(f"{options.times} times as many", with_answers, replace(little, asked=1))
    ratio = f"{answers.load / alone.load:.1f} for the load, and {answers.ask / alone.ask:.1f} for the question"
    print(f"\nTime compared with DuckDB alone: {ratio}.")
    print(f"CPU time compared with DuckDB alone: {answers.load_cpu / alone.load_cpu:.1f} for the load.")


if __name__ == "__main__":
    main()
