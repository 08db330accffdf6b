"""Runs plans with blocking I/O and threads."""

import inspect
import math
import ssl
import threading
import time
from contextlib import nullcontext, suppress

import httpx

from ._connections import Connections
from ._names import with_lookups
from ._plan import Plan, Sleep, T, Undo, now
from ._process import process
from ._settings import Settings
from ._transport import FAILURES, BackgroundWork, Transport


class BlockingExpiry(threading.Event):
    """Reads the clock itself, so that it is on time even if the keep-alive thread is stuck."""

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self.deadline, self._process = deadline, process()

    def set(self) -> None:
        # In a forked child, the event's mutex may be locked for ever.
        if self._process == process():
            super().set()

    def is_set(self) -> bool:
        if now() >= self.deadline:
            self.set()
        return super().is_set() or self._process != process()

    __bool__ = is_set

    def wait(self, timeout: float | None = None) -> bool:
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            super().wait(min(end, self.deadline) - now())
        return self.is_set()


def _unshared_http(tls: ssl.SSLContext) -> httpx.HTTPTransport:
    http = httpx.HTTPTransport(tls)
    # httpcore deadlocks if Ctrl-C arrives just as it has taken this mutex. It is not needed,
    # because one call at a time uses the transport.
    with suppress(AttributeError):
        vars(http._pool)["_optional_thread_lock"] = nullcontext()
    return http


class BlockingTransport(Transport):
    event = BlockingExpiry

    def __init__(self, settings: Settings, background: BackgroundWork) -> None:
        super().__init__(settings, background)
        self._connections = Connections(
            lambda tls: with_lookups(_unshared_http(tls), settings.endpoints), settings.tls
        )

    def run(self, plan: Plan[T]) -> T:
        result: object = None
        undo = Undo(None)
        try:
            while True:
                try:
                    step = plan.send(result)
                except StopIteration as end:
                    value: T = end.value
                    return value
                if isinstance(step, httpx.Request):
                    result = self._send(step)
                elif isinstance(step, Undo):
                    undo = step
                elif isinstance(step, Sleep):
                    event = step.event
                    sleep = event.wait if isinstance(event, BlockingExpiry) else time.sleep
                    sleep(max(step.seconds, 0))
                else:
                    if inspect.iscoroutine(step):
                        step.close()
                    raise TypeError("an async function needs an AsyncClient")
        except BaseException as error:
            self.abandon(plan, undo, error)
            raise

    def _send(self, request: httpx.Request) -> httpx.Response | Exception:
        connection, outdated = self._connections.borrow()
        for http in outdated:
            http.close()
        # After an interrupt, the connection is left to the garbage collector, because httpx may
        # still hold the mutex that closing it needs.
        try:
            response = connection.http.handle_request(request)
            response.read()
        except FAILURES as error:
            connection.http.close()
            return error
        if self.closed or not self._connections.keep(connection, response):
            connection.http.close()
        return response

    def spawn(self, plan: Plan[None]) -> None:
        threading.Thread(target=self.run, args=[plan], name="copycat", daemon=True).start()

    def close(self) -> None:
        self.closed = True
        for http in self._connections.drain():
            http.close()
