"""Reads rustdoc's JSON output, and prints its types as source code that compiles outside the documented crates.

The format is described at https://docs.rs/rustdoc-types.
"""

from __future__ import annotations

import json
import re
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

Json = Any
FORMAT_VERSION = 57
"""The format of the release compiler's rustdoc."""

FACADES = {"alloc": "std", "axum_core": "axum", "core": "std", "serde_core": "serde"}
"""Crates whose items users import from another crate."""
NESTED_EXPORTS = {"axum", "serde", "std", "tokio"}
"""Third-party crates that export their items from a top-level module. The others export them from their root."""
PRELUDE = re.compile(
    r"std::\w+::(AsRef|Box|Clone|Copy|Default|Eq|Fn|FnMut|FnOnce|From|Future|Into|IntoIterator|Iterator|Option|Ord"
    r"|PartialEq|PartialOrd|Send|Sized|String|Sync|Unpin|Vec)"
)


def variant(value: Json) -> tuple[str, Json]:
    """Returns the tag and the content of a serialised enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


@dataclass(frozen=True)
class Item:
    """An item of a documented crate."""

    crate: Json = field(compare=False, repr=False)
    crate_name: str
    id: int

    @property
    def data(self) -> Json:
        return self.crate["index"][str(self.id)]

    @property
    def name(self) -> str:
        return str(self.data["name"])

    @property
    def kind(self) -> str:
        return variant(self.data["inner"])[0]

    @property
    def inner(self) -> Json:
        return variant(self.data["inner"])[1]

    def children(self, ids: Iterable[int | None]) -> list[Item]:
        """Returns the items with these IDs, without the private ones."""
        return [Item(self.crate, self.crate_name, id) for id in ids if id is not None]

    def definition_path(self, id: int) -> tuple[str, ...]:
        """Returns the path at which a referenced item is defined, which may contain private modules."""
        return tuple(self.crate["paths"][str(id)]["path"])


class Workspace:
    """The documented crates, and the items that their public crates expose."""

    def __init__(self, files: Iterable[Path], public_crates: Sequence[str]) -> None:
        self.definitions: dict[tuple[str, ...], Item] = {}
        for file in files:
            crate = json.loads(file.read_text())
            if crate["format_version"] != FORMAT_VERSION:
                raise ValueError(f"{file} has format {crate['format_version']}, but {FORMAT_VERSION} is required")
            for id, summary in crate["paths"].items():
                # A function or macro can share its path with a module or type.
                is_shadowed = summary["kind"] in {"function", "macro"} and tuple(summary["path"]) in self.definitions
                if summary["crate_id"] == 0 and id in crate["index"] and not is_shadowed:
                    self.definitions[tuple(summary["path"])] = Item(crate, file.stem, int(id))
        self.exports: dict[Item, list[str]] = {}
        """The paths by which users can name each item. The first path is used in signatures."""
        self.third_party: dict[tuple[str, ...], str] = {}
        """The third-party items that the workspace re-exports."""
        self.public_crates = public_crates
        for name in dict.fromkeys([*public_crates, *(path[0] for path in self.definitions)]):
            self.find_exports(name)
        self.exposed = {item for item, paths in self.exports.items() if self.is_public(paths[0])}
        self.pending = deque(self.exposed)
        """The exposed items that have no checks yet."""

    def is_public(self, path: str) -> bool:
        return path.partition("::")[0] in self.public_crates

    def find_exports(self, crate_name: str) -> None:
        """Records the paths of a crate's public items, shortest first."""
        modules = deque([(crate_name, self.definitions[crate_name,])])
        while modules:
            prefix, module = modules.popleft()
            for child in module.children(module.inner["items"]):
                is_import = child.kind == "use"
                item = self.find(child, child.inner["id"]) if is_import else child
                path = f"{prefix}::{child.inner['name'] if is_import else child.name}"
                if item is None:
                    self.third_party.setdefault(child.definition_path(child.inner["id"]), path)
                elif is_import and child.inner["is_glob"]:
                    modules.append((prefix, item))
                else:
                    self.exports.setdefault(item, []).append(path)
                    if item.kind == "module":
                        modules.append((path, item))

    def find(self, user: Item, id: int) -> Item | None:
        """Returns the item to which `user` refers, unless it belongs to a third-party crate."""
        if str(id) in user.crate["index"] and user.crate["index"][str(id)]["crate_id"] == 0:
            return Item(user.crate, user.crate_name, id)
        return self.definitions.get(user.definition_path(id))

    def public_path(self, user: Item, id: int) -> str:
        """Returns the path by which users name an item. An item of an internal crate thereby becomes exposed."""
        item, definition = self.find(user, id), user.definition_path(id)
        if item is None:
            crate_name, *modules, name = definition
            crate_name = FACADES.get(crate_name, crate_name)
            path = "::".join([crate_name, *(modules[:1] if crate_name in NESTED_EXPORTS else []), name])
            return name if PRELUDE.fullmatch(path) else self.third_party.get(definition, path)
        if item not in self.exports:
            raise ValueError(f"{'::'.join(definition)} appears in a public signature, but has no public path")
        self.expose(item)
        return self.exports[item][0]

    def expose(self, item: Item) -> None:
        if item not in self.exposed:
            self.exposed.add(item)
            self.pending.append(item)

    def expose_earlier_names(self, item: Item) -> None:
        """Exposes the deprecated aliases of a type, by which programs for earlier releases name it."""
        for alias in self.exports:
            if alias.kind == "type_alias" and alias.data["deprecation"]:
                target = alias.inner["type"].get("resolved_path")
                if target and self.find(alias, target["id"]) == item:
                    self.expose(alias)


@dataclass(frozen=True)
class Printer:
    """Prints the types and bounds that appear in an item."""

    workspace: Workspace
    item: Item
    self_type: str = "Self"
    elided_lifetime: str = "'_"
    impl_prefix: str = "impl "

    def type(self, value: Json) -> str:  # noqa: PLR0911
        match variant(value):
            case "resolved_path", path:
                return self.path(path)
            case "generic" | "primitive", name:
                return {"Self": self.self_type, "never": "!"}.get(name, str(name))
            case "tuple", types:
                return f"({', '.join(map(self.type, types))}{',' if len(types) == 1 else ''})"
            case "slice", element:
                return f"[{self.type(element)}]"
            case "array", array:
                return f"[{self.type(array['type'])}; {array['len']}]"
            case "borrowed_ref", reference:
                lifetime = f"{self.lifetime(reference['lifetime'])} ".removeprefix("'_ ")
                target = self.type(reference["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                return f"&{lifetime}{'mut ' if reference['is_mutable'] else ''}{target}"
            case "impl_trait", bounds:
                return self.impl_prefix + self.bounds(bounds)
            case "dyn_trait", dynamic:
                traits = [self.binder(one["generic_params"]) + self.path(one["trait"]) for one in dynamic["traits"]]
                lifetimes = [self.lifetime(dynamic["lifetime"])] if dynamic["lifetime"] else []
                return f"dyn {' + '.join(traits + lifetimes)}"
            case "function_pointer", pointer:
                inputs, output = [type for _, type in pointer["sig"]["inputs"]], pointer["sig"]["output"]
                return f"{self.binder(pointer['generic_params'])}fn{self.call(inputs, output)}"
            case "qualified_path", path:
                return f"<{self.type(path['self_type'])} as {self.path(path['trait'])}>::{path['name']}"
        raise ValueError(f"unsupported type in {self.item.name}: {value}")

    def lifetime(self, name: str | None) -> str:
        return self.elided_lifetime if name in {None, "'_"} else str(name)

    def call(self, inputs: list[Json], output: Json) -> str:
        """Prints the signature of a closure or function pointer, which has its own elided lifetimes."""
        inner = Printer(self.workspace, self.item, self.self_type)
        return f"({', '.join(map(inner.type, inputs))}){f' -> {inner.type(output)}' if output else ''}"

    def path(self, path: Json, extra_arguments: Iterable[str] = ()) -> str:
        name = self.workspace.public_path(self.item, path["id"])
        kind, content = variant(path["args"] or {"angle_bracketed": {"args": [], "constraints": []}})
        if kind == "parenthesized":
            return name + self.call(content["inputs"], content["output"])
        constraints = map(self.constraint, content["constraints"])
        return name + angled([*map(self.argument, content["args"]), *constraints, *extra_arguments])

    def argument(self, argument: Json) -> str:
        kind, content = variant(argument)
        if kind == "lifetime":
            return self.lifetime(content)
        return self.type(content) if kind == "type" else str(content["expr"])

    def constraint(self, constraint: Json) -> str:
        kind, content = variant(constraint["binding"])
        return str(constraint["name"]) + (
            f" = {self.argument(content)}" if kind == "equality" else f": {self.bounds(content)}"
        )

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(map(self.bound, bounds))

    def bound(self, bound: Json) -> str:
        kind, content = variant(bound)
        if kind == "outlives":
            return self.lifetime(content)
        if kind == "use":
            return f"use<{', '.join(self.lifetime(variant(captured)[1]) for captured in content)}>"
        modifier = "?" if content["modifier"] == "maybe" else ""
        return self.binder(content["generic_params"]) + modifier + self.path(content["trait"])

    def binder(self, parameters: list[Json]) -> str:
        return f"for{angled(one['name'] for one in parameters)} " if parameters else ""

    def generics(self, generics: Json) -> Generics:
        lifetimes, types, constants, predicates = [], [], [], []
        for parameter in generics["params"]:
            name, (kind, content) = parameter["name"], variant(parameter["kind"])
            if kind == "lifetime":
                lifetimes.append(name)
                predicates += [f"{name}: {longer}" for longer in content["outlives"]]
            elif kind == "const":
                constants.append((name, self.type(content["type"])))
            elif not content["is_synthetic"]:
                types.append(name)
                predicates += [f"{name}: {self.bound(bound)}" for bound in content["bounds"]]
        for kind, content in map(variant, generics["where_predicates"]):
            if kind == "lifetime_predicate":
                predicates.append(f"{content['lifetime']}: {' + '.join(content['outlives'])}")
            else:
                subject = self.binder(content["generic_params"]) + self.type(content["type"])
                predicates.append(f"{subject}: {self.bounds(content['bounds'])}")
        return Generics(tuple(lifetimes), tuple(types), tuple(constants), tuple(predicates))


@dataclass(frozen=True)
class Generics:
    """Generic parameters, with all their bounds as `where` predicates."""

    lifetimes: tuple[str, ...] = ()
    types: tuple[str, ...] = ()
    constants: tuple[tuple[str, str], ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: Generics) -> Generics:
        return Generics(
            self.lifetimes + other.lifetimes,
            self.types + other.types,
            self.constants + other.constants,
            self.predicates + other.predicates,
        )

    def parameters(self) -> str:
        return angled([*self.lifetimes, *self.types, *(f"const {name}: {type}" for name, type in self.constants)])

    def arguments(self) -> str:
        return angled([*self.lifetimes, *self.types, *(name for name, _ in self.constants)])

    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""


def angled(parts: Iterable[str]) -> str:
    """Returns a list in angle brackets, or nothing if it is empty."""
    text = ", ".join(parts)
    return f"<{text}>" if text else ""
