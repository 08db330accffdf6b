"""Work queues, and cancelled calls on them. RECIPES_PAGE names docs/recipes.md."""

import asyncio
import os
import re
import subprocess
import threading
import unittest
from contextlib import nullcontext, suppress
from pathlib import Path

import copycat
from copycat import txn
from fixture import Fixture, cluster, soon
from flavours import in_thread
from testkit import PATIENCE, eventually
from testkit.proxy import Exchange, Proxy, hang, lose_reply, refuse, relay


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

    async def test_empty_prefix_deletes_nothing(self) -> None:
        await self.client.put(self.key, "a")
        await self.fails(self.client.delete_prefix(""), "bad_request")
        await self.fails(self.client.pop(""), "bad_request")
        self.assertEqual(cluster.values(self.key), {self.key: "a"})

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

    async def test_failing_job_waits_and_is_set_aside(self):
        # The lease of the first one would be too long for a key.
        bad, good = self.key.ljust(4094, "a"), self.key + "b"
        for key in (bad, good):
            await self.client.put(key, "x", content_type="text/x-job")
        options, seen = {"retry_delay": 100, "max_attempts": 4, "ttl": 300}, []
        for delays in ([100_000], [200_000], []):
            while job := await self.client.claim(self.key, **options):
                seen.append(job.attempt)
                await (job.finish() if job.key == good.encode() else job.release())
            items = cluster.page(f"prefix=leases/{self.key}")["items"]
            leases = [it for it in items if not it["value"]]
            self.assertEqual([it["ttl_ms"] for it in leases], delays)
            for lease in leases:
                await self.client.delete(lease["key"])
        self.assertEqual(seen, [1, 2, 1, 3, 4])
        (dead,) = await self.client.list("dead/" + self.key)
        self.assertEqual((dead.value, dead.content_type), (b"x", "text/x-job"))
        self.assertEqual(cluster.values(self.key) | cluster.values("leases/" + self.key), {})

    async def test_queue_drains_at_the_quota(self):
        own = await self.own_cluster(level=7)
        client = self.connect(own.urls)
        await client.push("jobs/", "x" * 100)
        own.command("quota set --bytes 10")
        await (await client.claim("jobs/")).release()
        await (await client.claim("jobs/")).finish("ok")
        self.assertEqual([*own.values("").values()], ["ok"])
        self.assertEqual(own.call("PUT kv/leases/a", 0, "x" * 300)["status"], 507)

    async def test_lost_races_stay_out_of_the_log(self):
        own = await self.own_cluster(level=7)
        proxy, turn, logged = Proxy(own.http[0]), threading.Lock(), []
        self.addCleanup(proxy.__exit__)

        # A precheck cannot see a rival's write that is still being flushed.
        def one_write_at_a_time(exchange):
            with nullcontext() if exchange.command == "GET" else turn:
                status, *rest = exchange.forward()
            is_attempt = re.match("DELETE /v1/kv|POST /v1/transactions", exchange.requestline)
            if is_attempt and status == 200:
                logged.append(exchange.requestline)
            exchange.answer(status, *rest)

        proxy.default = one_write_at_a_time
        # A pop knows of no rivals yet in its first attempt.
        for call, unchecked in ("claim", 0), ("pop", 12):
            logged.clear()
            clients = [self.connect(proxy.url, attempt_timeout=30) for _ in range(12)]
            waits = asyncio.gather(*(getattr(it, call)(call, wait=4) for it in clients))
            await asyncio.sleep(2)
            own.call(f"POST kv?prefix={call}", 0, "x")
            self.assertEqual(sum(map(bool, await waits)), 1)
            self.assertIn(len(logged), range(1, unchecked + 6), logged)

    async def test_update_keeps_a_later_ttl_and_a_foreign_session(self):
        own = await self.own_cluster(level=7, secure=True)
        own.command("auth role put w --keys k=write")
        token = own.command("auth token create w --role w")
        client = self.connect(own.urls, ca=own.ca, token=token)
        session = own.call("POST sessions", 0, '{"timeout":"1h"}')["session"]
        own.call(f"PUT kv/k?session={session}&ephemeral&ttl=1m", 0, "a")
        await client.update("k", lambda _: own.call("POST kv/k?touch&ttl=1h") and "b")
        kept = {"value": "b", "ttl_ms": 3_600_000, "session": session}.items()
        self.assertLessEqual(kept, own.call("GET kv/k?meta").items())
        if self.flavour == "asyncio":
            task = asyncio.create_task(client.pop("k"))
            while "value" in own.call("GET kv/k?meta"):
                await asyncio.sleep(0)
            task.cancel()
            await client.aclose()
            self.assertLessEqual(kept, own.call("GET kv/k?meta").items())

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

    async def test_cancelled_claim_is_no_attempt(self) -> None:
        await self.client.push(self.key, "a")
        for attempt in (1, 2):
            proxy, counted = self.proxy(), threading.Event()

            def stall(exchange: Exchange, counted: threading.Event = counted) -> None:
                exchange.forward()
                counted.set()
                hang(exchange)

            # The first transaction takes the lease, and the second counts the attempt.
            proxy.inject("transactions", relay, stall)
            client = self.connect(proxy.url, attempt_timeout=30)
            task = asyncio.create_task(client.claim(self.key, ttl=300, max_attempts=2))
            await soon(in_thread(counted.wait))
            task.cancel()
            await client.aclose()
            async with await self.client.claim(self.key, ttl=300, max_attempts=2) as job:
                self.assertEqual(job.attempt, attempt)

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
