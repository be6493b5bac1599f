"""Recognises the roundings, casts and guards around a figure, which an answer ignores."""

from __future__ import annotations

from sqlglot import exp

from .syntax import bare, outer_parts


def ignored_wrapper(node: exp.Expr) -> exp.Expr | None:
    """Returns the figure within a rounding, a numeric cast, or a guard against NULL or a zero divisor."""
    match node:
        case exp.Round():
            return bare(node.this)
        case exp.Cast() if node.to.is_type(*exp.DataType.NUMERIC_TYPES):
            return bare(node.this)
        case exp.Nullif() if is_zero(node.expression):
            return bare(node.this)
        case exp.Coalesce(expressions=[fallback]) if is_zero(fallback):
            return bare(node.this)
        case exp.If() if not isinstance(node.parent, exp.Case):
            return guarded(node, node.args.get("false"))
        case exp.Case(this=None) if len(node.args["ifs"]) == 1:
            return guarded(node.args["ifs"][0], node.args.get("default"))
    return None


def kept_decimals(node: exp.Expr) -> int | None:
    """Returns the number of decimals to which a node rounds, or None if it does not round."""
    if isinstance(node, exp.Round):
        decimals = node.args.get("decimals") or exp.Literal.number(0)
        return int(decimals.to_py()) if decimals.is_int else -1
    if isinstance(node, exp.Cast) and node.to.is_type("decimal") and (sizes := node.to.expressions):
        return int(sizes[1].name) if len(sizes) == 2 and sizes[1].name.isdecimal() else 0
    return 0 if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.INTEGER_TYPES) else None


def is_outermost(node: exp.Expr) -> bool:
    """Returns whether nothing but another wrapper is applied to a figure before it is shown or sorted."""
    parent = node.parent
    while parent and (isinstance(parent, (exp.Paren, exp.Alias)) or ignored_wrapper(parent)):
        parent = parent.parent
    if isinstance(parent, exp.Ordered):
        return True
    return isinstance(parent, exp.Select) and (parent.parent is None or is_outermost(parent.parent))


def is_divisor(node: exp.Expr) -> bool:
    """Returns whether a quotient has no figure if this node is 0."""
    while isinstance(node.parent, (exp.Paren, exp.Cast, exp.Mul, exp.Sqrt, exp.Alias, exp.Select, exp.Subquery)):
        node = node.parent
    return isinstance(node.parent, exp.Div) and (node.arg_key == "expression" or is_divisor(node.parent))


def guarded(branch: exp.If, otherwise: exp.Expr | None) -> exp.Expr | None:
    """Returns the quotient in `CASE WHEN b > 0 THEN a / b ELSE 0 END`, or in the same with `b = 0`."""
    test, quotient, fallback = bare(branch.this), branch.args["true"], otherwise
    if isinstance(test, exp.EQ):
        quotient, fallback = fallback, quotient
    if not isinstance(test, (exp.EQ, exp.NEQ, exp.GT)) or not is_zero(test.expression) or quotient is None:
        return None
    divisors = [one.expression for one in outer_parts(quotient) if isinstance(one, exp.Div)]
    is_guard = unwrapped_divisor(test.this) in map(unwrapped_divisor, divisors)
    is_empty = fallback is None or isinstance(fallback, exp.Null) or is_zero(fallback)
    return bare(quotient) if is_guard and is_empty else None


def unwrapped_divisor(node: exp.Expr) -> exp.Expr:
    """Returns a divisor without casts, NULLIF and a factor of 1.0."""
    node = bare(node)
    if isinstance(node, exp.Mul) and node.expression.is_number and node.expression.to_py() == 1:
        return unwrapped_divisor(node.this)
    return unwrapped_divisor(node.this) if isinstance(node, (exp.Cast, exp.Nullif)) else node


def is_zero(node: exp.Expr) -> bool:
    """Returns whether a node is the number 0."""
    return bool(node.is_number and not node.to_py())


def unwrapped(node: exp.Expr) -> exp.Expr:
    """Returns the figure within an `ignored_wrapper`, whose operands may already have been patched."""
    if isinstance(node, (exp.Case, exp.If)):
        branch = node.args["ifs"][0] if isinstance(node, exp.Case) else node
        otherwise = node.args.get("default") or node.args.get("false")
        return exp.Paren(this=otherwise if isinstance(bare(branch.this), exp.EQ) else branch.args["true"])
    return exp.Paren(this=node.this)
