"""Lists the routes of the HTTP API with their input and output, from a server's OpenAPI."""

import json
from pathlib import Path

from facts import LIMITS, Facts, Json
from testkit import Cluster


def fetch(program: Path) -> Json:
    """Starts a server on free ports, and returns its OpenAPI document."""
    with Cluster(program, level=0) as cluster:
        return json.loads(cluster.text("GET /openapi.json", 0))


def contents(body: Json) -> Json:
    """Returns all media types of a body, including those that generated clients do not use."""
    return body.get("content", {}) | body.get("x-alternatives", {})


class Api:
    """Names of schemas and operations count too, because generated clients use them."""

    def __init__(self, document: Json) -> None:
        self.document = document
        self.seen: set[str] = set()

    def resolve(self, value: Json) -> Json:
        if "$ref" not in value:
            return value
        *_, kind, name = value["$ref"].split("/")
        return self.document["components"][kind][name]

    def facts(self) -> Facts:
        for path, methods in self.document["paths"].items():
            for method, operation in methods.items():
                route = f"{method.upper()} {path}"
                yield route, f"operation {operation['operationId']}"
                yield from self.request(route, operation)
                for status, response in operation["responses"].items():
                    yield from self.response(route, status, self.resolve(response))

    def request(self, route: str, operation: Json) -> Facts:
        for parameter in map(self.resolve, operation.get("parameters", [])):
            name = f"{parameter['in']} {parameter['name']}"
            if parameter.get("required"):
                yield route, f"requires {name}"
            yield from self.schema(f"{route} {name}", parameter["schema"], "input")
        body = self.resolve(operation.get("requestBody", {}))
        if body.get("required"):
            yield route, "requires a body"
        for media, content in contents(body).items():
            yield from self.schema(f"{route} body {media}", content.get("schema", {}), "input")

    def response(self, route: str, status: str, response: Json) -> Facts:
        yield route, status
        for name, header in response.get("headers", {}).items():
            yield f"{route} {status}", f"header {name}"
            yield from self.schema(f"header {name}", self.resolve(header)["schema"], "output")
        for media, content in contents(response).items():
            schema = content.get("schema", {})
            if media == "application/problem+json":
                schema = dict(it for part in schema.get("allOf", [schema]) for it in part.items())
                for code in schema["properties"]["code"]["enum"]:
                    yield f"{route} errors", f"{status} {code}"
                yield from self.schema(f"{route} errors", {"$ref": schema["$ref"]}, "output")
            else:
                yield from self.schema(f"{route} {status} {media}", schema, "output")

    def schema(self, place: str, schema: Json, side: str) -> Facts:
        """Input may get more types and fewer required fields. For output, it is the reverse."""
        yield place, side
        if "$ref" in schema:
            name = f"{side} {schema['$ref'].split('/')[-1]}"
            yield place, f"is {name}"
            if name not in self.seen:
                self.seen.add(name)
                yield from self.schema(name, self.resolve(schema), side)
        types = schema.get("type", [])
        for kind in [types] if isinstance(types, str) else types:
            yield place, kind if side == "input" else f"requires reading {kind}"
        for value in [schema["const"]] if "const" in schema else schema.get("enum", []):
            yield place, f"value {json.dumps(value)}"
        for field in schema.get("required", []):
            yield place, f"requires {field}" if side == "input" else f"always has {field}"
        if side == "input":
            yield from ((place, f"requires {it} {schema[it]}") for it in LIMITS if it in schema)
            yield from ((place, f"requires {it}") for it in ("enum", "pattern") if it in schema)
        for field, inner in schema.get("properties", {}).items():
            yield from self.schema(f"{place}.{field}", inner, side)
        for part in ("items", "additionalProperties", "contentSchema"):
            if isinstance(schema.get(part), dict):
                yield from self.schema(f"{place}[{part}]", schema[part], side)
        for inner in schema.get("allOf", []):
            yield from self.schema(place, inner, side)
        for inner in schema.get("oneOf", []) + schema.get("anyOf", []):
            tag = ",".join(sorted(inner.get("required", [])))
            yield from self.schema(f"{place}({tag})" if tag else place, inner, side)
