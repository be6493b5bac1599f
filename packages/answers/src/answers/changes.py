"""Finds the changes to a table that stop an approved analysis: `python3 -m answers outdated`.

An analysis keeps the descriptions with which it was approved, but the files follow the latest ones. It runs only if the
difference cannot change a figure. This module needs neither DuckDB nor OpenDP.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any

from .approved import with_defaults
from .people_3.language import parse
from .people_3.losses import Finder
from .ranges import range_text
from .tables import Column, Dates, Integers, Table, TableRefusedError, Texts
from .words import RefusedError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from .people_3.plan import Plan

MOST_VALUES = 64
"""Parameter values that are tried for one analysis."""


def outdated_queries(request: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the `changes` for each of `queries`, which are `{tables, latest, analysis, parameters}`.

    A query without `parameters` is tried with each choice, and with both ends of each range.
    """
    return {"changes": [changes_for(query) for query in request["queries"]]}


def changes_for(query: Mapping[str, Any]) -> list[str]:
    """Returns what stops one query. A text that the engine refuses anyway has no changes."""
    found: dict[str, None] = {}
    analysis, given = query["analysis"], query.get("parameters")
    with suppress(TableRefusedError):
        pinned, latest = (
            {name: Table.of(name, one) for name, one in query[key].items()} for key in ("tables", "latest")
        )
        for values in islice(value_samples(analysis), MOST_VALUES) if given is None else [given]:
            with suppress(RefusedError):
                found |= dict.fromkeys(
                    changes(parse(analysis["text"], with_defaults(analysis, values), pinned), latest)
                )
    return list(found)


def value_samples(analysis: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yields the changes to the usual parameter values that are worth trying."""
    yield {}
    for name, place in (analysis.get("parameters") or {}).items():
        yield from ({name: value} for value in place.get("choices") or [place["most"]])


def changes(plan: Plan, latest: Mapping[str, Table]) -> list[str]:
    """Returns a phrase for each difference from the `latest` descriptions that could change the plan's result."""
    losses = {(loss.code, name) for loss in Finder(plan).read_all().found for name in loss.of}
    found = []
    for name, table in plan.described.items():
        current = latest.get(name, table)
        if current.most_rows > table.most_rows and ("RowLimit", name) in losses:
            found.append(f"{name} now has up to {current.most_rows} rows for each person")
        # The row limit keeps a person's earliest rows.
        order = {table.day} if table.day and ("RowLimit", name) in losses else set()
        for title in sorted({*plan.columns_read[name], *order}):
            codes: set[str] = {code for code, subject in losses if subject == f"{name}.{title}"}
            if change := column_change(table.columns[title], current.columns.get(title), codes):
                found.append(f"{name}.{title} {change}")
    return found


def column_change(pinned: Column, current: Column | None, losses: set[str]) -> str | None:
    """Says how a column has changed, unless that cannot matter to a plan with these losses for the column."""
    if current is None:
        return "has been removed"
    if not is_covered(pinned, current):
        return "is described differently"
    if isinstance(pinned, Texts):
        # A placeholder still describes the new values truthfully, which `no value` does not.
        matters = "UnlistedText" in losses or ("UnlistedGroup" in losses and pinned.other is None)
        return "has new values" if matters and current.width > pinned.width else None
    if isinstance(current, Texts) or current.width == pinned.width or "Range" not in losses:
        return None
    return f"now ranges from {range_text(current)}"


def is_covered(pinned: Column, current: Column | None) -> bool:
    """Returns whether a file for `current` preserves every value that `pinned` distinguishes."""
    if isinstance(pinned, Texts) and isinstance(current, Texts):
        keeps_other = current.other == pinned.other if pinned.other else current.other not in pinned.choices
        return keeps_other and set(pinned.choices) <= set(current.choices)
    if isinstance(pinned, Integers) and isinstance(current, Integers):
        is_alike = (current.decimals, current.is_clamped) == (pinned.decimals, pinned.is_clamped)
        return is_alike and current.least <= pinned.least and current.most >= pinned.most
    if isinstance(pinned, Dates) and isinstance(current, Dates):
        keeps_details = current.has_time >= pinned.has_time and current.hides_dropped <= pinned.hides_dropped
        is_alike = keeps_details and current.time_zone == pinned.time_zone
        return is_alike and current.least <= pinned.least and current.most >= pinned.most
    return False


def for_latest_files(plan: Plan, latest: Mapping[str, Table]) -> Plan:
    """Returns a plan without `changes`, on descriptions that omit the columns which the files no longer supply."""
    described = {}
    for name, table in plan.described.items():
        kept = {title: one for title, one in table.columns.items() if is_covered(one, latest[name].columns.get(title))}
        described[name] = replace(table, columns=kept, day=table.day if table.day in kept else None)
    return replace(plan, described=described)


def with_settings_of(table: Table, latest: Table) -> Table:
    """Returns a table whose answers also list the settings with which the owner now converts the file."""
    columns = dict(table.columns)
    for name in columns.keys() & latest.columns.keys():
        own = [{**description, "missing": []} for description in columns[name].descriptions[:1]]
        columns[name] = replace(columns[name], descriptions=(*own, *latest.columns[name].descriptions))
    return replace(table, columns=columns)
