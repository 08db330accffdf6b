"""Prints the types and signatures of rustdoc's JSON, much as Rust writes them."""

from collections.abc import Callable, Iterable

from facts import Json


def variant(value: Json) -> tuple[str, Json]:
    """Returns the name and the contents of an enum as serde encodes it."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def enclose(before: str, parts: Iterable[str], after: str = "") -> str:
    """Returns a list between two marks, or nothing if it is empty."""
    text = ", ".join(parts)
    return f"{before}{text}{after}" if text else ""


class Printer:
    """Omits what callers cannot see: names of arguments, and the place and order of bounds."""

    def __init__(self, name: Callable[[int], str], own: Json = None) -> None:
        """`name` returns the name for an item's id. `own` is the type that `Self` stands for."""
        self.name = name
        self.own = own

    def type(self, value: Json) -> str:
        kind, it = variant(value or {"tuple": []})
        match kind:
            case "generic" if it == "Self" and self.own:
                return self.type(self.own)
            case "generic" | "primitive" | "lifetime":
                return str(it)
            case "type" | "equality":
                return self.type(it)
            case "const" | "constant":
                return str(it["expr"])
            case "resolved_path":
                return self.path(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref" | "raw_pointer":
                words = [it.get("lifetime"), "mut" * it["is_mutable"], self.type(it["type"])]
                return ("*" if kind == "raw_pointer" else "&") + " ".join(filter(None, words))
            case "impl_trait" | "constraint":
                return "impl " + " + ".join(self.bounds(it))
            case "dyn_trait":
                traits = sorted(self.path(one["trait"]) for one in it["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
            case "function_pointer":
                return "fn" + self.call([t for _, t in it["sig"]["inputs"]], it["sig"]["output"])
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}{self.arguments(it['args'])}"
        raise ValueError(f"unknown kind of type: {kind}")

    def path(self, path: Json) -> str:
        return self.name(path["id"]) + self.arguments(path["args"])

    def call(self, inputs: list[Json], output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))}) -> {self.type(output)}"

    def arguments(self, value: Json) -> str:
        if not value:
            return ""
        kind, it = variant(value)
        if kind == "parenthesized":
            return self.call(it["inputs"], it["output"])
        bound = (f"{one['name']} = {self.type(one['binding'])}" for one in it["constraints"])
        return enclose("<", [*map(self.type, it["args"]), *bound], ">")

    def bound(self, value: Json) -> str:
        kind, it = variant(value)
        if kind == "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])
        return f"use<{', '.join(variant(one)[1] for one in it)}>" if kind == "use" else str(it)

    def bounds(self, values: list[Json]) -> list[str]:
        return sorted(map(self.bound, values))

    def generics(self, value: Json) -> str:
        """Returns the parameters of an item, followed by their bounds."""
        names, bounds = [], set()
        for parameter in value["params"]:
            name, (kind, it) = parameter["name"], variant(parameter["kind"])
            if it.get("is_synthetic"):
                continue
            found = it.get("outlives") or self.bounds(it.get("bounds", []))
            bounds |= {f"{name}: {one}" for one in found}
            if kind == "const":
                name += f": {self.type(it['type'])}"
            if it.get("default"):
                name += f" = {it['default'] if kind == 'const' else self.type(it['default'])}"
            names.append(name)
        for _, it in map(variant, value["where_predicates"]):
            name = it.get("lifetime") or self.type(it["type"])
            bounds |= {f"{name}: {one}" for one in it.get("outlives") or self.bounds(it["bounds"])}
        return enclose("<", names + enclose("where ", sorted(bounds)).splitlines(), ">")

    def function(self, it: Json) -> str:
        words = [word for word in ("async", "unsafe") if it["header"][f"is_{word}"]]
        inputs = it["sig"]["inputs"]
        words.append("method" if inputs and inputs[0][0] == "self" else "fn")
        call = self.call([one for _, one in inputs], it["sig"]["output"])
        return " ".join(words) + self.generics(it["generics"]) + call
