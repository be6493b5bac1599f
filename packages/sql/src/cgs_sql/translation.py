"""The steps from SQL to a checked translation."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from answers import words
from answers.people_3 import language
from answers.people_3.losses import check_zones
from answers.people_3.plan import Plan
from answers.tables import LARGEST_MOST_ROWS, Table
from sqlglot import exp

from .analysis import analyse
from .bounds import Bounds
from .dialect import pieces_of
from .expressions import Context
from .lines import Line, lines_of
from .model import Parameter
from .problems import all_problems
from .reference import Reference, number_nodes
from .refusal import RefusedError, too_complex
from .spellings import respell, respellings
from .stacks import side_by_side
from .syntax import parse, unlisted_nodes
from .unknowns import check_unknowns
from .verification import verify

BOUNDS = re.compile(rf'("[^"]*")|,? up to [0-9]+| -([0-9]{{10,}}) to \2| 0 to {LARGEST_MOST_ROWS}(?= as | in |$)')
"""Quoted text, or what `Bounds` can write in place of a missing bound. A refusal quotes a line without the latter."""


class Translation:
    """SQL that both the translator and the engine accept, but that has not been compared with DuckDB."""

    def __init__(
        self, sql: str, tables: Mapping[str, Table], definitions: Mapping[str, Any], *, reports_all: bool = False
    ) -> None:
        """Reads SQL, given the definitions of its parameters. Raises `RefusedError`."""
        parameters = {
            name: Parameter(name, tuple(map(str, one.get("choices") or (one["least"], one["most"]))))
            for name, one in definitions.items()
            if words.PLACE.fullmatch(f"${name}")
        }
        self.values = {name: parameter.examples[0] for name, parameter in parameters.items()}
        query = parse(sql)
        edits = respellings(query)
        select = side_by_side(query) if isinstance(query, exp.Union) else query
        is_respelled = respell(select)
        number_nodes(select)
        context = Context(tables, parameters, Reference(select, None if is_respelled else sql), edits)
        problems = unlisted_nodes(select)
        if not problems:
            try:
                self._read(select.copy(), context)
            except RefusedError as why:
                problems = [why]
        if problems:
            if reports_all:
                problems = all_problems(select, problems, lambda rest: self._read(rest, context))
            problems[0].others = problems[1:]
            raise problems[0]

    def _read(self, select: exp.Select, context: Context) -> None:
        self.analysis = analyse(select.copy(), context)
        self.uncut = self.plan(lines_of(self.analysis, Bounds({}), {}))
        check_unknowns(select, self.analysis, self.uncut)

    def plan(self, lines: list[Line]) -> Plan:
        """Has the engine read the lines, and moves its refusal to the place in the SQL."""
        try:
            plan = language.parse(text_of(lines), self.values, self.analysis.context.tables)
            check_zones(plan, text_of(lines))
        except words.RefusedError as why:
            line = lines[min(why.line, len(lines)) - 1]
            excerpt = line.text if line.text.startswith("with ") else BOUNDS.sub(r"\1", line.text)
            text = f"{why.text} This part is translated as {words.shown(excerpt)}."
            raise RefusedError(text, why.way_out, line.node) from None
        return plan


def text_of(lines: list[Line]) -> str:
    """Returns the text of an analysis."""
    return "\n".join(line.text for line in lines)


def respond(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the translation of `{tables, sql, bounds, units, parameters}`, or a refusal."""
    tables = {name: Table.of(name, description) for name, description in request["tables"].items()}
    sql = request["sql"].removeprefix("\ufeff").replace("\r\n", "\n")
    bounds = Bounds(request.get("bounds") or {})
    try:
        translation = Translation(sql, tables, request.get("parameters") or {}, reports_all=True)
        analysis = translation.analysis
        lines = lines_of(analysis, bounds, request.get("units") or {})
        translation.plan(lines)
        if bounds.is_complete:
            verify(analysis, translation.uncut, translation.values)
    except RefusedError as why:
        return why.as_response(sql)
    except (RecursionError, MemoryError):
        return too_complex().as_response(sql)
    return {
        "text": text_of(lines) if bounds.is_complete else None,
        "bounds": bounds.needed,
        "columns": [output.name for output in analysis.columns],
        "selected": sum(output.position is not None for output in analysis.columns),
        "notes": list(dict.fromkeys(analysis.context.notes)),
        "pieces": pieces_of(sql),
    }
