"""Prints the facts about the Python SDK and `cgs_job` on which programs can rely: `python_api.py CHECKOUT`."""

from __future__ import annotations

import ast
import sys
from pathlib import Path

import griffe

MODULES = {"cgs": "packages/python/src", "cgs_job": "packages/jobs/src/cgs_jobs/inside"}
EXPORTING_MODULES = ("cgs", "cgs.testing", "cgs_job")
ENTRY_POINTS = ("cgs.filesystem.CleanRoomFileSystem",)
"""Classes that users reach through another library."""
INTERNAL = {"Data.raw"}
"""Inherited attributes that a class declares only for the type checker."""
PROMISED_LABELS = {"async", "classmethod", "dataclass", "staticmethod", "writable"}


class Listing:
    """The exported objects, and the classes that their signatures expose."""

    def __init__(self, checkout: Path) -> None:
        loader = griffe.GriffeLoader(
            search_paths=[checkout / path for path in MODULES.values()], allow_inspection=False
        )
        for module in MODULES:
            loader.load(module, try_relative_path=False)
        self.objects = loader.modules_collection
        self.facts: set[str] = set()
        exports = {
            f"{module}.{name}": self.objects[f"{module}.{name}"]
            for module in EXPORTING_MODULES
            for name in self.objects[module].exports
        }
        self.names = {export.canonical_path: name for name, export in exports.items()}
        """The name under which each definition is listed, which does not depend on the module that defines it."""
        self.exported = {*self.names, *ENTRY_POINTS}
        for name, export in exports.items():
            self.describe(name, export)
        for path in ENTRY_POINTS:
            self.class_name(self.objects[path])

    def class_name(self, definition: griffe.Class) -> str:
        if definition.canonical_path not in self.names:
            self.names[definition.canonical_path] = definition.name
            self.describe(definition.name, definition)
        return self.names[definition.canonical_path]

    def describe(self, name: str, member: griffe.Object | griffe.Alias) -> None:
        definition = member.final_target if isinstance(member, griffe.Alias) else member
        self.facts |= {f"{name}: {label}" for label in {definition.kind.value, *(definition.labels & PROMISED_LABELS)}}
        if isinstance(definition, griffe.Class):
            self.describe_class(name, definition)
        elif isinstance(definition, griffe.Function):
            self.describe_function(name, definition)
        elif isinstance(definition, griffe.Attribute) and definition.annotation is not None:
            self.facts.add(f"{name}: is {self.text(definition.annotation)}")

    def describe_class(self, name: str, definition: griffe.Class) -> None:
        for ancestor in [definition, *definition.mro()]:
            self.facts |= {f"{name}: extends {self.text(base)}" for base in ancestor.bases}
        for member_name, member in definition.all_members.items():
            path = f"{name}.{member_name}"
            is_public = not member_name.startswith("_") or member_name.endswith("__")
            is_internal = not self.can_construct(definition) if member_name == "__init__" else path in INTERNAL
            if is_public and not is_internal:
                self.describe(path, member)

    def can_construct(self, definition: griffe.Class) -> bool:
        """Returns whether a program can import the class, and the SDK's classes that its constructor requires."""
        annotations = (parameter.annotation for parameter in definition.parameters)
        names = (part for one in annotations if isinstance(one, griffe.Expr) for part in one.iterate(flat=True))
        paths = (name.canonical_path for name in names if isinstance(name, griffe.ExprName))
        classes = (self.objects[path] for path in paths if is_own(path) and self.objects[path].is_class)
        return all(one.canonical_path in self.exported for one in [definition, *classes])

    def describe_function(self, name: str, function: griffe.Function) -> None:
        self.facts.add(f"{name}: returns {self.text(function.returns)}")
        parameters = [parameter for parameter in function.parameters if parameter.name not in {"self", "cls"}]
        for position, parameter in enumerate(parameters):
            stars = {"variadic positional": "*", "variadic keyword": "**"}.get(parameter.kind.value)
            subject = f"{name}({stars or parameter.name})"
            facts = {f"accepts {one}" for one in self.alternatives(parameter.annotation)}
            if not stars:
                default = parameter.default
                facts.add("required" if default is None else f"defaults to {self.text(default)}")
                if "positional" in parameter.kind.value:
                    facts.add(f"position {position}")
                if "keyword" in parameter.kind.value:
                    facts.add("keyword")
            self.facts |= {f"{subject}: {fact}" for fact in facts}

    def alternatives(self, annotation: object) -> set[str]:
        """Returns the members of a union."""
        return {ast.unparse(member) for member in union_members(ast.parse(self.text(annotation), mode="eval").body)}

    def text(self, expression: object) -> str:
        """Prints an annotation or a default value, and expands the aliases and constants of the SDK."""
        if not isinstance(expression, griffe.Expr):
            return str(expression)
        if isinstance(expression, griffe.ExprName | griffe.ExprAttribute):
            path = expression.canonical_path
            if not is_own(path):
                return path.rpartition(".")[2]
            definition = self.objects[path]
            if definition.is_class:
                return self.class_name(definition)
            is_type_variable = str(getattr(definition, "value", "")).startswith("TypeVar(")
            return "TypeVar" if is_type_variable else self.text(getattr(definition, "value", definition.name))
        return "".join(self.text(part) for part in expression.iterate(flat=False))


def is_own(path: str) -> bool:
    return path.partition(".")[0] in MODULES


def union_members(node: ast.expr) -> list[ast.expr]:
    match node:
        case ast.BinOp(left, ast.BitOr(), right):
            return union_members(left) + union_members(right)
        case ast.Subscript(ast.Name("Union"), ast.Tuple(members)):
            return [one for member in members for one in union_members(member)]
        case ast.Subscript(ast.Name("Literal") as literal, ast.Tuple(values)):
            return [ast.Subscript(literal, value) for value in values]
    return [node]


if __name__ == "__main__":
    print(*sorted(Listing(Path(sys.argv[1])).facts), sep="\n")
