"""Runs plans with asyncio."""

import asyncio
import math
from collections import defaultdict
from typing import Any, Literal, cast

import httpx

from ._connections import Connections
from ._gates import Gate
from ._names import with_lookups
from ._plan import Plan, Sleep, T, Undo, now
from ._process import process
from ._settings import Settings
from ._transport import FAILURES, BackgroundWork, Transport


class AsyncExpiry(asyncio.Event):
    """Reads the clock itself, so that it is on time even if the event loop was blocked."""

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self.deadline, self._process = deadline, process()

    def set(self) -> None:
        # In a forked child, the waiters belong to the parent's event loop.
        if self._process == process():
            super().set()

    def is_set(self) -> bool:
        if now() >= self.deadline:
            self.set()
        return super().is_set() or self._process != process()

    __bool__ = is_set

    async def wait(self) -> Literal[True]:
        await self._wait_until(math.inf)
        return True

    async def _wait_until(self, end: float) -> None:
        if self.is_set():
            return
        waiter = asyncio.create_task(super().wait())
        try:
            while not self.is_set() and now() < end:
                await asyncio.wait([waiter], timeout=min(end, self.deadline) - now())
        finally:
            waiter.cancel()


class AsyncTransport(Transport):
    event = AsyncExpiry

    def __init__(self, settings: Settings, background: BackgroundWork) -> None:
        super().__init__(settings, background)
        self._connections = Connections(
            lambda tls: with_lookups(httpx.AsyncHTTPTransport(tls), settings.endpoints),
            settings.tls,
        )
        self._gates: dict[bytes, Gate] = defaultdict(Gate)
        self._undos: dict[Plan[Any], Undo] = {}
        self.tasks: set[asyncio.Task[None]] = set()

    async def run(self, plan: Plan[T]) -> T:
        if self.settings.token_function:
            self.settings.token_function.loop = asyncio.get_running_loop()
        result: object = None
        try:
            while True:
                try:
                    step = plan.send(result)
                except StopIteration as end:
                    return cast(T, end.value)
                if isinstance(step, httpx.Request):
                    result = await self._send(step)
                elif isinstance(step, Undo):
                    self._undos[plan] = step
                elif not isinstance(step, Sleep):
                    result = await step
                elif isinstance(step.event, AsyncExpiry):
                    await step.event._wait_until(now() + step.seconds)
                else:
                    await asyncio.sleep(step.seconds)
        except BaseException as error:
            self.abandon(plan, self._undos.get(plan, Undo(None)), error)
            raise
        finally:
            self._undos.pop(plan, None)

    async def _send(self, request: httpx.Request) -> httpx.Response | Exception:
        try:
            async with self._gates[request.url.netloc].turn(request):
                return await self._exchange(request)
        except FAILURES as error:
            return error

    async def _exchange(self, request: httpx.Request) -> httpx.Response:
        connection, outdated = self._connections.borrow()
        is_kept = False
        try:
            for http in outdated:
                await http.aclose()
            response = await connection.http.handle_async_request(request)
            await response.aread()
            is_kept = not self.closed and self._connections.keep(connection, response)
            return response
        finally:
            if not is_kept:
                await connection.http.aclose()

    def spawn(self, plan: Plan[None]) -> asyncio.Task[None]:
        task = asyncio.create_task(self.run(plan), name="copycat")
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    async def aclose(self) -> None:
        self.closed = True
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)
        for http in self._connections.drain():
            await http.aclose()
        # A call that was cancelled just now may not have begun its undo yet.
        end = now() + self.settings.attempt_timeout
        while any(it.plan for it in self._undos.values()) and now() < end:
            await asyncio.sleep(0.005)
        await self.run(self.background.settle())
