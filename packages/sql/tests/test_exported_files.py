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
import sys
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import pytest
from answers.database import Database
from answers.people_3.queries import KEY_BYTES, exact
from answers.tables import Table
from exported_files import CHANGES, QUIRKS, STYLES, Row, changed, save, true_rows

from cgs_sql.equality import Comparison
from cgs_sql.translation import Translation

FIRST = int(os.environ.get("FROM", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", str(len(STYLES)))))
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
ANSWERS = {
    ("missing code", "customers"): "age=missing:-99",
    ("prefixed IDs", "orders"): "customer=integer+prefix:HH-",
    ("outliers", "orders"): "amount=range:-5000..1000000",
    ("currencies", "orders"): "amount=any-unit",
}
"""The choice without which the first refresh after a change fails. Only a table for queries has ranges."""
BUDGET = ("--budget", "privacy of people: rho 1")
SERVE = "import json, os, sys; print(json.dumps(dict(os.environ)), flush=True); sys.stdin.read()"
PROVIDE_AND_OPEN = """
name=$1
shift
"$CGS_BIN" --profile ada data provide trial "$@" --description "$name.json" --publish-values --to "$CGS_DATA_DIR"
"$CGS_BIN" data open "ada/$name" --to - > "$name.rows"
"$CGS_BIN" --profile ada user-document show "trial.$name" --output json > "$name.signed"
"""


def cgs(
    directory: Path, *words: str | Path, refusal: str | None = None, service: dict[str, str] | None = None
) -> bytes:
    """Runs cgs, which must succeed unless the text of its `refusal` is given."""
    # All tests share the environments of jobs.
    target = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).parents[3] / "target")
    settings = {"XDG_DATA_HOME": str(target / "data"), "CGS_PROFILE_DIR": str(directory)} | (service or {})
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
        dev = ["dev", *BUDGET, "--", "sh", "-ec", PROVIDE_AND_OPEN, "sh", name]
        if options:
            cgs(directory, *dev, path, refusal=options[-1])
        cgs(directory, *dev, path, *options)
        signed = json.loads((directory / f"{name}.signed").read_text())["data"]["table"]
        yield Table.of(name, signed), directory / f"{name}.rows"


def check_queries(
    tables: dict[str, list[Row]], provided: Iterator[tuple[Table, Path]], directory: Path, key: str
) -> None:
    described = {}
    with Database(directory, memory=256 << 20, threads=1) as database:
        for table, path in provided:
            described[table.name] = table
            with path.open("rb") as rows:
                database.load(table, rows)
        for sql, expected in zip(QUERIES, truth(tables, list(QUERIES)), strict=True):
            translation = Translation(sql.replace("email", key), described, {})
            plan, output = translation.uncut, translation.analysis.columns[0]
            result = exact(database, plan, key=bytes(KEY_BYTES), seconds=60)
            Comparison(translation.analysis, plan, result).check_figures([expected], {output: 0})


def without_code(tables: dict[str, list[Row]]) -> dict[str, list[Row]]:
    """Returns the rows as they are once their owner has declared the code as missing."""
    return tables | {"customers": [row | {"age": None} if row["age"] == -99 else row for row in tables["customers"]]}


@pytest.mark.parametrize("seed", SEEDS)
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
    check_queries(without_code(tables), imported(files, quirk, tmp_path), tmp_path, "email")


@pytest.fixture
def service(purpose: str, tmp_path: Path) -> Iterator[dict[str, str]]:
    """Yields the environment of a contract for jobs or for queries."""
    command = [os.environ["CGS_BIN"], "dev", *BUDGET * (purpose == "queries"), "--", sys.executable, "-c", SERVE]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as dev:
        assert dev.stdout
        yield json.loads(dev.stdout.readline())


def newest_tables(directory: Path, service: dict[str, str]) -> Iterator[tuple[Table, Path]]:
    def show(*words: str) -> Any:
        return json.loads(cgs(directory, "--profile", "ada", *words, "--output", "json", service=service))

    for table in show("table", "list", "trial"):
        signed = show("user-document", "show", table["versions"][-1]["document"])["data"]["table"]
        yield Table.of(table["name"], signed), directory / f"{table['name']}.rows"


def check_stored(tables: dict[str, list[Row]], directory: Path) -> None:
    """Runs the queries in DuckDB on the files that a job would read."""
    with duckdb.connect() as database:
        for name in tables:
            database.read_parquet(str(directory / f"{name}.rows")).create_view(name)
        figures = [database.execute(sql.replace("email", "customer")).fetchall()[0] for sql in QUERIES]
    assert figures == truth(tables, list(QUERIES))


@pytest.mark.parametrize("purpose", ["jobs", "queries"])
@pytest.mark.parametrize("seed", SEEDS[::2])
def test_monthly_refreshes_give_true_figures_or_ask_once(
    seed: int, purpose: str, service: dict[str, str], tmp_path: Path
) -> None:
    """Each of three refreshes brings a change that lasts. Any two consecutive cases have every change."""
    random = Random(seed)
    styles = {name: STYLES[random.choice(list(STYLES))] for name in COLUMNS}
    changes = [None, *random.sample(CHANGES[seed // 2 % 2 :: 2], 3)]
    print(styles, changes)
    options = ["--publish-values", "--person", "customer"] if purpose == "queries" else ["--table"]
    for month, change in enumerate(changes):
        tables, exported = changed(random, changes[: month + 1])
        for name, rows in exported.items():
            path = save(name, rows, styles[name], None, tmp_path)
            provide = [
                "--profile",
                "ada",
                "data",
                "provide",
                "trial",
                str(path),
                "--to",
                service["CGS_DATA_DIR"],
                *options,
            ]
            answer = ANSWERS.get((change or "", name)) if (change, purpose) != ("outliers", "jobs") else None
            if answer:
                cgs(tmp_path, *provide, refusal=answer.partition("=")[0], service=service)
                provide += ["--column", answer]
            cgs(tmp_path, *provide, service=service)
            opened = cgs(tmp_path, "data", "open", f"ada/{name}", "--to", "-", service=service)
            (tmp_path / f"{name}.rows").write_bytes(opened)
        if purpose == "jobs":
            check_stored(without_code(tables), tmp_path)
            continue
        options = ["--publish-values", "--widen"]
        provided = newest_tables(tmp_path, service)
        check_queries(without_code(tables), provided, tmp_path, "customer")
