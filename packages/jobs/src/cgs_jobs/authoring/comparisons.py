"""Reads the comparisons in a plan from `json_serialize_plan`, with the types that their operands had before DuckDB
converted them. A conversion from text to a number makes the keys 007 and 7 equal, and fails on any other text.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from .sql_text import SqlText, Token, column_name, using_columns

Node = dict[str, Any]

_EQUALITIES = ("COMPARE_EQUAL", "COMPARE_NOT_DISTINCT_FROM", "COMPARE_IN")
_INTEGERS = [f"{sign}{size}" for sign in ("", "U") for size in ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT")]
#: The types within a family can be compared without surprises.
_FAMILIES = {
    **dict.fromkeys([*_INTEGERS, "DECIMAL", "FLOAT", "DOUBLE"], "number"),
    "VARCHAR": "text",
    "BOOLEAN": "boolean",
    "BLOB": "binary",
    "DATE": "date",
    "TIMESTAMP": "timestamp",
    "TIMESTAMP WITH TIME ZONE": "timestamptz",
}
_TIME_FAMILIES = {"date", "timestamp", "timestamptz"}


@dataclass(frozen=True)
class Operand:
    """One side of a comparison, as its author wrote it."""

    node: Node
    #: The cast that DuckDB has added, if any.
    conversion: Node | None

    @property
    def sql_type(self) -> str:
        return str(self.node.get("return_type", {}).get("id", ""))

    @property
    def family(self) -> str | None:
        return _FAMILIES.get(self.sql_type)

    @property
    def column(self) -> str | None:
        """The name of the column, unless the operand is computed."""
        name = self.node.get("alias") if self.node["type"] == "BOUND_REF" else None
        return None if name == "SUBQUERY" else name

    @property
    def reads_rows(self) -> bool:
        return any(node["type"] == "BOUND_REF" for node in _descendants(self.node))


@dataclass(frozen=True)
class Comparison:
    """A condition of a join or a filter."""

    left: Operand
    right: Operand
    is_equality: bool
    #: Whether the comparison follows or precedes an OR, so that DuckDB may never evaluate it.
    is_optional: bool = False

    def offset_in(self, query: list[Token]) -> int:
        """Returns the place in the script, which DuckDB does not record for USING and NATURAL."""
        nodes = (operand.conversion or operand.node for operand in (self.left, self.right))
        key = (self.left.column or "").lower()
        recorded = [node["query_location"] for node in nodes if "query_location" in node]
        listed = [token.start for token in using_columns(query) if token.name == key]
        natural = [token.start for token in query if token.word == "natural"]
        return int([*recorded, *listed, *natural, query[0].start][0])

    @property
    def mixes_key_types(self) -> bool:
        families = {self.left.family, self.right.family}
        if not (self.is_equality and self.left.reads_rows and self.right.reads_rows) or None in families:
            return False
        # An expression such as date_trunc('day', seen) is a timestamp that is meant to equal a date.
        return len(families) == 2 and (not families <= _TIME_FAMILIES or bool(self.left.column and self.right.column))

    @property
    def converted_text(self) -> tuple[str, Operand] | None:
        """A string that DuckDB must convert to the other operand's type, and that operand."""
        for constant, other in ((self.left, self.right), (self.right, self.left)):
            value = constant.node.get("value", {}) if constant.conversion else {}
            is_text = value.get("type", {}).get("id") == "VARCHAR" and not value.get("is_null")
            if is_text and not self.is_optional and other.reads_rows and other.family not in (None, "text"):
                return value.get("value", ""), other
        return None


def has_join(plan: Node) -> bool:
    return any(operator["type"].endswith(("_JOIN", "_CROSS_PRODUCT")) for operator in _descendants(plan))


def comparisons(plan: Node, text: SqlText) -> Iterator[Comparison]:
    for operator in _descendants(plan):
        for condition in operator.get("conditions", ()):
            if "right" in condition:
                yield from _compare(condition["left"], condition["right"], condition["comparison"], text)
            else:
                yield from _in_condition(condition["left"], text)
        if operator["type"] == "LOGICAL_FILTER":
            for expression in operator.get("expressions", ()):
                yield from _in_condition(expression, text)
        elif operator["type"].endswith("_JOIN") and "condition" in operator:
            yield from _in_condition(operator["condition"], text)


def _in_condition(node: Node, text: SqlText) -> Iterator[Comparison]:
    children = node.get("children", [])
    if node["type"].startswith("COMPARE_"):
        for other in children[1:]:
            yield from _compare(children[0], other, node["type"], text)
    elif node["type"] in ("CONJUNCTION_AND", "CONJUNCTION_OR", "OPERATOR_NOT"):
        for child in children:
            for found in _in_condition(child, text):
                yield replace(found, is_optional=True) if node["type"] == "CONJUNCTION_OR" else found


def _compare(left: Node, right: Node, kind: str, text: SqlText) -> Iterator[Comparison]:
    first, second = _operand(left, text), _operand(right, text)
    if all(side.sql_type == "TUPLE" and side.node["type"] == "BOUND_FUNCTION" for side in (first, second)):
        for one, other in zip(first.node.get("children", ()), second.node.get("children", ()), strict=False):
            yield from _compare(one, other, kind, text)
    else:
        yield Comparison(first, second, kind in _EQUALITIES)


def _operand(node: Node, text: SqlText) -> Operand:
    if node["type"] == "OPERATOR_CAST" and _is_implicit(node, text):
        return Operand(node["children"][0], node)
    return Operand(node, None)


def _is_implicit(cast: Node, text: SqlText) -> bool:
    """A plan does not say who wrote a cast, but DuckDB gives its own casts the location of their operands."""
    child = cast["children"][0]
    offset, length = _location(cast)
    if offset is None or _location(child) == (offset, length):
        return True
    if child["type"] != "BOUND_REF":
        return False
    # References lose their locations. An alias for an explicit cast has another name than the column.
    written = text.excerpt(offset, length or 0)
    if child.get("alias") == "SUBQUERY":
        return written.startswith("(")
    return (column_name(written) or "").lower() == str(child.get("alias", "?")).lower()


def _location(node: Node) -> tuple[int | None, int | None]:
    return node.get("query_location"), node.get("query_location_length")


def _descendants(node: Node) -> Iterator[Node]:
    pending = [node]
    while pending:
        yield (found := pending.pop())
        pending += found.get("children", ())
