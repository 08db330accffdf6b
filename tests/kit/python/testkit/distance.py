"""A TCP relay that delays all bytes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from .network import HOST


@asynccontextmanager
async def distant(target: str, one_way: float) -> AsyncIterator[str]:
    """Yields the relay's address. At the end, it waits until its connections are closed."""
    links = []

    async def delay(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await source.read(1 << 20):
                asyncio.get_running_loop().call_later(one_way, sink.write, data)
        await asyncio.sleep(one_way)
        sink.close()

    async def relay(requests: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        replies, server = await asyncio.open_connection(*target.split(":"))
        links.append(asyncio.gather(delay(requests, server), delay(replies, caller)))

    async with await asyncio.start_server(relay, HOST, 0) as listener:
        yield f"{HOST}:{listener.sockets[0].getsockname()[1]}"
        await asyncio.gather(*links)
