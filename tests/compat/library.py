"""Lists the library's public items by the paths that programs use, from rustdoc's JSON."""

import json
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from facts import Fact, Facts, Json
from signatures import Printer, variant

# Items of these crates count only where another crate exports them.
PRIVATE = {f"copycat_{name}" for name in ("etcd", "extension", "runtime", "sim", "testkit")}
# Programs cannot make use of these traits.
IGNORED = {"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
# These modules of the standard library have names that others have too, such as `Error`.
AMBIGUOUS = {"fmt", "io", "thread"}


@dataclass(frozen=True)
class Origin:
    """The place where an item is defined, which identifies it across crates."""

    kind: str
    path: tuple[str, ...]


def origin(crate: Json, number: int) -> Origin:
    summary = crate["paths"][str(number)]
    return Origin(summary["kind"], tuple(summary["path"]))


def items(crate: Json, numbers: list[int | None]) -> list[Json]:
    return [crate["index"][str(number)] for number in numbers if str(number) in crate["index"]]


def features(item: Json) -> set[str]:
    """Returns the Cargo features that the `cfg` attributes of an item name."""
    text = " ".join(str(variant(attribute)[1]) for attribute in item["attrs"])
    return set(re.findall(r'name: "feature",\s+value: Some\("([^"]+)"', text))


def rank(path: str) -> tuple[bool, int, str]:
    return not path.startswith("copycat::"), len(path), path


class Library:
    """The crates of a workspace. An item with several paths is described under one of them."""

    def __init__(self, crates: dict[str, Json], baseline: set[Fact]) -> None:
        """Items keep the paths under which the baseline describes them."""
        preferred = {path for path, fact in baseline if not fact.startswith(("is ", "requires "))}
        self.crates = crates
        self.defined = {
            origin(crate, item["id"]): (crate, item)
            for crate in crates.values()
            for number, item in crate["index"].items()
            if item["crate_id"] == 0 and number in crate["paths"]
        }
        self.paths: dict[Origin, dict[str, set[str]]] = defaultdict(dict)
        for name in sorted(crates.keys() - PRIVATE):
            self.export(Origin("module", (name,)), name, set())
        self.names = {
            place: min(paths, key=lambda path: (path not in preferred, rank(path)))
            for place, paths in self.paths.items()
        }

    def children(self, crate: Json, parent: Json) -> Iterator[tuple[str, Origin, set[str]]]:
        """Yields what a module exports, with the features that each name needs."""
        inner = variant(parent["inner"])[1]
        for item in items(crate, inner.get("variants") or inner["items"]):
            kind, it = variant(item["inner"])
            if kind == "use" and it["is_glob"]:
                local = items(crate, [it["id"]])
                source = (crate, local[0]) if local else self.defined[origin(crate, it["id"])]
                for name, place, needs in self.children(*source):
                    yield name, place, needs | features(item)
            elif kind == "use":
                yield it["name"], origin(crate, it["id"]), features(item)
            elif kind != "impl":
                yield item["name"], origin(crate, item["id"]), features(item)

    def export(self, place: Origin, path: str, needs: set[str]) -> None:
        if place.kind != "module" or place not in self.defined:
            self.paths[place][path] = needs
            return
        for name, child, more in self.children(*self.defined[place]):
            self.export(child, f"{path}::{name}", needs | more)

    def name(self, place: Origin) -> str:
        """Returns a name that stays the same when the item moves between private modules."""
        if place.kind == "type_alias" and place in self.defined:
            crate, item = self.defined[place]
            alias = item["inner"]["type_alias"]
            if not alias["generics"]["params"]:
                return self.printer(crate).type(alias["type"])
        if place in self.defined and place in self.names:
            return self.names[place]
        if place.path[0] in ("std", "core", "alloc"):
            return f"{place.path[1]}::" * (place.path[1] in AMBIGUOUS) + place.path[-1]
        return f"{'_' if place.path[0] in self.crates else place.path[0]}::{place.path[-1]}"

    def printer(self, crate: Json, own: Json = None) -> Printer:
        return Printer(lambda number: self.name(origin(crate, number)), own)

    def facts(self) -> Facts:
        for place, paths in self.paths.items():
            name = self.names[place] if place in self.defined else self.name(place)
            for path, needs in paths.items():
                yield from ((path, f"requires feature {feature}") for feature in needs)
                if path != name:
                    yield path, f"is {name}"
            if place in self.defined:
                crate, item = self.defined[place]
                yield from describe(crate, item, name, self.printer(crate))
        for crate in self.crates.values():
            for item in crate["index"].values():
                if "impl" in item["inner"]:
                    yield from self.implementation(crate, item)

    def implementation(self, crate: Json, item: Json) -> Facts:
        it = item["inner"]["impl"]
        if it["blanket_impl"] or it["is_negative"]:
            return
        show = self.printer(crate, it["for"])
        own, generics = show.type(it["for"]), show.generics(it["generics"])
        members = items(crate, it["items"])
        if it["trait"]:
            trait = show.path(it["trait"])
            is_public = "copycat" in own + trait and not re.search(r"\b_::", f"{own} {trait}")
            if not is_public or trait in IGNORED:
                return
            yield own, f"impl{generics} {trait}"
            own = f"<{own} as {trait}>"
            members = [member for member in members if "assoc_type" in member["inner"]]
        elif own.startswith("_::"):
            return
        for member in members:
            path = f"{own}::{member['name']}"
            for _, fact in describe(crate, member, path, show):
                yield path, f"{fact} in impl{generics}" if generics else fact
            for feature in features(item) | features(member):
                yield path, f"requires feature {feature}"


def describe(crate: Json, item: Json, path: str, show: Printer) -> Facts:
    kind, it = variant(item["inner"])
    match kind:
        case "function":
            yield path, show.function(it)
            if it["header"]["is_const"]:
                yield path, "const"
        case "struct_field":
            yield path, f"field {show.type(it)}"
        case "constant" | "assoc_const" | "static":
            yield path, f"{kind} {show.type(it['type'])}"
        case "type_alias" | "assoc_type":
            bounds = "".join(f" + {one}" for one in show.bounds(it.get("bounds", [])))
            value = f" = {show.type(it['type'])}" if it["type"] else ""
            yield path, f"type{show.generics(it['generics'])}{bounds}{value}"
        case "trait":
            yield from describe_trait(crate, it, path, show)
        case "struct" | "enum" | "variant":
            yield from describe_data(crate, item, path, show)
        case "macro":
            yield path, kind
        case _:
            raise ValueError(f"{path}: unknown kind of item: {kind}")


def describe_trait(crate: Json, it: Json, path: str, show: Printer) -> Facts:
    bounds = "".join(f" + {one}" for one in show.bounds(it["bounds"]))
    yield path, f"{'unsafe ' * it['is_unsafe']}trait{show.generics(it['generics'])}{bounds}"
    if it["is_dyn_compatible"]:
        yield path, "dyn compatible"
    defaults = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
    for member in items(crate, it["items"]):
        yield from describe(crate, member, f"{path}::{member['name']}", show)
        kind, inner = variant(member["inner"])
        if not inner[defaults[kind]]:
            yield path, f"requires {member['name']}"


def describe_data(crate: Json, item: Json, path: str, show: Printer) -> Facts:
    kind, it = variant(item["inner"])
    yield path, kind + (show.generics(it["generics"]) if "generics" in it else "")
    shape, inner = variant(it.get("kind", kind))
    if kind == "enum":
        numbers, hides = it["variants"], it["has_stripped_variants"]
    elif isinstance(inner, dict):
        shape, numbers, hides = "fields", inner["fields"], inner["has_stripped_fields"]
    else:
        numbers = inner or []
        hides = None in numbers
    members = items(crate, numbers)
    if not hides and "non_exhaustive" not in item["attrs"]:
        yield path, " ".join(["exhaustive", shape, *sorted(one["name"] for one in members)])
    for member in members:
        yield from describe(crate, member, f"{path}::{member['name']}", show)


def document(source: Path) -> tuple[dict[str, Json], set[Fact]]:
    """Returns the JSON of each crate of a workspace, and the facts about their Cargo features."""
    cargo = os.environ.get("CARGO", "cargo")
    command = [cargo, "metadata", "--no-deps", "--format-version", "1"]
    metadata = json.loads(subprocess.check_output(command, cwd=source))
    packages = {package["name"].replace("-", "_"): package for package in metadata["packages"]}
    files = {name: Path(metadata["target_directory"], "doc", f"{name}.json") for name in packages}
    for file in files.values():
        file.unlink(missing_ok=True)
        # Cargo takes this page for the output, and does not run rustdoc while it is fresh.
        (file.with_suffix("") / "index.html").unlink(missing_ok=True)
    subprocess.check_call(
        [cargo, "doc", "--quiet", "--locked", "--workspace", "--lib", "--no-deps"],
        cwd=source,
        env=os.environ | {"RUSTDOC": str(Path(__file__).resolve().with_name("rustdoc"))},
    )
    facts = set()
    for name in packages.keys() - PRIVATE:
        offered = packages[name]["features"]
        for feature, enabled in offered.items():
            facts.add((name, f"feature {feature}"))
            facts |= {(name, f"feature {feature} enables {it}") for it in enabled if it in offered}
    return {name: json.loads(file.read_bytes()) for name, file in files.items()}, facts
