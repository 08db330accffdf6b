"""The driver for ../scenarios/run.py. Its argument is `sync` or `asyncio`."""

import asyncio
import json
import sys
from contextlib import suppress

import copycat
from flavours import FLAVOURS, in_thread


class Driver:
    def __init__(self, client):
        self.client, self.values = client, {}
        self.add = client.add

    async def put(self, key, value):
        await self.client.put(key, value)

    async def get(self, key):
        item = await self.client.get(key)
        return item and item.value.decode()

    async def push(self, prefix, value):
        await self.client.push(prefix, value)

    async def pop(self, prefix):
        item = await self.client.pop(prefix)
        return item and item.value.decode()

    async def lock(self, name, ttl):
        self.held = await self.client.lock(name, ttl=ttl).__aenter__()
        return self.held.token

    async def fenced_put(self, key, value):
        await self.held.put(key, value)

    async def lost(self, wait):
        with suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.held.lost.wait(), wait)
        return self.held.lost.is_set()

    async def unlock(self):
        await self.held.__aexit__(None, None, None)

    async def watch(self, prefix):
        async def follow():
            async for update in self.client.watch(prefix):
                update.apply(self.values)

        self.watcher = asyncio.create_task(follow())

    async def view(self):
        if self.watcher.done():
            self.watcher.result()
        return {key.decode(): value.decode() for key, value in self.values.items()}


async def main():
    async with FLAVOURS[sys.argv[1]]() as client:
        driver = Driver(client)
        while line := await in_thread(sys.stdin.readline):
            request = json.loads(line)
            try:
                reply = {"ok": await getattr(driver, request.pop("op"))(**request)}
            except copycat.CopycatError as error:
                reply = {"error": error.code, "outcome": error.outcome}
            print(json.dumps(reply), flush=True)


asyncio.run(main())
