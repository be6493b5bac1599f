"""Writes a Rust program that uses every exposed item of the public crates as strictly as a user could."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rustdoc import Generics, Item, Printer, Workspace, angled, variant

if TYPE_CHECKING:
    from collections.abc import Iterator

UNCHECKED_TRAITS = {"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"} | {
    # Almost any private field can remove these two.
    "RefUnwindSafe",
    "UnwindSafe",
}
"""Traits that stable Rust cannot require, or that the crates do not promise."""
THIS = "'this"
"""The name given to the elided lifetime of `&self`."""


def program(workspace: Workspace) -> str:
    """Returns one block of checks for each exposed item, sorted by path."""
    blocks = {}
    while workspace.pending:
        item = workspace.pending.popleft()
        workspace.expose_earlier_names(item)
        paths = workspace.exports[item]
        lines = "".join(f"    {line}\n" for line in checks(Printer(workspace, item), paths))
        blocks[paths[0], item.kind] = f"const _: () = {{\n{lines}}};\n"
    imports = (f"use {path} as _;\n" for path in sorted(workspace.third_party.values()) if workspace.is_public(path))
    return "".join([*imports, *(block for _, block in sorted(blocks.items()))])


def function(name: str, generics: Generics, parameters: str, output: str, body: str) -> str:
    result = f" -> {output}" if output else ""
    return f"fn {name}{generics.parameters()}({parameters}){result}{generics.where()} {{ {body} }}"


def checks(printer: Printer, paths: list[str]) -> Iterator[str]:
    item, path = printer.item, paths[0]
    yield from (f"use {one} as _;" for one in paths)
    if item.kind == "function":
        yield from calls(printer, path, Generics())
    elif item.kind == "constant":
        yield f"const _: {printer.type(item.inner['type'])} = {path};"
    elif item.kind == "static":
        yield function("_static", Generics(), "", f"&'static {printer.type(item.inner['type'])}", f"&{path}")
    elif item.kind == "trait":
        yield from trait_checks(printer, path)
    elif item.kind in {"struct", "enum", "type_alias"}:
        yield from type_checks(printer, paths)
    elif item.kind not in {"module", "macro"}:
        raise ValueError(f"{path} has the unsupported kind {item.kind}")


def type_checks(printer: Printer, paths: list[str]) -> Iterator[str]:
    item, path = printer.item, paths[0]
    generics = printer.generics(item.inner["generics"])
    own, *synonyms = (one + generics.arguments() for one in paths)
    printer = replace(printer, self_type=own)
    if item.kind == "type_alias":
        synonyms.append(printer.type(item.inner["type"]))
    for number, synonym in enumerate(synonyms):
        yield function(f"_same_{number}", generics, f"value: *const {own}", f"*const {synonym}", "value")
    if item.kind == "struct":
        yield from shape_checks(printer, path, generics)
    elif item.kind == "enum":
        variants = item.children(item.inner["variants"])
        for one in variants:
            yield from shape_checks(replace(printer, item=one), f"{path}::{one.name}", generics)
        if "non_exhaustive" not in item.data["attrs"] and not item.inner["has_stripped_variants"]:
            arms = " ".join(f"{path}::{one.name} {{ .. }} => {{}}" for one in variants)
            yield function("_exhaustive", generics, f"value: {own}", "", f"match value {{ {arms} }}")
    yield from impl_checks(printer, item.children(item.inner.get("impls", [])))


def shape_checks(printer: Printer, path: str, generics: Generics) -> Iterator[str]:
    """Constructs a struct or variant if users can, and otherwise assigns to its public fields."""
    item = printer.item
    kind, content = variant(item.inner["kind"])
    ids = content if kind == "tuple" else content["fields"] if content else []
    is_closed = None in ids or (content and kind != "tuple" and content["has_stripped_fields"])
    fields = [(field.name, printer.type(field.inner)) for field in item.children(ids)]
    values = [f"a{number}: {type}" for number, (_, type) in enumerate(fields)]
    if is_closed or "non_exhaustive" in item.data["attrs"]:
        if fields or item.kind == "variant":
            pattern = "".join(f"{name}: f{number}, " for number, (name, _) in enumerate(fields))
            assignments = " ".join(f"*f{number} = a{number};" for number in range(len(fields)))
            parameters = ", ".join([f"value: &mut {printer.self_type}", *values])
            body = f"if let {path} {{ {pattern}.. }} = value {{ {assignments} }}"
            yield function(item.name, generics, parameters, "", body)
        return
    if kind == "tuple":
        path += f"({', '.join(f'a{number}' for number in range(len(fields)))})"
    elif content:
        path += f" {{ {', '.join(f'{name}: a{number}' for number, (name, _) in enumerate(fields))} }}"
    yield function(item.name, generics, ", ".join(values), printer.self_type, path)


def impl_checks(printer: Printer, impls: list[Item]) -> Iterator[str]:
    """Calls the inherent methods, and requires the implemented traits."""
    methods: list[str] = []
    traits: dict[tuple[Generics, str], set[str]] = {}
    for impl in impls:
        trait = impl.inner["trait"]
        is_unchecked = trait and impl.definition_path(trait["id"])[-1] in UNCHECKED_TRAITS
        if is_unchecked or impl.inner["blanket_impl"] or impl.inner["is_negative"]:
            continue
        header = replace(printer, elided_lifetime="'impl_")
        subject = header.type(impl.inner["for"])
        inner = replace(printer, self_type=subject)
        generics = inner.generics(impl.inner["generics"])
        members = impl.children(impl.inner["items"])
        bound = ""
        if trait:
            types = (f"{one.name} = {inner.type(one.inner['type'])}" for one in members if one.kind == "assoc_type")
            bound = header.path(trait, types)
        if header.elided_lifetime in subject + bound:
            generics += Generics(lifetimes=(header.elided_lifetime,))
        if trait:
            traits.setdefault((generics, subject), set()).add(bound)
        else:
            methods += member_checks(inner, members, f"<{subject}>", generics)
    yield from sorted(methods)
    for (generics, subject), bounds in sorted(traits.items(), key=repr):
        required = generics + Generics(predicates=(f"{subject}: {' + '.join(sorted(bounds))}",))
        body = f"{function('require', required, '', '', '')} require{turbofish(generics.arguments())}()"
        yield f"{{ {function('_traits', generics, '', '', body)} }}"


def member_checks(printer: Printer, members: list[Item], owner: str, generics: Generics) -> Iterator[str]:
    for member in members:
        path = f"{owner}::{member.name}"
        if member.kind == "function":
            yield from calls(replace(printer, item=member), path, generics)
        elif member.kind == "assoc_const":
            type = replace(printer, elided_lifetime="'static").type(member.inner["type"])
            yield f"const {function(member.name, generics, '', type, path)}"


def calls(printer: Printer, path: str, outer: Generics) -> Iterator[str]:
    """Calls a function from a function with the released signature. A future must also stay `Send`."""
    item = printer.item
    signature, header = item.inner["sig"], item.inner["header"]
    own = printer.generics(item.inner["generics"])
    generics = outer + own
    inputs = [type for _, type in signature["inputs"]]
    # A free function cannot elide lifetimes as a method does, so the receiver's lifetime needs a name.
    receiver = printer
    if inputs and signature["inputs"][0][0] == "self" and "borrowed_ref" in inputs[0]:
        lifetime = inputs[0]["borrowed_ref"]["lifetime"]
        receiver = replace(printer, elided_lifetime=lifetime or THIS)
        generics += Generics(lifetimes=() if lifetime else (THIS,))

    def parameters(rest: Printer) -> str:
        types = [(rest if number or receiver is printer else receiver).type(one) for number, one in enumerate(inputs)]
        return ", ".join(f"a{number}: {type}" for number, type in enumerate(types))

    output = receiver.type(signature["output"]) if signature["output"] else ""
    explicit = turbofish(replace(own, lifetimes=()).arguments())
    call = f"{path}{explicit}({', '.join(f'a{number}' for number in range(len(inputs)))})"
    if not header["is_async"]:
        yield ("const " if header["is_const"] else "") + function(
            item.name, generics, parameters(printer), output, call
        )
        return
    sendable = parameters(replace(printer, impl_prefix="impl Send + Sync + "))
    send = generics + Generics(predicates=tuple(f"{type}: Send + Sync" for type in generics.types))
    future = f"impl Future<Output = {output or '()'}>"
    if (send, sendable) != (generics, parameters(printer)):
        yield function(f"{item.name}_without_send", generics, parameters(printer), future, call)
    yield function(item.name, send, sendable, f"{future} + Send", call)


def trait_checks(printer: Printer, path: str) -> Iterator[str]:
    """Calls a trait's methods, and implements it with only the required items."""
    item = printer.item
    members = item.children(item.inner["items"])
    generics = printer.generics(item.inner["generics"])
    trait = path + generics.arguments()
    caller = generics + Generics(types=("This",), predicates=(f"This: {trait}",))
    yield from sorted(member_checks(replace(printer, self_type="This"), members, f"<This as {trait}>", caller))
    supertraits = printer.bounds(item.inner["bounds"])
    if supertraits:
        required = generics + Generics(types=("This",), predicates=(f"This: {supertraits}",))
        body = f"{function('require', required, '', '', '')} require::{caller.arguments()}()"
        yield function("_supertraits", caller, "", "", body)
    associated = [member for member in members if member.kind == "assoc_type"]
    if item.inner["is_dyn_compatible"]:
        types = tuple(member.name for member in associated)
        bound = path + angled([*generics.lifetimes, *generics.types, *(f"{name} = {name}" for name in types)])
        yield function("_dyn", generics + Generics(types=types), f"value: &dyn {bound}", "", "")
    own = Generics(
        types=("This", *(member.name for member in associated)),
        predicates=(
            f"Self: {supertraits}",
            *(f"{one.name}: {printer.bounds(one.inner['bounds'])}" for one in associated),
        ),
    )
    yield f"struct Implementor{own.parameters()}({', '.join(own.types)});"
    both = generics + own
    yield f"impl{both.parameters()} {trait} for Implementor{own.arguments()}{both.where()} {{"
    yield from sorted(f"    {line}" for member in members for line in required_item(replace(printer, item=member)))
    yield "}"
    yield from impl_checks(printer, item.children(item.inner["implementations"]))


def required_item(printer: Printer) -> Iterator[str]:
    """Yields the definition of a trait's item, unless the trait provides one."""
    item = printer.item
    if item.kind == "assoc_type":
        yield f"type {item.name} = {item.name};"
    elif item.kind == "assoc_const" and item.inner["value"] is None:
        yield f"const {item.name}: {printer.type(item.inner['type'])} = loop {{}};"
    elif item.kind == "function" and not item.inner["has_body"]:
        signature = item.inner["sig"]
        inputs = (f"{name if name == 'self' else '_'}: {printer.type(type)}" for name, type in signature["inputs"])
        output = printer.type(signature["output"]) if signature["output"] else ""
        body = "async { loop {} }" if output.startswith("impl Future") else "loop {}"
        definition = function(item.name, printer.generics(item.inner["generics"]), ", ".join(inputs), output, body)
        yield ("async " if item.inner["header"]["is_async"] else "") + definition


def turbofish(arguments: str) -> str:
    return f"::{arguments}" if arguments else ""
