"""The server that the tests share, whose program COPYCAT_BIN names, and their helpers."""

import asyncio
import atexit
import os
import uuid

import copycat
from flavours import FLAVOURS, in_thread
from testkit import PATIENCE, Cluster, eventually
from testkit.proxy import Proxy

cluster = Cluster(os.environ["COPYCAT_BIN"]).__enter__()
atexit.register(cluster.__exit__)


def soon(awaitable):
    return asyncio.wait_for(awaitable, PATIENCE)


class Fixture:
    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = PATIENCE
        self.key = uuid.uuid4().hex
        self.client = self.connect(cluster.urls, attempt_timeout=30)

    def connect(self, *args, **kwargs):
        client = FLAVOURS[self.flavour](*args, **kwargs)
        self.addAsyncCleanup(client.aclose)
        return client

    def proxy(self):
        proxy = Proxy(cluster.http[0])
        self.addCleanup(proxy.__exit__)
        return proxy

    async def fails(self, call, code, kind=copycat.CopycatError, outcome="not_applied"):
        with self.assertRaises(kind) as caught:
            await soon(call)
        self.assertEqual((caught.exception.code, caught.exception.outcome), (code, outcome))
        return caught.exception

    def lock_state(self, part):
        return [it["session"] for it in cluster.call(f"GET locks/{self.key}").get(part, [])]

    async def queued(self):
        return await in_thread(eventually, lambda: self.lock_state("queue"), "a waiter")

    async def own_cluster(self, **options):
        own = await in_thread(Cluster(cluster.binary, **options).__enter__)
        self.addCleanup(own.__exit__)
        return own
