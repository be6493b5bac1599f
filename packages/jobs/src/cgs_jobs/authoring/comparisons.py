"""Reads the comparisons in a plan from `json_serialize_plan`, with the types that their operands had before DuckDB
converted them. A conversion from text to a number makes the keys 007 and 7 equal, and fails on any other text.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from .sql_text import SqlText, Token, column_name, using_columns

Node = dict[str, Any]

#: A plan does not name views, so each input's view has an OFFSET of this plus the input's number.
FIRST_OFFSET = 1 << 40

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
_CTE = "LOGICAL_MATERIALIZED_CTE"
#: The operators whose columns are those of their children.
_KEEP_COLUMNS = {
    f"LOGICAL_{name}"
    for name in ("FILTER", "LIMIT", "ORDER_BY", "DISTINCT", "CROSS_PRODUCT", "COMPARISON_JOIN", "ANY_JOIN")
}


@dataclass(frozen=True)
class Origin:
    """Where the values of a column or an expression come from."""

    #: The identities of the operators that read the tables, or `None` if they cannot be traced.
    tables: frozenset[int] | None = None
    is_input_column: bool = False
    #: The number of the input, from 1, and the position of the column whose values these are.
    column: tuple[int, int] | None = None
    #: Whether those values have been cast to another type.
    is_cast: bool = False


@dataclass(frozen=True)
class Operand:
    """One side of a comparison, as its author wrote it."""

    node: Node
    #: The cast that DuckDB has added, if any.
    conversion: Node | None
    origin: Origin = Origin()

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
    #: Whether rows can pass although the comparison is never true, as under NOT or in a list.
    is_dispensable: bool = False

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
    def mixes_zones(self) -> bool:
        """Whether an owner's instants are compared with an owner's local times or dates, which a run reads as UTC."""
        families = {self.left.family, self.right.family}
        is_mixed = "timestamptz" in families and bool(families & {"date", "timestamp"})
        return is_mixed and self.left.origin.is_input_column and self.right.origin.is_input_column

    @property
    def is_within_one_table(self) -> bool:
        tables = self.left.origin.tables
        return tables is not None and len(tables) == 1 and tables == self.right.origin.tables

    @property
    def may_be_intended(self) -> bool:
        """Whether a date or time is compared with something that the script made, such as a calendar or a list."""
        is_time = {self.left.family, self.right.family} <= {*_TIME_FAMILIES, "text"}
        return is_time and not (self.left.origin.is_input_column and self.right.origin.is_input_column)

    @property
    def converted_text(self) -> tuple[str, Operand] | None:
        """A string that DuckDB must convert to the other operand's type, and that operand."""
        for constant, other in ((self.left, self.right), (self.right, self.left)):
            value = constant.node.get("value", {}) if constant.conversion else {}
            is_text = value.get("type", {}).get("id") == "VARCHAR" and not value.get("is_null")
            if is_text and not self.is_optional and other.reads_rows and other.family not in (None, "text"):
                return value.get("value", ""), other
        return None


def comparisons(plan: Node, text: SqlText) -> Iterator[Comparison]:
    definitions = {one.get("table_index", 0): one for one in _descendants(plan) if one["type"] == _CTE}
    for reference in _descendants(plan):
        if reference["type"] == "LOGICAL_CTE_REF" and (found_cte := definitions.get(reference.get("cte_index", 0))):
            reference["definition"] = found_cte["children"][0]
    for operator in _descendants(plan):
        children = operator.get("children", [])
        for condition in operator.get("conditions", ()):
            if "right" in condition:
                for found in _compare(condition["left"], condition["right"], condition["comparison"], text):
                    yield _traced(found, children[:1], children[1:])
            else:
                yield from (_traced(found, children, children) for found in _in_condition(condition["left"], text))
        expressions = operator.get("expressions", []) if operator["type"] == "LOGICAL_FILTER" else []
        if operator["type"].endswith("_JOIN") and "condition" in operator:
            expressions = [operator["condition"]]
        for expression in expressions:
            yield from (_traced(found, children, children) for found in _in_condition(expression, text))


def _traced(comparison: Comparison, left: list[Node], right: list[Node]) -> Comparison:
    """Adds the origins of the operands, each of which refers to the columns of some operators."""
    first, second = (
        replace(operand, origin=_origin(operand.node, sources, _columns(sources)[0]))
        for operand, sources in ((comparison.left, left), (comparison.right, right))
    )
    return replace(comparison, left=first, right=second)


def _origin(expression: Node, sources: list[Node], columns: list[Origin]) -> Origin:
    indexes = [int(node.get("index", 0)) for node in _descendants(expression) if node["type"] == "BOUND_REF"]
    if all(index < len(columns) for index in indexes):
        if expression["type"] == "BOUND_REF":
            return columns[indexes[0]]
        tables = [known for index in indexes if (known := columns[index].tables) is not None]
        origin = Origin(frozenset().union(*tables) if len(tables) == len(indexes) else None)
        is_cast = expression["type"] == "OPERATOR_CAST" and expression["children"][0]["type"] == "BOUND_REF"
        return replace(origin, column=columns[indexes[0]].column, is_cast=True) if is_cast else origin
    operators = [operator for source in sources for operator in _descendants(source)]
    leaves = [operator for operator in operators if not operator.get("children")]
    return Origin(frozenset([id(leaves[0])]) if len(leaves) == 1 else None)


def _columns(operators: list[Node]) -> tuple[list[Origin], bool]:
    """Returns the origins of the operators' first columns, and whether those are all."""
    origins: list[Origin] = []
    for operator in operators:
        found, is_complete = _output(operator)
        origins += found
        if not is_complete:
            return origins, False
    return origins, True


def _output(operator: Node) -> tuple[list[Origin], bool]:
    kind, children = operator["type"], operator.get("children", [])
    if kind == "LOGICAL_PROJECTION":
        expressions = operator.get("expressions", [])
        if children[0]["type"] == "LOGICAL_DUMMY_SCAN":
            # An input's view casts NULL to the type of each column.
            tables = frozenset([id(children[0])])
            nulls = (one.get("children", [{}])[0].get("value", {}).get("is_null", False) for one in expressions)
            return [Origin(tables, is_null) for is_null in nulls], True
        columns, _ = _columns(children)
        return [_origin(one, children, columns) for one in expressions], True
    if kind == "LOGICAL_LIMIT" and (number := operator["offset_val"].get("constant_integer", 0) - FIRST_OFFSET) > 0:
        return [replace(one, column=(number, at)) for at, one in enumerate(_columns(children)[0])], True
    if kind in _KEEP_COLUMNS and operator.get("join_type", "INNER") in ("INNER", "LEFT", "RIGHT", "OUTER", "FULL"):
        return _columns(children)
    columns, is_complete = _regrouped(operator)
    return [Origin(column=one.column, is_cast=one.is_cast) for one in columns], is_complete


def _regrouped(operator: Node) -> tuple[list[Origin], bool]:
    """Traces the columns of an operator whose rows do not correspond to those of its tables."""
    kind, children = operator["type"], operator.get("children", [])
    if kind == "LOGICAL_AGGREGATE_AND_GROUP_BY":
        columns, _ = _columns(children)
        groups = (_origin(one, children, columns) for one in operator.get("groups", []))
        return [*groups, *(Origin() for _ in operator.get("expressions", []))], True
    if kind == "LOGICAL_CTE_REF" and (definition := operator.get("definition")):
        output: tuple[list[Origin], bool] = definition.get("output") or _output(definition)
        definition["output"] = output
        return output
    if kind == "LOGICAL_COMPARISON_JOIN" and operator.get("join_type") in ("MARK", "SEMI", "ANTI"):
        return _columns(children[:1])[0], False
    return [], False


def _in_condition(node: Node, text: SqlText) -> Iterator[Comparison]:
    children = node.get("children", [])
    if node["type"].startswith("COMPARE_"):
        for other in children[1:]:
            for found in _compare(children[0], other, node["type"], text):
                yield replace(found, is_dispensable=len(children) > 2)
    elif node["type"] in ("CONJUNCTION_AND", "CONJUNCTION_OR", "OPERATOR_NOT"):
        for child in children:
            for found in _in_condition(child, text):
                yield replace(
                    found,
                    is_optional=found.is_optional or node["type"] == "CONJUNCTION_OR",
                    is_dispensable=found.is_dispensable or node["type"] != "CONJUNCTION_AND",
                )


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
