"""Imports exported files with cgs, and compares a job and queries with DuckDB on the true values.

A file's quirk can lead to a refusal or a question. Once the owner has answered, no difference is excused.
`cargo xtask seeds` runs 200 seeds.
"""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from random import Random

import duckdb
import pytest
from answers.database import Database
from answers.people_3.queries import KEY_BYTES, exact
from answers.tables import Table
from exported_files import QUIRKS, STYLES, Row, save, true_rows

from cgs_sql.equality import Comparison
from cgs_sql.translation import Translation

FIRST = int(os.environ.get("FROM", "0"))
COLUMNS = {
    "customers": "email VARCHAR, region VARCHAR, plan VARCHAR, age BIGINT, joined TIMESTAMP",
    "orders": "email VARCHAR, sold TIMESTAMP, due DATE, amount DECIMAL(18, 2)",
}
JOIN = "FROM customers c JOIN orders o ON c.email = o.email"
QUERIES = (
    f"SELECT COUNT(*) {JOIN}",
    f"SELECT COUNT(*) {JOIN} WHERE o.sold > c.joined",
    f"SELECT SUM(o.amount) {JOIN} WHERE c.region <> 'EMEA'",
    "SELECT COUNT(*) FROM customers WHERE email IS NOT NULL AND region = 'NA' AND plan = 'None'",
    "SELECT COUNT(plan) FROM customers WHERE email IS NOT NULL AND region IN ('Köln', 'NA')",
    "SELECT SUM(age) FROM customers WHERE email IS NOT NULL",
    "SELECT COUNT(amount) FROM orders WHERE email IS NOT NULL AND amount < 0",
    "SELECT SUM(amount) FROM orders WHERE email IS NOT NULL AND due >= DATE '2025-06-07'",
    "SELECT COUNT(*) FROM orders WHERE email IS NOT NULL AND EXTRACT(HOUR FROM sold) < 12",
)
"""A query never sees the rows without a person, which is a loss of every answer, so none of these reads them."""
QUESTIONS = {
    ("outliers", "orders"): ("--column", "amount=range:-5000..1000000"),
    ("stray quotes", "orders"): ("--unquoted",),
}
"""The option that a table for queries must ask for."""
REFUSALS = {"labelled total": "drop-totals", "unlabelled total": "keep-totals", "stray quotes": "unquoted"}
PROVIDE_AND_OPEN = """
name=$1
shift
"$CGS_BIN" --profile ada data provide trial "$@" --description "$name.json" --publish-values --to "$CGS_DATA_DIR"
"$CGS_BIN" data open "ada/$name" --to - > "$name.rows"
"$CGS_BIN" --profile ada user-document show "trial.$name" --output json > "$name.signed"
"""


def cgs(directory: Path, *words: str | Path, refusal: str | None = None) -> bytes:
    """Runs cgs, which must succeed unless the text of its `refusal` is given."""
    # All tests share the environments of jobs.
    target = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).parents[3] / "target")
    settings = {"XDG_DATA_HOME": str(target / "data"), "CGS_PROFILE_DIR": str(directory)}
    command = [os.environ["CGS_BIN"], *words]
    done = subprocess.run(command, cwd=directory, env=os.environ | settings, capture_output=True, check=False)
    said = done.stderr.decode()
    assert (done.returncode != 0) == (refusal is not None) and (refusal or "") in said, said
    return done.stdout


def truth(tables: dict[str, list[Row]], queries: list[str]) -> list[tuple[object, ...]]:
    with duckdb.connect() as database:
        for name, rows in tables.items():
            cells = [[None if one is None else str(one) for one in row.values()] for row in rows]
            database.execute(f"CREATE TABLE {name} ({COLUMNS[name]})")
            fields = ", ".join(f"line->>{at}" for at in range(len(rows[0])))
            lines = "SELECT unnest(?::JSON[]) AS line"
            database.execute(f"INSERT INTO {name} SELECT {fields} FROM ({lines})", [json.dumps(cells)])
        return [database.execute(sql).fetchall()[0] for sql in queries]


def check_job(tables: dict[str, list[Row]], files: dict[str, Path], quirk: str | None, directory: Path) -> None:
    queries = [*QUERIES, "SELECT SUM(amount * amount) FROM orders", "SELECT COUNT(*) FROM orders"]
    job = "SELECT " + ", ".join(f"({sql}) AS figure_{at}" for at, sql in enumerate(queries))
    if quirk == "offsets":
        # A job gets such times as instants, and the true values are local times.
        job = re.sub(r"(o\.)?sold", "(sold AT TIME ZONE 'Etc/GMT+8')", job)
    (directory / "job.sql").write_text(job)
    inputs = [f"--input=ada/{name}={path}" for name, path in files.items()]
    cgs(directory, "job", "try", "job.sql", "--no-sandbox", *inputs, refusal=REFUSALS.get(quirk or ""))
    if quirk not in REFUSALS:
        (result,) = (directory / "job-output").rglob("*.csv")
        _, figures = csv.reader(result.read_text().splitlines())
        assert [(Decimal(figure),) for figure in figures] == truth(tables, queries)


def state_zone(description: Path) -> None:
    """Gives every date column the zone of the true values, as the owners must before a query can compare them."""
    document = json.loads(description.read_text())
    for column in document["table"]["columns"].values():
        column.update({"timeZone": "Etc/GMT+8"} if column["type"] == "date" else {})
    description.write_text(json.dumps(document))


def imported(files: dict[str, Path], quirk: str | None, directory: Path) -> Iterator[tuple[Table, Path]]:
    """Yields each table's proposed description, and the rows that a clean room would read."""
    for name, path in files.items():
        options = QUESTIONS.get((quirk or "", name), ())
        description = directory / f"{name}.json"
        reading = options if quirk == "stray quotes" else ()
        description.write_bytes(cgs(directory, "table", "describe", path, "--data", f"ada/{name}", *reading))
        if quirk == "offsets":
            state_zone(description)
        dev = ["dev", "--budget", "privacy of people: rho 1", "--", "sh", "-ec", PROVIDE_AND_OPEN, "sh", name]
        if options:
            cgs(directory, *dev, path, refusal=options[-1])
        cgs(directory, *dev, path, *options)
        signed = json.loads((directory / f"{name}.signed").read_text())["data"]["table"]
        yield Table.of(name, signed), directory / f"{name}.rows"


def check_queries(tables: dict[str, list[Row]], files: dict[str, Path], quirk: str | None, directory: Path) -> None:
    # The description that the owner signs declares the code as missing.
    tables = tables | {"customers": [row | {"age": None} if row["age"] == -99 else row for row in tables["customers"]]}
    described = {}
    with Database(directory, memory=256 << 20, threads=1) as database:
        for table, path in imported(files, quirk, directory):
            described[table.name] = table
            with path.open("rb") as rows:
                database.load(table, rows)
        for sql, expected in zip(QUERIES, truth(tables, list(QUERIES)), strict=True):
            translation = Translation(sql, described, {})
            plan, output = translation.uncut, translation.analysis.columns[0]
            result = exact(database, plan, key=bytes(KEY_BYTES), seconds=60)
            Comparison(translation.analysis, plan, result).check_figures([expected], {output: 0})


@pytest.mark.parametrize("seed", range(FIRST, FIRST + int(os.environ.get("SEEDS", str(len(STYLES))))))
def test_exported_files_give_true_figures_or_say_why_not(seed: int, tmp_path: Path) -> None:
    """Any eight consecutive seeds have each style, and the first 64 combine each style with each quirk."""
    styles = list(STYLES)
    random = Random(seed)
    names = {"orders": styles[seed % len(styles)], "customers": random.choice(styles)}
    quirk = (*QUIRKS, None)[(seed + seed // len(styles)) % (len(QUIRKS) + 1)]
    if names["orders"] == "workbook" and quirk in ("offsets", "stray quotes"):
        quirk = None
    print(names, quirk)
    tables = true_rows(random, quirk)
    files = {name: save(name, rows, STYLES[names[name]], quirk, tmp_path) for name, rows in tables.items()}
    check_job(tables, files, quirk, tmp_path)
    check_queries(tables, files, quirk, tmp_path)
