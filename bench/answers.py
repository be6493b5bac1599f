"""Measures the program that answers questions about people, beside the same work in DuckDB alone.

pip install duckdb==2.0.1
python3 bench/answers.py                    # 10 million rows of 2 million people, and ten times as many
python3 bench/answers.py --rows 1000000 --people 200000 --times 1      # a quick look
python3 bench/answers.py --time-of-day      # each claim also has a time, to the microsecond
"""

from __future__ import annotations

import argparse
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

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "packages/answers/src"))

from answers.database import Database
from answers.language import parse
from answers.queries import counts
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
        began = time.monotonic()
        cpu_began = time.process_time()
        for name, table in tables.items():
            with (settings.folder / name).open("rb") as rows:
                database.load(table, rows, uses_sha256=settings.uses_sha256)
        loaded = time.monotonic() - began
        load_cpu = time.process_time() - cpu_began
        plan = parse(QUESTION, {}, tables)
        ask, people = asked(settings.asked, lambda: sum(group.people for group in counts(database, plan)))
    return Measured(loaded, load_cpu, ask, most_memory(), people)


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
        began = time.monotonic()
        cpu_began = time.process_time()
        for name, plain in TYPES.items():
            types = {**plain, "day.time": "BIGINT"} if settings.has_time and "day" in plain else plain
            source = f"read_csv('{settings.folder / name}', delim='\t', quote='', header=true, columns={types})"
            database.execute(f"CREATE TABLE {name} AS FROM {source}")
        loaded = time.monotonic() - began
        load_cpu = time.process_time() - cpu_began
        ask, people = asked(settings.asked, lambda: sum(row[2] for row in database.execute(BY_HAND).fetchall()))
    return Measured(loaded, load_cpu, ask, most_memory(), people)


def asked(times: int, ask: Callable[[], int]) -> tuple[float, int]:
    """Returns the seconds of a question, and its answer."""
    seconds = []
    people = 0
    for _ in range(times):
        began = time.monotonic()
        people = ask()
        seconds.append(time.monotonic() - began)
    return statistics.median(seconds), people


def most_memory() -> int:
    """Returns the most memory that this process had, in MiB."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10


def in_a_process(work: Callable[[Settings], Measured], settings: Settings) -> Measured:
    """Runs a measurement in a process of its own, since memory is counted for a whole process."""
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        return pool.apply(work, (settings,))


def write_rows(folder: Path, rows: int, people: int, has_time: bool) -> int:
    """Writes both tables in the form that rooms read, and returns their size in MiB."""
    with duckdb.connect() as database:
        database.execute("SET enable_progress_bar = false")
        for name, select in ROWS.items():
            made = select.format(rows=rows, people=people, time=TIME if has_time else "")
            database.execute(f"COPY ({made}) TO '{folder / name}' (FORMAT csv, DELIMITER '\t', HEADER, QUOTE '')")
    return sum((folder / name).stat().st_size for name in ROWS) // MIB


def main() -> None:
    """Prints a table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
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

    def show(title: str, size: int, memory: int, found: Measured) -> None:
        print(f"| {title} | {size} | {memory} | {found.load:.1f} | {found.ask:.1f} | {found.memory} |", flush=True)

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        size = write_rows(folder, options.rows, options.people, options.time_of_day)
        ample = Settings(folder, options.memory, options.threads, has_time=options.time_of_day)
        little = replace(ample, memory=options.little)
        answers = in_a_process(with_answers, ample)
        show(f"{options.rows} rows, {options.people} people", size, options.memory, answers)
        alone = in_a_process(with_duckdb, ample)
        show("the same in DuckDB alone", size, options.memory, alone)
        if answers.people != alone.people:
            sys.exit(f"the answers differ: {answers.people} and {alone.people} people")
        hashed = in_a_process(with_answers, replace(ample, uses_sha256=True))
        show("for a join with hashed addresses", size, options.memory, hashed)
        show("with little memory", size, options.little, in_a_process(with_answers, little))
        if options.times > 1:
            size = write_rows(folder, options.rows * options.times, options.people * options.times, options.time_of_day)
            show(
                f"{options.times} times as many",
                size,
                options.little,
                in_a_process(with_answers, replace(little, asked=1)),
            )
    ratio = f"{answers.load / alone.load:.1f} for the load, and {answers.ask / alone.ask:.1f} for the question"
    print(f"\nTime compared with DuckDB alone: {ratio}.")
    print(f"CPU time compared with DuckDB alone: {answers.load_cpu / alone.load_cpu:.1f} for the load.")


if __name__ == "__main__":
    main()
