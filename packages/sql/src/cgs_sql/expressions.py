"""Reads the values and conditions of one SELECT."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal, Protocol

from answers.tables import Table
from answers.words import shown
from sqlglot import exp

from .aggregates import PER_PERSON, Selection, of_chosen_row, ordered_row
from .calculations import alike, as_fraction, calculate, expect
from .cautions import NEVER, is_impossible, other_meaning
from .comparisons import compare
from .conversions import as_text, compared, converted, wanted_kind
from .functions import as_number, scalar
from .joins import RegroupedError
from .logic import OPPOSITE, SOME, all_of, any_of, choice, conjuncts, implies, missing, negated, present, within
from .model import (
    NO,
    NULL,
    ONE,
    TRUE,
    YES,
    ZERO,
    AllOf,
    Cell,
    Condition,
    Constant,
    Kind,
    Listed,
    Node,
    Parameter,
    Person,
    Quotient,
    Rank,
    Unknown,
    Value,
    Within,
    kind_of,
)
from .reference import Reference
from .refusal import RefusedError, at
from .scope import Relation, Scope
from .syntax import AGGREGATES, TEXT_FUNCTIONS, bare, items_of, quoted, unsupported
from .texts import check_spelling, columns_in, is_renamed, like, matching

OPERATORS = {"eq": "=", "neq": "<>", "lt": "<", "lte": "<=", "gt": ">", "gte": ">="}
PREDICATES = {
    *OPERATORS,
    "and",
    "or",
    "not",
    "is",
    "in",
    "between",
    "like",
    "ilike",
    "startswith",
    "exists",
    "nullsafeeq",
    "nullsafeneq",
}
NUMBERING = "Write `ROW_NUMBER() OVER (PARTITION BY person ORDER BY day)` with one date column, and keep number 1."


@dataclass
class Context:
    """The inputs of a translation, and what it has found out so far."""

    tables: Mapping[str, Table]
    parameters: Mapping[str, Parameter]
    reference: Reference
    respellings: tuple[str, ...] = ()
    """The edits that would remove the spellings of other databases from the query."""
    marks_unknowns: bool = False
    """Whether this is the second reading that `unknowns.py` describes."""
    inexact_tests: dict[str, exp.Expr] = field(default_factory=dict)
    """For each `TABLE.COLUMN`, the first test whose outcome is unknown for unlisted text."""
    origins: dict[Node, exp.Expr] = field(default_factory=dict)
    """Where each value and condition first occurs."""
    parameter_kinds: dict[str, Kind] = field(default_factory=dict)
    read: dict[str, Table] = field(default_factory=dict)
    """The tables in the SQL, including those that do not affect the result."""
    notes: list[str] = field(default_factory=list)
    entries: int = 0

    def fresh(self) -> Context:
        """Returns the inputs alone, for reading the query again."""
        return Context(self.tables, self.parameters, self.reference, self.respellings, self.marks_unknowns)

    def aside(self) -> Context:
        """Returns the inputs for a reading that is not compared with DuckDB."""
        return Context(self.tables, self.parameters, self.reference.unpatched(), self.respellings)


class Subqueries(Protocol):
    """Reads the subqueries of an expression."""

    context: Context

    def open(self, select: exp.Expr) -> Expressions:
        """Reads the tables and conditions of a subquery that does not depend on the enclosing query."""

    def relation(self, node: exp.Expr, outer: Scope | None = None, *, is_correlated: bool = False) -> Relation:
        """Returns the rows of a subquery."""

    def scalar(self, node: exp.Expr, outer: Scope) -> Value:
        """Returns the only value of a subquery."""


@dataclass(frozen=True)
class Expressions:
    """Reads expressions in a scope."""

    subqueries: Subqueries
    scope: Scope
    aliases: Mapping[str, exp.Expr] = field(default_factory=dict)
    aggregated: Selection | None = None
    """The rows over which aggregates range, where aggregates are allowed."""
    partitioned: Selection | None = None
    """The same for window functions."""
    facts: Condition = TRUE
    """What holds in the branch of a CASE that is being read."""

    @property
    def context(self) -> Context:
        """The state of the translation."""
        return self.subqueries.context

    def value(self, node: exp.Expr) -> Value:
        """Reads a value."""
        with at(node):
            value = self._value(bare(node))
            is_from_text = bare(node).key in TEXT_FUNCTIONS or kind_of(value) == "text"
            if (kind := wanted_kind(bare(node))) == "text":
                value = as_text(value, self.facts)
            elif kind:
                value = converted(bare(node), value, kind, self.context.reference)
            if is_from_text and kind_of(value) in ("number", "boolean"):
                texts = [part.value for part in value.walk() if isinstance(part, Listed)]
                numbers = [Unknown(source, "") for text in texts for source in sorted(columns_in(text))]
                for result in (YES, NO) if kind_of(value) == "boolean" else numbers[:1]:
                    value = choice(self._unknown(bare(node), str(result), *texts), result, value)
        self.context.origins.setdefault(value, node)
        return value

    def holds(self, node: exp.Expr | None, truth: bool = True) -> Condition:
        """Returns whether a condition is true, or whether it is false. With NULLs, it can be neither."""
        if node is None:
            return TRUE
        notes = self.context.notes
        earlier = len(notes)
        with at(node):
            condition = self._holds(bare(node), truth)
        if truth and is_impossible(condition) and not any(NEVER in note for note in notes[earlier:]):
            notes.append(f"{quoted(node)} {NEVER}")
        self.context.origins.setdefault(condition, node)
        return condition

    def arguments(self, node: exp.Expr, selection: Selection) -> tuple[exp.Expr, Selection, Value]:
        """Returns an aggregate without its FILTER, the rows that pass the filter, and the first argument."""
        plain = replace(self, aggregated=None, partitioned=None)
        if isinstance(node, exp.Filter):
            node, selection = node.this, selection.where(plain.holds(node.expression.this))
        argument = node.this
        if not isinstance(node, exp.AggFunc):
            raise unsupported(node)
        if isinstance(node, exp.Count) and (argument is None or isinstance(argument, exp.Star)):
            return node, selection, ONE
        if isinstance(argument, exp.Distinct):
            if not isinstance(node, exp.Count) or len(argument.expressions) != 1:
                raise unsupported(node, "Use DISTINCT only in COUNT, with one value.")
            argument = argument.expressions[0]
        value = plain.value(argument)
        return node, selection, as_number(value) if isinstance(node, (exp.Sum, exp.CountIf)) else value

    def _unknown(self, node: exp.Expr, test: str, *texts: Value) -> Condition:
        """Records a test that unlisted text could meet. Only the second reading lets that happen."""
        context = self.context
        cases = []
        for text in texts:
            for source in sorted(columns_in(text)):
                context.inexact_tests.setdefault(source, node)
                if context.marks_unknowns:
                    cases.append(all_of(present(text), within(Unknown(source, f"{node} {test}"), SOME)))
        return any_of(*cases)

    def _value(self, node: exp.Expr) -> Value:
        match node:
            case exp.Column():
                name = node.name.lower()
                if not node.table and name in self.aliases and not replace(self.scope, parent=None).find(name):
                    others = {alias: one for alias, one in self.aliases.items() if alias != name}
                    return replace(self, aliases=others).value(self.aliases[name])
                return self.scope.column(node.name, node.table)
            case exp.Placeholder():
                if node.name not in self.context.parameters:
                    text = f"The parameter {shown('$' + node.name)} is not defined."
                    raise RefusedError(text, "Add it to the analysis's parameters, or write a constant.")
                return self.context.parameters[node.name]
            case exp.Case() | exp.If():
                return self._case(node)
            case exp.Subquery():
                return self.subqueries.scalar(node, self.scope)
            case exp.Window():
                return self._window(node)
            case exp.Lower() | exp.Upper() | exp.Trim() if (column := unnormalised(node)) is not node:
                tables = self.context.read.values()
                ignores_case = all(("case", "keep") not in table.matching for table in tables)
                if ignores_case and isinstance(person := self.value(column), Person):
                    return person
        if isinstance(node, AGGREGATES):
            if self.aggregated is None:
                raise unsupported(node, f"Aggregate for each person in a CTE, as in {PER_PERSON}.")
            return self._aggregate(node, self.aggregated)
        if node.key in PREDICATES:
            true, false = self.holds(node), self.holds(node, False)
            return choice(true, YES, NO if false == negated(true) else choice(false, NO))
        arguments: list[Value] = []

        def read(argument: exp.Expr) -> Value:
            arguments.append(self.value(argument))
            return arguments[-1]

        value = scalar(node, read)
        self._note_other_meaning(node, arguments)
        return value

    def _note_other_meaning(self, node: exp.Expr, arguments: list[Value]) -> None:
        if not (meaning := other_meaning(node, arguments)):
            return
        if edits := self.context.respellings:
            text = f"The query is written for another database, but here {quoted(node)} {meaning}"
            raise RefusedError(text, f"If you mean that, use DuckDB's spelling: {'; '.join(edits)}.", node)
        self.context.notes.append(f"{quoted(node)} {meaning}")

    def _case(self, node: exp.Case | exp.If) -> Value:
        branches = node.args["ifs"] if isinstance(node, exp.Case) else [node]
        default = node.args.get("default") or node.args.get("false") or exp.Null()
        subject = node.this if isinstance(node, exp.Case) else None
        tests = [self._compare("=", subject, one.this) if subject else self.holds(one.this) for one in branches]
        results = []
        facts = conjuncts(self.facts)
        for test, part in zip([*tests, TRUE], [*(one.args["true"] for one in branches), default], strict=True):
            results.append(replace(self, facts=AllOf((*facts, *conjuncts(test)))).value(part))
            facts += (negated(test),) if isinstance(test, Within) else ()
        *results, value = alike(*results)
        for test, result in reversed(list(zip(tests, results, strict=True))):
            value = choice(test, result, value)
        return value

    def _aggregate(self, node: exp.Expr, rows: Selection) -> Value:
        node, selection, value = self.arguments(node, rows)
        if value.free - {one.row for one in rows.bindings}:
            raise unsupported(node, "Aggregate only the subquery's own columns, and calculate outside it.")
        match node:
            case exp.Count(this=exp.Distinct()):
                result = selection.count_distinct(value)
            case exp.Count():
                result = selection.where(present(value)).count()
            case exp.Sum():
                result = selection.sum(value)
            case exp.CountIf():
                result = selection.sum(choice(compare("<>", value, ZERO), ONE, choice(present(value), ZERO)))
            case exp.Avg():
                above, below = as_fraction(selection.sum(value))
                result = Quotient(above, calculate("times", selection.where(present(value)).count(), below))
            case exp.Min() | exp.LogicalAnd():
                result = selection.extreme("least", value)
            case exp.Max() | exp.LogicalOr():
                result = selection.extreme("most", value)
            case exp.AnyValue() if not value.free:
                result = choice(selection.exists(), value)
            case exp.ArgMin() | exp.ArgMax():
                how: Literal["first", "last"] = "first" if isinstance(node, exp.ArgMin) else "last"
                result = selection.at_extreme(how, value, self.value(node.expression))
                self._note_other_meaning(node, [])
            case _:
                raise unsupported(node)
        return result

    def _window(self, node: exp.Window) -> Value:
        keys = [self.value(key) for key in node.args.get("partition_by") or []]
        rows = self.partitioned
        if rows is None or len(keys) != 1 or not isinstance(keys[0], Person):
            way_out = "Use `OVER (PARTITION BY person)` in a subquery without GROUP BY."
            raise unsupported(node, f"{way_out} For the nearest row, use `arg_max` in a subquery with a date window.")
        if any(one.is_aggregated for one in rows.bindings):
            raise RegroupedError()
        check_identified(keys[0], self.scope.selection)
        order = items_of(node, "order")
        if not isinstance(node.this, (exp.RowNumber, exp.FirstValue)):
            if order:
                raise unsupported(node, "Remove ORDER BY to aggregate all of the person's rows.")
            return self._aggregate(node.this, rows)
        if len(order) != 1 or order[0].args.get("nulls_first"):
            raise unsupported(node, NUMBERING)
        row = ordered_row(self.value(order[0].this))
        binding = rows.repeated()
        if binding is None or binding.row != row or binding.optional or binding.keys:
            raise unsupported(node, "Number the table's rows in a CTE of its own, before any left join or DISTINCT.")
        rank = Rank(Cell(row), binding.rows(rows.condition), "last" if order[0].args.get("desc") else "first")
        if isinstance(node.this, exp.FirstValue):
            return of_chosen_row(self.value(node.this.this), row, rank.rows, rank.how)
        return rank

    def _holds(self, node: exp.Expr, truth: bool) -> Condition:
        every, some = (all_of, any_of) if truth else (any_of, all_of)
        match node:
            case exp.Not():
                return self.holds(node.this, not truth)
            case exp.And() | exp.Or():
                parts = [self.holds(part, truth) for part in node.flatten(unnest=False)]
                return every(*parts) if isinstance(node, exp.And) else some(*parts)
            case exp.Between():
                low, high = node.args["low"], node.args["high"]
                return every(self._compare(">=", node.this, low, truth), self._compare("<=", node.this, high, truth))
            case exp.In() if node.args.get("query"):
                return self._in_subquery(node, truth)
            case exp.In():
                return some(*(self._compare("=", node.this, one, truth) for one in node.expressions))
            case exp.Like() | exp.ILike() | exp.StartsWith():
                return self._like(node, truth != bool(node.args.get("negate")))
            case exp.Is() | exp.NullSafeEQ() | exp.NullSafeNEQ():
                both_null = all_of(missing(self.value(node.this)), missing(self.value(node.expression)))
                same = any_of(self._compare("=", node.this, node.expression), both_null)
                return same if truth != isinstance(node, exp.NullSafeNEQ) else negated(same)
            case exp.Exists():
                found = self.subqueries.relation(node.this, self.scope, is_correlated=True).selection.exists()
                return found if truth else negated(found)
        if node.key in OPERATORS:
            return self._compare(OPERATORS[node.key], node.this, node.expression, truth)
        written = self.value(node)
        value = converted(node, written, "boolean", self.context.reference)
        if kind_of(value) == "number":
            return compare("<>" if truth else "=", value, ZERO)
        condition = compare("=", expect(value, "boolean"), YES if truth else NO)
        return any_of(condition, self._unknown(node, str(truth), written)) if columns_in(written) else condition

    def _compare(self, operator: str, left: exp.Expr, right: exp.Expr, truth: bool = True) -> Condition:
        values = self.value(left), self.value(right)
        if isinstance(values[0], Person) and isinstance(bare(right), exp.Literal):
            return self._without_placeholder(values[0], operator if truth else OPPOSITE[operator], bare(right))
        if isinstance(values[0], Person) and values[0] == values[1] and bare(left).key != bare(right).key:
            raise unsupported(left, "Remove this condition. The import has already normalised the identifiers.")
        for value, other, node in ((*values, right), (values[1], values[0], left)):
            if isinstance(other, Parameter):
                self.context.parameter_kinds[other.name] = kind_of(value)
            elif isinstance(other, Constant) and other.kind == "text" and operator in ("=", "<>"):
                with at(node):
                    check_spelling(value, other.text, other.text.__eq__, is_equality=True)
        reference = self.context.reference
        operator = operator if truth else OPPOSITE[operator]
        condition = compared(operator, (bare(left), bare(right)), values, reference)
        texts = [one for one in values if columns_in(one)]
        is_converted = any(not isinstance(one, Parameter) and kind_of(one) != "text" for one in values)
        is_inexact = operator not in ("=", "<>") or is_converted or len(texts) > 1 or any(map(is_renamed, texts))
        if texts and NULL not in values and is_inexact:
            return any_of(condition, self._unknown(left, f"{operator} {right}", *texts))
        return condition

    def _without_placeholder(self, person: Person, operator: str, constant: exp.Expr) -> Condition:
        """Reads `person <> '0'`. The import has removed these rows, unless 0 is a valid identifier."""
        context = self.context
        has_ids = any(table.person_kind == "id" for table in context.read.values())
        if operator != "<>" or constant.name not in (("",) if has_ids else ("", "0")):
            way_out = "Remove the condition. A placeholder that is a valid ID, such as 0, then counts as one person."
            raise RefusedError("A value of type person cannot be compared with a constant.", way_out)
        context.reference.patch(constant, lambda _: exp.Literal.string(""))
        return person.present

    def _like(self, node: exp.Expr, truth: bool) -> Condition:
        if not node.expression.is_string:
            raise unsupported(node, "Use a constant pattern, as in `code LIKE 'E11%'`.")
        pattern = node.expression.name
        value = expect(self.value(node.this), "text")
        is_like = like(pattern, ignores_case=isinstance(node, exp.ILike))
        accepts = (lambda text: text.startswith(pattern)) if isinstance(node, exp.StartsWith) else is_like
        check_spelling(value, pattern, accepts)
        return any_of(matching(value, accepts, is_negated=not truth), self._unknown(node, str(truth), value))

    def _in_subquery(self, node: exp.In, truth: bool) -> Condition:
        relation = self.subqueries.relation(node.args["query"], self.scope)
        match self.value(node.this), relation.columns:
            case Person() as outer, [(_, Person() as inner)]:
                if truth:
                    return all_of(outer.present, relation.selection.where(inner.present).exists())
                check_identified(outer, self.scope.selection)
                check_identified(inner, relation.selection)
                return negated(relation.selection.exists())
        raise unsupported(node, "Write `person IN (SELECT person FROM …)`, or list the values.")


def unnormalised(node: exp.Expr) -> exp.Expr:
    """Returns the column in `lower(trim(x))`, which is how identifiers are compared anyway, or else the node."""
    inner = bare(node)
    while isinstance(inner, (exp.Lower, exp.Upper, exp.Trim)) and not inner.expression:
        inner = bare(inner.this)
    return inner if isinstance(inner, exp.Column) else node


def check_identified(person: Person, selection: Selection) -> None:
    """Refuses a person column that can be NULL, where SQL would let such rows of different people affect each other."""
    if not implies(selection.condition, person.present):
        raise RefusedError(
            "This person column can be NULL.", "Use the person column of the table before the LEFT JOIN."
        )
