"""Results, and the encoding of bytes and durations."""

import math
from base64 import b64decode
from collections.abc import MutableMapping
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import quote

Data = str | bytes
Json = dict[str, Any]
Consistency = Literal["linearizable", "lease", "sequential", "stale"]


@dataclass(frozen=True)
class Item:
    """A key with its value. The version is the index of its last change."""

    key: bytes
    value: bytes
    version: int
    content_type: str


@dataclass(frozen=True)
class Revision:
    """A past change, with the key as it was put or removed."""

    index: int
    kind: Literal["created", "replaced", "deleted", "expired"]
    item: Item


@dataclass(frozen=True)
class Difference:
    """A key in two states. It is None where it is absent."""

    key: bytes
    before: Item | None
    after: Item | None


@dataclass(frozen=True)
class Holder:
    """A session that holds a lock, with its fencing token and the value that it announces."""

    session: int
    token: int
    value: bytes


@dataclass(frozen=True)
class Change:
    """A change of a watched key. The value is None if the key was deleted or has expired."""

    key: bytes
    value: bytes | None
    index: int


@dataclass(frozen=True)
class Update:
    """The changes up to an index. With `reset`, they list all keys: forget any others."""

    index: int
    reset: bool
    changes: list[Change]

    def apply(self, values: MutableMapping[bytes, bytes]) -> None:
        """Brings a copy of the watched keys up to date.

        Other threads may look up keys meanwhile: a key that stays is never absent.
        """
        latest = {change.key: change.value for change in self.changes}
        values.update({key: value for key, value in latest.items() if value is not None})
        for key in list(values if self.reset else latest):
            if latest.get(key) is None:
                values.pop(key, None)


def raw(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"expected str or bytes, not {type(data).__name__}")


def duration(seconds: float | None) -> str | None:
    if seconds is None:
        return None
    if not 0 <= seconds < math.inf:
        raise ValueError(f"a duration must be finite and not negative: {seconds}")
    return f"{math.ceil(seconds * 1000)}ms"


def lock_path(name: Data) -> str:
    if not raw(name):
        raise ValueError("the name of a lock cannot be empty")
    # httpx would resolve the names "." and "..".
    return "locks/" + quote(raw(name), safe="").replace(".", "%2E")


def key_of(json: Json) -> bytes:
    return b64decode(json["key"]) if json.get("key_encoding") == "base64" else raw(json["key"])


def value_of(json: Json) -> bytes:
    value = json.get("value", "")
    return b64decode(value) if json.get("encoding") == "base64" else raw(value)


def item_of(json: Json) -> Item:
    return Item(key_of(json), value_of(json), json["version"], json["content_type"])


def lifetime_of(json: Json) -> Json:
    """Returns the parameters with which a put keeps a key's TTL and session."""
    ttl = {"ttl": f"{json['ttl_ms']}ms"} if json.get("ttl_ms") else {}
    return ttl | ({"session": json["session"], "ephemeral": ""} if json.get("session") else {})


def optional_item(json: Json | None) -> Item | None:
    return item_of(json) if json else None
