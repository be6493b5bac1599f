// Prints the facts about the TypeScript SDK on which programs can rely: `node typescript_api.mjs CHECKOUT TOOLS`.
// TOOLS is a directory in which sdk_api.py has installed the compiler.

import { createRequire } from "node:module";
import { resolve } from "node:path";

const [checkout, tools] = process.argv.slice(2).map((path) => resolve(path));
const ts = createRequire(`${tools}/`)("typescript");
const sources = `${checkout}/packages/typescript/src/`;
const entries = { cgs: `${sources}index.ts`, "cgs/testing": `${sources}testing/index.ts` };
const program = ts.createProgram(Object.values(entries), {
  exactOptionalPropertyTypes: true,
  lib: ["lib.es2022.d.ts"],
  module: ts.ModuleKind.NodeNext,
  strict: true,
  target: ts.ScriptTarget.ES2022,
  typeRoots: [`${tools}/node_modules/@types`],
  types: ["node"],
});
const checker = program.getTypeChecker();

const facts = new Set();
/** The name of each exported symbol. Other types are described where they are used, so their names can change. */
const exported = new Map();
const visited = new Set();
const enclosing = new Set();

const isOwn = (symbol) => symbol?.declarations?.some((node) => node.getSourceFile().fileName.startsWith(sources));
const modifiers = (node) => (node === undefined ? 0 : ts.getCombinedModifierFlags(node));
const isPublic = (node) => !(modifiers(node) & ts.ModifierFlags.Private) && !(node?.name && ts.isPrivateIdentifier(node.name));

/** Records a type. A program supplies the values of an input, so an input can gain alternatives. */
function describe(name, type, isInput) {
  if (isInput) {
    for (const one of type.isUnion() ? type.types : [type]) {
      facts.add(`${name}: accepts ${label(name, one, true)}`);
    }
  } else {
    facts.add(`${name}: is ${label(name, type, false)}`);
  }
}

/** Returns the text of a type, and records the members of the SDK's types in it. */
function label(name, type, isInput) {
  if (type.isUnionOrIntersection() && !(type.flags & ts.TypeFlags.Boolean)) {
    const parts = new Set(type.types.map((one) => label(name, one, isInput)));
    return [...parts].sort().join(type.isUnion() ? " | " : " & ");
  }
  if (!(type.flags & ts.TypeFlags.Object)) {
    return checker.typeToString(type);
  }
  const isReference = type.objectFlags & ts.ObjectFlags.Reference;
  const typeArguments = isReference ? checker.getTypeArguments(type).filter((one) => !one.isThisType) : [];
  const labels = typeArguments.map((one, index) => label(index === 0 ? name : `${name}<${index}>`, one, isInput));
  const suffix = labels.length === 0 ? "" : `<${labels.join(", ")}>`;
  const exportedName = exported.get(type.symbol);
  if (exportedName !== undefined) {
    // A program can supply its own object for an interface, but only an instance for a class.
    const isSupplied = isInput && !(type.symbol.flags & ts.SymbolFlags.Class);
    if (!visited.has(`${exportedName} ${isSupplied}`)) {
      visited.add(`${exportedName} ${isSupplied}`);
      describeMembers(exportedName, type, isSupplied);
    }
    return exportedName + suffix;
  }
  if (!isOwn(type.symbol) && !(type.objectFlags & (ts.ObjectFlags.Anonymous | ts.ObjectFlags.Mapped))) {
    return (type.symbol?.name ?? "tuple") + suffix;
  }
  if (!enclosing.has(type)) {
    enclosing.add(type);
    describeMembers(name, type, isInput);
    enclosing.delete(type);
  }
  return type.getCallSignatures().length === 0 ? "object" : "function";
}

function describeMembers(name, type, isInput) {
  for (const base of type.isClassOrInterface() ? checker.getBaseTypes(type) : []) {
    if (exported.has(base.symbol) || !isOwn(base.symbol)) {
      facts.add(`${name}: extends ${label(name, base, false)}`);
    }
  }
  for (const property of type.getProperties().filter((one) => isOwn(one) && isPublic(one.valueDeclaration))) {
    const member = `${name}.${checker.symbolToString(property)}`;
    describe(member, checker.getTypeOfSymbol(property), isInput);
    if (isInput) {
      facts.add(`${member}: ${property.flags & ts.SymbolFlags.Optional ? "optional" : "required"}`);
    }
  }
  for (const index of checker.getIndexInfosOfType(type)) {
    describe(`${name}[${checker.typeToString(index.keyType)}]`, index.type, isInput);
  }
  for (const signature of type.getCallSignatures()) {
    describeParameters(name, signature, !isInput);
    describe(`${name} result`, signature.getReturnType(), isInput);
  }
  for (const signature of type.getConstructSignatures().filter((one) => isPublic(one.declaration))) {
    facts.add(`${name}.constructor: is function`);
    describeParameters(`${name}.constructor`, signature, true);
  }
}

function describeParameters(name, signature, isInput) {
  signature.parameters.forEach((parameter, position) => {
    const isRest = parameter.valueDeclaration.dotDotDotToken !== undefined;
    const subject = `${name}(${isRest ? "..." : ""}${position})`;
    describe(subject, checker.getTypeOfSymbol(parameter), isInput);
    if (isInput && !isRest) {
      facts.add(`${subject}: ${checker.isOptionalParameter(parameter.valueDeclaration) ? "optional" : "required"}`);
    }
  });
}

for (const [entry, file] of Object.entries(entries)) {
  for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
    const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    exported.set(target, `${entry}.${symbol.name}`);
    const isTypeOnly = symbol.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
    if (target.flags & ts.SymbolFlags.Value && !isTypeOnly) {
      facts.add(`${entry}.${symbol.name}: value`);
    }
  }
}
for (const [symbol, name] of exported) {
  if (facts.has(`${name}: value`)) {
    const type = checker.getTypeOfSymbol(symbol);
    if (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Function)) {
      describeMembers(`${name} static`, type, false);
    } else {
      describe(name, checker.getBaseTypeOfLiteralType(type), false);
    }
  }
  if (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.TypeAlias)) {
    describe(name, checker.getDeclaredTypeOfSymbol(symbol), false);
  }
}
// An interface that the classes only accept is not described as an output, so its members can gain alternatives.
for (const [symbol, name] of exported) {
  if (symbol.flags & ts.SymbolFlags.Interface) {
    facts.add(`${name}: interface`);
    label(name, checker.getDeclaredTypeOfSymbol(symbol), visited.has(`${name} true`));
  }
}
console.log([...facts].sort().join("\n"));
