"""DuckDB's dialect, with the syntax of other databases that cannot mean anything else in it."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from sqlglot import TokenType, exp
from sqlglot.dialects.duckdb import DuckDB
from sqlglot.parsers.duckdb import DuckDBParser

from .refusal import RefusedError

WRITTEN = "written"
"""Holds the beginning of a node's text, as the analyst wrote it but without comments. Rewrites keep it."""
MOST_QUOTED = 100
"""The length at which that text ends. Messages show less."""
STACK_FRAMES = 1500
"""With `recording`, the parser needs about 33 frames for each level of parentheses."""
FOREIGN = "is_foreign"
"""Marks a node whose text DuckDB would not accept."""
RESPELLINGS = "respellings"
"""Holds the edits that would remove a statement's backticks and `TOP`."""
UNITS = {
    spelling: names.split()[0]
    for names in ("year years yy yyyy", "quarter qq", "month months mm", "week weeks", "day days dd d", "hour hours hh")
    for spelling in names.split()
}


def bare_unit(node: exp.Expr) -> exp.Expr | None:
    """Returns the string for a unit of time that is written without quotation marks."""
    is_word = isinstance(node, exp.Column) and not node.table and node.name.lower() in UNITS
    return exp.Literal.string(UNITS[node.name.lower()]) if is_word else None


def with_unit_first(name: str, arguments: list[exp.Expr]) -> exp.Expr:
    """Builds `date_trunc` or `date_diff`. BigQuery reverses their arguments, and MySQL omits the unit of days."""
    first, last = map(bare_unit, (arguments[0], arguments[-1])) if arguments else (None, None)
    if first and last and name == "DATE_TRUNC":
        # One of them is a column, and nobody truncates a month to a day.
        first = first if list(UNITS).index(first.name) <= list(UNITS).index(last.name) else None
    if name != "DATE_TRUNC" and len(arguments) == 2:
        ordered = [exp.Literal.string("day"), *reversed(arguments)]
    elif first:
        if (last and name == "DATE_DIFF") or (first.name == "week" and name != "DATE_TRUNC"):
            text = "Databases differ in what this call means."
            raise RefusedError(text, "Put the unit first and quote it, as in `date_diff('day', a, b)`.", arguments[0])
        ordered = [first, *arguments[1:]]
    elif last and not arguments[0].is_string and last.name not in ("week", "hour"):
        # BigQuery's weeks start on Sunday, and its hours can be completed ones.
        ordered = [last, *arguments[1:-1], arguments[0]]
    else:
        ordered = arguments
    node: exp.Expr = DuckDBParser.FUNCTIONS[name](ordered)
    node.meta[FOREIGN] = ordered is not arguments
    return node


def recording(parse: Callable[..., Any]) -> Callable[..., Any]:
    """Makes a method of the parser record its node's text. sqlglot would write another spelling of the same SQL."""

    def parse_and_record(parser: DuckDBParser, *arguments: Any, **options: Any) -> Any:
        first = parser._index
        node = parse(parser, *arguments, **options)
        if isinstance(node, exp.Expr) and first < parser._index and WRITTEN not in node.meta:
            text, end = "", 0
            for token in parser._tokens[first : min(parser._index, first + MOST_QUOTED)]:
                text += " " * (token.start > end) + parser.sql[max(token.start, end) : token.end + 1]
                end = token.end + 1
            node.meta[WRITTEN] = text.lstrip()[:MOST_QUOTED]
        return node

    return parse_and_record


def written(node: exp.Expr) -> str:
    """Returns the analyst's text for a node, or else for the part of the query to which the node belongs."""
    while WRITTEN not in node.meta and isinstance(node, (exp.Paren, exp.Alias, exp.Subquery)):
        node = node.this
    while WRITTEN not in node.meta and node.parent:
        node = node.parent
    return node.meta.get(WRITTEN) or node.sql("duckdb", comments=False)


def replace_written(node: exp.Expr, replacement: exp.Expr) -> exp.Expr:
    """Replaces a node, and returns the replacement. Messages go on quoting the original."""
    replacement.meta[WRITTEN] = written(node)
    node.replace(replacement)
    return replacement


class Lenient(DuckDB):
    """Adds names in backticks, and other orders of the arguments of date functions."""

    class Tokenizer(DuckDB.Tokenizer):
        IDENTIFIERS = ['"', "`"]  # noqa: RUF012

    class Parser(DuckDBParser):
        FUNCTIONS = (
            DuckDBParser.FUNCTIONS
            | {name: partial(with_unit_first, name) for name in ("DATE_DIFF", "DATEDIFF")}
            | dict.fromkeys(("DATE_TRUNC", "DATETRUNC", "TIMESTAMP_TRUNC"), partial(with_unit_first, "DATE_TRUNC"))
        )


for rule in (
    *("unary", "factor", "term", "range", "comparison", "equality", "conjunction", "disjunction", "select", "table"),
    *("table_sample", "join", "group", "cube_or_rollup", "grouping_sets", "qualify", "ordered", "limit", "offset"),
):
    setattr(Lenient.Parser, f"_parse_{rule}", recording(getattr(DuckDBParser, f"_parse_{rule}")))


def statements_of(sql: str) -> list[exp.Expr]:
    """Parses SQL. Raises sqlglot's errors."""
    sys.setrecursionlimit(max(sys.getrecursionlimit(), STACK_FRAMES))
    dialect = Lenient()
    tokens = dialect.tokenize(sql)
    for token in tokens:
        # sqlglot copies what a comment assigns after `sqlglot.meta` into the node's marks.
        token.comments.clear()
    edits = ['quote names with `"` instead of backticks'] * any(sql[token.start] == "`" for token in tokens)
    for before, token, after in zip(tokens, tokens[1:], tokens[2:], strict=False):
        # Elsewhere, `top` can be a name.
        is_placed = before.token_type == TokenType.SELECT and after.token_type in (TokenType.NUMBER, TokenType.L_PAREN)
        if is_placed and token.token_type == TokenType.VAR and token.text.lower() == "top":
            token.token_type = TokenType.TOP
            edits.append("replace `TOP` with `LIMIT`")
    statements = [one for one in dialect.parser().parse(tokens, sql) if one and not isinstance(one, exp.Semicolon)]
    for statement in statements:
        statement.meta[FOREIGN] = bool(edits)
        statement.meta[RESPELLINGS] = edits
    return statements


def pieces_of(sql: str) -> list[str]:
    """Splits SQL that parses into code and comments, which alternate. A comment is whatever no token covers."""
    pieces = [""]
    position = 0
    for start, end in [*((token.start, token.end + 1) for token in Lenient().tokenize(sql)), (len(sql), len(sql))]:
        gap = sql[position:start]
        before, comment, after = gap.partition(gap.strip()) if gap.strip() else (gap, "", "")
        pieces[-1] += before
        if comment:
            pieces += [comment, after]
        pieces[-1] += sql[max(start, position) : end]
        position = max(end, position)
    return pieces
