"""Reads the outermost SELECT: which people it counts, in which groups and with which measures."""

from __future__ import annotations

from dataclasses import dataclass, replace

from sqlglot import exp

from .aggregates import PER_PERSON, Selection
from .calculations import TinyQuotientError
from .expressions import Context, Expressions
from .figures import Figures, Formula
from .joins import RegroupedError, exists
from .listing import Listing, ListingReader, natural_order
from .logic import any_of, given
from .measures import Measure, Measures
from .merging import (
    OVERALL,
    conjunction,
    expand_figure_aliases,
    inline_single_rows,
    is_figure,
    merge,
    outer_columns,
    use_totals,
)
from .model import FALSE, NULL, TRUE, Cell, Condition, Constant, Person, Pick, Rows, Value, divisions_in
from .outputs import Output, calculated_label, identifier_label, label_of, outputs_of
from .refusal import RefusedError, at, too_complex
from .relations import CombinedPeopleError, Relations, group_keys, on_rows
from .rewrites import divide_afterwards, rewrite
from .scope import Scope
from .substitution import closed, unmatched
from .subtotals import remove_subtotals
from .syntax import and_operands, bare, clause, clauses, has_aggregate, outer_parts, quoted, unsupported

MOST_MERGES = 16


@dataclass(frozen=True)
class Group:
    """A person value, or a value of each of `rows`."""

    output: Output
    value: Value
    rows: Rows | None


@dataclass(frozen=True)
class Analysis:
    """The meaning of a query."""

    select: exp.Select
    context: Context
    population: Condition
    groups: list[Group]
    measures: list[tuple[Output, Measure]]
    derived: list[tuple[Output, Formula]]
    """The selected columns that are calculated after the noise."""
    listing: Listing

    @property
    def columns(self) -> list[Output]:
        """The measures and the calculated columns, in the order of the translation's lines."""
        return sorted((output for output, _ in (*self.measures, *self.derived)), key=lambda one: one.rank)


def analyse(select: exp.Select, context: Context) -> Analysis:
    """Reads a query, which it rewrites in place. Raises `RefusedError`."""
    rewrite(select)
    for one in reversed(list(select.find_all(exp.Select, bfs=False))):
        inline_single_rows(one)
    for _ in range(MOST_MERGES):
        try:
            return read_outermost(select, context.fresh())
        except CombinedPeopleError as why:
            if not merge(select, why.select) and not remove_subtotals(select):
                raise
        except TinyQuotientError as why:
            if not divide_afterwards(why.place):
                raise
        except RegroupedError:
            if not remove_subtotals(select):
                raise
    raise too_complex()


def read_outermost(select: exp.Select, context: Context) -> Analysis:
    """Reads a query in which only the outermost SELECT, and its scalar subqueries, combine people."""
    relations = Relations(context)
    if not any(map(has_aggregate, select.expressions)) and select.args.get("from_"):
        # The subqueries may have the aggregates.
        relations.open(select, is_filtered=False)
    prepare(select)
    outputs = outputs_of(select)
    figures = [one for one in outputs if is_figure(one.node, select)]
    if not figures and not clauses(select, "having", "group"):
        way_out = "Select `COUNT(DISTINCT person)`, COUNT, SUM or AVG in the outermost SELECT, and group by the rest."
        raise RefusedError(
            "An answer cannot list rows.", way_out, select.expressions[0] if select.expressions else select
        )
    has_table = bool(select.args.get("from_"))
    expressions = relations.open(select) if has_table else Expressions(relations.with_definitions(select), Scope())
    keys = read_keys(select, expressions, [one for one in outputs if one not in figures])
    natural = natural_order(select, expressions.value, list(keys))
    keys = {value: keys[value] for value in [*(natural or ()), *keys]}
    selection = divided(expressions.scope.selection, keys, context)
    population, readers = measure_readers(select, expressions, selection, is_grouped=bool(keys))
    groups = [group_of(value, key, selection, population) for value, key in keys.items()]

    def group_index(node: exp.Expr) -> int | None:
        """Finds a grouping, and gives it a label by which `show` lines can refer to it."""
        if has_aggregate(node) or (value := expressions.value(node)) not in keys:
            return None
        index = list(keys).index(value)
        output = groups[index].output
        groups[index] = replace(groups[index], output=replace(output, label=output.label or label_of(output.name)))
        return index

    def reader_of(node: exp.Expr) -> Measures:
        if id(owner := node.parent_select or select) not in readers:
            raise unsupported(owner, "Divide by a total, as in `SUM(COUNT(*)) OVER ()`, or write a constant.")
        return readers[id(owner)]

    names = {one.name.lower() for one in outputs}
    has_filter, has_row_groups = bool(select.args.get("having")), any(group.rows for group in groups)
    reader = Figures(context, reader_of, group_index, names, has_filter, has_row_groups)
    figures = [one for one in figures if not bare(one.node).meta.get("is_skipped")]
    calculated = [one for one in figures if not reader.read_measure(one)]
    derived = [(replace(one, label=one.label or calculated_label(one)), reader.read(one.node)) for one in calculated]
    listing = ListingReader(select, reader, list(keys)).read(natural)
    return Analysis(select, context, population, groups, reader.measures, derived, listing)


def prepare(select: exp.Select) -> None:
    """Resolves the aliases of aggregates, and moves the conditions on groups from HAVING to WHERE."""
    if select.args.get("qualify"):
        way_out = "Choose the rows in a CTE. For the highest groups, use ORDER BY and LIMIT."
        raise RefusedError("The outermost SELECT cannot have QUALIFY.", way_out, select.args["qualify"])
    if select.args.get("group"):
        use_totals(select, is_over_groups=False)
    expand_figure_aliases(select)
    conditions = and_operands(clause(select, "having"))
    if early := [one for one in conditions if not is_figure(one, select)]:
        for window in select.find_all(exp.Window):
            if window.meta.get(OVERALL) and window.parent_select is select:
                text = "A total cannot include the groups that a condition on their labels removes."
                raise RefusedError(text, "Remove the condition, or apply it to the rows of the total too.", early[0])
        late = [one for one in conditions if is_figure(one, select)]
        select.set("where", exp.Where(this=conjunction([*and_operands(clause(select, "where")), *early])))
        select.set("having", exp.Having(this=conjunction(late)) if late else None)


def measure_readers(
    select: exp.Select, expressions: Expressions, selection: Selection, *, is_grouped: bool
) -> tuple[Condition, dict[int, Measures]]:
    """Returns who is counted, and the reader for the aggregates of each SELECT, by its `id`.

    A scalar subquery beside the aggregates has people of its own. The analysis then counts the people of all of them.
    """
    selections = {id(select): (expressions, selection)}
    pending = [(node, expressions) for node in (*select.expressions, clause(select, "having")) if node]
    while pending:
        node, outer = pending.pop()
        subqueries = [part for part in outer_parts(node) if isinstance(part, exp.Select)]
        for inner in subqueries if is_figure(node, select) else ():
            if is_grouped:
                way_out = "Divide by a total, as in `SUM(COUNT(*)) OVER ()`, or by a count in the same SELECT."
                raise RefusedError("With GROUP BY, a subquery must aggregate the same rows.", way_out, inner)
            own = outer.subqueries.open(inner)
            selections[id(inner)] = own, own.scope.selection
            pending += [(one, own) for one in inner.expressions]
    with at(select.args.get("where")):
        populations = [one.exists() for reader, one in selections.values() if reader.scope.entries]
    if FALSE in populations or not populations:
        way_out = "Check for a contradiction, or for `= NULL` instead of `IS NULL`."
        raise RefusedError("No row can meet these conditions.", way_out, select.args.get("where"))
    if len(selections) == 1:
        return populations[0], {id(select): Measures(expressions, on_rows(selection), populations[0])}
    population = any_of(*populations)
    return population, {key: Measures(*pair, population, is_shared=True) for key, pair in selections.items()}


def group_of(value: Value, key: Output, selection: Selection, population: Condition) -> Group:
    """Returns the grouping by a value."""
    binding = next((one for one in selection.bindings if one.row in value.free), None)
    is_plain = isinstance(value, Cell) or (isinstance(value, Pick) and value.how == "only")
    is_named = isinstance(key.node, exp.Column) and not is_plain
    output = replace(key, label=identifier_label(key.node.this)) if is_named else key
    if binding:
        return Group(output, closed(value, binding.row), binding.rows(TRUE))
    return Group(output, given(population, value), None)


def read_keys(select: exp.Select, expressions: Expressions, outputs: list[Output]) -> dict[Value, Output]:
    """Returns the groups in the order of SELECT."""
    nodes = group_keys(select)
    grouped_by = {expressions.value(node): node for node in nodes}
    keys: dict[Value, Output] = {}
    for output in outputs:
        with at(output.node):
            if output.node.find(exp.Window) and not output.node.find(exp.Select):
                raise unsupported(output.node, "Remove this column, or calculate it for each person in a CTE.")
            value = expressions.value(output.node)
            if isinstance(value, Person):
                raise RefusedError(
                    "An answer cannot list people.", f"Group by the person only in a CTE, as in {PER_PERSON}."
                )
            if isinstance(value, Constant):
                note = f"The answer leaves out {quoted(output.node)}, which is the same in every row."
                expressions.context.notes.append(note)
            elif value in grouped_by or is_function_of(output.node, grouped_by, expressions):
                keys.setdefault(value, output)
            else:
                way_out = "Write GROUP BY ALL. If an alias is also the name of a column, GROUP BY means the column."
                raise RefusedError(f"{quoted(bare(output.node))} is not in GROUP BY.", way_out)
    for value, node in grouped_by.items():
        if value not in keys and not isinstance(value, Constant):
            raise RefusedError("This group is not selected.", "Add it to the list after SELECT.", node)
    return keys


def is_function_of(node: exp.Expr, grouped_by: dict[Value, exp.Expr], expressions: Expressions) -> bool:
    """Returns whether an expression uses only grouped columns. Grouping by it as well then changes no figure."""
    columns = list(outer_columns(node))
    return bool(columns) and not node.find(exp.Select) and all(expressions.value(one) in grouped_by for one in columns)


def compared_groups(paired: list[Condition], context: Context) -> RefusedError:
    """Returns the refusal of conditions between the rows of two grouped tables."""
    rows = {row for part in paired for row in part.free}
    places = (
        node for part, node in context.origins.items() if isinstance(part, Condition) and len(part.free & rows) > 1
    )
    way_out = (
        "Remove this condition to get every combination of the groups. To match rows by date, group by one table "
        "and select `arg_max(x, day)` of the other in a subquery with a window."
    )
    return RefusedError(
        "A condition cannot compare two tables if the query groups by both.", way_out, next(places, None)
    )


def divided(selection: Selection, keys: dict[Value, Output], context: Context) -> Selection:
    """Marks the tables whose rows the groups divide."""
    grouped_rows = {row for value in keys for row in value.free}
    if not grouped_rows:
        return selection
    condition = exists([one for one in selection.bindings if one.row not in grouped_rows], selection.condition)
    bindings = {one.row: one for one in selection.bindings}
    for value, output in keys.items():
        with at(output.node):
            for row in value.free:
                binding = bindings[row]
                _, own, paired = binding.split(condition)
                if paired and value.free == {row}:
                    raise compared_groups(paired, context)
                if value.free != {row} or (binding.optional and binding.optional.free - {row}):
                    way_out = (
                        "Group by one table, or select `arg_max(x, day)` of the other in a subquery with a window."
                    )
                    raise RefusedError("The groups depend on pairs of rows from two tables.", way_out)
                if binding.optional and (own != TRUE or unmatched(value, row) != NULL):
                    text = f"After this LEFT JOIN, people without a row in {row.name} can only be in the group NULL."
                    raise RefusedError(
                        text,
                        "Group by a plain column and move its conditions to ON, or join a CTE with GROUP BY person.",
                    )
                left = None if binding.keys is None else () if set(binding.keys) <= set(keys) else binding.keys
                if divisions_in(value) or (binding.is_aggregated and left):
                    raise RegroupedError()
                bindings[row] = replace(binding, divided=binding.if_matched(own), keys=left)
    return replace(selection, bindings=tuple(bindings.values()))
