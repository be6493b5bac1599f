"""Awkward inputs give the same rows in DuckDB, in Spark and in a query, or their owner is refused (D120)."""

from __future__ import annotations

import csv
import json
from collections import defaultdict
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pytest

import tools

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

PEOPLE = [f"p{number}@mail.example" for number in range(90)]
NUMBERS = [Decimal("0.5"), Decimal("9.5"), Decimal("12.5")]
TIMES = [datetime(2026, 3, day, hour, tzinfo=UTC) for day, hour in ((1, 8), (1, 20), (2, 2))]
DATES = [date(2025, 12, 25), date(2026, 1, 15), date(2025, 9, 30)]


def lines(*values: str, row: str = "{person},{value}") -> str:
    """Returns one row for each person, with the three values in turn."""
    return "".join(row.format(n=n, person=person, value=values[n % 3]) + "\n" for n, person in enumerate(PEOPLE))


HEADER = "email,v\n"
#: The content of each CSV file, and the three values that it means.
TEXT_CASES: dict[str, tuple[str, list[Any]]] = {
    "zulu": (HEADER + lines("2026-03-01T08:00:00Z", "2026-03-01T20:00:00Z", "2026-03-02T02:00:00Z"), TIMES),
    "offsets": (
        HEADER + lines("2026-03-01T09:00:00+01:00", "2026-03-01T15:00:00-05:00", "2026-03-01T21:00:00-05:00"),
        TIMES,
    ),
    "us_dates": (HEADER + lines("12/25/2025", "01/15/2026", "09/30/2025"), DATES),
    "bare_point": (HEADER + lines(".5", "9.5", "12.5"), NUMBERS),
    "missing": (HEADER + lines("0.5", "NA", "12.5"), [NUMBERS[0], None, NUMBERS[2]]),
    "commas": ("email;v\n" + lines("0,5", "9,5", "12,5", row="{person};{value}"), NUMBERS),
    "pandas": ("," + HEADER + lines("0.5", "9.5", "12.5", row="{n},{person},{value}"), NUMBERS),
    "backslashes": (HEADER + lines(r'"a \"b\", c"', "d", "e"), ['a "b", c', "d", "e"]),
    "title": ("Claims of March\n" + HEADER + lines("0.5", "9.5", "12.5"), NUMBERS),
    "western": (HEADER + lines("Köln", "Genève", "Århus"), ["Köln", "Genève", "Århus"]),
}
EXPECTED: dict[str, list[Any]] = {name: values for name, (_, values) in TEXT_CASES.items()} | {
    "plain": NUMBERS,
    "manifest": NUMBERS,
    "partitions": NUMBERS,
    "widened": [Decimal(1), *NUMBERS[1:]],
}
WRITE_PARQUET = """
import duckdb
duckdb.sql('''
    CREATE TABLE t AS SELECT 'p' || i || '@mail.example' AS email, [0.5, 9.5, 12.5][i % 3 + 1] AS v, i % 3 AS batch
        FROM range(90) AS r(i);
    COPY t TO 'plain.parquet';
    COPY t TO 'manifest/a.parquet';
    COPY t TO 'partitions' (FORMAT parquet, PARTITION_BY batch);
    COPY (SELECT email, 1 AS v FROM t WHERE batch = 0) TO 'widened/a.parquet';
    COPY (SELECT email, v FROM t WHERE batch > 0) TO 'widened/b.parquet';
    COPY (SELECT email, v FROM t WHERE batch = 0) TO 'ragged/a.parquet';
    COPY (FROM t WHERE batch > 0) TO 'ragged/b.parquet';
''')
"""


@pytest.fixture(scope="module")
def inputs(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """Writes every input, and returns the paths by name."""
    directory = tmp_path_factory.mktemp("inputs")
    for name, (text, _) in TEXT_CASES.items():
        (directory / f"{name}.csv").write_bytes(text.encode())
    (directory / "legacy.csv").write_bytes(TEXT_CASES["western"][0].encode("cp1252"))
    (directory / "headerless.csv").write_text(lines("0.5", "9.5", "12.5"))
    for name in ("manifest", "widened", "ragged"):
        (directory / name).mkdir()
    (directory / "manifest/manifest.json").write_text("{}")
    tools.run([tools.sql_python(), "-c", WRITE_PARQUET], directory)
    return {path.stem: path for path in directory.iterdir()}


def assert_values(name: str, rows: dict[str, str]) -> None:
    """Compares the text of each person's value with what the input means."""
    expected = EXPECTED[name]
    parsers: dict[type, Callable[[str], object]] = {
        Decimal: Decimal,
        date: date.fromisoformat,
        datetime: lambda text: datetime.fromisoformat(text.removesuffix("+00")).replace(tzinfo=UTC),
        str: str,
    }
    parse = parsers[type(expected[0])]
    found = {person: parse(text) if text else None for person, text in rows.items()}
    assert found == {person: expected[n % 3] for n, person in enumerate(PEOPLE)}, name


def check_job(inputs: dict[str, Path], directory: Path, *options: str) -> None:
    selects = (f"SELECT '{name}' AS input, email, CAST(v AS STRING) AS v FROM {name}_" for name in EXPECTED)
    (directory / "all.sql").write_text("\nUNION ALL ".join(selects))
    samples = [f"--input=ada/{name}_={inputs[name]}" for name in EXPECTED]
    tools.run([tools.CGS, "job", "try", "all.sql", *samples, *options], directory)
    tables = defaultdict(list)
    for row in csv.DictReader((directory / "job-output/outputs/result.csv").read_text().splitlines()):
        tables[row["input"]].append((row["email"], row["v"]))
    for name in EXPECTED:
        assert len(tables[name]) == len(PEOPLE), name
        assert_values(name, dict(tables[name]))


def check_products(directory: Path, *options: str) -> None:
    (directory / "t.csv").write_text("amount,rate,share\n1250000.25,1.0912345678,0.0003\n")
    (directory / "products.sql").write_text("SELECT amount * rate AS a, share * share AS b, rate * share AS c FROM t")
    tools.run([tools.CGS, "job", "try", "products.sql", "--input=ada/t=t.csv", *options], directory)
    _, row = csv.reader((directory / "job-output/outputs/result.csv").read_text().splitlines())
    assert list(map(Decimal, row)) == [Decimal("1364043.48255864195"), Decimal("9e-8"), Decimal("0.00032737037034")]


def test_duckdb_multiplies_imported_decimals_exactly(tmp_path: Path) -> None:
    check_products(tmp_path)


@pytest.mark.spark
@pytest.mark.usefixtures("spark_timeouts")
def test_spark_multiplies_imported_decimals_exactly(tmp_path: Path) -> None:
    tools.spark_python()
    check_products(tmp_path, "--engine", "spark", "--workers", "1")


def test_duckdb_reads_what_each_input_means(inputs: dict[str, Path], tmp_path: Path) -> None:
    check_job(inputs, tmp_path)


@pytest.mark.spark
@pytest.mark.usefixtures("spark_timeouts")
def test_spark_reads_what_each_input_means(inputs: dict[str, Path], tmp_path: Path) -> None:
    tools.spark_python()
    check_job(inputs, tmp_path, "--engine", "spark", "--workers", "1")


def time_of_day(stored: str | None) -> str:
    """Returns the time in a query table's column `NAME.time` as the end of an ISO time."""
    if stored is None:
        return ""
    hour, microseconds = divmod(int(stored), 10**11)
    return f"T{hour:02}:{microseconds // 60_000_000:02}"


def test_query_engine_receives_what_each_input_means(inputs: dict[str, Path], tmp_path: Path) -> None:
    script = """
"$0" --profile ada data provide trial "$1" --description table.json --publish-values --to "$CGS_DATA_DIR"
"$0" data open "ada/$2" --to - > "$2.tsv"
"""
    dev: list[str | Path] = [tools.CGS, "dev", "--budget", "privacy of people: rho 1", "--", "sh", "-ec", script]
    for name in EXPECTED:
        printed = tools.run([tools.CGS, "table", "describe", inputs[name], "--data", f"ada/{name}"], tmp_path)
        description, _ = json.JSONDecoder().raw_decode(printed[printed.index("{\n") :])
        (tmp_path / "table.json").write_text(json.dumps(description))
        tools.run([*dev, tools.CGS, inputs[name], name], tmp_path)
        text = (tmp_path / f"{name}.tsv").read_text().splitlines()
        rows = csv.DictReader(text, delimiter="\t", quoting=csv.QUOTE_NONE)
        assert_values(name, {row["email"]: row["v"] + time_of_day(row.get("v.time")) for row in rows})


@pytest.mark.parametrize(("name", "cause"), [("headerless", "header"), ("ragged", '"batch"'), ("legacy", "line 2")])
def test_unclear_input_is_refused_for_jobs_and_queries(
    inputs: dict[str, Path], tmp_path: Path, name: str, cause: str
) -> None:
    (tmp_path / "all.sql").write_text("FROM t")
    for words in (
        ["job", "try", "all.sql", f"--input=ada/t={inputs[name]}"],
        ["table", "describe", inputs[name]],
    ):
        assert cause in tools.run([tools.CGS, *words], tmp_path, code=1)
