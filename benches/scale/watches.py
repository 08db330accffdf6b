"""Loads with many watches."""

import asyncio
import time
from contextlib import AsyncExitStack

from .client import Client, in_parallel, keys, rpc, under
from .trial import Trial

PUTS = 2000


async def key_watches(trial: Trial, n: int) -> None:
    await trial.client.load(names := keys("k", n))
    with trial.memory("N idle watches on one stream"):
        watches = await trial.client.watch([{"key": key} for key in names])
    if trial.refusals:
        return
    with trial.cpu("Update N keys with one watch each, 100 a transaction"):
        await asyncio.gather(trial.client.load(names), watches.expect(n))
    with trial.cpu("Delete N keys with one watch each"):
        await trial.client.delete(**under("k"))
        await watches.expect(2 * n)


async def resume(trial: Trial, n: int) -> None:
    client, groups = trial.client, [f"k/{group}" for group in range(n)]
    first = await client.put(b"start")
    await client.load([key for group in groups for key in keys(group, 100)])
    with trial.cpu("Resume N watches over 100 N changes"):
        watches = await client.watch([under(it) for it in groups], start_revision=first)
        await watches.expect(100 * n)
    with trial.cpu("One watch catches up 100 N events"):
        await (await client.watch([under("k")], start_revision=first)).expect(100 * n)


async def progress_notify(trial: Trial, n: int) -> None:
    watches = await trial.client.watch([{"key": it} for it in keys("k", n)], progress_notify=True)

    async def put_for_one_interval() -> None:
        begin = time.monotonic()
        for turn in range(PUTS):
            await asyncio.sleep(begin + 5 * turn / PUTS - time.monotonic())
            await trial.client.put(b"other")

    due = watches.notifications + n
    with trial.cpu("A put beside N idle watches with `progress_notify`", per=PUTS):
        notified = watches.read_until(lambda: watches.notifications >= due)
        await asyncio.gather(put_for_one_interval(), notified)


async def progress_request(trial: Trial, n: int) -> None:
    watches = await trial.client.watch([{"key": key} for key in keys("k", n)])
    with trial.cpu("A put beside N plain idle watches, 8 at a time", per=PUTS):
        await in_parallel(trial.client.put, [b"other"] * PUTS, 8)
    with trial.cpu("One progress request after 2,000 puts, N watches"):
        await watches.stream.write(rpc.WatchRequest(progress_request={}))
        await watches.read_until(lambda: watches.notifications > 0)


async def stalled(trial: Trial, n: int) -> None:
    first, streams, pages = await trial.client.put(b"start"), [], 10
    await trial.client.load(keys("k", 2000), 3072)
    request = rpc.WatchRequest(create_request={**under("k"), "start_revision": first})
    async with AsyncExitStack() as stack:
        with trial.memory("N watchers resume 6 MB behind and stop reading"):
            for _ in range(n):
                client = Client(trial.leader.address, has_growing_window=False)
                stack.push_async_callback(client.channel.close)
                streams.append(rpc.WatchStub(client.channel).Watch())
                await streams[-1].write(request)
            await asyncio.sleep(2)
        with trial.cpu("A page of 500 x 3 KiB beside them", per=pages):
            await in_parallel(trial.client.page, ["k"] * pages, 1)
