"""Work queues, and cancelled calls on them. RECIPES_PAGE names docs/recipes.md."""

import asyncio
import os
import re
import subprocess
import threading
import unittest
from contextlib import suppress
from pathlib import Path

import copycat
from copycat import txn
from fixture import Fixture, cluster, soon
from flavours import in_thread
from testkit import PATIENCE, eventually
from testkit.proxy import hang, lose_reply, refuse


class Both(Fixture):
    async def test_finish_is_atomic_and_happens_once(self):
        proxy, value = self.proxy(), os.urandom(1 << 20)
        client = self.connect(proxy.url)
        self.assertIsNone(await client.claim(self.key, wait=0.05))
        key = await client.push(self.key, value)
        proxy.inject("transactions", lose_reply)
        async with await client.claim(self.key, ttl=300) as job:
            self.assertEqual((job.key, job.value), (key, value))
            self.assertIsNone(await client.claim(self.key, wait=0.05))
            proxy.inject("transactions", lose_reply)
            self.assertEqual((await job.finish(value, [txn.add("n" + self.key)])).results, [1])
            await self.fails(job.finish(), "claim_lost", copycat.ClaimLost)
        self.assertEqual((await client.get(b"done/" + key)).value, value)
        self.assertEqual(cluster.values(self.key) | cluster.values("leases/" + self.key), {})
        for prefix, ttl in (("", 1), ("leases/", 1), ("d", 1), ("q/", 0)):
            with self.assertRaises(ValueError):
                await client.claim(prefix, ttl=ttl)

    async def test_waiting_worker_notices_each_kind_of_free_job(self):
        async def claim_after(action):
            proxy = self.proxy()
            task = asyncio.create_task(self.connect(proxy.url).claim(self.key, ttl=300, wait=None))
            await in_thread(eventually, lambda: proxy.times("changes"), "the wait")
            await action
            return await asyncio.wait_for(task, 45)

        key, first = await self.client.push(self.key, "a"), self.connect(cluster.urls)
        await first.claim(self.key, ttl=300)
        job = await claim_after(first.aclose())
        job = await claim_after(job.release())
        successor = await claim_after(self.client.touch(b"leases/" + key, 0.01))
        await self.fails(job.finish("stale"), "claim_lost", copycat.ClaimLost)
        self.assertEqual((await claim_after(self.client.push(self.key, "b"))).value, b"b")
        await successor.finish()
        self.assertIsNone(await self.client.get(b"done/" + key))

    async def test_claim_is_renewed_until_the_worker_is_cut_off(self):
        proxy = self.proxy()
        await self.client.push(self.key, "a")
        client = self.connect(proxy.url)
        job = await client.claim(self.key, ttl=1, wait=None)
        first = job.lost.deadline
        for _ in range(1000):
            await asyncio.sleep(0.05)
            if job.lost.deadline > first:
                break
            if job.lost.is_set():  # The machine has stalled.
                job = await client.claim(self.key, ttl=5, wait=None)
                first = job.lost.deadline
        self.assertGreater(job.lost.deadline, first)
        proxy.default = refuse(503, "no_leader")
        await soon(self.client.claim(self.key, wait=None))
        self.assertTrue(job.lost.is_set())

    async def test_workers_get_past_claimed_jobs_and_each_other(self):
        keys = [self.key.encode() + b"\xff%04d" % n for n in range(420)]
        puts = [txn.put(it, "") for it in keys + [b"leases/" + it for it in keys[:400]]]
        for n in range(0, len(puts), 100):
            await self.client.transaction(then=puts[n:n + 100])
        jobs = await asyncio.gather(*(self.client.claim(self.key, ttl=300) for _ in range(22)))
        self.assertEqual(sorted(job.key for job in jobs if job), keys[400:])


class Sync(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "sync"


class Asyncio(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"

    async def test_shell_worker_shares_the_queue(self):
        page = Path(os.environ["RECIPES_PAGE"]).read_text("utf-8")
        functions = re.findall(r"^number\(\).*?$|^claim\(\).*?(?=^curl)", page, re.M | re.S)

        def shell(line):
            script = "\n".join([f"export no_proxy='*' C={cluster.urls[0]}", *functions, line])
            return in_thread(subprocess.check_output, ["sh", "-c", script], timeout=PATIENCE)

        keys = [await self.client.push("jobs/", it) for it in "abcd"]
        first = await self.client.claim("jobs/", ttl=300)
        self.assertEqual(await shell("claim && printf %s $JOB"), keys[1])
        await (await self.client.claim("jobs/", ttl=300)).finish("python")
        await self.client.delete(b"leases/" + keys[1])
        await shell("""while claim; do finish '"sh"'; done""")
        await first.finish("python")
        self.assertEqual([*cluster.values("done/jobs/").values()], ["python", '"sh"'] * 2)
        self.assertEqual(cluster.values("jobs/") | cluster.values("leases/jobs/"), {})
        for key in ('jobs/a \\"b', "jobs/abc", "jobs/high/0001"):
            await self.client.put(key, "")
        claimed = await shell("while claim; do echo $JOB; done")
        self.assertEqual(claimed.split(), [b"jobs/abc", b"jobs/high/0001"])

    async def test_cancelled_call_is_undone_before_close_returns(self):
        await self.client.put(self.key, "a", ttl=300, content_type="text/x-job")
        for call, request in (("pop", "DELETE"), ("claim", "transactions"), ("claim", "meta")):
            for is_applied in (False, True):
                proxy, reached = self.proxy(), threading.Event()

                def stall(exchange, reached=reached, is_applied=is_applied):
                    if is_applied:
                        exchange.forward()
                    reached.set()
                    hang(exchange)

                proxy.inject(request, stall)
                client = self.connect(proxy.url, attempt_timeout=30)
                task = asyncio.create_task(getattr(client, call)(self.key))
                await soon(in_thread(reached.wait))
                task.cancel()
                await client.aclose()
                kept = {"value": "a", "ttl_ms": 300_000, "content_type": "text/x-job"}
                self.assertLessEqual(kept.items(), cluster.call(f"GET kv/{self.key}?meta").items())
                self.assertEqual(cluster.values("leases/" + self.key), {})

    async def test_pop_can_be_cancelled_at_each_step(self):
        for steps in range(40):
            key = await self.client.push(self.key, "")
            task, item = asyncio.create_task(self.client.pop(self.key)), None
            for _ in range(steps):
                await asyncio.sleep(0)
            task.cancel()
            with suppress(asyncio.CancelledError):
                item = await task
            self.assertEqual((item or await self.client.pop(self.key)).key, key)
        self.assertEqual(cluster.values(self.key), {})
