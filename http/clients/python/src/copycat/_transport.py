"""The path of every request: failover, retries, and the outcome of a failure."""

import itertools
import json
import logging
import random
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, NamedTuple, Protocol
from urllib.parse import quote, urlencode

import httpx

from ._errors import CopycatError, SessionLost, Unavailable, as_outage
from ._identity import Identity
from ._jwt import has_expired
from ._plan import Expiry, Plan, Sleep, Undo, now
from ._process import PerProcess, process
from ._responses import read, unanswered
from ._settings import Settings
from ._values import Json, duration
from ._writers import Write, Writers

log = logging.getLogger("copycat")

# A long poll is cut to this many seconds, because it cannot tell a frozen server from a quiet one.
LONGEST_POLL = 2.5
# The same for a wait for a lock, each of which is a log entry.
_LONGEST_WAIT = 5.0
# httpx lets some TLS errors through unwrapped.
FAILURES = (httpx.RequestError, ssl.SSLError)
# These refusals are saved under the idempotency key, so they also answer for earlier attempts.
_SAVED = {
    "version_mismatch", "lock_token_stale", "not_a_number", "type_mismatch", "key_not_found",
    "lock_held",
}


class Reply(NamedTuple):
    """A response, with its log index and the time and token with which it was requested."""

    body: Json
    at: int
    sent: float
    token: Identity


class BackgroundWork(Protocol):
    """What a transport needs of the work that outlives its calls."""

    was_answered: bool
    writers: Writers

    def undo(self, plan: Callable[["Transport"], Plan[None]]) -> None: ...
    def settle(self) -> Plan[None]: ...
    def acknowledge_all(self, transport: "Transport") -> Plan[None]: ...


class Transport(ABC):
    event: Callable[[float], Expiry]

    def __init__(self, settings: Settings, background: BackgroundWork) -> None:
        self.settings, self.background = settings, background
        self.closing = self.closed = False
        # The plans that end the open sessions and claims of this process.
        self.cleanups: set[Callable[[], Plan[None]]] = set()
        self._process = process()
        # The running polls of waiting claims, each with the event after which nobody needs it.
        self.polls: set[tuple[bytes, Expiry]] = set()

    @abstractmethod
    def run(self, plan: Plan[Any]) -> Any:
        """Runs a plan, or returns a coroutine that does."""

    @abstractmethod
    def spawn(self, plan: Plan[None]) -> object:
        """Runs a plan in the background."""

    def abandon(self, plan: Plan[Any], undo: Undo, error: BaseException) -> None:
        """Cleans up after a plan that an exception has ended."""
        is_interrupted = not isinstance(error, CopycatError) or error.code == "closed"
        if undo.plan and is_interrupted and self._process == process():
            self.background.undo(undo.plan)
        plan.close()

    def release_all(self) -> Plan[None]:
        """Frees all that the client occupies on the servers."""
        self.closing = True
        yield from self.background.settle()
        for cleanup in self.cleanups.copy():
            yield from cleanup()
        yield from self.background.acknowledge_all(self)

    def endure(self, error: CopycatError, end: float, *, if_full: bool = False) -> Plan[None]:
        """Pauses a wait after an error. Raises the error at `end`, or if it is not an outage.

        With settings that have worked, outages include a proxy's error page, and a certificate
        whose CA has yet to reach this machine. With `if_full`, they include a lack of storage.
        """
        status = error.status or 0
        is_page = error.code == "bad_reply" and (status == 404 or status >= 500)
        may_pass = self.background.was_answered and (is_page or error.code == "certificate")
        is_outage = isinstance(error, Unavailable) or may_pass or (if_full and status == 507)
        if now() >= end or not is_outage:
            raise error
        log.warning("still waiting after an error: %s", error)
        yield Sleep(min(max(error.retry_after, 0.5), end - now()))

    def _is_renewal_late(self, latest: str, date: str) -> bool:
        """Returns whether a 401 will pass once an expired JWT is replaced.

        A JWT that is refused before its end has lost its token for good.
        """
        may_pass = self.background.was_answered and self.settings.is_token_renewable
        return may_pass and has_expired(latest, date)

    def poll(self, path: str, params: Json, end: float, missing: str | None = None) -> Plan[Json]:
        """Returns the body of one long poll, which is retried through outages until `end`."""
        while True:
            try:
                plan = self.request("GET", path, params, missing=missing, wait=end - now())
                return (yield from plan).body
            except CopycatError as error:
                yield from self.endure(error, end)

    def write(
        self, method: str, path: str, params: Json,
        body: bytes | Json | None = None, headers: dict[str, str] | None = None, *,
        token: Identity | None = None,
    ) -> Plan[Json]:
        """Sends a request that is applied at most once."""
        write = self.background.writers.begin()
        try:
            reply = yield from self.request(
                method, path, params, body, headers, write=write, token=token
            )
            return reply.body
        finally:
            self.background.writers.end(write)

    def request(
        self,
        method: str,
        path: str,
        params: Json | None = None,
        body: bytes | Json | None = None,
        headers: dict[str, str] | None = None,
        *,
        write: Write | None = None,
        token: Identity | None = None,
        rounds: int | None = None,
        missing: str | None = None,
        wait: float = 0,
        timeout: float | None = None,
        patience: float | None = None,
        until: Expiry | None = None,
        precheck: bool = False,
        has_fallback: bool = False,
    ) -> Plan[Reply]:
        """Retries a request until it is answered, `timeout` has passed or `until` is set.

        A `write` gets an idempotency key; any other request must be harmless to repeat. The error
        code `missing` gives an empty body. `patience` is the silence that ends a first attempt.
        `token` is that of the request's session. `rounds` limits the attempts per server.
        A `precheck` that fails gives an empty body. `has_fallback` gives up at a full server.
        """
        settings, count = self.settings, len(self.settings.endpoints)
        function = settings.token_function
        wait = min(max(wait, 0), LONGEST_POLL if method == "GET" else _LONGEST_WAIT)
        params = {**(params or {}), "wait": duration(wait or None)}
        query = urlencode([it for it in params.items() if it[1] is not None], quote_via=quote)
        target = f"/v1/{path}?{query}" if query else f"/v1/{path}"
        content = json.dumps(body).encode() if isinstance(body, dict) else body
        headers = dict(headers or {})
        if write:
            headers["Idempotency-Key"] = write.key

        deadline = now() + wait + (timeout or settings.timeout)
        if write:
            deadline = min(deadline, write.deadline(settings.timeout))
        silence = [patience or settings.attempt_timeout] * count
        not_before = [0.0] * count
        untrusted: set[int] = set()
        refused: set[str] = set()
        error: CopycatError = Unavailable("timeout", "no time was left to send the request")
        for attempt in range(rounds * count) if rounds else itertools.count():
            # Take the server that is due first, and of those the one that worked last.
            sent, first = now(), settings.preferred
            order = ((first + step) % count for step in range(count))
            server = min(order, key=not_before.__getitem__)
            if not_before[server] >= deadline:
                break
            if not_before[server] > sent:
                yield Sleep(not_before[server] - sent, until)
                sent = now()
            if function and not self.closed and self._process == process():
                yield from function.prepare(deadline, until)
                if not function.latest():
                    error = function.error()
                    break
                sent = now()
            if self.closed or self._process != process():
                error = CopycatError("closed", "the client is closed")
                break
            if sent >= deadline or (until is not None and until.is_set()):
                break

            identity = token or settings.identities.current()
            earlier_doubt = write.in_doubt_since if write else None
            if write:
                identity = write.token = write.token if write.token and earlier_doubt else identity
                write.in_doubt_since = earlier_doubt or sent
            bearer = identity.offer(settings.token()) if token or earlier_doubt else identity.secret
            headers.pop("Copycat-Token-Id", None)
            if bearer:
                headers["Authorization"] = f"Bearer {bearer}"
            if identity.id and (token or earlier_doubt) and bearer != identity.secret:
                headers["Copycat-Token-Id"] = identity.id
            endpoint, limit = settings.endpoints[server], min(silence[server], deadline - sent)
            limits = httpx.Timeout(limit, read=min(limit + wait, deadline - sent))
            precheck = precheck and not earlier_doubt
            url = endpoint + target + ("&precheck" if query else "?precheck") * precheck
            response = yield httpx.Request(
                method, url, content=content, headers=headers,
                extensions={
                    "timeout": limits.as_dict(), "is_queued": not (wait or patience),
                    "latest_turn": sent + limit if patience else deadline,
                },
            )
            pause = min(0.05 * 2 ** min(attempt // count, 4), 0.5) * random.uniform(0.5, 1)
            if isinstance(response, httpx.Response):
                result = read(endpoint, response)
                if response.status_code != 401:
                    named = response.headers.get("copycat-token-id")
                    identity = settings.identities.accept(identity, bearer, named)
                    if write:
                        write.token = identity
                    if function and named:
                        function.accept(bearer)
                if isinstance(result, CopycatError) and result.code == missing:
                    result = {}
                if precheck and write and response.status_code == 412:
                    write.is_void = "copycat-index" not in response.headers
                    result = {} if write.is_void else result
                if attempt and not isinstance(result, Unavailable):
                    settings.preferred = server
                if isinstance(result, dict):
                    self.background.was_answered = True
                    index = int(response.headers.get("copycat-index", 0))
                    return Reply(result, index, sent, identity)
                error, pause = result, pause + result.retry_after
            else:
                error = unanswered(endpoint, response)
                if isinstance(response, httpx.TimeoutException):
                    silence[server] *= 2  # The server may only be slow.

            if write and error.outcome != "unknown":
                write.in_doubt_since = None if error.code in _SAVED else earlier_doubt
            if has_fallback and error.code == "overloaded" and not earlier_doubt:
                break
            if isinstance(response, httpx.Response) and error.status == 401:
                identity.refuse(bearer)
                refused.add(bearer)
                if function:
                    yield from function.renew(bearer, deadline, until)
                latest = settings.token()
                if (token or earlier_doubt) and identity.offer(latest) not in refused:
                    continue
                if self._is_renewal_late(latest, response.headers.get("date", "")):
                    error = as_outage(error)
                elif identity.secret != latest and token is not None:
                    error = SessionLost("session_expired", "the session's token is no longer valid")
                elif identity.secret != latest and not (write and write.in_doubt_since):
                    continue
            if error.code == "certificate":
                untrusted.add(server)
                if len(untrusted) == count:
                    break
            elif not isinstance(error, Unavailable):
                break
            log.debug("%s %s failed at %s: %s", method, path, endpoint, error)
            due = now() + pause
            if error.status == 429:
                # The limit is the caller's, so no other server is asked in the meantime.
                not_before = [max(due, other) for other in not_before]
                settings.preferred = server
            else:
                not_before[server] = due
                if settings.preferred == server:
                    settings.preferred = (server + 1) % count
        if not write:
            error.outcome = "not_applied"
        elif write.in_doubt_since and error.outcome == "not_applied":
            error.outcome = "unknown"
        raise error


class Connected:
    """An object that sends requests. In a forked child, it gets a transport of its own."""

    _transports: PerProcess[Transport]

    @property
    def _transport(self) -> Transport:
        return self._transports.get()
