"""The asyncio client."""

import asyncio
import math
from collections.abc import AsyncGenerator
from typing import Literal, TypeVar, cast

import httpx

from ._client import BaseClient
from ._leases import BaseLock, BaseSession, Lease
from ._plan import Awaiting, Plan, Sleep, T, now
from ._settings import Settings
from ._transport import FAILURES, Transport
from ._values import Data, Update

Self = TypeVar("Self", bound="_Context")


class _Expiry(asyncio.Event):
    """Reads the clock itself, so that it is on time even if the event loop was blocked."""

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self.deadline = deadline

    def is_set(self) -> bool:
        if now() >= self.deadline:
            self.set()
        return super().is_set()

    __bool__ = is_set

    async def wait(self) -> Literal[True]:
        await self._wait_until(math.inf)
        return True

    async def _wait_until(self, end: float) -> None:
        waiter = asyncio.create_task(super().wait())
        try:
            while not self.is_set() and now() < end:
                await asyncio.wait([waiter], timeout=min(end, self.deadline) - now())
        finally:
            waiter.cancel()


class _Transport(Transport):
    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.http = httpx.AsyncClient(**settings.httpx_options)
        self.tasks: set[asyncio.Task[None]] = set()

    async def run(self, plan: Plan[T]) -> T:
        result = None
        while True:
            try:
                step = plan.send(result)
            except StopIteration as end:
                return cast(T, end.value)
            result = await self._perform(step)

    async def _perform(self, step: httpx.Request | Sleep) -> object:
        if isinstance(step, Sleep):
            if isinstance(step.event, _Expiry):
                await step.event._wait_until(now() + step.seconds)
            else:
                await asyncio.sleep(step.seconds)
            return None
        try:
            return await self.http.send(step)
        except FAILURES as error:
            return error

    def spawn(self, plan: Plan[None]) -> asyncio.Task[None]:
        task = asyncio.create_task(self.run(plan), name="copycat")
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task


class _Context(Lease[_Expiry], Awaiting):
    _transport: _Transport
    _event = _Expiry

    async def __aenter__(self: Self) -> Self:
        self._claim()
        try:
            await self._transport.run(self._enter())
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self.lost.set()
        # The release goes on if the caller is cancelled meanwhile.
        await asyncio.wait([self._transport.spawn(self._exit())])


class AsyncSession(_Context, BaseSession[_Expiry]):
    """A session that a task keeps alive. `lost` is an `asyncio.Event`."""


class AsyncLock(_Context, BaseLock[_Expiry]):
    """A lock whose writes are fenced. `lost` is an `asyncio.Event`."""

    _transport: _Transport


class AsyncClient(BaseClient[AsyncSession, AsyncLock], Awaiting):
    """A client for one event loop. A write that is cancelled may still be applied."""

    _transport: _Transport
    _connect = _Transport
    _session = AsyncSession
    _lock = AsyncLock

    async def watch(
        self, prefix: Data, *, exact: bool = False, after: int | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yields the keys with a prefix and then their changes, as `Client.watch` does."""
        while True:
            update = await self._transport.run(self._update(prefix, exact, after))
            after = update.index
            yield update

    async def aclose(self) -> None:
        """Ends the client's sessions and locks, and closes its connections."""
        transport = self._transport
        try:
            await transport.run(transport.end_sessions())
        finally:
            transport.closed = True
            for task in transport.tasks:
                task.cancel()
            await asyncio.gather(*transport.tasks, return_exceptions=True)
            await transport.http.aclose()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
