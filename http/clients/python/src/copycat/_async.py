"""The asyncio client."""

import asyncio
from collections.abc import AsyncGenerator
from copy import deepcopy
from typing import TypeVar, cast

from ._awaiting import AsyncExpiry, AsyncTransport
from ._client import BaseClient
from ._jobs import BaseJob
from ._leases import BaseLock, BaseSession, Lease
from ._plan import Awaiting
from ._values import Consistency, Data, Json, Update

Self = TypeVar("Self", bound="_Context")


async def _release(held: Lease[AsyncExpiry] | BaseJob[AsyncExpiry]) -> None:
    held.lost.set()
    if held._exit in held._transport.cleanups:
        # The release goes on if the caller is cancelled meanwhile.
        await asyncio.wait([cast(AsyncTransport, held._transport).spawn(held._exit())])


class _Context(Lease[AsyncExpiry], Awaiting):
    _event = AsyncExpiry

    async def __aenter__(self: Self) -> Self:
        self._claim()
        try:
            await self._transport.run(self._enter())
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await _release(self)


class AsyncSession(_Context, BaseSession[AsyncExpiry]):
    """A session that a task keeps alive. `lost` is an `asyncio.Event`."""


class AsyncLock(_Context, BaseLock[AsyncExpiry]):
    """A lock whose writes are fenced. `lost` is an `asyncio.Event`."""


class AsyncJob(BaseJob[AsyncExpiry], Awaiting):
    """A claimed job. An `async with` block gives it back at its end, unless it was finished."""

    _event = AsyncExpiry

    async def release(self) -> None:
        """Gives the job back to the queue, if it is still claimed."""
        await _release(self)

    async def __aenter__(self) -> "AsyncJob":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.release()


class AsyncClient(BaseClient[AsyncSession, AsyncLock, AsyncJob], Awaiting):
    """A client for one event loop per process. A write that is cancelled may still be applied."""

    _connect = AsyncTransport
    _session = AsyncSession
    _lock = AsyncLock
    _job = AsyncJob

    async def watch(
        self, prefix: Data, *, exact: bool = False, after: int | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Update, None]:
        """Yields the keys with a prefix and then their changes, as `Client.watch` does."""
        while True:
            update = await self._transport.run(self._next_update(prefix, exact, after, consistency))
            after = update.index
            yield update

    async def watch_document(self, prefix: Data) -> AsyncGenerator[Json, None]:
        """Yields the keys with a prefix as one document, as `Client.watch_document` does."""
        last = None
        while True:
            last = await self._transport.run(self._next_document(prefix, last))
            yield deepcopy(last[1])

    async def aclose(self) -> None:
        """Ends the client's sessions and locks, gives back its jobs, and closes its connections."""
        transport = cast(AsyncTransport, self._transport)
        try:
            await transport.run(transport.release_all())
        finally:
            await transport.aclose()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
