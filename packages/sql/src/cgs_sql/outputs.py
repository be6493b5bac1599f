"""The columns of the SQL's result, and their names."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from itertools import count

from answers.people_3.labels import capitalised
from answers.tables import is_clean
from answers.words import shown
from sqlglot import exp

from .refusal import RefusedError
from .syntax import AGGREGATES, bare

NAME = "usual_name"
"""Holds the name of an expression that a rewrite has created."""


@dataclass(frozen=True)
class Output:
    """A column of the answer."""

    position: int | None
    """The place in the SQL's result, or None for a measure that is only used in a calculation or a condition."""
    node: exp.Expr
    name: str
    label: str | None

    @property
    def rank(self) -> float:
        """Orders the selected columns before the others."""
        return math.inf if self.position is None else self.position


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
            label = identifier_label(node.args["alias"])
        else:
            name = usual_name(node)
            while name.lower() in taken:
                name += f"_{position + 1}"
        outputs.append(Output(position, node, name, label))
    return outputs


def usual_name(node: exp.Expr, prefix: str = "") -> str:
    """Joins the names of an expression's first aggregate and first column."""
    if NAME in node.meta:
        return str(node.meta[NAME])
    function, column = node.find(exp.AggFunc), node.find(exp.Column)
    return "_".join(filter(None, [prefix or (function.key if function else ""), column.name if column else ""]))


def free_name(node: exp.Expr, taken: set[str], prefix: str = "") -> str:
    """Returns a name that no column has yet."""
    name = usual_name(node, prefix)
    return next(one for number in count(1) if (one := f"{name}_{number}" if number > 1 else name).lower() not in taken)


def calculated_label(output: Output) -> str:
    """Returns a heading for an expression without an alias. Its first aggregate would be a misleading name."""
    is_function = isinstance(bare(output.node), AGGREGATES) or NAME in output.node.meta
    return label_of(output.name) if is_function else f"Column {(output.position or 0) + 1}"


def identifier_label(name: exp.Identifier) -> str:
    """Returns "Total cost" for `total_cost`, and a quoted name as it is."""
    return name.name if name.quoted else label_of(name.name)


def label_of(name: str) -> str:
    """Turns a name into a heading."""
    return capitalised(name.replace("_", " ").strip())
