"""The guides to jobs and queries, with the real runner and query engine."""

from __future__ import annotations

import re
import zipfile
from typing import TYPE_CHECKING

import tools
from member_guides import follow
from organisations import HOST, partners

if TYPE_CHECKING:
    from pathlib import Path


def test_jobs_guide_reaches_an_output(tmp_path: Path) -> None:
    tools.standard_python()
    with partners(tmp_path) as everybody:
        everybody["ada"].delivers = everybody["birch"].delivers = True
        follow("jobs.md", everybody)
        output = (everybody[HOST].home / "wards/outputs/wards.csv").read_text()
        assert output == "ward,people,amount\nheart,30,1200.0\n"
        assert everybody[HOST].json("cgs result open ages wards")["outcome"] == "succeeded"
        assert "import cgs_job" in everybody["ada"].run("cgs job show ages wards")
        assert "wards-" in everybody["ada"].run("cgs job list ages")
        everybody["ada"].run("cgs consent withdraw ages --document ages.wards.job-1")
        everybody[HOST].run("cgs result open ages wards", code=4)


def test_queries_guide_reaches_an_answer_without_the_hosts_approval(tmp_path: Path) -> None:
    with partners(tmp_path) as everybody:
        everybody["ada"].delivers = everybody["birch"].delivers = True
        said = follow("queries.md", everybody)
        assert "protects ada and birch" in said
        answer = everybody[HOST].run("cgs result open costs spending")
        assert re.search(r"^heart +[\d,]+ ± ", answer, re.MULTILINE), answer
        assert zipfile.is_zipfile(everybody[HOST].home / "spending.xlsx")
        everybody["birch"].run("cgs query run costs spending smallest=50")
        assert "already submitted" in everybody["birch"].run("cgs query run costs spending --set smallest=50")
        assert "0.98 left" in everybody["birch"].run("cgs contract show costs")
