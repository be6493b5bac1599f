"""The tables and subsets of an analysis, the conditions on their rows, and how they depend on each other."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ..sources import Sources
from ..tables import NAME, Dates
from ..words import shown
from .query import (
    Condition,
    Field,
    Missing,
    Nearby,
    Nearest,
    Overlap,
    Picked,
    Source,
    conjuncts,
    dependencies,
    inputs_of,
    lineage,
    references,
)
from .size import Size

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from ..tables import Column, Table
    from ..words import Line
    from .operand import Clause, Operand
    from .query import Value

MOST_SUBSETS = 32
KEYWORDS = frozenset("age and any count days each first last least most not or total".split())  # noqa: SIM905
RESERVED = (KEYWORDS - {"age", "days"}) | {"distinct", "else", "if", "less", "more", "nearest", "then", "with"}
"""The words that `let` cannot define."""


class Scope:
    """Resolves the names in an analysis. A subset hides a table of the same name, which may be published later."""

    def __init__(self, tables: Mapping[str, Table], read_clause: Callable[[Line, Scope], Clause]) -> None:
        self.read_clause = read_clause
        """Reads the condition within a value. Conditions and values contain each other."""
        self.size = Size()
        self.names: dict[str, tuple[Operand, int]] = {}
        """The value of each `let` name, and its size."""
        self.unused: dict[str, Line] = {}
        self.tables = Sources(tables)
        self.sources: dict[str, Source] = {}
        self._definitions: dict[str, Line] = {}
        self._conditions: list[tuple[Line, str, Condition]] = []
        self._same_days: list[tuple[Line, str, str]] = []
        self._ends: list[tuple[Line, Field]] = []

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

    def name_value(self, line: Line, name: str, operand: Operand, size: int) -> None:
        """Adds a `let` name."""
        if not NAME.fullmatch(name) or name in RESERVED:
            way_out = "Use ASCII letters, digits and underscores, and avoid the words of the language."
            raise line.refused(f"{shown(name)} cannot be the name of a value.", way_out)
        if name in self.names or name in self.sources:
            raise line.refused(f"The name {name} is already in use.", "Give the value a different name.")
        self.names[name] = operand, size
        self.unused[name] = line

    def named_value(self, line: Line, name: str) -> Operand:
        """Returns the value of a `let` name."""
        operand, size = self.names[name]
        self.size.add(line, size)
        self.unused.pop(name, None)
        return operand

    def can_be_source(self, name: str) -> bool:
        """Returns whether a word can name a table or subset. The syntax never depends on which tables are published."""
        return name in self.sources or bool(NAME.fullmatch(name) and name not in self.names and name not in RESERVED)

    def table(self, line: Line, name: str) -> Table:
        """Returns the description of a table, or of the table from which a subset comes."""
        if name in self.names:
            raise line.refused(f"{name} is a value, but a table or column is needed here.", "Name a table or column.")
        if name not in self.sources:
            self.sources[name] = Source(self.tables.table(line, name).name)
        return self.tables.read[self.sources[name].table]

    def most_rows(self, line: Line, name: str) -> int:
        """Returns the most rows that a person can have in a source."""
        table = self.table(line, name)
        return table.most_rows if table.has_several else 1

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

    def note_end(self, line: Line, end: Field) -> None:
        """Records that an empty date would leave a period open, which `check` examines."""
        column = self.table(line, end.source).columns[end.column]
        if isinstance(column, Dates) and column.hides_dropped:
            self._ends.append((line, end))

    def note_comparisons(self, line: Line, value: Value, subject: str | None = None) -> None:
        """Records the same-day comparisons in a value. `subject` is the subset whose rows it tests, if any."""
        for part in inputs_of(value):
            if isinstance(part, Overlap):
                self.note_same_day(line, subject or part.start.source, part.other_start.source)
            elif isinstance(part, Nearby | Nearest) and part.least <= 0 <= part.most:
                self.note_same_day(line, subject or part.day.source, part.other.source)
            if isinstance(part, Picked | Nearest):
                self.note_comparisons(line, part.value)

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
        for line, end in self._ends:
            if not self._is_required(end):
                name = f"{end.source}.{end.column}"
                text = f"An empty {name} could be an open period, or a date that was dropped during encryption."
                is_known = "is not missing" if self.table(line, end.source).has_several else "FIRST to LAST"
                way_out = (
                    'Ask the table\'s owner to describe this column with "openEnded": true. To use only the periods '
                    f"that have ended, add the line `with {name} {is_known}`."
                )
                raise line.refused(text, way_out)

    def _is_required(self, field: Field) -> bool:
        """Returns whether the conditions on a source remove the rows in which a column is missing."""
        for condition in self._inherited(field.source):
            value = condition.value
            known = value.value if isinstance(value, Missing) and condition.is_negated else value
            if isinstance(known, Field) and known.column == field.column:
                return True
        return False

    def _inherited(self, name: str) -> list[Condition]:
        inherited = [condition for one in lineage(self.sources, name) for condition in self.sources[one].conditions]
        return [part for condition in inherited for part in conjuncts(condition)]

    def column_conditions(self, name: str) -> list[tuple[str, Condition]]:
        """Returns the conditions that list values of a column, for a source and its parents, each with its column."""
        inherited = self._inherited(name)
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
                pending.extend(dependencies(self.sources[name]))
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
