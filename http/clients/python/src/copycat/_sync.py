"""The blocking client."""

import math
import threading
import time
from collections.abc import Generator
from typing import TypeVar, cast

import httpx

from ._client import BaseClient
from ._leases import BaseLock, BaseSession, Lease
from ._plan import Blocking, Plan, Sleep, T, now
from ._settings import Settings
from ._transport import FAILURES, Transport
from ._values import Data, Update

Self = TypeVar("Self", bound="_Context")


class _Expiry(threading.Event):
    """Reads the clock itself, so that it is on time even if the keep-alive thread is stuck."""

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self.deadline = deadline

    def is_set(self) -> bool:
        if now() >= self.deadline:
            self.set()
        return super().is_set()

    __bool__ = is_set

    def wait(self, timeout: float | None = None) -> bool:
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            super().wait(min(end, self.deadline) - now())
        return self.is_set()


class _Transport(Transport):
    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.http = httpx.Client(**settings.httpx_options)

    def run(self, plan: Plan[T]) -> T:
        result = None
        while True:
            try:
                step = plan.send(result)
            except StopIteration as end:
                return cast(T, end.value)
            result = self._perform(step)

    def _perform(self, step: httpx.Request | Sleep) -> object:
        if isinstance(step, Sleep):
            sleep = step.event.wait if isinstance(step.event, _Expiry) else time.sleep
            return sleep(max(step.seconds, 0))
        try:
            return self.http.send(step)
        except Exception as error:
            # If another thread closes the client, httpx fails in many ways.
            if self.closed or isinstance(error, FAILURES):
                return error
            raise

    def spawn(self, plan: Plan[None]) -> None:
        threading.Thread(target=self.run, args=[plan], name="copycat", daemon=True).start()


class _Context(Lease[_Expiry], Blocking):
    _event = _Expiry

    def __enter__(self: Self) -> Self:
        self._claim()
        try:
            self._transport.run(self._enter())
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._transport.run(self._exit())


class Session(_Context, BaseSession[_Expiry]):
    """A session that a thread keeps alive. `lost` is a `threading.Event`."""


class Lock(_Context, BaseLock[_Expiry]):
    """A lock whose writes are fenced. `lost` is a `threading.Event`."""


class Client(BaseClient[Session, Lock], Blocking):
    """A blocking client. Threads can share it, but forked processes cannot."""

    _transport: _Transport
    _connect = _Transport
    _session = Session
    _lock = Lock

    def watch(
        self, prefix: Data, *, exact: bool = False, after: int | None = None
    ) -> Generator[Update, None, None]:
        """Yields the keys with a prefix (or that `exact` key), and then their changes.

        It resumes after outages, and yields another reset after a trim or a restore. With the
        index of an update as `after`, it continues from there.
        """
        while True:
            update = self._transport.run(self._update(prefix, exact, after))
            after = update.index
            yield update

    def close(self) -> None:
        """Ends the client's sessions and locks, and closes its connections."""
        try:
            self._transport.run(self._transport.end_sessions())
        finally:
            self._transport.closed = True
            self._transport.http.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
