"""A Python service whose asyncio tasks share one client."""

import asyncio

from copycat import AsyncClient
from journal import Alarm, Mark, Watch, note

from .kit import WHO, await_phase, call, holding, observe, pauses


async def every(period, turn, *arguments):
    for pause in pauses(period):
        await asyncio.sleep(pause)
        await turn(*arguments)


async def follow(who, updates):
    async for update in updates:
        observe(who, update)
    note(Alarm(who, "watch ended", "its iterator is exhausted"))


async def count(keys, name):
    with call("add", key := f"app/counts/{name}", 1) as made:
        made.result = await keys.add(key)


async def contend(client, name):
    with call("lock", name):
        async with client.lock(name) as lock:
            with holding(name, lock, lock.token):
                await count(lock, name)
                await asyncio.sleep(3)


async def serve(client):
    note(Mark(WHO, "ready"))
    await asyncio.to_thread(await_phase, "go")
    await asyncio.gather(
        *(every(0.8, count, client, WHO) for _ in range(4)),
        *(every(1, contend, client, f"lock-{n % 10}") for n in range(36, 48)),
    )
    note(Mark(WHO, "done"))


async def main():
    async with AsyncClient() as client:
        watchers = []
        for group in range(993, 996):
            note(watch := Watch(f"{WHO}-{group}", f"app/data/{group}/"))
            await anext(updates := client.watch(watch.prefix))
            watchers.append(follow(watch.who, updates))
        await asyncio.gather(serve(client), *watchers)


asyncio.run(main())
