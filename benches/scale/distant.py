"""A large put through a relay that delays all bytes."""

import asyncio
from contextlib import suppress

from .client import HOST, Client
from .trial import Trial

ONE_WAY = 0.05


async def delay(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await source.read(1 << 20):
            asyncio.get_running_loop().call_later(ONE_WAY, sink.write, data)
    await asyncio.sleep(ONE_WAY)
    sink.close()


async def large_put(trial: Trial, n: int) -> None:
    closed = asyncio.Event()

    async def relay(requests: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        replies, server = await asyncio.open_connection(HOST, trial.leader.port)
        await asyncio.gather(delay(requests, server), delay(replies, caller))
        closed.set()

    async with await asyncio.start_server(relay, HOST, 0) as listener:
        client = Client(listener.sockets[0].getsockname()[1])
        async with client.channel:
            for _ in range(3):
                await client.put(b"k", n)
            row = "A put of N bytes on a warm connection with 100 ms RTT"
            with trial.duration(row), trial.cpu(row):
                await client.put(b"k", n)
        await closed.wait()
