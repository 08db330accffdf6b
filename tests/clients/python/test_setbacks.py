"""Calls of several requests, with a failure or another client's write between them."""

import asyncio
import json
import threading
import unittest
from unittest.mock import MagicMock, patch

import copycat
import recipes
from fixture import Fixture, cluster, soon
from flavours import in_thread
from testkit import eventually
from testkit.proxy import Exchange, hang, lose_reply, refuse

FULL = refuse(507, "storage_full")


def page(status):
    return lambda exchange: exchange.answer(status, {})


class Setbacks(Fixture, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"

    async def asyncSetUp(self):
        await super().asyncSetUp()
        self.faults = self.proxy()
        self.worker = self.connect(self.faults.url, attempt_timeout=30)
        await self.worker.put(self.key, "a")

    async def test_lock_that_ended_before_its_retry_is_taken_anew(self) -> None:
        def revoke(exchange: Exchange) -> None:
            cluster.call(f"DELETE sessions/{json.loads(exchange.forward()[2])['session']}")

        for fault in (revoke, refuse(410, "session_expired")):
            proxy = self.proxy()
            proxy.inject("PUT /v1/locks", fault)
            async with self.connect(proxy.url).lock(self.key, ttl=300) as lock:
                await lock.put(self.key, "fenced")

    async def cancel_once_applied(self, call, request):
        applied = threading.Event()
        self.faults.inject(request, lambda it: (it.forward(), applied.set(), hang(it)))
        task = asyncio.create_task(call)
        await soon(in_thread(applied.wait))
        task.cancel()
        await asyncio.wait([task])

    async def test_doubt_ends_a_pop_but_not_a_claim(self):
        client = self.connect(self.faults.url, timeout=0.3)
        self.faults.inject("DELETE", hang)
        with self.assertRaises(copycat.Unavailable) as caught:
            await soon(client.pop(self.key, wait=None))
        self.assertEqual(caught.exception.outcome, "unknown")
        self.faults.inject("transactions", hang)
        self.assertTrue(await soon(client.claim(self.key, ttl=5, wait=None)))

    async def test_put_back_waits_for_room(self):
        self.faults.inject("PUT", FULL)
        await self.cancel_once_applied(self.worker.pop(self.key), "DELETE")
        await self.worker.aclose()
        self.assertEqual(cluster.values(self.key), {self.key: "a"})

    async def test_failed_put_back_names_its_key(self):
        self.faults.inject("PUT", FULL)
        with patch("copycat._undoable.LONGEST_TIMEOUT", 0), self.assertLogs("copycat") as logs:
            await self.cancel_once_applied(self.worker.pop(self.key), "DELETE")
            await self.worker.aclose()
        self.assertRegex("\n".join(logs.output), f"ERROR.*{self.key}")

    async def test_waiting_claim_waits_for_room(self):
        self.faults.inject("transactions", FULL, FULL)
        await self.fails(self.worker.claim(self.key), "storage_full")
        with self.assertLogs("copycat", "WARNING"):
            self.assertTrue(await soon(self.worker.claim(self.key, wait=None)))

    async def test_error_pages_are_outages_after_a_first_answer(self):
        self.faults.inject("GET", page(404), page(404), page(500))
        await self.fails(self.connect(self.faults.url).claim(self.key, wait=None), "bad_reply")
        self.assertTrue(await soon(self.worker.claim(self.key, wait=None)))

    async def test_finish_stays_in_doubt(self):
        job = await self.worker.claim(self.key, ttl=300)
        await self.cancel_once_applied(job.finish(), "transactions")
        await self.fails(job.finish(), "claim_lost", outcome="unknown")
        await self.client.put(self.key, "b")
        job = await self.worker.claim(self.key, ttl=300)
        self.faults.inject("transactions", lose_reply, page(500))
        await self.fails(job.finish(), "bad_reply", outcome="unknown")
        await self.fails(job.finish(), "claim_lost", outcome="unknown")

    async def test_update_outlives_the_session_of_its_key(self):
        async with self.client.session(ttl=300) as session:
            await session.put(self.key, "b")

            def change(item):
                if item:
                    cluster.call(f"DELETE sessions/{session.id}")
                return "old" if item else "new"

            await soon(self.client.update(self.key, change))
        self.assertEqual(cluster.values(self.key), {self.key: "new"})

    def test_recipe_outlasts_an_outage(self):
        client, job, outage = MagicMock(), MagicMock(), copycat.Unavailable("timeout", "")
        client.claim.side_effect, job.finish.side_effect = [outage, job, job], [outage, None]
        self.assertTrue(recipes.work(client, "jobs/", str))

    async def test_unread_job_is_given_back(self):
        self.faults.inject("meta", page(400))
        await self.fails(self.worker.claim(self.key, ttl=300), "bad_reply")
        self.assertTrue(await self.worker.claim(self.key))

    async def test_wakes_leave_few_polls_behind(self):
        await self.client.claim(self.key, ttl=300)
        wake = b'{"changes": [{"type": "delete"}]}'
        wakes = [lambda it: it.answer(200, {"Copycat-Index": "1"}, wake)] * 20
        self.faults.inject("changes.prefix=leases", *wakes)
        self.faults.inject("changes", *[hang] * 20)
        task = asyncio.create_task(self.worker.claim(self.key, wait=None))
        await in_thread(eventually, lambda: self.faults.times("kv.prefix=leases")[13:], "wakes")
        task.cancel()
        self.assertLessEqual(len(self.faults.times(f"changes.prefix={self.key}")), 8)

    async def test_replaced_job_is_not_finished(self):
        job = await self.worker.claim(self.key, ttl=300)
        await self.client.put(self.key, "b")
        await self.fails(job.finish(), "claim_lost")
        self.assertEqual((await self.client.claim(self.key)).value, b"b")
