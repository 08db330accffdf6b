"""Conditions and operations for `transaction`. Any other JSON of the HTTP API works there too."""

from base64 import b64encode
from dataclasses import dataclass
from typing import Any

from ._values import Data, Json, duration, raw


@dataclass(frozen=True)
class Result:
    """The result of each operation of the branch that ran. It is true if the conditions held."""

    succeeded: bool
    results: list[Any]
    index: int

    def __bool__(self) -> bool:
        return self.succeeded


def _key(key: Data) -> Json:
    return {"key": b64encode(raw(key)).decode(), "key_encoding": "base64"}


def _value(value: Data) -> Json:
    return {"value": b64encode(raw(value)).decode(), "encoding": "base64"}


def exists(key: Data) -> Json:
    """Holds if the key exists."""
    return _key(key) | {"exists": True}


def version_is(key: Data, version: int) -> Json:
    """Holds if the key has this version. A missing key has version 0."""
    return _key(key) | {"version": version}


def value_is(key: Data, value: Data) -> Json:
    """Holds if the key has this value."""
    return _key(key) | _value(value)


def any_of(*conditions: Json) -> Json:
    """Holds if at least one of the conditions does."""
    return {"any": conditions}


def not_(condition: Json) -> Json:
    """Holds if the condition does not."""
    return {"not": condition}


def get(key: Data) -> Json:
    """Reads a key. The result is an `Item` or None."""
    return {"get": _key(key)}


def put(key: Data, value: Data, *, ttl: float | None = None) -> Json:
    """Sets a key. The result is its version."""
    return {"put": _key(key) | _value(value) | {"ttl": duration(ttl)}}


def delete(key: Data) -> Json:
    """Deletes a key. The result is true if it existed."""
    return {"delete": _key(key)}


def add(key: Data, amount: int = 1) -> Json:
    """Adds to a counter. The result is the sum."""
    return {"add": _key(key) | {"by": amount}}
