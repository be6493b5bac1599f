"""Measures `cgs data provide` for jobs and for queries, beside DuckDB's conversion of the same file to Parquet.

pip install duckdb==2.0.1
python3 bench/imports.py target/release/cgs
python3 bench/imports.py target/release/cgs --only claims --rows 10000000
"""

from __future__ import annotations

import argparse
import csv
import os
import subprocess
import sys
import tempfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path

from common import argument_parser, describe_machine, run_again

#: The columns of each table, as SQL expressions of the row number `i`.
SHAPES = {
    "claims": [
        "i AS claim",
        "'person' || hash(i, 1) % 200000 || '@birch.example' AS email",
        "lpad((hash(i, 2) % 100000)::VARCHAR, 5, '0') AS postcode",
        "DATE '2020-01-01' + (hash(i, 3) % 2000)::INT AS day",
        "strftime(make_timestamp((1600000000 + hash(i, 4) % 100000000)::BIGINT * 1000000), '%xT%XZ') AS seen",
        "((hash(i, 5) % 1000000) / 100)::DECIMAL(9, 2) AS amount",
        "nullif(hash(i, 6) % 20, 0) AS visits",
        "['drug', 'ward stay', 'surgery, minor', 'Röntgen'][(1 + hash(i, 7) % 4)::INT] AS kind",
        "hash(i, 8) % 2 = 0 AS paid",
    ],
    "wide": [f"(hash(i, {column}) % 100000)::INT AS measure_{column}" for column in range(2000)],
}
#: The table, the format and the purpose of each measurement, and its share of the rows.
CASES = [
    ("claims", "csv", "jobs", 1),
    ("claims", "csv", "queries", 1),
    ("claims", "parquet", "jobs", 1),
    ("claims", "parquet", "queries", 1),
    ("claims", "xlsx", "jobs", 0.2),
    ("claims", "xlsx", "queries", 0.2),
    ("wide", "csv", "jobs", 0.01),
]
RUNS = 3
RUN_SQL = """
import duckdb, sys
duckdb.connect(config={"threads": 1}).execute("SET enable_progress_bar = false;" + sys.stdin.read())
"""


@dataclass(frozen=True)
class Usage:
    """The resources that one process has used."""

    cpu_seconds: float
    elapsed_seconds: float
    peak_mib: float


def measure(command: list[str], text: str = "") -> Usage:
    """Runs a command with `text` as its input, and exits if it fails."""
    with tempfile.TemporaryFile("w+") as source, tempfile.TemporaryFile("w+") as output:
        source.write(text)
        source.seek(0)
        start = time.monotonic()
        process = subprocess.Popen(command, stdin=source, stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            output.seek(0)
            sys.exit(f"{command[0]} failed:\n{output.read()}")
    return Usage(usage.ru_utime + usage.ru_stime, time.monotonic() - start, usage.ru_maxrss / 1024)


def run_sql(sql: str) -> Usage:
    """Runs DuckDB in a process of its own, because a child's peak memory starts at the size of its parent."""
    return measure([sys.executable, "-c", RUN_SQL], sql)


def write_workbook(source: Path, path: Path) -> None:
    """Copies a CSV file to a workbook, without holding its rows in memory."""
    link = '<Relationships><Relationship Id="r" Type="{}/{}" Target="{}"/></Relationships>'
    types = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"

    def cell(text: str) -> str:
        is_number = text.replace(".", "").isdigit() and not text.startswith("0")
        return f"<c><v>{text}</v></c>" if is_number else f'<c t="inlineStr"><is><t>{text}</t></is></c>'

    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive, source.open(encoding="utf-8") as lines:
        archive.writestr("_rels/.rels", link.format(types, "officeDocument", "xl/workbook.xml"))
        archive.writestr("xl/workbook.xml", '<workbook><sheets><sheet name="Data" r:id="r"/></sheets></workbook>')
        archive.writestr("xl/_rels/workbook.xml.rels", link.format(types, "worksheet", "sheet.xml"))
        with archive.open("xl/sheet.xml", "w") as sheet:
            sheet.write(b"<worksheet><sheetData>")
            sheet.writelines(f"<row>{''.join(map(cell, row))}</row>".encode() for row in csv.reader(lines))
            sheet.write(b"</sheetData></worksheet>")


def measure_case(binary: str, shape: str, extension: str, purpose: str, rows: int) -> None:
    """Prints the fastest of several first imports. DuckDB reads a workbook's rows from CSV."""
    source = Path(f"{shape}.{extension}")
    plain = source.with_suffix(".csv") if extension == "xlsx" else source
    run_sql(f"COPY (SELECT {', '.join(SHAPES[shape])} FROM range(10000000, {10_000_000 + rows}) t(i)) TO '{plain}'")
    if plain != source:
        write_workbook(plain, source)
    provide = [binary, "--profile", "ada", "data", "provide", "trial", str(source)]
    provide += ["--person", "email", "--publish-values"] if purpose == "queries" else ["--table"]
    pairs = [
        (measure([*provide, "--name", f"{shape}_{extension}_{run}"]), run_sql(f"COPY (FROM '{plain}') TO 'to.parquet'"))
        for run in range(RUNS)
    ]
    own, duckdb = (min(usages, key=lambda usage: usage.cpu_seconds) for usages in zip(*pairs, strict=True))
    print(
        f"| {shape} | {rows:,} | {extension} | {purpose} | {own.elapsed_seconds:.1f} s | {own.cpu_seconds:.2f} s "
        f"| {own.peak_mib:.0f} MiB | {duckdb.cpu_seconds:.2f} s | {own.cpu_seconds / duckdb.cpu_seconds:.1f} |",
        flush=True,
    )


def main() -> int:
    """Starts a service for each purpose, with this script as its command."""
    parser = argument_parser(__doc__, "the cgs binary")
    parser.add_argument("--only", choices=SHAPES, help="measure one table")
    parser.add_argument("--rows", type=int, default=1_000_000, help="the number of rows in the largest tables")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        for shape, extension, purpose, share in CASES:
            if purpose == options.inside and options.only in (None, shape):
                measure_case(options.binary, shape, extension, purpose, int(options.rows * share))
        return 0
    print(f"\n{describe_machine()}\n")
    print("| table | rows | format | for | elapsed | CPU | peak memory | DuckDB's CPU | CPU ratio |")
    print("|---|---|---|---|---|---|---|---|---|", flush=True)
    inside = [options.binary, "--rows", str(options.rows), *(["--only", options.only] if options.only else [])]
    for purpose, terms in (("jobs", []), ("queries", ["--budget", "privacy of people: rho 1"])):
        with tempfile.TemporaryDirectory() as folder:
            if status := run_again([options.binary, "dev", *terms, "--"], [*inside, "--inside", purpose], folder):
                return status
    return 0


if __name__ == "__main__":
    sys.exit(main())
