"""Turns the spellings of other databases into DuckDB's. The comparison with DuckDB runs the result."""

from __future__ import annotations

from answers.words import shown
from sqlglot import exp

from .dialect import FOREIGN, RESPELLINGS, bare_unit, replace_written
from .syntax import bare, quoted

FORMATS = {"yyyy": "%Y", "yyyy-mm": "%Y-%m", "yyyy-mm-dd": "%Y-%m-%d"}
ONE_ARGUMENT = {"mean": exp.Avg, "var": exp.Variance, "varp": exp.VariancePop, "stdevp": exp.StddevPop}
MOST_RESPELLINGS = 5


def respellings(query: exp.Expr) -> tuple[str, ...]:
    """Returns the first edits that would remove the spellings which show that a query is for another database."""
    edits = dict.fromkeys(query.meta.get(RESPELLINGS) or ())
    for node in query.dfs():
        if len(edits) < MOST_RESPELLINGS and (native := native_call(node)):
            edits[f"replace {quoted(node)} with {shown(native.sql('duckdb', comments=False))}"] = None
    return tuple(edits)


def native_call(node: exp.Expr) -> exp.Expr | None:
    """Returns DuckDB's form of a call that DuckDB would not accept."""
    if isinstance(node, (exp.DateDiff, exp.DateTrunc, exp.TimestampTrunc)):
        return node if node.meta.get(FOREIGN) else None
    is_unknown = isinstance(node, exp.Anonymous) and node.name.lower() != "mean"
    is_foreign = is_unknown or isinstance(node, (exp.SafeDivide, exp.ToChar)) or node.args.get("is_nvl")
    return in_duckdb(node.copy()) if is_foreign else None


def respell(select: exp.Select) -> bool:
    """Changes a query in place, and returns whether its text no longer stands for it."""
    before = select.copy()
    remove_schemas(select)
    for node in reversed(list(select.dfs())):
        if replacement := in_duckdb(node):
            replace_written(node, replacement)
    remove_unused_ctes(select)
    select_all_groups(select)
    return select != before or any(node.meta.get(FOREIGN) for node in before.dfs())


def remove_schemas(select: exp.Select) -> None:
    """A contract has one namespace. A schema stays, and is refused, if it distinguishes two tables of one name."""
    tables = list(select.find_all(exp.Table))
    ctes = {cte.alias.lower() for cte in select.find_all(exp.CTE)}
    for table in tables:
        # BigQuery quotes the whole path.
        schema, _, name = table.name.rpartition(".")
        if schema and table.name.lower() not in ctes and not table.db and isinstance(table.this, exp.Identifier):
            table.set("db", exp.to_identifier(schema))
            table.this.set("this", name)
    schemas = {(table.name.lower(), table.catalog.lower(), table.db.lower()) for table in tables}
    names = [name for name, _, _ in schemas]
    if len(set(names)) == len(names) and ctes.isdisjoint(table.name.lower() for table in tables if table.db):
        for node in (*tables, *select.find_all(exp.Column)):
            node.set("db", None)
            node.set("catalog", None)


def in_duckdb(node: exp.Expr) -> exp.Expr | None:
    """Returns the node that DuckDB has for the same purpose."""
    match node:
        case exp.Coalesce() if node.args.get("is_nvl"):
            return exp.Coalesce(this=node.this, expressions=node.expressions)
        case exp.ApproxDistinct():
            return exp.Count(this=exp.Distinct(expressions=[node.this]))
        case exp.SafeDivide():
            return exp.Paren(this=safe_quotient(node.this, node.expression))
        case exp.ToChar() if (pattern := node.args.get("format")) and pattern.name.lower() in FORMATS:
            return exp.TimeToStr(this=node.this, format=exp.Literal.string(FORMATS[pattern.name.lower()]))
        case exp.Interval() if isinstance(unit := node.args.get("unit"), exp.Day) and unit.this.is_int:
            # Standard SQL can state the number of digits, as in `INTERVAL '90' DAY (3)`.
            return exp.Interval(this=node.this, unit=exp.var("DAY"))
        case exp.DateFromParts():
            parts = [node.text(name) for name in ("year", "month", "day")]
            if all(map(str.isdecimal, parts)):
                return as_date(exp.Literal.string("-".join(part.zfill(2) for part in parts)))
        case exp.IgnoreNulls(this=exp.AnyValue() as function):
            function.meta.update(node.meta)
            return function
        case exp.EQ(expression=exp.Any(this=values)) if isinstance(bare(values), exp.Array):
            return exp.Paren(this=exp.In(this=node.this, expressions=bare(values).expressions))
        case exp.In(args={"unnest": exp.Unnest(expressions=[exp.Array(expressions=values)])}):
            return exp.In(this=node.this, expressions=values)
        case exp.Group(expressions=[exp.Tuple(expressions=[_, *_] as keys)]):
            node.set("expressions", keys)
        case exp.Limit(expression=exp.Var(name=name)) if name.lower() == "all":
            node.pop()
        case exp.Window(this=exp.Anonymous(name=name, expressions=[value])) if name.lower() == "ratio_to_report":
            total = node.copy()
            total.set("this", exp.Sum(this=value.copy()))
            return exp.Paren(this=safe_quotient(value, total))
        case exp.Anonymous():
            return function_in_duckdb(node.name.lower(), node.expressions)
    return None


def function_in_duckdb(name: str, arguments: list[exp.Expr]) -> exp.Expr | None:
    """Returns the node for a function that sqlglot does not know in this dialect."""
    match name, arguments:
        case _, [argument] if name in ONE_ARGUMENT:
            return ONE_ARGUMENT[name](this=argument)
        case "iff" | "iif", [condition, then, otherwise]:
            return exp.If(this=condition, true=then, false=otherwise)
        case "count_big", [argument]:
            return exp.Count(this=argument)
        case "isnull", [value, fallback]:
            return exp.Coalesce(this=value, expressions=[fallback])
        case "zeroifnull", [value]:
            return exp.Coalesce(this=value, expressions=[exp.Literal.number(0)])
        case "regexp_contains", [text, pattern]:
            return exp.RegexpLike(this=text, expression=pattern)
        case "to_date", [day, *patterns] if [one.name.lower() for one in patterns] in ([], ["yyyy-mm-dd"]):
            return as_date(day)
        case ("format_date" | "format_timestamp", [pattern, day]) | ("date_format", [day, pattern]) if (
            pattern.is_string
        ):
            # In Java's patterns, `mm` stands for minutes.
            usual = FORMATS.get(pattern.name.lower()) if "mm" not in pattern.name else None
            return exp.TimeToStr(this=day, format=exp.Literal.string(usual or pattern.name))
        case "date_sub", [day, exp.Interval() as interval]:
            return exp.Paren(this=exp.Sub(this=exp.Paren(this=day), expression=interval))
        case "date_part" | "datepart", [word, day] if part := bare_unit(word):
            return exp.Anonymous(this="date_part", expressions=[part, day])
        case "div0", [above, below]:
            is_zero = exp.EQ(this=exp.Paren(this=below.copy()), expression=exp.Literal.number(0))
            return exp.If(this=is_zero, true=exp.Literal.number(0), false=safe_quotient(above, below))
        case "dateadd", [exp.Column() | exp.Literal() as unit, count, day] if count.is_int and unit.name.isalpha():
            word = exp.var((bare_unit(unit) or unit).name.upper())
            interval = exp.Interval(this=exp.Literal.string(count.to_py()), unit=word)
            return exp.Paren(this=exp.Add(this=exp.Paren(this=day), expression=interval))
    return None


def as_date(node: exp.Expr) -> exp.Expr:
    """Returns a cast to a date."""
    return exp.Cast(this=node, to=exp.DataType.build("date"))


def safe_quotient(above: exp.Expr, below: exp.Expr) -> exp.Expr:
    """Returns a quotient that is NULL if its divisor is 0."""
    return exp.Div(this=exp.Paren(this=above), expression=exp.Nullif(this=below, expression=exp.Literal.number(0)))


def remove_unused_ctes(select: exp.Select) -> None:
    """Removes the CTEs that nothing reads, so that the analysis does not read their tables either."""
    for cte in reversed(list(select.find_all(exp.CTE, bfs=False))):
        definitions = cte.parent
        owner = definitions and definitions.parent
        if definitions and owner:
            own = {id(table) for table in cte.find_all(exp.Table)}
            names = {table.name.lower() for table in owner.find_all(exp.Table) if id(table) not in own}
            if cte.alias.lower() not in names and not definitions.args.get("recursive"):
                (cte if len(definitions.expressions) > 1 else definitions).pop()


def select_all_groups(select: exp.Select) -> None:
    """Selects the expressions that are only in GROUP BY, because an answer labels every group."""
    if select.is_star or select.args.get("distinct") or not select.args.get("group"):
        return
    selected = [bare(node) for node in select.expressions]
    aliases = {node.alias.lower() for node in select.expressions if isinstance(node, exp.Alias)}
    for key in map(bare, select.args["group"].expressions):
        is_alias = isinstance(key, exp.Column) and not key.table and key.name.lower() in aliases
        is_plain = not isinstance(key, (exp.Literal, exp.Rollup, exp.Cube, exp.GroupingSets, exp.Tuple))
        if is_plain and not is_alias and key not in selected:
            select.append("expressions", key.copy())
