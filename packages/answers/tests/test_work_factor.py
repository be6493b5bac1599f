"""The estimate of an analysis's work, from which the release time follows."""

from __future__ import annotations

from oracle import COLUMNS
from oracle_analyses import description

from answers.people_2.language import parse
from answers.people_2.work import work_factor
from answers.tables import Table

TABLES = {name: Table.of(name, description(name)) for name in COLUMNS}


def test_work_factor_covers_sorting_and_combined_cells() -> None:
    def factor(*lines: str) -> int:
        return work_factor(parse("\n".join(["people in stays and drugs", *lines]), {}, TABLES))

    assert factor("by first stays.kind") == 1
    assert factor("with drugs 1 to 3 days after any stays") == 3
    assert factor("by each stays.kind, up to 2", "by each drugs.drug") == 5 * 3
    assert factor("by each stays.kind, up to 2", "then drugs 1 to 3 days after any stays") == 5 * 2
