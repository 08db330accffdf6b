"""The parts that both clients share besides keys: history, watches, locks and jobs."""

import math
from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

from ._background import Background
from ._claims import J, Search
from ._credentials import Trust
from ._errors import CopycatError
from ._keys import Keys, end_of
from ._leases import BaseLock, BaseSession
from ._plan import Plan, Sleep, now, operation
from ._process import PerProcess
from ._queues import Retries
from ._settings import Settings
from ._token_function import GetToken
from ._transport import LONGEST_POLL, Transport, log
from ._values import (
    Change,
    Consistency,
    Data,
    Difference,
    Holder,
    Json,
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


class BaseClient(Keys, Generic[S, L, J]):
    _connect: Callable[[Settings, Background], Transport]
    _session: type[S]
    _lock: type[L]
    _job: type[J]

    def __init__(
        self, endpoints: str | Iterable[str] | None = None, *,
        token: str | GetToken | None = None, ca: Trust = None,
        timeout: float = 30, attempt_timeout: float = 2,
    ) -> None:
        """The first three default to COPYCAT_ENDPOINT, COPYCAT_TOKEN and COPYCAT_CA.

        The token in the file COPYCAT_TOKEN_FILE takes precedence over COPYCAT_TOKEN. COPYCAT_TLS
        names a directory with ca.crt, and perhaps client.crt and client.key. All these files are
        read again when they change.

        `token` may be a function, also an async one, that returns a secret or a JWT. It is called
        for the first request, shortly before a JWT ends, and after a 401.

        `ca` is a PEM file, or an SSL context, which may hold a client certificate. A request is
        retried for `timeout`, and moves to the next server after `attempt_timeout` of silence.
        """
        settings, connect = Settings(endpoints, token, ca, timeout, attempt_timeout), self._connect
        self._transports = PerProcess(lambda: connect(settings, Background(settings)))

    def session(self, *, ttl: float = 15, name: str | None = None) -> S:
        """Returns a session for ephemeral keys, which is kept alive during a `with` block."""
        return self._session(self._transports, ttl, {"name": name})

    def lock(
        self, name: Data, *, ttl: float = 15, wait: float | None = None,
        shared: bool = False, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock that is held during a `with` block. It is not reentrant.

        Entering raises `LockHeld` after `wait` (None: no limit). If the holder's session expires,
        nobody gets the lock for `lock_delay`.
        """
        params = {"mode": "shared" if shared else None}
        return self._lock(self._transports, name, ttl, wait, lock_delay, params)

    def semaphore(
        self, name: Data, limit: int, *, permits: int = 1, ttl: float = 15,
        wait: float | None = None, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock on some of `limit` permits. All users must name the same limit."""
        params = {"limit": limit, "permits": permits}
        return self._lock(self._transports, name, ttl, wait, lock_delay, params)

    def elect(
        self, name: Data, value: Data, *, ttl: float = 15,
        wait: float | None = None, lock_delay: float | None = None,
    ) -> L:
        """Returns a lock whose holder leads, and announces `value` to callers of `leader`."""
        return self._lock(self._transports, name, ttl, wait, lock_delay, {}, value)

    @operation
    def claim(
        self, prefix: Data, *, ttl: float = 15, wait: float | None = 0,
        retry_delay: float = 1, max_attempts: int | None = None, dead: Data = "dead/",
    ) -> Plan[J | None]:
        """Claims a job that was pushed to a queue, or returns None after `wait` (None: no limit).

        The claim is kept alive until the job is finished or given back. If this process dies,
        another worker gets the job after `ttl`. Older jobs come first, unless workers collide.

        A job that is given back a second time waits for `retry_delay`, and then twice as long each
        time. After `max_attempts`, it moves to the key `dead` + KEY.
        """
        retries = Retries(retry_delay, max_attempts, raw(dead))
        return (yield from Search(self, self._job, raw(prefix), ttl, end_of(wait), retries).run())

    @operation
    def leader(
        self, name: Data, *, wait: float | None = 0, consistency: Consistency | None = None
    ) -> Plan[Holder | None]:
        """Returns the first holder of a lock, or None if there is none within `wait`."""
        end = end_of(wait)
        while True:
            lock = yield from self._transport.poll(
                lock_path(name), {"consistency": consistency}, end, "lock_not_found"
            )
            if holders := lock.get("holders"):
                return Holder(holders[0]["session"], holders[0]["token"], value_of(holders[0]))
            if now() >= end:
                return None

    @operation
    def history(
        self, key: Data, *, limit: int | None = None, consistency: Consistency | None = None
    ) -> Plan[list[Revision]]:
        """Returns the retained changes of a key, the newest first."""
        params = {"key": raw(key), "consistency": consistency}
        found = yield from self._pages("history", params, "versions", limit)
        return [Revision(it["index"], it["kind"], item_of(it)) for it in found]

    @operation
    def diff(
        self, prefix: Data, since: int, to: int | None = None, *,
        consistency: Consistency | None = None,
    ) -> Plan[list[Difference]]:
        """Compares the keys at the index `since` with those at `to`, or with the current ones."""
        params = {"prefix": raw(prefix), "from": since, "to": to, "consistency": consistency}
        found = yield from self._pages("diff", params, "differences", None)
        return [
            Difference(key_of(it), optional_item(it["from"]), optional_item(it["to"]))
            for it in found
        ]

    @operation
    def undo(self, index: int) -> Plan[int]:
        """Reverts the write at an index, unless its keys have changed. Returns the new index."""
        return int((yield from self._write("POST", "undo", {}, {"index": index}))["index"])

    def _reset(self, prefix: Data, exact: bool, **options: object) -> Plan[Update]:
        body, index, *_ = yield from (self._get if exact else self._list)(prefix, **options)
        items = [body] if exact else body["items"]
        changes = [Change(key_of(it), value_of(it), it["version"]) for it in items if it]
        return Update(index, True, changes)

    def _next_update(
        self, prefix: Data, exact: bool, after: int | None, consistency: Consistency | None
    ) -> Plan[Update]:
        """Waits for the next update of a watch. Only its first list gives up in an outage."""
        if after is None:
            return (yield from self._reset(prefix, exact, consistency=consistency))
        params = {"key" if exact else "prefix": raw(prefix), "after": after}
        ask_leader = False
        while True:
            # With `index`, a lagging server cannot take the watch back in time.
            floor = params["after"] if consistency in ("sequential", "stale") else None
            options = {} if ask_leader else {"consistency": consistency, "index": floor}
            try:
                page, *_ = yield from self._transport.request(
                    "GET", "changes", params | options, missing="changes_trimmed",
                    wait=0 if ask_leader else LONGEST_POLL, rounds=1 if ask_leader else None,
                )
                if not page:
                    return (yield from self._reset(prefix, exact, **options))
            except CopycatError as error:
                yield from self._transport.endure(error, math.inf)
                # A cluster that was founded anew may never reach the index. Its leader can tell.
                ask_leader = floor is not None and not ask_leader
                continue
            ask_leader = False
            changes = [
                Change(key_of(it), value_of(it) if it["type"] == "put" else None, it["index"])
                for it in page["changes"]
            ]
            if changes:
                return Update(page["index"], False, changes)
            params["after"] = page["index"]

    def _next_document(
        self, prefix: Data, last: tuple[int, Json] | None
    ) -> Plan[tuple[int, Json]]:
        """Waits for a document other than the last one. Returns it with its index."""
        params = {"prefix": raw(prefix), "format": "json"}
        if last is None:
            reply = yield from self._transport.request("GET", "kv", params)
            return reply.at, reply.body
        after, known = last
        while True:
            try:
                reply = yield from self._transport.request(
                    "GET", "kv", params | {"after": after},
                    missing="key_not_found", wait=LONGEST_POLL,
                )
            except CopycatError as error:
                if error.code not in ("not_a_document", "body_too_large", "value_lost"):
                    yield from self._transport.endure(error, math.inf)
                    continue
                log.warning("the last document stays: %s", error)
                yield Sleep(LONGEST_POLL)
                continue
            # Python takes 1 and true for equal, but their texts differ.
            if reply.body and repr(reply.body) != repr(known):
                return reply.at, reply.body
            after = reply.at
