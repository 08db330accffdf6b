"""Writes that take a job, an item or a lock, and return it if their call is interrupted."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._errors import ConditionFailed, CopycatError, LockHeld, LockLost, SessionLost
from ._plan import Plan, Undo, now
from ._settings import LONGEST_TIMEOUT
from ._transport import Reply, Transport, log
from ._values import Json, key_of, lifetime_of, value_of


def undoable(
    transport: Transport, method: str, path: str, params: Json, body: bytes | Json | None, *,
    end: float, revert: Callable[[Transport, Json], Plan[None]], **options: Any,
) -> Plan[Reply]:
    """Sends a write, and retries it through outages until `end`, or its deadline if in doubt.

    If the call is interrupted from now on, `revert` gets the response in the background. A response
    that has not arrived is fetched by repeating the request with its idempotency key.
    """
    writers = transport.background.writers
    write = writers.begin()
    done: Reply | None = None

    def send(via: Transport, until: float) -> Plan[Reply]:
        while True:
            try:
                return (yield from via.request(method, path, params, body, write=write, **options))
            except CopycatError as error:
                falls_back = options.get("has_fallback") and not write.in_doubt_since
                if falls_back or now() >= write.deadline(via.settings.timeout):
                    raise
                yield from via.endure(error, until)

    def undo(via: Transport) -> Plan[None]:
        response = done
        try:
            if response is None and write.in_doubt_since:
                with suppress(LockLost, LockHeld, SessionLost):
                    response = yield from send(via, now() + LONGEST_TIMEOUT)
        finally:
            writers.end(write)
        if response and response.body:
            yield from revert(via, response.body)

    yield Undo(undo)
    try:
        done = yield from send(transport, end)
    except CopycatError as error:
        if error.code != "closed":
            yield Undo(None)
            writers.end(write)
        raise
    writers.end(write)
    return done


def put_back(transport: Transport, popped: Json) -> Plan[None]:
    """Restores a popped item under its key, and so at its place in the queue."""
    for item in popped.get("items", ()):
        try:
            yield from _restore(transport, item, popped["index"])
        except CopycatError as error:
            log.error("the popped item %r could not be put back: %s", key_of(item), error)


def _undo(transport: Transport, item: Json, index: int) -> Plan[bool]:
    """Restores an item from the history. Returns false if the cluster cannot do that."""
    body = {"index": index} | ({"revive": True} if item["session"] else {})
    try:
        yield from transport.write("POST", "undo", {}, body)
    except CopycatError as error:
        if error.outcome != "not_applied":
            raise
        return False
    return True


def _restore(transport: Transport, item: Json, index: int) -> Plan[None]:
    headers = {"If-None-Match": "*", "Content-Type": item["content_type"]}
    writers, end = transport.background.writers, now() + LONGEST_TIMEOUT
    write = writers.begin()
    try:
        while True:
            params = {"key": key_of(item)} | lifetime_of(item)
            try:
                with suppress(ConditionFailed, SessionLost):
                    value = value_of(item)
                    yield from transport.request("PUT", "kv", params, value, headers, write=write)
                return
            except CopycatError as error:
                # No put can name another token's session, or carry all that the etcd API takes.
                if error.status in (403, 413) and (yield from _undo(transport, item, index)):
                    return
                if item["session"] and error.code == "forbidden":
                    # The session is another token's. To outlive it is better than to be lost.
                    item = item | {"session": None}
                else:
                    until = min(end, write.deadline(transport.settings.timeout))
                    yield from transport.endure(error, until, if_full=True)
                # A refusal may be saved under its idempotency key.
                if not write.in_doubt_since or error.code == "forbidden":
                    writers.end(write)
                    write = writers.begin()
    finally:
        writers.end(write)
