"""Reads the outermost SELECT: which people it counts, in which groups and with which measures."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from answers.tables import is_clean
from answers.words import shown
from sqlglot import exp

from .aggregates import PER_PERSON, Selection
from .expressions import Context, Expressions, has_aggregate
from .joins import exists, regrouped
from .logic import given
from .measures import Measure, Measures
from .model import FALSE, NULL, TRUE, Cell, Condition, Person, Pick, Rows, Value, choices_of, divisions_in
from .refusal import RefusedError, at
from .relations import Relations, by_ordinal, group_keys, on_rows
from .substitution import closed, unmatched
from .syntax import bare, quoted, unsupported

OUTERMOST = {
    "having": "Remove it. The answer hides small groups, and the analysis sets the smallest group to show.",
    "qualify": "Choose the rows in a CTE.",
    "distinct": "Remove it, and use GROUP BY with `COUNT(DISTINCT person)`.",
}


@dataclass(frozen=True)
class Output:
    """A column of the SQL's result."""

    position: int
    node: exp.Expr
    name: str
    label: str | None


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


def analyse(select: exp.Select, context: Context) -> Analysis:
    """Reads a query. Raises `RefusedError`."""
    for name, way_out in OUTERMOST.items():
        if select.args.get(name):
            raise RefusedError(f"The outermost SELECT cannot have {name.upper()}.", way_out, select.args[name])
    if not any(map(has_aggregate, select.expressions)):
        way_out = "Select `COUNT(DISTINCT person)`, COUNT, SUM or AVG in the outermost SELECT, and group by the rest."
        raise RefusedError(
            "An answer cannot list rows.", way_out, select.expressions[0] if select.expressions else select
        )
    expressions = Relations(context).open(select)
    outputs = outputs_of(select)
    keys = read_keys(select, expressions, [one for one in outputs if not has_aggregate(one.node)])
    selection = divided(expressions.scope.selection, keys, context)
    with at(select.args.get("where")):
        population = selection.exists()
        if population == FALSE:
            raise RefusedError(
                "No row can meet these conditions.", "Check for a contradiction, or for `= NULL` instead of `IS NULL`."
            )
    groups = []
    for value, key in keys.items():
        binding = next((one for one in selection.bindings if one.row in value.free), None)
        is_plain = isinstance(value, Cell) or (isinstance(value, Pick) and value.how == "only")
        is_named = isinstance(key.node, exp.Column) and not is_plain
        output = replace(key, label=label_of(key.node.this)) if is_named else key
        if binding:
            groups.append(Group(output, closed(value, binding.row), binding.rows(TRUE)))
        else:
            groups.append(Group(output, given(population, value), None))
    reader = Measures(expressions, on_rows(selection), population)
    measures = [(one, reader.read(one.node)) for one in outputs if has_aggregate(one.node)]
    return Analysis(select, context, population, groups, measures)


def outputs_of(select: exp.Select) -> list[Output]:
    """Names the columns of the result. A measure without an alias gets a name such as `sum_amount`."""
    outputs: list[Output] = []
    for position, node in enumerate(select.expressions):
        taken = {one.name.lower() for one in outputs}
        name, label = node.alias, None
        if name:
            if not is_clean(name) or not name.isprintable() or name.lower() in taken or re.search(r"=|\.rows$", name):
                way_out = "Use a short, unique name without control characters or `=`."
                raise RefusedError(f"{shown(name)} cannot be the name of this column.", way_out, node.args["alias"])
            label = label_of(node.args["alias"])
        else:
            function, column = node.find(exp.AggFunc), node.find(exp.Column)
            name = "_".join(filter(None, [function.key if function else "", column.name if column else ""]))
            while name.lower() in taken:
                name += f"_{position + 1}"
        outputs.append(Output(position, node, name, label))
    return outputs


def label_of(name: exp.Identifier) -> str:
    """Returns "Total cost" for `total_cost`, and a quoted name as it is."""
    words = name.name.replace("_", " ").strip()
    return name.name if name.quoted else words[:1].upper() + words[1:]


def read_keys(select: exp.Select, expressions: Expressions, outputs: list[Output]) -> dict[Value, Output]:
    """Returns the groups in the order of ORDER BY and then SELECT."""
    grouped_by = {expressions.value(node): node for node in group_keys(select)}
    keys: dict[Value, Output] = {}
    for output in outputs:
        with at(output.node):
            if output.node.find(exp.Window) and not output.node.find(exp.Select):
                raise unsupported(output.node, "Remove this column. The answer shows the total and each group's share.")
            value = expressions.value(output.node)
            if isinstance(value, Person):
                raise RefusedError(
                    "An answer cannot list people.", f"Group by the person only in a CTE, as in {PER_PERSON}."
                )
            if value not in grouped_by:
                way_out = "Write GROUP BY ALL. If an alias is also the name of a column, GROUP BY means the column."
                raise RefusedError(f"{quoted(bare(output.node))} is not in GROUP BY.", way_out)
            if keys.setdefault(value, output) is not output:
                raise RefusedError("This group is selected twice.", "Remove one of the columns.")
    for value, node in grouped_by.items():
        if value not in keys:
            raise RefusedError("This group is not selected.", "Add it to the list after SELECT.", node)
    return {value: keys[value] for value in [*read_order(select, expressions, list(keys)), *keys]}


def read_order(select: exp.Select, expressions: Expressions, keys: list[Value]) -> list[Value]:
    """Returns the groups in ORDER BY."""
    values = []
    for ordered in select.args["order"].expressions if select.args.get("order") else []:
        node = by_ordinal(ordered.this, select)
        if node is ordered.this and isinstance(node, exp.Column) and not node.table:
            node = expressions.aliases.get(node.name.lower(), node)
        for one in select.expressions[: len(keys)] if isinstance(node, exp.Var) else [node]:
            is_reversed = ordered.args.get("desc") or ordered.args.get("nulls_first")
            if is_reversed or has_aggregate(one) or (value := expressions.value(one)) not in keys:
                way_out = "Remove this from ORDER BY, and sort the exported answer."
                raise RefusedError("An answer can be ordered only by its groups, ascending.", way_out, ordered)
            values.append(value)
    if any(list(choices_of(value)) != sorted(choices_of(value)) for value in values):
        expressions.subqueries.context.notes.append(
            "Text groups appear in the order of the description or the CASE, not alphabetically."
        )
    return values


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
                    raise regrouped()
                bindings[row] = replace(binding, divided=binding.if_matched(own), keys=left)
    return replace(selection, bindings=tuple(bindings.values()))
