"""The web UI's templates are accepted as written. A test of `web-ui` checks that it writes the recorded queries."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from answers.people_3.language import parse
from answers.tables import Table

from cgs_sql.translation import respond

CASES = json.loads((Path(__file__).parents[3] / "tests/data/query-templates.json").read_text())


@pytest.mark.parametrize(("case", "query"), [(case, query) for case in CASES for query in case["queries"]])
def test_template_is_accepted(case: dict[str, Any], query: str) -> None:
    if query.startswith("SELECT"):
        request = {"tables": case["tables"], "sql": query}
        response = respond(request)
        assert "refused" not in response, response
        # Only a sum asks its author for anything.
        assert response["text"] or "SUM(" in query
        bounds = {bound["name"]: "0..100" if bound["kind"] == "range" else "3" for bound in response["bounds"]}
        query = respond(request | {"bounds": bounds})["text"]
    tables = {name: Table.of(name, description) for name, description in case["tables"].items()}
    parse(query, {}, tables)
