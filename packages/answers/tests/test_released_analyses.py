"""Approved `people_2` analyses keep their meaning, and the language accepts nothing new.

`released_analyses.json` was recorded with the engine of commit afc90b5. Never record it again with a later engine.
"""

from __future__ import annotations

import hashlib
import json
from pathlib import Path
from random import Random

from random_people_2 import TABLES, load, random_rows

from answers.database import Database
from answers.people_2.language import RefusedError, parse
from answers.people_2.queries import exact


def outcome(database: Database, text: str) -> str:
    """Returns the line that is refused, or a digest of the groups, the bounds and the exact result."""
    try:
        plan = parse(text.replace("; ", "\n"), {}, TABLES)
    except RefusedError as refusal:
        return f"refused on line {refusal.line}"
    result = exact(database, plan)
    groups = [(grouping.heading, grouping.labels) for grouping in plan.groupings]
    measures = [(measure.heading, measure.contribution) for measure in plan.measures]
    meaning = [groups, measures, plan.most_groups, result.measures, result.cuts, result.people]
    return hashlib.sha256(json.dumps(meaning).encode()).hexdigest()[:16]


def test_people_2_gives_the_released_results_and_refusals(tmp_path: Path) -> None:
    recorded = json.loads(Path(__file__).with_name("released_analyses.json").read_text(encoding="utf-8"))
    with Database(tmp_path, memory=1 << 28, threads=1) as database:
        load(database, random_rows(Random(1), people=300))
        assert {text: outcome(database, text) for text in recorded} == recorded
