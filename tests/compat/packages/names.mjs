// Prints the facts about the npm package that is installed beside this file.
// It uses TypeScript 5, because the API of version 7 is not stable.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import ts from "typescript";

const NAME = "copycat-client";
const { ModifierFlags, ModuleKind, ModuleResolutionKind, SymbolFlags, TypeFlags } = ts;
const say = (subject, fact) => console.log(`${subject}\t${fact}`);

function declarations(resolution, mode) {
  const options = { moduleResolution: ModuleResolutionKind[resolution] };
  const rest = [ts.sys, undefined, undefined, ModuleKind[mode]];
  const found = ts.resolveModuleName(NAME, resolve("user.ts"), options, ...rest).resolvedModule;
  return found?.extension.startsWith(".d.") ? found.resolvedFileName : undefined;
}

const entry = declarations("NodeNext", "ESNext");
if (!entry) throw new Error(`${NAME} has no type declarations`);
const program = ts.createProgram([entry], {
  strict: true,
  target: ts.ScriptTarget.ES2022,
  module: ModuleKind.NodeNext,
  types: [],
});
const checker = program.getTypeChecker();

const isOurs = (symbol) =>
  symbol?.declarations?.some((it) => it.getSourceFile().fileName.includes(`/${NAME}/`));
const has = (node, flags) => node && ts.getCombinedModifierFlags(node) & flags;
const isPublic = (node) => !has(node, ModifierFlags.NonPublicAccessibilityModifier);
const opposite = { input: "output", output: "input" };

/** Such types are compared by their members, so they may be renamed, split or joined. */
function isStructure(type) {
  if (type.isIntersection()) return true;
  if (!(type.flags & TypeFlags.Object) || type.symbol?.flags & SymbolFlags.Class) return false;
  return isOurs(type.symbol) || type.objectFlags & ts.ObjectFlags.Mapped;
}

/** Input may get more types and fewer required fields. For output, it is the reverse. */
function describe(place, whole, side, outer = []) {
  say(place, side);
  if (outer.includes(whole)) return;
  const trail = [...outer, whole];
  const kind = (text) => say(place, `${side === "input" ? "accepts" : "requires reading"} ${text}`);
  for (const type of whole.isUnion() ? whole.types : [whole]) {
    if (type.isTypeParameter()) {
      describe(place, type.getConstraint() ?? checker.getUnknownType(), side, trail);
    } else if (isStructure(type)) {
      kind(type.getCallSignatures().length ? "function" : "object");
      signatures(place, type.getCallSignatures(), side, trail);
      fields(place, type, side, trail);
    } else if (type.objectFlags & ts.ObjectFlags.Reference && type.symbol?.name !== "Uint8Array") {
      kind(type.symbol?.name ?? "tuple");
      for (const [at, inner] of checker.getTypeArguments(type).entries()) {
        describe(`${place}<${at}>`, inner, side, trail);
      }
    } else {
      kind(checker.typeToString(type));
    }
  }
}

function fields(place, type, side, trail) {
  for (const field of checker.getPropertiesOfType(type)) {
    const name = field.name.replace(/^__@(\w+)@\d+$/, "[Symbol.$1]");
    if (!isOurs(field) || name.includes("#") || !isPublic(field.valueDeclaration)) continue;
    const subject = `${place}.${name}`;
    if (!(field.flags & SymbolFlags.Optional)) {
      if (side === "input") say(place, `requires ${name}`);
      else say(subject, "present");
    }
    const isFixed = has(field.valueDeclaration, ModifierFlags.Readonly);
    const isField = field.flags & (SymbolFlags.Property | SymbolFlags.SetAccessor);
    if (side === "output" && isField && !isFixed) say(subject, "writable");
    describe(subject, checker.getTypeOfSymbol(field), side, trail);
  }
}

function signatures(place, overloads, side, trail) {
  const isNeeded = ({ valueDeclaration: it }) => !it.questionToken && !it.dotDotDotToken;
  const needed = Math.min(...overloads.map((it) => it.parameters.filter(isNeeded).length));
  for (const signature of overloads) {
    for (const [at, parameter] of signature.parameters.entries()) {
      const [subject, type] = [`${place}(${at})`, checker.getTypeOfSymbol(parameter)];
      if (at < needed && side === "output") say(place, `requires argument ${at}`);
      if (parameter.valueDeclaration.dotDotDotToken) say(subject, "repeats");
      // Only their names show that two parameters of one type have changed places.
      if (!isStructure(type.getNonNullableType())) say(subject, `named ${parameter.name}`);
      describe(subject, type, opposite[side], trail);
    }
    describe(`${place}()`, signature.getReturnType(), side, trail);
  }
}

function bases(path, type) {
  for (const base of type.getBaseTypes() ?? []) {
    say(path, `extends ${base.symbol.name}`);
    bases(path, base);
  }
}

function exported(prefix, module, values) {
  for (const given of checker.getExportsOfModule(module)) {
    const symbol = given.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(given) : given;
    const [path, value] = [prefix + given.name, values?.[given.name]];
    const [type, declared] = [
      checker.getTypeOfSymbol(symbol),
      checker.getDeclaredTypeOfSymbol(symbol),
    ];
    say(path, "exported");
    if (value !== undefined) say(path, "exists at run time");
    if (symbol.flags & SymbolFlags.Module) {
      exported(`${path}.`, symbol, value);
    } else if (symbol.flags & SymbolFlags.Class) {
      bases(path, declared);
      fields(path, declared, "output");
      if (!value) continue;
      fields(`static ${path}`, type, "output");
      const constructors = type.getConstructSignatures().filter((it) => isPublic(it.declaration));
      if (constructors.length) say(`new ${path}`, "public");
      signatures(`new ${path}`, constructors, "output");
    } else if (symbol.flags & SymbolFlags.Type) {
      // A program may write a value of any exported type. Results are listed with their functions.
      describe(path, declared, "input");
    } else {
      describe(path, type, "output");
    }
  }
}

exported("", checker.getSymbolAtLocation(program.getSourceFile(entry)), await import(NAME));

const manifest = JSON.parse(readFileSync(`node_modules/${NAME}/package.json`, "utf8"));
say("package", `named ${manifest.name}`);
if (manifest.engines?.node) say("package", `requires Node ${manifest.engines.node}`);
for (const path of Object.keys(manifest.exports ?? {})) {
  if (path.startsWith("./")) say("package", `exports ${path}`);
}
for (const [resolution, mode] of [
  ["NodeNext", "ESNext"],
  ["NodeNext", "CommonJS"],
  ["Bundler", "ESNext"],
]) {
  if (declarations(resolution, mode)) say("package", `types for ${mode} with ${resolution}`);
}
if (declarations("Node10")) say("package", "types with Node10");
