"""A function that gives a client its token, and the times at which it is called.

All requests share one call. It runs on a thread of its own, so that a slow function delays no
request while the last JWT is valid, and never blocks an event loop.
"""

import asyncio
import logging
import math
import re
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

from ._errors import CopycatError, Unavailable
from ._jwt import expiry, renewal_time
from ._plan import Expiry, Plan, Sleep, now
from ._process import PerProcess

log = logging.getLogger("copycat")

GetToken = Callable[[], str | Awaitable[str]]

# The first and the longest pause between calls whose tokens no server accepts.
_PAUSES = (1.0, 4.0)
# A call that takes longer than this many seconds no longer holds up the next one.
_HUNG = 60.0


class TokenFunction:
    def __init__(self, function: GetToken) -> None:
        self._function = function
        # The event loop of an AsyncClient, on which an async function runs.
        self.loop: asyncio.AbstractEventLoop | None = None
        self._token = ""
        self._failure: BaseException | None = None
        # The time of the wall clock from which a request starts the next call.
        self._due = math.inf
        # The time before which a refusal starts no call, and the pause after the next call.
        self._not_before = 0.0
        self._pause = 0.0
        self._thread: threading.Thread | None = None
        self._begun = 0.0
        self._mutex = PerProcess(threading.Lock)

    def latest(self) -> str:
        """Returns the result of the last call that succeeded, which is empty before the first."""
        return self._token

    def error(self) -> CopycatError:
        """Returns the reason why there is no token yet."""
        if not self._failure:
            return Unavailable("timeout", "the token function has not returned")
        # The text of the exception may hold a secret.
        kind = type(self._failure).__name__
        error = CopycatError("unauthenticated", f"the token function failed with {kind}")
        error.__cause__ = self._failure
        return error

    def prepare(self, deadline: float, until: Expiry | None) -> Plan[None]:
        """Starts a call if one is due. Waits for it only if there is no valid token."""
        if not self._token:
            yield from self.renew("", deadline, until)
        elif self._due <= time.time():
            self._begin_call(lambda: self._due <= time.time())
            if expiry(self._token) <= time.time():
                yield from self._await_call(deadline, until)

    def renew(self, refused: str, deadline: float, until: Expiry | None) -> Plan[None]:
        """Calls the function, unless the refused token is replaced already or it is too early."""
        if refused == self._token:
            self._begin_call(lambda: refused == self._token and self._not_before <= now())
            yield from self._await_call(deadline, until)

    def accept(self, token: str) -> None:
        """Ends the pauses if a server has accepted the newest token."""
        if token == self._token:
            self._not_before = 0.0
            self._pause = _PAUSES[0]

    def _is_calling(self) -> bool:
        # In a forked child, the parent's threads count as ended.
        return bool(self._thread and self._thread.is_alive() and now() < self._begun + _HUNG)

    def _begin_call(self, is_needed: Callable[[], bool]) -> None:
        # No thread starts while the interpreter shuts down.
        with self._mutex.get(), suppress(RuntimeError):
            if not self._is_calling() and is_needed():
                thread = threading.Thread(target=self._call, name="copycat", daemon=True)
                thread.start()
                self._begun = now()
                self._thread = thread

    def _await_call(self, deadline: float, until: Expiry | None) -> Plan[None]:
        while self._is_calling() and now() < deadline and not (until and until.is_set()):
            yield Sleep(0.005)

    def _call(self) -> None:
        token, failure = self._token, None
        try:
            token = self._fetch()
        except Exception as error:
            failure = error
        with self._mutex.get():
            if self._thread is not threading.current_thread():
                return
            is_news = failure is not None and self._failure is None
            self._token, self._failure = token, failure
            self._due = renewal_time(token)
            self._not_before = now() + (self._pause if token else max(self._pause, _PAUSES[0]))
            self._pause = min(max(self._pause * 2, _PAUSES[0]), _PAUSES[1])
        if is_news and token:
            log.warning("%s", self.error().detail)

    def _fetch(self) -> str:
        result = self._function()
        if isinstance(result, Awaitable):
            if self.loop and self.loop.is_running():
                result = asyncio.run_coroutine_threadsafe(_awaited(result), self.loop).result()
            else:
                result = asyncio.run(_awaited(result))
        if not (isinstance(result, str) and re.fullmatch("[!-~]+", result.strip())):
            raise ValueError("the token function must return one token, as a str")
        return result.strip()


async def _awaited(result: Awaitable[str]) -> str:
    return await result
