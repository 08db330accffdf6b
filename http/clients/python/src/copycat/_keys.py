"""Operations on keys, which clients and locks have alike."""

import builtins
import math
from collections.abc import Iterable
from typing import Any

from . import txn
from ._errors import CopycatError
from ._plan import Plan, now, operation
from ._transport import NDJSON, Reply, Transport
from ._values import Data, Item, Json, duration, item_of, key_of, optional_item, raw

_PAGE = 1000


def if_version(version: int | None) -> dict[str, str]:
    if version is None:
        return {}
    return {"If-Match": f'"{version:d}"'} if version else {"If-None-Match": "*"}


def end_of(wait: float | None) -> float:
    if wait is not None and not wait >= 0:
        raise ValueError(f"a wait cannot be negative: {wait}")
    return math.inf if wait is None else now() + wait


class Keys:
    _transport: Transport

    def _write(
        self, method: str, path: str, params: Json,
        body: bytes | Json | None = None, headers: dict[str, str] | None = None,
    ) -> Plan[Json]:
        reply = yield from self._transport.request(method, path, params, body, headers, write=True)
        return reply.body

    def _get(self, key: Data, at: int | None = None) -> Plan[Reply]:
        params = {"key": raw(key), "meta": "", "at": at}
        return self._transport.request("GET", "kv", params, missing="key_not_found")

    def _list(self, prefix: Data, at: int | None = None) -> Plan[Reply]:
        params = {"prefix": raw(prefix), "at": at, "limit": _PAGE}
        return self._transport.request("GET", "kv", params, headers={"Accept": NDJSON})

    def _pages(
        self, path: str, params: Json, field: str, limit: int | None
    ) -> Plan[builtins.list[Json]]:
        found: builtins.list[Json] = []
        while True:
            params["limit"] = _PAGE if limit is None else min(_PAGE, limit - len(found))
            page = (yield from self._transport.request("GET", path, params)).body
            found += page[field]
            params["cursor"] = page["next"]
            if not page["next"] or len(found) == limit:
                return found

    @operation
    def get(self, key: Data, *, at: int | None = None) -> Plan[Item | None]:
        """Reads a key, now or at a past index. Returns None if it does not exist."""
        return optional_item((yield from self._get(key, at)).body)

    @operation
    def list(
        self, prefix: Data = "", *, at: int | None = None, limit: int | None = None
    ) -> Plan[builtins.list[Item]]:
        """Lists the keys of one state in order. With only `limit`, each page has its own state."""
        if limit is None:
            items = (yield from self._list(prefix, at)).body["items"]
        else:
            items = yield from self._pages("kv", {"prefix": raw(prefix), "at": at}, "items", limit)
        return [item_of(item) for item in items]

    @operation
    def put(
        self, key: Data, value: Data, *,
        ttl: float | None = None, version: int | None = None, content_type: str | None = None,
    ) -> Plan[int]:
        """Sets a key, and returns its new version.

        With `version`, raises `ConditionFailed` if the key has another. A missing key has 0.
        """
        headers = if_version(version)
        if content_type:
            if not (content_type.isascii() and content_type.isprintable()):
                raise ValueError(f"invalid content type: {content_type!r}")
            headers["Content-Type"] = content_type.strip()
        params = {"key": raw(key), "ttl": duration(ttl)}
        return int((yield from self._write("PUT", "kv", params, raw(value), headers))["version"])

    @operation
    def touch(self, key: Data, ttl: float, *, version: int | None = None) -> Plan[None]:
        """Lets an existing key live for `ttl` from now on. Its value and version stay."""
        params = {"key": raw(key), "touch": "", "ttl": duration(ttl)}
        yield from self._write("POST", "kv", params, headers=if_version(version))

    @operation
    def delete(self, key: Data, *, version: int | None = None) -> Plan[bool]:
        """Deletes a key. Returns true if it existed."""
        done = yield from self._write("DELETE", "kv", {"key": raw(key)}, None, if_version(version))
        return bool(done["deleted"])

    @operation
    def delete_prefix(self, prefix: Data) -> Plan[int]:
        """Deletes the keys with a non-empty prefix, 10,000 at a time. Returns their number."""
        count = 0
        while True:
            try:
                done = yield from self._write("DELETE", "kv", {"prefix": raw(prefix)})
            except CopycatError as error:
                if count:
                    error.outcome = "unknown"
                raise
            count += int(done["deleted"])
            if not done["more"]:
                return count

    @operation
    def add(self, key: Data, amount: int = 1, *, ttl: float | None = None) -> Plan[int]:
        """Adds to a counter, and returns the sum. `ttl` applies only if this creates the key."""
        params = {"key": raw(key), "add": amount, "ttl": duration(ttl)}
        return int((yield from self._write("POST", "kv", params))["value"])

    @operation
    def push(self, prefix: Data, value: Data, *, ttl: float | None = None) -> Plan[bytes]:
        """Appends to the queue with this prefix. Returns the new key."""
        params = {"prefix": raw(prefix), "ttl": duration(ttl)}
        return key_of((yield from self._write("POST", "kv", params, raw(value))))

    @operation
    def pop(self, prefix: Data, *, wait: float | None = 0) -> Plan[Item | None]:
        """Takes the oldest item of a queue, or returns None after `wait` (None: no limit).

        A call that is cancelled, or whose outcome is unknown, may have taken an item.
        """
        first: Json = {"prefix": raw(prefix), "limit": 1}
        end = end_of(wait)
        while True:
            items = (yield from self._write("DELETE", "kv", first | {"return": ""})).get("items")
            if items:
                return item_of(items[0])
            while not items:
                if now() >= end:
                    return None
                peek = first | {"values": "none"}
                reply = yield from self._transport.request("GET", "kv", peek, wait=end - now())
                items = reply.body["items"]

    @operation
    def transaction(
        self, *, when: Iterable[Json] = (), then: Iterable[Json] = (),
        otherwise: Iterable[Json] = (),
    ) -> Plan[txn.Result]:
        """Atomically runs `then` if all of `when` hold, or else `otherwise`. See `copycat.txn`."""
        body = {"if": {"all": [*when]}, "then": [*then], "else": [*otherwise]}
        done = yield from self._write("POST", "transactions", {}, body)
        return txn.Result(done["succeeded"], [*map(_result, done["results"])], done["index"])


def _result(output: Json) -> Any:
    ((kind, done),) = output.items()
    if kind == "get":
        return optional_item(done["item"])
    field = {"put": "version", "delete": "deleted", "add": "value"}.get(kind)
    return done[field] if field else done
