"""Operations on keys, which clients and locks have alike."""

import builtins
import inspect
import math
import random
from collections.abc import Awaitable, Callable, Iterable
from types import EllipsisType
from typing import Any

from . import txn
from ._errors import ConditionFailed, CopycatError, SessionLost
from ._plan import Plan, Sleep, Undo, now, operation
from ._responses import NDJSON
from ._transport import Connected, Reply
from ._undoable import put_back, undoable
from ._values import (
    Consistency,
    Data,
    Item,
    Json,
    duration,
    item_of,
    key_of,
    optional_item,
    raw,
)

PAGE = 1000
# The server gives this type to UTF-8 values that have none.
_TEXT = "text/plain; charset=utf-8"


def if_version(version: int | EllipsisType) -> dict[str, str]:
    """Returns the header of a condition. `...` is none."""
    if isinstance(version, EllipsisType):
        return {}
    # `item and item.version` must not overwrite a key that another client has just created.
    if version is None:
        raise TypeError("version is None: pass 0 for a missing key, or leave it out")
    return {"If-Match": f'"{version:d}"'} if version else {"If-None-Match": "*"}


def end_of(wait: float | None) -> float:
    if wait is not None and not wait >= 0:
        raise ValueError(f"a wait cannot be negative: {wait}")
    return math.inf if wait is None else now() + wait


def _content_type(name: str | None) -> dict[str, str]:
    if name and not (name.isascii() and name.isprintable()):
        raise ValueError(f"invalid content type: {name!r}")
    return {"Content-Type": name.strip()} if name else {}


class Keys(Connected):
    def _fenced(self, write: Callable[[Json], Plan[Json]]) -> Plan[Json]:
        """Runs a write, and gives it the parameters that tie it to a lock, if this is one."""
        return write({})

    def _write(
        self, method: str, path: str, params: Json,
        body: bytes | Json | None = None, headers: dict[str, str] | None = None,
    ) -> Plan[Json]:
        return self._fenced(
            lambda fence: self._transport.write(method, path, params | fence, body, headers)
        )

    def _get(self, key: Data, **options: object) -> Plan[Reply]:
        params = {"key": raw(key), "meta": "", **options}
        return self._transport.request("GET", "kv", params, missing="key_not_found")

    def _list(self, prefix: Data, **options: object) -> Plan[Reply]:
        params = {"prefix": raw(prefix), "limit": PAGE, **options}
        return self._transport.request("GET", "kv", params, headers={"Accept": NDJSON})

    def _pages(
        self, path: str, params: Json, field: str, limit: int | None
    ) -> Plan[builtins.list[Json]]:
        found: builtins.list[Json] = []
        while True:
            params["limit"] = None if limit is None else min(PAGE, limit - len(found))
            page = (yield from self._transport.request("GET", path, params)).body
            found += page[field]
            params["cursor"] = page["next"]
            if not page["next"] or len(found) == limit:
                return found

    @operation
    def get(
        self, key: Data, *, at: int | None = None, consistency: Consistency | None = None
    ) -> Plan[Item | None]:
        """Reads a key, now or at a past index. Returns None if it does not exist.

        Reads are linearizable by default. A "sequential" one needs no quorum, but may be stale.
        """
        return optional_item((yield from self._get(key, at=at, consistency=consistency)).body)

    @operation
    def list(
        self, prefix: Data = "", *, at: int | None = None, limit: int | None = None,
        consistency: Consistency | None = None,
    ) -> Plan[builtins.list[Item]]:
        """Lists the keys of one state in order. With only `limit`, each page has its own state."""
        if limit is None:
            items = (yield from self._list(prefix, at=at, consistency=consistency)).body["items"]
        else:
            params = {"prefix": raw(prefix), "at": at, "consistency": consistency}
            items = yield from self._pages("kv", params, "items", limit)
        return [item_of(item) for item in items]

    @operation
    def put(
        self, key: Data, value: Data, *,
        ttl: float | None = None, version: int | EllipsisType = ...,
        content_type: str | None = None,
    ) -> Plan[int]:
        """Sets a key, and returns its new version.

        With `version`, raises `ConditionFailed` if the key has another. A missing key has 0,
        while None means no condition. To change a value that you have read, use `update`.
        """
        headers = if_version(version) | _content_type(content_type)
        params = {"key": raw(key), "ttl": duration(ttl)}
        return int((yield from self._write("PUT", "kv", params, raw(value), headers))["version"])

    @operation
    def update(
        self, key: Data, fn: Callable[[Item | None], Data | Awaitable[Data]], *,
        ttl: float | None = None, content_type: str | None = None,
    ) -> Plan[int]:
        """Sets a key to `fn(item)`, or to `fn(None)` if it is missing. Returns the new version.

        `fn` is called again whenever another write comes first. By default, the key keeps its
        content type, its session and its TTL, which starts again.
        """
        # Only the server knows of a `touch` meanwhile, which changes no version.
        params = {"key": raw(key), "keep": "", "ttl": duration(ttl)}
        pause = 0.005
        while True:
            found = (yield from self._get(key)).body
            result = fn(optional_item(found))
            value = raw((yield result) if inspect.isawaitable(result) else result)
            kept = None if found.get("content_type") == _TEXT else found.get("content_type")
            headers = if_version(found.get("version", 0)) | _content_type(content_type or kept)
            try:
                done = yield from self._write("PUT", "kv", params, value, headers)
                return int(done["version"])
            except (ConditionFailed, SessionLost) as error:
                # Whatever an earlier attempt wrote has ended with its session.
                if error.outcome != "not_applied" and not isinstance(error, SessionLost):
                    raise
                yield Sleep(random.uniform(0, pause))
                pause = min(pause * 2, 0.5)

    @operation
    def touch(self, key: Data, ttl: float, *, version: int | EllipsisType = ...) -> Plan[None]:
        """Lets an existing key live for `ttl` from now on. Its value and version stay."""
        params = {"key": raw(key), "touch": "", "ttl": duration(ttl)}
        yield from self._write("POST", "kv", params, headers=if_version(version))

    @operation
    def delete(self, key: Data, *, version: int | EllipsisType = ...) -> Plan[bool]:
        """Deletes a key. Returns true if it existed."""
        done = yield from self._write("DELETE", "kv", {"key": raw(key)}, None, if_version(version))
        return bool(done["deleted"])

    @operation
    def delete_prefix(self, prefix: Data) -> Plan[int]:
        """Deletes the keys with a non-empty prefix, 10,000 at a time. Returns their number."""
        count, params = 0, {"prefix": raw(prefix), "limit": 10_000}
        while True:
            try:
                done = yield from self._write("DELETE", "kv", params)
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

        A call that is cancelled or interrupted puts its item back. The item is lost if the process
        dies, and may be if the outcome is unknown: `claim` has neither risk.
        """
        first: Json = {"prefix": raw(prefix), "limit": 1}
        peek = first | {"values": "none"}
        end, has_rivals = end_of(wait), False

        def take(fence: Json) -> Plan[Json]:
            params = first | fence | {"return": ""}
            reply = yield from undoable(
                self._transport, "DELETE", "kv", params, None,
                end=end, revert=put_back, precheck=has_rivals,
            )
            return reply.body

        yield from self._transport.background.settle()
        # A write that is sent into an outage would be in doubt, and so end the wait.
        while end > now() + self._transport.settings.timeout:
            try:
                yield from self._transport.request("GET", "kv", peek)
                break
            except CopycatError as error:
                yield from self._transport.endure(error, end)
        while True:
            items = (yield from self._fenced(take)).get("items")
            if items:
                return item_of(items[0])
            yield Undo(None)
            has_rivals = True
            while not items:
                if now() >= end:
                    return None
                items = (yield from self._transport.poll("kv", peek, end))["items"]

    @operation
    def transaction(
        self, *, when: Iterable[Json] = (), then: Iterable[Json] = (),
        otherwise: Iterable[Json] = (),
    ) -> Plan[txn.Result]:
        """Atomically runs `then` if all of `when` hold, or else `otherwise`. See `copycat.txn`."""
        body = {"if": {"all": [*when]}, "then": [*then], "else": [*otherwise]}
        return result_of((yield from self._write("POST", "transactions", {}, body)))


def result_of(done: Json) -> txn.Result:
    return txn.Result(done["succeeded"], [*map(_result, done["results"])], done["index"])


def _result(output: Json) -> Any:
    ((kind, done),) = output.items()
    if kind == "get":
        return optional_item(done["item"])
    field = {"put": "version", "delete": "deleted", "add": "value"}.get(kind)
    return done[field] if field else done
