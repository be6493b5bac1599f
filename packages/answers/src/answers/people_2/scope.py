"""The tables and subsets of an analysis, the conditions on their rows, and how they depend on each other."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ..sources import Sources
from ..tables import NAME
from ..words import shown
from .query import Condition, Field, Nearby, Overlap, Picked, Source, lineage, parts_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from ..tables import Column, Table
    from ..words import Line
    from .query import Value

MOST_SUBSETS = 16
KEYWORDS = frozenset("age and any count days each first last least most not or total".split())  # noqa: SIM905


class Scope:
    """Resolves the names in an analysis. A subset hides a table of the same name, which may be published later."""

    def __init__(self, tables: Mapping[str, Table]) -> None:
        self.tables = Sources(tables)
        self.sources: dict[str, Source] = {}
        self._definitions: dict[str, Line] = {}
        self._conditions: list[tuple[Line, str, Condition]] = []
        self._same_days: list[tuple[Line, str, str]] = []

    def define(self, line: Line, name: str, parent: str) -> None:
        """Adds a subset."""
        table = self.table(line, parent)
        if not NAME.fullmatch(name) or name in KEYWORDS:
            way_out = "Use ASCII letters, digits and underscores, and avoid the words of the language."
            raise line.refused(f"{shown(name)} cannot be the name of a subset.", way_out)
        if name in self.sources:
            raise line.refused(f"The name {name} is already in use.", "Give the subset a different name.")
        if len(self._definitions) == MOST_SUBSETS:
            raise line.refused(f"The analysis has more than {MOST_SUBSETS} subsets.", "Use fewer subsets.")
        self.sources[name] = Source(table.name, parent)
        self._definitions[name] = line

    def table(self, line: Line, name: str) -> Table:
        """Returns the description of a table, or of the table from which a subset comes."""
        if name not in self.sources:
            self.sources[name] = Source(self.tables.table(line, name).name)
        return self.tables.read[self.sources[name].table]

    def source(self, line: Line, way_out: str) -> str:
        """Reads the name of a table or subset."""
        name = line.expect("a table name", way_out)
        self.table(line, name)
        return name

    def field(self, line: Line, word: str) -> tuple[Field, Column]:
        """Returns the column that a word such as `stays.start` refers to."""
        source, dot, name = word.partition(".")
        found = self.tables.column(line, f"{self.table(line, source).name}.{name}" if dot else word)
        return Field(source, name), found.column

    def restrict(self, line: Line, name: str, condition: Condition) -> None:
        """Adds a condition on the rows of a source."""
        self._conditions.append((line, name, condition))
        if name in self._reachable(references(condition.value)):
            way_out = f"Define a subset for one side, as in `selected is {name} with …`."
            raise line.refused(f"This condition on {name} depends on the rows of {name} that it selects.", way_out)
        source = self.sources[name]
        self.sources[name] = replace(source, conditions=(*source.conditions, condition))

    def note_same_day(self, line: Line, name: str, other: str) -> None:
        """Records that rows of two sources can match on the same day, which `check` examines."""
        self._same_days.append((line, name, other))

    def note_comparisons(self, line: Line, value: Value, subject: str | None = None) -> None:
        """Records the same-day comparisons in a value. `subject` is the subset whose rows it tests, if any."""
        for part in parts_of(value):
            if isinstance(part, Overlap):
                self.note_same_day(line, subject or part.start.source, part.other_start.source)
            elif isinstance(part, Nearby) and part.least <= 0 <= part.most:
                self.note_same_day(line, subject or part.day.source, part.other.source)

    def check(self, used: Iterable[str]) -> None:
        """Refuses lines that have no effect on the sources in `used`, and rows that could match themselves."""
        needed = self._reachable(used)
        for name, line in self._definitions.items():
            if name not in needed:
                way_out = f"Use it, as in `people in {name}` or `by {name}`, or remove this line."
                raise line.refused(f"The subset {name} is not used in the analysis.", way_out)
        for line, name, _ in self._conditions:
            if name not in needed:
                text = f"{name} is not used elsewhere in the analysis, so this condition has no effect."
                raise line.refused(text, f"Add {name} to the `people in` line, or remove this line.")
        for line, name, other in self._same_days:
            table = self.sources[name].table
            if table == self.sources[other].table and not self._are_disjoint(name, other):
                way_out = "Start the window at day 1, or compare subsets that list different values of one column."
                raise line.refused(f"A row of {table} could match itself on the same day.", way_out)

    def column_conditions(self, name: str) -> list[tuple[str, Condition]]:
        """Returns the conditions that list values of a column, for a source and its parents, each with its column."""
        inherited = [condition for one in lineage(self.sources, name) for condition in self.sources[one].conditions]
        return [(condition.value.column, condition) for condition in inherited if isinstance(condition.value, Field)]

    def _are_disjoint(self, name: str, other: str) -> bool:
        return any(
            column == other_column and (excludes(condition, other_condition) or excludes(other_condition, condition))
            for column, condition in self.column_conditions(name)
            for other_column, other_condition in self.column_conditions(other)
        )

    def _reachable(self, names: Iterable[str]) -> set[str]:
        """Returns some sources, and all sources on which their rows depend."""
        found: set[str] = set()
        pending = list(names)
        while pending:
            name = pending.pop()
            if name not in found:
                found.add(name)
                source = self.sources[name]
                pending.extend([source.parent] if source.parent else [])
                for condition in source.conditions:
                    pending.extend(references(condition.value))
        return found


def references(value: Value) -> set[str]:
    """Returns the sources that a row value reads, apart from the row itself."""
    found = set()
    for part in parts_of(value):
        if isinstance(part, Picked):
            found.add(part.source)
        elif isinstance(part, Nearby):
            found.add(part.other.source)
        elif isinstance(part, Overlap):
            found.add(part.other_start.source)
    return found


def excludes(condition: Condition, other: Condition) -> bool:
    """Returns whether `other` rejects every value that `condition` lists. Their ranges must be sorted and merged."""
    if condition.is_negated:
        return False
    remaining = iter(other.ranges)
    near = next(remaining, None)
    for least, most in condition.ranges:
        while near is not None and near[1] < least:
            near = next(remaining, None)
        is_inside = near is not None and near[0] <= least and most <= near[1]
        is_outside = near is None or most < near[0]
        if not (is_inside if other.is_negated else is_outside):
            return False
    return True
