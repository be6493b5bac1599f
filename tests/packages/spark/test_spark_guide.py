"""The guide to Spark jobs, and `examples/jobs/spark`."""

from __future__ import annotations

import csv
from collections import defaultdict
from statistics import mean
from typing import TYPE_CHECKING

import pytest

import tools
from member_guides import follow
from organisations import partners

if TYPE_CHECKING:
    from pathlib import Path


def read_rows(file: Path) -> list[dict[str, str]]:
    """Returns the rows of a CSV file."""
    return list(csv.DictReader(file.read_text().splitlines()))


def test_guide_works_as_written(tmp_path: Path) -> None:
    tools.spark_python()
    with partners(tmp_path) as everybody:
        follow("spark.md", everybody)
        everybody["birch"].run("cgs result open big wards --to wards")
        everybody.send("wards.sql", "ada")
        everybody.send("bills.csv", "ada")
        samples = "--input ada/stays=stays --input birch/bills=bills.csv"
        everybody["ada"].type(f"cgs job try wards.sql --engine spark {samples} --set min_group=20")
    assert (tmp_path / "ada/job-output/outputs/result.csv").read_text() == "ward,total\nheart,36007.50\n"
    assert (tmp_path / "birch/wards/outputs/result.csv").read_text() == "ward,total\nheart,36007.50\n"


def test_example_equals_a_calculation_on_the_plain_files(tmp_path: Path) -> None:
    tools.spark_python()
    tools.run([tools.REPOSITORY / "examples/jobs/spark/run.sh"], tmp_path, {"TMPDIR": str(tmp_path)})
    [directory] = (file.parent for file in tmp_path.glob("*/steps.sh"))
    claims = {row["person"]: row for row in read_rows(directory / "claims.csv")}
    wards: dict[tuple[str, ...], list[int]] = defaultdict(list)
    ages: dict[tuple[str, ...], list[int]] = defaultdict(list)
    for patient in read_rows(directory / "patients.csv"):
        if claim := claims.get(patient["person"]):
            wards[patient["ward"], claim["plan"]].append(int(patient["readmitted"]))
            ages[(str(int(patient["age"]) // 10 * 10),)].append(int(claim["visits"]))
    for file, groups in (("wards/outputs/result.csv", wards), ("ages/outputs/ages.csv", ages)):
        rows = (row.values() for row in read_rows(directory / file))
        reported: object = {tuple(key): (int(people), float(value)) for *key, people, value in rows}
        assert reported == {
            key: (len(values), pytest.approx(mean(values), abs=0.006))
            for key, values in groups.items()
            if len(values) >= 20
        }
