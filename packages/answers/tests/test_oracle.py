"""Compares random `people_2` analyses with an independent evaluation on SQLite."""

from __future__ import annotations

import io
import os
from itertools import product
from pathlib import Path
from random import Random

import pytest
from oracle import COLUMNS, Analysis, Cell, Row, evaluate
from oracle_analyses import Writer, description, random_rows, written

from answers.database import Database
from answers.people_2.language import parse
from answers.people_2.plan import Exact, Grouping, Plan, Sum
from answers.people_2.queries import exact
from answers.tables import Table
from answers.words import RefusedError

FIRST = int(os.environ.get("FROM", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", "2")))
ANALYSES = 25
TABLES = {name: Table.of(name, description(name)) for name in COLUMNS}


def file_of(table: str, rows: list[Row]) -> io.BytesIO:
    names = COLUMNS[table]
    lines = [["id", *names], *([person, *map(written, names, values)] for person, *values in rows)]
    return io.BytesIO("".join("\t".join(line) + "\n" for line in lines).encode())


def label_index(grouping: Grouping, value: str | int | None) -> int:
    if grouping.kind == "steps":
        return int(value or 0)
    if not isinstance(value, int):
        return grouping.labels.index(value or "no value")
    bands = enumerate(grouping.bands)
    # A value stands for its whole band, which the engine may have narrowed to the possible values.
    return next(index for index, (_, most) in bands if most is None or value <= most)


def engine_groups(analysis: Analysis, plan: Plan, result: Exact) -> dict[Cell, list[int]]:
    """Returns the groups that are not empty, with the people and then each line's sum and count."""
    columns = [result.measures[0]]
    first_line = len(analysis.text.splitlines()) - len(analysis.measures) + 1
    for line in range(first_line, first_line + len(analysis.measures)):
        indexes = [index for index, measure in enumerate(plan.measures) if index and measure.line == line]
        index = next((index for index in indexes if plan.measures[index].kind == "sum"), indexes[0])
        measure = plan.measures[index]
        if isinstance(measure, Sum):
            counts = result.measures[measure.count]
            pairs = zip(result.measures[index], counts, strict=True)
            columns += [tuple(centred + measure.middle * count for centred, count in pairs), counts]
        else:
            columns += [(0,) * plan.size, result.measures[index]]
    cells = product(*(range(len(grouping.labels)) for grouping in plan.groupings))
    return {cell: list(numbers) for cell, *numbers in zip(cells, *columns, strict=True) if any(numbers)}


@pytest.mark.parametrize("seed", SEEDS)
def test_random_analyses_equal_sqlite(seed: int, tmp_path: Path) -> None:
    random = Random(seed)
    rows = {name: random_rows(random, name) for name in COLUMNS}
    compared = 0
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        for name, table in TABLES.items():
            database.load(table, file_of(name, rows[name]))
        for _ in range(ANALYSES):
            most_groups = random.choice([2, 50, 50])
            analysis = Writer(random).analysis(most_groups)
            try:
                plan = parse(analysis.text, {}, TABLES)
            except RefusedError:
                continue
            result = exact(database, plan)
            groups, cells = evaluate(analysis, rows)
            assert result.people == len(cells), analysis.text
            assert sum(result.measures[0]) == sum(min(count, most_groups) for count in cells.values()), analysis.text
            people_cut = sum(count > most_groups for count in cells.values())
            reported = [count for cut, count in zip(plan.cuts, result.cuts, strict=True) if cut.kind == "groups"]
            assert sum(reported) == people_cut, analysis.text
            expected = {tuple(map(label_index, plan.groupings, group)): found for group, found in groups.items()}
            found = engine_groups(analysis, plan, result)
            if people_cut:
                assert all(numbers[0] <= expected[cell][0] for cell, numbers in found.items()), analysis.text
            else:
                assert found == expected, analysis.text
            compared += 1
    assert compared >= ANALYSES // 5
