"""The estimate of an analysis's work, from which the release time follows."""

from __future__ import annotations

from oracle_rows import TABLES

from answers.people_3.language import parse
from answers.people_3.work import work_factor


def test_work_factor_covers_sorting_and_combined_cells() -> None:
    def factor(*lines: str) -> int:
        return work_factor(parse("\n".join(["people in stays and drugs", *lines]), {}, TABLES))

    assert factor("by each stays.kind, up to 2", "by each drugs.drug") == 5 * 3
    assert factor("by each stays.kind, up to 2", "then drugs 1 to 3 days after any stays") == 5 * 2


def test_work_factor_covers_ties_times_and_nearest_rows() -> None:
    def factor(line: str) -> int:
        return work_factor(parse(f"people in stays and drugs\n{line}", {}, TABLES))

    assert factor("by first stays.start") == 1
    assert factor("by first stays.kind") == 4
    assert factor("with drugs 1 to 3 days after any stays") == 3
    assert factor("with drugs 0 to 3 days after any stays") == 5
    assert factor("by most nearest stays.kind 0 to 3 days before drugs") == 7
    assert factor("by each stays.start and drugs.day, up to 2") == 5
