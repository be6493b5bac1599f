"""Parses SQL, and checks every node and argument against a list, so that no clause is ignored."""

from __future__ import annotations

import re
from collections.abc import Iterator

import sqlglot
from answers.words import shown
from sqlglot import exp

from .dialect import FOREIGN, RESPELLINGS, statements_of, written
from .refusal import RefusedError

MOST_CHARACTERS = 65_536
NUMERAL = re.compile(r"[0-9]{1,18}(\.[0-9]{0,18})?([eE][-+]?[0-9]{1,2})?")
EXAMPLE = "Write one query, such as `SELECT ward, COUNT(DISTINCT person) FROM patients GROUP BY ward`."

ARGUMENTS = {
    kind: frozenset(arguments.split())
    for kinds, arguments in {
        "select": "with_ distinct expressions from_ joins where group having qualify order limit offset",
        "limit offset": "expression",
        "fetch": "direction count limit_options",
        "limitoptions": "rows",
        "union intersect except": "this expression distinct",
        "with tuple": "expressions",
        "distinct": "expressions on",
        "table subquery alias": "this alias",
        "cte": "this alias materialized",
        "tablealias": "this columns",
        "join": "this side kind on using method",
        "group": "expressions all",
        "order": "expressions",
        "ordered": "this desc nulls_first",
        "window": "this partition_by order over",
        "column": "this table",
        "identifier": "this quoted",
        "literal": "this is_string",
        "star null rownumber": "",
        "from where having qualify paren var boolean placeholder datatypeparam not exists neg": "this",
        "sum avg min max countif logicalor logicaland floor ceil abs sqrt lower upper length firstvalue": "this",
        "stddev stddevsamp stddevpop variance variancepop sign trunc anyvalue": "this",
        "right contains endswith regexplike regexpfullmatch escape mod pow corr covarpop covarsamp": "this expression",
        "dpipe": "this expression safe",
        "concat": "expressions safe coalesce",
        "trim": "this expression position",
        "replace": "this expression replacement",
        "splitpart": "this delimiter part_index",
        "strposition": "this substr",
        "regexpextract": "this expression group null_if_pos_overflow",
        "date year quarter month dayofweekiso hour dayname monthname": "this",
        "and or eq neq lt lte gt gte nullsafeeq nullsafeneq is add sub mul div intdiv": "this expression",
        "filter nullif extract dateadd argmin argmax left startswith": "this expression",
        "like ilike": "this expression negate",
        "between": "this low high",
        "in": "this expressions query",
        "case": "this ifs default",
        "if": "this true false",
        "coalesce datatype anonymous": "this expressions",
        "least greatest": "this expressions ignore_nulls",
        "count": "this big_int",
        "round": "this decimals",
        "substring": "this start length",
        "cast trycast": "this to safe",
        "interval timestamptrunc": "this unit",
        "datetrunc": "this unit input_type_preserved",
        "datediff": "this expression unit date_part_boundary",
        "dayofweek": "this zero_based",
        "timetostr": "this format",
    }.items()
    for kind in kinds.split()
}
"""The arguments that each kind of sqlglot node can have. The module that reads a node handles all of them."""
TEXT_FUNCTIONS = {
    *("lower", "upper", "left", "right", "substring", "trim", "replace", "splitpart", "dpipe", "concat", "length"),
    *("strposition", "contains", "endswith", "escape", "regexplike", "regexpfullmatch", "regexpextract"),
}
AGGREGATES = (exp.AggFunc, exp.Filter)
OTHER_FUNCTIONS = {"date_part": 2, "datepart": 2, "age": 2}
"""The functions for which sqlglot has no node, with their numbers of arguments."""

LOOKUP = "Instead of a lookup table, map the values with CASE, as in `CASE kind WHEN 'drug' THEN 'Pharmacy' END`."
RUNNING_TOTALS = (
    "Only a total is supported, without ORDER BY or a frame. For a running total, select one figure for each date, as "
    "in `COUNT(DISTINCT person) FILTER (WHERE day < DATE '2025-02-01')`, or select each period's count or sum without "
    "OVER, and add them up in a spreadsheet."
)

ALTERNATIVES = {
    kind: way_out
    for kinds, way_out in {
        "limit offset fetch": "Limit only the outermost SELECT. To choose a person's row, use `arg_max(x, day)`.",
        "rollup cube groupingsets": "List the groups in a plain GROUP BY. The answer includes the total.",
        "median percentilecont percentiledisc quantile approxquantile withingroup": (
            "Count by bands, as in `SELECT floor(amount / 10) * 10, COUNT(*) FROM claims GROUP BY 1`. To have the "
            "answer name the median's band, propose that query's translation with the line `quantiles 50 of claims` "
            "added, or with `quantiles 50` if it counts people."
        ),
        "currentdate currenttimestamp now today": "Use a fixed date, such as `DATE '2025-01-31'`.",
        "lag lead": (
            "To compare two periods, select each with FILTER. For a person's previous date, without its time, write "
            "`(SELECT MAX(b.day) FROM stays b WHERE b.person = a.person AND b.day < a.day)`."
        ),
        "first last lastvalue anyvalue ignorenulls": "Use `arg_min(x, day)` or `arg_max(x, day)` for each person.",
        "rank denserank": (
            "Use `ROW_NUMBER() OVER (PARTITION BY person ORDER BY day)`. To rank the groups, use ORDER BY and LIMIT."
        ),
        "ntile": "Define bands with CASE or `floor(x / 10) * 10`.",
        "concatws": "Group by each value separately, or name the classes with CASE.",
        "dateadd date_sub datesub": "Use `day + INTERVAL 30 DAY`, `date_diff('day', a, b)` or `year(age(day, born))`.",
        "week weekofyear day dayofmonth": "Use `date_trunc('week', day)` or `date_trunc('day', day)`.",
        "generateseries explodinggenerateseries generatedatearray range unnest explode": (
            "To count events in each month, group by `date_trunc('month', day)`. To count the periods that cover a "
            "date, write `start <= $day AND (stop >= $day OR stop IS NULL)` and ask once for each date, or select "
            "one `COUNT(DISTINCT person) FILTER (WHERE …)` for each fixed date."
        ),
        "zone attimezone": "Remove the time zone. The owner's description decides in which zone the dates are.",
        "timestamp_micros timestamp_millis unixtotime": "Use the column itself. It must be described as a date.",
        "db catalog": "Write the table's name without a schema, and give each CTE a name that no table has.",
        "values": f"List the values with IN. {LOOKUP}",
        "spec": "Remove the frame, which starts with ROWS or RANGE.",
    }.items()
    for kind in kinds.split()
}
GENERAL = "Use columns, constants, CASE, `+`, `-`, `*` and date functions within COUNT, SUM, AVG, WHERE and GROUP BY."


def parse(sql: str) -> exp.Select | exp.Union:
    """Returns the only statement, which must be a query."""
    if len(sql) > MOST_CHARACTERS:
        raise RefusedError(f"The SQL has more than {MOST_CHARACTERS} characters.", "Shorten the query.")
    for offset, sign in enumerate(sql):
        if sign == "\0" or "\ud800" <= sign <= "\udfff":
            raise RefusedError(f"The SQL contains the invalid character {sign!r}.", "Remove it.", offset)
    try:
        statements = statements_of(sql)
    except sqlglot.ParseError as why:
        raise syntax_error(sql, why) from None
    except sqlglot.TokenError:
        text = "The SQL has a quotation or a comment that does not end."
        raise RefusedError(text, "Add the closing characters.", max(0, *map(sql.rfind, (*"'\"`", "/*")))) from None
    query = statements[0] if len(statements) == 1 else None
    while isinstance(query, exp.Subquery) and query.is_wrapper:
        edits = query.meta.get(RESPELLINGS)
        query = query.this.pop()
        query.meta.update({FOREIGN: True, RESPELLINGS: edits})
    if not isinstance(query, (exp.Select, exp.Union)):
        raise RefusedError("The SQL must be a single SELECT.", EXAMPLE, statements[-1] if statements else None)
    for literal in query.find_all(exp.Literal):
        if not literal.is_string and not NUMERAL.fullmatch(literal.name):
            raise unsupported(literal, "Write a number with at most 18 digits on each side of the point.")
    return query


def unlisted_nodes(node: exp.Expr) -> list[RefusedError]:
    """Returns a refusal for each part of a query that is not listed, without looking into these parts."""
    refusals = []
    pending = [node]
    while pending:
        try:
            check(node := pending.pop())
            pending.extend(node.iter_expressions(reverse=True))
        except RefusedError as why:
            refusals.append(why)
            if isinstance(node, exp.Select):
                pending.extend(one for one in node.iter_expressions(reverse=True) if one.arg_key in ARGUMENTS["select"])
    return refusals


def syntax_error(sql: str, error: sqlglot.ParseError) -> RefusedError:
    """Restates an error of sqlglot, whose column is the end of the token."""
    first = error.errors[0] if error.errors else {}
    token = first.get("highlight") or ""
    start = sum(len(line) + 1 for line in sql.split("\n")[: (first.get("line") or 1) - 1])
    way_out = "Check the commas, parentheses and function arguments. The dialect is DuckDB's."
    offset = start + max((first.get("col") or 0) - len(token), 0)
    return RefusedError(f"The SQL has a syntax error near {shown(token)}.", way_out, offset)


def check(node: exp.Expr) -> None:
    """Refuses a node that is not listed, or that has an argument that is not listed."""
    if node.key not in ARGUMENTS:
        raise unsupported(node)
    if isinstance(node, exp.Anonymous) and OTHER_FUNCTIONS.get(node.name.lower()) != len(node.expressions):
        raise unsupported(node)
    if isinstance(node, exp.Window) and node.args.get("order"):
        function = unfiltered(node.this)
        if isinstance(function, (exp.Sum, exp.Count, exp.CountIf, exp.Avg)):
            raise unsupported(node, RUNNING_TOTALS)
    for name, argument in node.args.items():
        if argument and name not in ARGUMENTS[node.key]:
            part = argument[0] if isinstance(argument, list) else argument
            title = "frame" if name == "spec" else f"{name.strip('_').replace('_', ' ').upper()} part"
            text = f"The {title} of {quoted(node)} is not supported."
            if isinstance(node, exp.Select) and isinstance(part, exp.Expr):
                text = f"{quoted(part)} is not supported."
            way_out = ALTERNATIVES.get(name, "Remove that part.")
            raise RefusedError(text, way_out, part if isinstance(part, exp.Expr) else node)


def unsupported(node: exp.Expr, way_out: str | None = None) -> RefusedError:
    """Returns the refusal of a node that is outside the subset, at least where it stands."""
    name = node.name.lower() if isinstance(node, exp.Anonymous) else node.key
    text = f"{quoted(node)} is not supported{' here' if name in ARGUMENTS else ''}."
    return RefusedError(text, way_out or ALTERNATIVES.get(name, GENERAL), node)


def quoted(node: exp.Expr) -> str:
    """Returns the beginning of the SQL that the analyst wrote for a node, for a message."""
    return shown(written(node))


def bare(node: exp.Expr) -> exp.Expr:
    """Returns an expression without its alias and outer parentheses."""
    while isinstance(node, (exp.Paren, exp.Alias)):
        node = node.this
    return node


def has_aggregate(node: exp.Expr) -> bool:
    """Returns whether an expression has an aggregate that is neither in a subquery nor a window function itself."""
    parts = node.walk(prune=lambda part: isinstance(part, exp.Select))
    return any(isinstance(part, AGGREGATES) and not is_windowed(part) for part in parts)


def outer_parts(node: exp.Expr) -> Iterator[exp.Expr]:
    """Yields the nodes of an expression down to its aggregates, windows and subqueries."""
    yield from node.walk(prune=lambda part: isinstance(part, (*AGGREGATES, exp.Window, exp.Select)))


def is_windowed(function: exp.Expr) -> bool:
    """Returns whether a function is followed by OVER."""
    if isinstance(function.parent, exp.Filter) and function.arg_key == "this":
        function = function.parent
    return isinstance(function.parent, exp.Window) and function.arg_key == "this"


def and_operands(node: exp.Expr | None) -> list[exp.Expr]:
    """Splits a condition at AND."""
    if node is None:
        return []
    node = bare(node)
    return [*and_operands(node.this), *and_operands(node.expression)] if isinstance(node, exp.And) else [node]


def clause(select: exp.Expr, name: str) -> exp.Expr | None:
    """Returns the content of a clause such as WHERE."""
    found: exp.Expr | None = select.args[name].this if select.args.get(name) else None
    return found


def clauses(select: exp.Expr, *names: str) -> list[exp.Expr]:
    """Returns those of the named clauses that a query has."""
    return list(filter(None, map(select.args.get, names)))


def items_of(select: exp.Expr, name: str) -> list[exp.Expr]:
    """Returns the list in a clause such as ORDER BY, which is empty without that clause."""
    return [item for one in clauses(select, name) for item in one.expressions]


def unfiltered(aggregate: exp.Expr) -> exp.Expr:
    """Returns an aggregate without its FILTER."""
    function: exp.Expr = aggregate.this if isinstance(aggregate, exp.Filter) else aggregate
    return function
