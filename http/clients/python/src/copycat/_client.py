"""The parts that both clients share besides keys: history, watches, and the making of locks."""

from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

from ._errors import Unavailable
from ._keys import Keys, end_of
from ._leases import BaseLock, BaseSession
from ._plan import Plan, Sleep, now, operation
from ._settings import Settings, Trust
from ._transport import LONGEST_POLL, Transport, log
from ._values import (
    Change,
    Data,
    Difference,
    Holder,
    Revision,
    Update,
    item_of,
    key_of,
    lock_path,
    optional_item,
    raw,
    value_of,
)

S = TypeVar("S", bound=BaseSession[Any])
L = TypeVar("L", bound=BaseLock[Any])


class BaseClient(Keys, Generic[S, L]):
    _connect: Callable[[Settings], Transport]
    _session: type[S]
    _lock: type[L]

    def __init__(
        self, endpoints: str | Iterable[str] | None = None, *,
        token: str | None = None, ca: Trust = None,
        timeout: float = 30, attempt_timeout: float = 2,
    ) -> None:
        """The first three default to COPYCAT_ENDPOINT, COPYCAT_TOKEN and COPYCAT_CA.

        The token in the file COPYCAT_TOKEN_FILE takes precedence over COPYCAT_TOKEN.

        `ca` is a PEM file, or an SSL context, which may hold a client certificate. A request is
        retried for `timeout`, and moves to the next server after `attempt_timeout` of silence.
        """
        self._transport = self._connect(Settings(endpoints, token, ca, timeout, attempt_timeout))

    def session(self, *, ttl: float = 15, name: str | None = None) -> S:
        """Returns a session for ephemeral keys, which is kept alive during a `with` block."""
        return self._session(self._transport, ttl, {"name": name})

    def lock(
        self, name: Data, *, ttl: float = 15, wait: float | None = None,
        shared: bool = False, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock that is held during a `with` block. It is not reentrant.

        Entering raises `LockHeld` after `wait` (None: no limit). If the holder's session expires,
        nobody gets the lock for `lock_delay`.
        """
        params = {"mode": "shared" if shared else None}
        return self._lock(self._transport, name, ttl, wait, lock_delay, params)

    def semaphore(
        self, name: Data, limit: int, *, permits: int = 1, ttl: float = 15,
        wait: float | None = None, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock on some of `limit` permits. All users must name the same limit."""
        params = {"limit": limit, "permits": permits}
        return self._lock(self._transport, name, ttl, wait, lock_delay, params)

    def elect(
        self, name: Data, value: Data, *, ttl: float = 15,
        wait: float | None = None, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock whose holder leads, and announces `value` to callers of `leader`."""
        return self._lock(self._transport, name, ttl, wait, lock_delay, {}, value)

    @operation
    def leader(self, name: Data, *, wait: float | None = 0) -> Plan[Holder | None]:
        """Returns the first holder of a lock, or None if there is none within `wait`."""
        end = end_of(wait)
        while True:
            reply = yield from self._transport.request(
                "GET", lock_path(name), missing="lock_not_found", wait=end - now()
            )
            if holders := reply.body.get("holders"):
                return Holder(holders[0]["session"], holders[0]["token"], value_of(holders[0]))
            if now() >= end:
                return None

    @operation
    def history(self, key: Data, *, limit: int | None = None) -> Plan[list[Revision]]:
        """Returns the retained changes of a key, the newest first."""
        found = yield from self._pages("history", {"key": raw(key)}, "versions", limit)
        return [Revision(it["index"], it["kind"], item_of(it)) for it in found]

    @operation
    def diff(self, prefix: Data, since: int, to: int | None = None) -> Plan[list[Difference]]:
        """Compares the keys at the index `since` with those at `to`, or with the current ones."""
        params = {"prefix": raw(prefix), "from": since, "to": to}
        found = yield from self._pages("diff", params, "differences", None)
        return [
            Difference(key_of(it), optional_item(it["from"]), optional_item(it["to"]))
            for it in found
        ]

    @operation
    def undo(self, index: int) -> Plan[int]:
        """Reverts the write at an index, unless its keys have changed. Returns the new index."""
        return int((yield from self._write("POST", "undo", {}, {"index": index}))["index"])

    def _reset(self, prefix: Data, exact: bool) -> Plan[Update]:
        body, index, _ = yield from (self._get(prefix) if exact else self._list(prefix))
        items = [body] if exact else body["items"]
        changes = [Change(key_of(it), value_of(it), it["version"]) for it in items if it]
        return Update(index, True, changes)

    def _update(self, prefix: Data, exact: bool, after: int | None) -> Plan[Update]:
        """Waits for the next update of a watch. Only its first list gives up in an outage."""
        if after is None:
            return (yield from self._reset(prefix, exact))
        params = {"key" if exact else "prefix": raw(prefix), "after": after}
        while True:
            try:
                page, _, _ = yield from self._transport.request(
                    "GET", "changes", params, missing="changes_trimmed", wait=LONGEST_POLL
                )
                if not page:
                    return (yield from self._reset(prefix, exact))
            except Unavailable as error:
                log.warning("the watch of %r is interrupted: %s", prefix, error)
                yield Sleep(max(error.retry_after, 0.5))
                continue
            changes = [
                Change(key_of(it), value_of(it) if it["type"] == "put" else None, it["index"])
                for it in page["changes"]
            ]
            if changes:
                return Update(page["index"], False, changes)
            params["after"] = page["index"]
