"""Bounds on the requests that an event loop has in flight at one server.

Without them, a burst opens a connection for each call. The handshakes then outlast the time of an
attempt, and each retry begins another.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

import httpx

from ._plan import now

_CALLS = 64
_HANDSHAKES = 4


class Gate:
    def __init__(self) -> None:
        self._calls = asyncio.Semaphore(_CALLS)
        self._handshakes = asyncio.Semaphore(_HANDSHAKES)
        self._silences = 0

    @asynccontextmanager
    async def turn(self, request: httpx.Request) -> AsyncIterator[None]:
        """Waits for a request's turn. Long polls and keep-alives only wait to connect."""
        silences, end = self._silences, request.extensions["latest_turn"]
        # The other calls of a burst start first, so that they do not use up this one's time.
        await asyncio.sleep(0)
        with ExitStack() as running, ExitStack() as connecting:
            if request.extensions["is_queued"]:
                await _acquire(self._calls, running, end)
            await _acquire(self._handshakes, connecting, end)
            if silences != self._silences:
                raise httpx.PoolTimeout("the requests before this one have timed out")

            async def trace(event: str, _: object) -> None:
                if event.endswith("send_request_headers.started"):
                    connecting.close()

            request.extensions["trace"] = trace
            try:
                yield
            except httpx.TimeoutException:
                self._silences += 1
                raise


async def _acquire(places: asyncio.Semaphore, holder: ExitStack, end: float) -> None:
    if not places.locked():
        await places.acquire()
        holder.callback(places.release)
        return
    # Before Python 3.12, `wait_for` can swallow a cancellation.
    waiting = asyncio.create_task(places.acquire())
    try:
        done, _ = await asyncio.wait([waiting], timeout=end - now())
    finally:
        if not waiting.cancel() and not waiting.cancelled():
            holder.callback(places.release)
    if not done:
        raise httpx.PoolTimeout("too many requests were ahead of this one")
