"""Sessions and locks: keep-alives, the local deadline, and fencing."""

from collections.abc import Callable
from types import EllipsisType
from typing import Generic, TypeVar

from ._errors import (
    CopycatError,
    LockHeld,
    LockLost,
    SessionLost,
    Unavailable,
    is_cut_off,
)
from ._identity import Identity
from ._keys import Keys, end_of, if_version
from ._nesting import lock_session_name, note_held
from ._plan import Expiry, Plan, Sleep, Undo, now, operation
from ._process import PerProcess, process_name
from ._transport import Connected, Reply, Transport, log
from ._undoable import undoable
from ._values import Data, Json, duration, lock_path, raw

E = TypeVar("E", bound=Expiry)

# These are shares of the TTL. The server starts counting after a keep-alive arrives and the client
# before it is sent, so the last tenth is left for clock drift and for stopping the work.
TRUSTED = 0.9
INTERVAL = 0.25
PATIENCE = 0.2


class Lease(Connected, Generic[E]):
    """A session that is kept alive from `_enter` to `_exit`."""

    _event: Callable[[float], E]

    def __init__(self, transports: PerProcess[Transport], ttl: float, options: Json) -> None:
        self._transports, self._ttl = transports, ttl
        self._options = options | {"timeout": duration(ttl)}
        self._patience = min(ttl * PATIENCE, self._transport.settings.attempt_timeout)
        self._session = 0
        # Only the token that opened a session can use it.
        self._bearer: Identity | None = None
        self._used = False
        self.lost: E = self._event(0)
        """Set before the server can expire the session, and at the end of the `with` block."""

    def _claim(self) -> None:
        if self._used:
            raise RuntimeError("a session or lock can be entered only once: ask for a new one")
        self._used = True

    def _enter(self) -> Plan[None]:
        name = self._options["name"]
        return self._register(process_name() if name is None else name)

    def _register(self, name: str) -> Plan[None]:
        # With an idempotency key, a retry could return a session that has already expired. Without
        # one, a lost reply leaves an empty session to expire.
        reply = yield from self._transport.request(
            "POST", "sessions", body=self._options | {"name": name}, patience=self._patience
        )
        self._keep(reply, reply.body["timeout_ms"])

    def _keep(self, reply: Reply, ttl_ms: int) -> None:
        """Keeps alive the session that a request has opened."""
        if self._transport.closing:
            raise CopycatError("closed", "the client is closed")
        self._session, self._ttl = reply.body["session"], ttl_ms / 1000
        self._bearer = reply.token
        self.lost = self._event(reply.sent + self._ttl * TRUSTED)
        self._transport.cleanups.add(self._exit)
        self._transport.spawn(self._renew(self._session, self.lost, reply.sent))

    def _renew(self, session: int, lost: E, sent: float) -> Plan[None]:
        while True:
            yield Sleep(sent + self._ttl * INTERVAL - now(), lost)
            if lost.is_set():
                return
            try:
                body, _, sent, _ = yield from self._transport.request(
                    "POST", f"sessions/{session}/keep-alive", token=self._bearer,
                    timeout=self._ttl, patience=self._patience, until=lost,
                )
                yield from self._verify(body["event_index"], lost)
                # A late reply must not revive a session whose deadline has passed.
                if not lost.is_set():
                    lost.deadline = sent + self._ttl * TRUSTED
            except (SessionLost, LockLost):
                lost.set()
            except Unavailable as error:
                log.info("session %d cannot be renewed before its deadline: %s", session, error)
                return
            except CopycatError as error:
                log.info("a keep-alive of session %d was refused: %s", session, error)
                sent = now()

    def _verify(self, event_index: int, lost: E) -> Plan[None]:
        """Raises `LockLost` if the session's events include a revocation."""
        yield from ()

    def _exit(self) -> Plan[None]:
        self.lost.set()
        if self._exit not in self._transport.cleanups:
            return
        try:
            yield from self._transport.request(
                "DELETE", f"sessions/{self._session}", missing="session_expired",
                token=self._bearer,
                timeout=min(self._ttl, self._transport.settings.timeout), patience=self._patience,
            )
        except CopycatError as error:
            log.info("session %d is left to expire: %s", self._session, error)
        self._transport.cleanups.discard(self._exit)


class BaseSession(Lease[E]):
    @property
    def id(self) -> int:
        """The session's id."""
        return self._session

    @operation
    def put(self, key: Data, value: Data, *, version: int | EllipsisType = ...) -> Plan[int]:
        """Sets a key that is deleted when the session ends. Returns its version."""
        if self.lost.is_set():
            raise SessionLost("session_expired", "the session is not open")
        params = {"key": raw(key), "session": self._session, "ephemeral": ""}
        try:
            done = yield from self._transport.write(
                "PUT", "kv", params, raw(value), if_version(version), token=self._bearer
            )
        except SessionLost:
            self.lost.set()
            raise
        return int(done["version"])


class BaseLock(Lease[E], Keys):
    """A lock with a session of its own, so that ending the session undoes any pending request."""

    def __init__(
        self, transports: PerProcess[Transport], name: Data, ttl: float, wait: float | None,
        lock_delay: float | None, params: Json, value: Data = b"",
    ) -> None:
        super().__init__(transports, ttl, {"lock_delay": duration(lock_delay)})
        self.name = raw(name)
        self.token = 0
        """The fencing token, for resources outside of the cluster."""
        self._path, self._params, self._value = lock_path(name), params, raw(value)
        self._wait = wait
        self._verified = 0

    def _enter(self) -> Plan[None]:
        end = end_of(self._wait)
        endpoints = self._transport.settings.endpoints
        try:
            if (yield from self._take_at_once(lock_session_name(endpoints), end)):
                note_held(endpoints, self._session, self.lost)
                return
        except CopycatError as error:
            # If the lock was granted after all, it expires.
            waits = (isinstance(error, LockHeld) or is_cut_off(error)) and now() < end
            needs_session = isinstance(error, SessionLost) or error.code == "overloaded"
            if not (waits or needs_session):
                yield from self._transport.endure(error, end)
        # A wait needs its session beforehand, to keep its place and to be withdrawn.
        while True:
            try:
                if self.lost.is_set():
                    yield from self._exit()
                    yield from self._register(lock_session_name(endpoints))
                # With `queue`, the session keeps its place between polls and across servers.
                queue = None if self._wait == 0 else ""
                params = self._params | {"session": self._session, "queue": queue}
                reply = yield from self._transport.request(
                    "PUT", self._path, params, self._value, token=self._bearer,
                    wait=min(end - now(), self._ttl / 2), until=self.lost,
                )
                if "token" in reply.body and not self.lost.is_set():
                    self.token = reply.body["token"]
                    note_held(endpoints, self._session, self.lost)
                    return
            except SessionLost as error:
                if now() >= end:
                    raise
                log.warning("still waiting for the lock %r: %s", self.name, error)
                self.lost.set()
                yield Sleep(min(0.2, end - now()))
            except CopycatError as error:
                yield from self._transport.endure(error, end)
                if now() >= end:
                    raise
            if now() >= end:
                raise LockHeld("lock_held", f"{self.name!r} was not granted in {self._wait} s")

    def _take_at_once(self, name: str, end: float) -> Plan[bool]:
        """Takes a free lock and its session in one request. Returns false if that was too slow."""

        def revert(via: Transport, held: Json) -> Plan[None]:
            path = f"sessions/{held['session']}"
            yield from via.request("DELETE", path, missing="session_expired")

        session = {"ttl": duration(self._ttl), "lock_delay": self._options["lock_delay"]}
        params, sent = session | self._params | {"session_name": name}, now()
        reply = yield from undoable(
            self._transport, "PUT", self._path, params, self._value,
            end=end, revert=revert, patience=self._patience, has_fallback=True,
        )
        # The response may be the saved one of the first attempt.
        self._keep(reply._replace(sent=sent), reply.body["ttl_ms"])
        yield Undo(None)
        if now() > sent + self._ttl / 2:
            self.lost.set()
            return False
        self.token = reply.body["token"]
        return True

    def _verify(self, event_index: int, lost: E) -> Plan[None]:
        if self.token and event_index > self._verified:
            yield from self._transport.request(
                "GET", f"{self._path}/verify", {"token": self.token},
                timeout=self._ttl, patience=self._patience, until=lost,
            )
            self._verified = event_index

    def _fenced(self, write: Callable[[Json], Plan[Json]]) -> Plan[Json]:
        if self.lost.is_set():
            raise LockLost("lock_token_stale", f"the lock {self.name!r} is not held")
        try:
            return (yield from write({"lock": self.name, "token": self.token}))
        except LockLost:
            self.lost.set()
            raise
