"""The path of every request: failover, retries, and the outcome of a failure."""

import itertools
import json
import logging
import os
import random
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from email.utils import mktime_tz, parsedate_tz
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

import httpx

from ._errors import BY_CODE, CopycatError, Unavailable
from ._plan import Expiry, Plan, Sleep, now
from ._settings import Settings
from ._values import Json, duration

log = logging.getLogger("copycat")

NDJSON = "application/x-ndjson"
# A long poll is cut to this many seconds, because it cannot tell a frozen server from a quiet one.
LONGEST_POLL = 5.0
# httpx lets some TLS errors through unwrapped.
FAILURES = (httpx.RequestError, ssl.SSLError)
_TRANSIENT = {408, 429, 502, 503, 504}
_UNSENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)
# These refusals are saved under the idempotency key, so they also answer for earlier attempts.
_SAVED = {"version_mismatch", "lock_token_stale", "not_a_number", "key_not_found"}


class Reply(NamedTuple):
    """A response, with its log index and the time at which its request was sent."""

    body: Json
    at: int
    sent: float


class Transport(ABC):
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.closing = self.closed = False
        # The plans that end the open sessions.
        self.cleanups: set[Callable[[], Plan[None]]] = set()
        self._current = 0

    @abstractmethod
    def run(self, plan: Plan[Any]) -> Any:
        """Runs a plan, or returns a coroutine that does."""

    @abstractmethod
    def spawn(self, plan: Plan[None]) -> object:
        """Runs a plan in the background."""

    def end_sessions(self) -> Plan[None]:
        self.closing = True
        for cleanup in self.cleanups.copy():
            yield from cleanup()

    def request(
        self,
        method: str,
        path: str,
        params: Json | None = None,
        body: bytes | Json | None = None,
        headers: dict[str, str] | None = None,
        *,
        write: bool = False,
        missing: str | None = None,
        wait: float = 0,
        timeout: float | None = None,
        patience: float | None = None,
        until: Expiry | None = None,
    ) -> Plan[Reply]:
        """Retries a request until it is answered, `timeout` has passed or `until` is set.

        A `write` gets an idempotency key; any other request must be harmless to repeat. The error
        code `missing` gives an empty body. `patience` is the silence that ends a first attempt.
        """
        settings, count = self.settings, len(self.settings.endpoints)
        wait = min(max(wait, 0), LONGEST_POLL)
        params = {**(params or {}), "wait": duration(wait or None)}
        query = urlencode([it for it in params.items() if it[1] is not None], quote_via=quote)
        target = f"/v1/{path}?{query}" if query else f"/v1/{path}"
        content = json.dumps(body).encode() if isinstance(body, dict) else body
        headers = settings.headers | (headers or {})
        if write:
            headers["Idempotency-Key"] = f"python:{os.urandom(16).hex()}"

        deadline = now() + wait + (timeout or settings.timeout)
        silence = [patience or settings.attempt_timeout] * count
        not_before = [0.0] * count
        untrusted: set[int] = set()
        in_doubt = False
        error: CopycatError = Unavailable("timeout", "no time was left to send the request")
        for attempt in itertools.count():
            # Take the server that is due first, and of those the one that worked last.
            sent, first = now(), self._current
            order = ((first + step) % count for step in range(count))
            server = min(order, key=not_before.__getitem__)
            if not_before[server] >= deadline:
                break
            if not_before[server] > sent:
                yield Sleep(not_before[server] - sent, until)
                sent = now()
            if self.closed:
                error = CopycatError("closed", "the client is closed")
                break
            if sent >= deadline or (until is not None and until.is_set()):
                break

            endpoint, limit = settings.endpoints[server], min(silence[server], deadline - sent)
            limits = httpx.Timeout(limit, read=min(limit + wait, deadline - sent))
            response = yield httpx.Request(
                method, endpoint + target, content=content, headers=headers,
                extensions={"timeout": limits.as_dict()},
            )
            pause = min(0.05 * 2 ** min(attempt // count, 4), 0.5) * random.uniform(0.5, 1)
            if isinstance(response, httpx.Response):
                result = _read(response)
                if isinstance(result, CopycatError) and result.code == missing:
                    result = {}
                if attempt and not isinstance(result, Unavailable):
                    self._current = server
                if isinstance(result, dict):
                    return Reply(result, int(response.headers.get("copycat-index", 0)), sent)
                error, pause = result, pause + result.retry_after
            else:
                error = _unanswered(endpoint, response)
                if isinstance(response, httpx.TimeoutException):
                    silence[server] *= 2  # The server may only be slow.

            in_doubt = error.outcome == "unknown" or (in_doubt and error.code not in _SAVED)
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
                self._current = server
            else:
                not_before[server] = due
                if self._current == server:
                    self._current = (server + 1) % count
        if not write:
            error.outcome = "not_applied"
        elif in_doubt and error.outcome == "not_applied":
            error.outcome = "unknown"
        raise error


def _read(response: httpx.Response) -> Json | CopycatError:
    """Returns the body of a success, or else the error. `Unavailable` is worth a retry."""
    status, headers = response.status_code, response.headers
    is_ours = "copycat-index" in headers or "copycat-served-by" in headers
    if is_ours and status == 304:
        return {}
    try:
        if is_ours and headers.get("content-type", "").startswith(NDJSON):
            *items, last = map(json.loads, response.content.splitlines())
            if last.get("end"):
                return {"items": items}
            return Unavailable("bad_reply", f"the list broke off: {last.get('error')}")
        body = json.loads(response.content)
    except ValueError:
        body = None
    if is_ours and response.is_success and isinstance(body, dict):
        return body

    kind = Unavailable if status in _TRANSIENT else CopycatError
    origin = response.url.netloc.decode()
    if status >= 400 and isinstance(body, dict) and {"code", "detail", "outcome"} <= body.keys():
        error = BY_CODE.get(body["code"], kind)(body["code"], body["detail"], body["outcome"])
        error.problem = body
    elif response.is_redirect:
        error = CopycatError("redirect", f"{origin} redirects to {headers.get('location')}")
    else:
        detail = f"{origin} sent status {status} without a valid Copycat response"
        error = kind("bad_reply", detail, "not_applied" if response.is_client_error else "unknown")
    error.status, error.retry_after = status, _retry_after(response)
    return error


def _unanswered(endpoint: str, failure: Exception) -> CopycatError:
    detail = f"{endpoint}: {str(failure) or type(failure).__name__}"
    if not isinstance(failure, _UNSENT):
        return Unavailable("no_reply", detail, "unknown")
    cause: BaseException | None = failure
    while cause:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return CopycatError("certificate", detail)
        cause = cause.__cause__ or cause.__context__
    return Unavailable("unreachable", detail)


def _retry_after(response: httpx.Response) -> float:
    text = response.headers.get("retry-after", "")
    if text.isdecimal():
        return float(text)
    try:
        date = parsedate_tz(text)
        return max(0, mktime_tz(date) - time.time()) if date else 0
    except (ValueError, OverflowError):
        return 0
