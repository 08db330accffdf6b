"""Tests both clients against a real server, whose program COPYCAT_BIN names."""

import asyncio
import os
import pickle
import threading
import time
import unittest
from collections import UserDict
from email.utils import formatdate
from unittest.mock import patch

import copycat
from copycat import txn
from fixture import Fixture, cluster, soon
from flavours import in_thread
from testkit import eventually
from testkit.proxy import hang, lose_reply, refuse

ODD = [b".", b"..", b"a/../b", b"/a//", b"a b+c%2F&d=#?", "é\u2028".encode(), b"\0\xff\r\n"]


class Both(Fixture):
    async def test_keys_values_and_lock_names_are_exact_bytes(self):
        for data in ODD:
            async with self.client.lock(data) as lock:
                await lock.put(data, data)
            item = await self.client.get(data)
            self.assertEqual((item.key, item.value), (data, data))
            self.assertEqual((await self.client.list(data))[0], item)
        for value in (b"", b'{ "a": 1.0 }', b"\xef\xbb\xbfx", os.urandom(1 << 20)):
            version = await self.client.put(self.key, value, content_type="application/json")
            expected = copycat.Item(self.key.encode(), value, version, "application/json")
            self.assertEqual(await self.client.get(self.key), expected)

    async def test_conditions(self):
        client, key = self.client, self.key
        version = await client.put(key, "a", version=0)
        for call in (client.put(key, "b", version=0), client.delete(key, version=version + 1)):
            error = await self.fails(call, "version_mismatch", copycat.ConditionFailed)
            self.assertEqual(pickle.loads(pickle.dumps(error)).problem["version"], version)
        with self.assertRaises(TypeError):
            await client.put(key, "b", version=None)
        self.assertTrue(await client.delete(key, version=version))
        self.assertFalse(await client.delete(key))
        self.assertIsNone(await client.get(key))

    async def test_update_loses_no_change(self):
        def increment(item):
            return str(int(item.value) + 1 if item else 1)

        await asyncio.gather(*(self.client.update(self.key, increment) for _ in range(8)))
        self.assertEqual(cluster.values(self.key), {self.key: "8"})
        await self.client.update(self.key, increment, ttl=300, content_type="application/json")
        version = await self.client.update(self.key, increment)
        kept = {"version": version, "ttl_ms": 300_000, "content_type": "application/json"}
        self.assertLessEqual(kept.items(), cluster.call(f"GET kv/{self.key}?meta").items())
        with self.assertRaises(TypeError):
            await self.client.update(self.key, lambda _: None)
        await self.fails(self.client.transaction(when=[txn.version_is("k", None)]), "bad_request")
        async with self.client.session() as session:
            await session.put(self.key, "1")
            await self.client.update(self.key, increment)
        self.assertIsNone(await self.client.get(self.key))

    async def test_lifetimes(self):
        await self.client.put(self.key, "a", ttl=300.5)
        self.assertEqual(cluster.call(f"GET kv/{self.key}?meta")["ttl_ms"], 300500)
        watch = self.client.watch(self.key, exact=True)
        self.assertEqual((await anext(watch)).changes[0].value, b"a")
        await self.client.put(self.key + "/unwatched", "b")
        await self.client.touch(self.key, 0.01)
        self.assertEqual([it.value for it in (await soon(anext(watch))).changes], [None])
        await self.fails(self.client.touch(self.key, 1), "key_not_found")

    async def test_lists_span_pages(self):
        keys = [f"{self.key}/{n:04}".encode() for n in range(1100)]
        for n in range(0, 1100, 100):
            await self.client.transaction(then=[txn.put(key, "") for key in keys[n:n + 100]])
        for limit in (None, 1, 1050, 2000):
            found = await self.client.list(self.key, limit=limit)
            self.assertEqual([it.key for it in found], keys[:limit])
        await self.fails(self.client.delete_prefix(""), "bad_request")
        await self.fails(self.client.delete(""), "bad_request")
        await self.fails(self.client.pop(""), "bad_request")
        self.assertEqual(await self.client.delete_prefix(self.key), 1100)
        self.assertEqual(await self.client.list(self.key), [])

    async def test_transactions(self):
        key, counter = self.key.encode() + b"\xff", self.key
        version = await self.client.put(key, b"\xfe")
        parts = {
            "when": [
                txn.version_is(key, version), txn.not_(txn.exists(counter)),
                txn.any_of(txn.value_is(key, "no"), txn.value_is(key, b"\xfe")),
            ],
            "then": [txn.add(counter, 7), txn.delete(key), txn.get(key), txn.put(key, b"\xfd")],
            "otherwise": [txn.get(key)],
        }
        done = await self.client.transaction(**parts)
        self.assertEqual((bool(done), done.results), (True, [7, True, None, done.index]))
        done = await self.client.transaction(**parts)
        self.assertEqual((bool(done), done.results[0].value), (False, b"\xfd"))

    async def test_history(self):
        client, key = self.client, self.key
        good, bad = await client.put(key, "good"), await client.put(key, "bad")
        found = [(it.index, it.kind, it.item.value) for it in await client.history(key)]
        self.assertEqual(found, [(bad, "replaced", b"bad"), (good, "created", b"good")])
        self.assertEqual(await client.list(key, at=good), [await client.get(key, at=good)])
        (difference,) = await client.diff(key, good)
        self.assertEqual((difference.before.value, difference.after.value), (b"good", b"bad"))
        await client.undo(bad)
        self.assertEqual((await client.get(key)).value, b"good")

    async def test_counters(self):
        sums = await asyncio.gather(*(self.client.add(self.key) for _ in range(20)))
        self.assertEqual(sorted(sums), [*range(1, 21)])
        self.assertEqual(await self.client.add(self.key, -(2**62)), 20 - 2**62)
        await self.fails(self.client.add(self.key, -(2**63)), "not_a_number")

    async def test_queues(self):
        taker = asyncio.create_task(self.client.pop(self.key, wait=None))
        self.assertIsNone(await self.client.pop(self.key, wait=0.1))
        keys = [await self.client.push(self.key, value) for value in ("a", "b" * 100_000)]
        self.assertEqual([(await soon(taker)).key, (await self.client.pop(self.key)).key], keys)

    async def test_watch_resumes_without_gaps_after_a_long_outage(self):
        first = await anext(self.client.watch(self.key, exact=True))
        self.assertEqual((first.reset, first.changes), (True, []))
        await self.client.put(self.key, "")
        await self.client.delete(self.key)
        proxy = self.proxy()
        proxy.inject("/v1/(kv|changes)", lose_reply, refuse(503, "no_leader", 1))
        with patch("copycat._client.LONGEST_POLL", 0), self.assertLogs("copycat"):
            watch = self.connect(proxy.url, timeout=1).watch(self.key, after=first.index)
            update = await soon(anext(watch))
        self.assertEqual((update.reset, [it.value for it in update.changes]), (False, [b"", None]))

    async def test_sessions(self):
        async with self.client.session(name="web") as session:
            await session.put(self.key, "up")
            self.assertEqual(cluster.call(f"GET kv/{self.key}?meta")["session"], session.id)
        self.assertIsNone(await self.client.get(self.key))
        await self.fails(session.put(self.key, "up"), "session_expired", copycat.SessionLost)

    async def test_locks_exclude_and_are_released_after_an_error(self):
        with self.assertRaises(KeyError):
            async with self.client.lock(self.key, lock_delay=300) as lock:
                for wait in (0, 0.1):
                    rival = self.client.lock(self.key, wait=wait)
                    await self.fails(rival.__aenter__(), "lock_held", copycat.LockHeld)
                self.assertEqual(self.lock_state("queue"), [])
                with self.assertRaises(RuntimeError):
                    await lock.__aenter__()
                raise KeyError
        await self.fails(lock.put(self.key, ""), "lock_token_stale", copycat.LockLost)
        first, second = (self.client.lock(self.key, shared=True, wait=0) for _ in range(2))
        async with first, second:
            self.assertLess(lock.token, first.token)

    async def test_every_write_of_a_lock_is_fenced(self):
        key = self.key
        await self.client.put(key, "1")
        for write in (
            lambda it: it.put(key, ""), lambda it: it.delete(key), lambda it: it.add(key),
            lambda it: it.touch(key, 1), lambda it: it.push(key, ""), lambda it: it.pop(key),
            lambda it: it.delete_prefix(key), lambda it: it.transaction(then=[txn.delete(key)]),
            lambda it: it.update(key, lambda _: ""),
        ):
            async with self.client.lock(key, ttl=300) as lock:
                cluster.call(f"DELETE sessions/{self.lock_state('holders')[0]}")
                await self.fails(write(lock), "lock_token_stale", copycat.LockLost)
                self.assertTrue(lock.lost.is_set())
        self.assertEqual(cluster.values(key), {key: "1"})

    async def test_revocation_is_signalled(self):
        async with self.client.lock(self.key, ttl=4) as lock:
            cluster.call(f"DELETE locks/{self.key}/holders/{self.lock_state('holders')[0]}")
            self.assertTrue(await soon(lock.lost.wait()))

    async def test_deadline_wakes_waiters(self):
        proxy = self.proxy()
        proxy.inject("keep-alive", *[hang] * 10)
        async with self.connect(proxy.url).session(ttl=1) as session:
            self.assertLess(session.lost.deadline, copycat._plan.now() + 0.9)
            self.assertTrue(await soon(session.lost.wait()))

    async def test_semaphores(self):
        async with self.client.semaphore(self.key, 3, permits=2):
            async with self.client.semaphore(self.key, 3, wait=0):
                third = self.client.semaphore(self.key, 3, wait=0)
                await self.fails(third.__aenter__(), "lock_held")
            await self.fails(self.client.semaphore(self.key, 4).__aenter__(), "limit_mismatch")

    async def test_candidate_outlives_its_session(self):
        self.assertIsNone(await self.client.leader(self.key, wait=0.05))
        observer = asyncio.create_task(self.client.leader(self.key, wait=None))
        with self.assertLogs("copycat"):
            async with self.client.elect(self.key, b"\xff"):
                self.assertEqual((await soon(observer)).value, b"\xff")
                candidate = asyncio.create_task(self.client.elect(self.key, "b").__aenter__())
                cluster.call(f"DELETE sessions/{(await self.queued())[0]}")
            lock = await soon(candidate)
        leader = await self.client.leader(self.key)
        self.assertEqual((leader.value, leader.token), (b"b", lock.token))

    async def test_close_releases_locks(self):
        lock = await self.client.lock(self.key).__aenter__()
        await self.client.aclose()
        self.assertEqual((lock.lost.is_set(), self.lock_state("holders")), (True, []))
        await self.fails(self.client.get(self.key), "closed")

    async def test_outcomes(self):
        proxy = self.proxy()
        client = self.connect(proxy.url, attempt_timeout=30)
        hasty = self.connect(proxy.url, timeout=2)
        for body in (b"<html>", b"{}"):
            proxy.inject("/v1/(kv|changes)", lambda it, body=body: it.answer(200, {}, body))
            await self.fails(client.put(self.key, ""), "bad_reply", outcome="unknown")
        proxy.inject("/v1/(kv|changes)", lambda it: it.answer(404, {}))
        await self.fails(client.get(self.key), "bad_reply")
        proxy.inject("/v1/(kv|changes)", lambda it: it.answer(502, {}), lose_reply)
        await self.fails(client.put(self.key, "", version=1), "version_mismatch")
        for pause in (3600, formatdate(time.time() + 3600, usegmt=True)):
            proxy.inject("/v1/(kv|changes)", refuse(429, "too_many_requests", pause))
            error = await self.fails(client.add(self.key), "too_many_requests", copycat.Unavailable)
            self.assertGreater(error.retry_after, 3000)
        proxy.default = hang
        await self.fails(hasty.add(self.key), "no_reply", copycat.Unavailable, "unknown")
        proxy.__exit__()
        await self.fails(hasty.add(self.key), "unreachable", copycat.Unavailable)

    async def test_proxy_variables_are_ignored(self):
        proxy = self.proxy()
        proxy.default = refuse(403, "forbidden")
        variables = {"http_proxy": proxy.url, "all_proxy": proxy.url, "no_proxy": ""}
        with patch.dict(os.environ, variables):
            # 127.1 is this machine, but looks like any other host.
            await self.connect(self.proxy().url.replace("127.0.0.1", "127.1")).add(self.key)
        self.assertEqual(proxy.seen, [])

    async def test_settings(self):
        address = cluster.urls[0].removeprefix("http://")
        variables = {"COPYCAT_ENDPOINT": f" {address}/, {address},\r\n", "COPYCAT_CA": ""}
        with patch.dict(os.environ, variables):
            self.assertEqual(await self.connect().add(self.key), 1)
        for bad in ([], "ftp://a", "a:port", "a:70000", "http://", "a?b", "u:p@a", ["a,b"]):
            self.assertRaisesRegex(ValueError, "endpoint", self.connect, bad)
        for bad in ({"token": "a\nb"}, {"ca": __file__}, {"timeout": 0}, {"timeout": 601}):
            self.assertRaises(ValueError, self.connect, address, **bad)
        for bad in ("missing", "/dev/null", "/dev/zero", __file__):
            with patch.dict(os.environ, {"COPYCAT_TOKEN_FILE": bad}):
                self.assertRaisesRegex(ValueError, "COPYCAT_TOKEN_FILE", self.connect, address)
                self.connect(address, token="given")
        self.assertRaises(ValueError, self.client.lock, "job", ttl=float("nan"))
        with self.assertRaises(TypeError):
            await self.client.put(self.key, 3)


class Sync(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "sync"

    def test_reset_never_hides_a_key_that_stays(self):
        seen = []

        class Cache(UserDict):
            def __delitem__(self, key):
                seen.append(key)
                super().__delitem__(key)

        cache = Cache({b"stays": b"1", b"goes": b"1"})
        copycat.Update(9, True, [copycat.Change(b"stays", b"2", 9)]).apply(cache)
        self.assertEqual((cache, seen), ({b"stays": b"2"}, [b"goes"]))

    def test_sessions_name_their_process_and_outer_locks(self):
        def name(lock):
            return cluster.call(f"GET sessions/{lock._session}")["name"]

        with copycat.Client(cluster.urls) as one, copycat.Client(cluster.urls) as two:
            with patch("sys.argv", ["\udcff\n" + "é" * 300]), one.lock(self.key) as outer:
                self.assertIn(f":{os.getpid()} __é", name(outer))
                with two.lock(self.key + "2") as inner:
                    self.assertEqual(name(inner), f"{name(outer)} (within {outer._session})")
            with one.lock(self.key) as later, one.session() as session:
                self.assertEqual(name(later), name(session))

    def test_example(self):
        with copycat.Client(cluster.urls) as client:
            client.put("greeting", "hello")
            assert client.get("greeting").value == b"hello"
            with client.lock("job", ttl=10) as lock:
                lock.put("result", "42")
                self.assertFalse(lock.lost or lock.lost.wait(0.01))
        self.assertEqual(cluster.values("result"), {"result": "42"})


class Asyncio(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"

    async def hold(self, client):
        async with client.lock(self.key, ttl=300) as lock:
            await lock.put(self.key, "")

    async def test_update_awaits_its_function(self):
        await self.client.update(self.key, lambda _: asyncio.sleep(0, "late"))
        self.assertEqual(cluster.values(self.key), {self.key: "late"})

    async def test_only_real_deadlocks_are_reported(self):
        def deadlock():
            return cluster.call(f"GET locks/{self.key}").get("deadlock")

        async def nest(first, second):
            async with self.client.lock(first):
                await self.client.leader(second, wait=None)
                async with self.client.lock(second):
                    pass

        async with self.client.lock(self.key):
            child = asyncio.create_task(self.hold(self.client))
            await self.queued()
            self.assertFalse(deadlock())
        await soon(child)
        names = self.key, self.key + "2"
        tasks = [asyncio.create_task(nest(*it)) for it in (names, names[::-1])]
        await in_thread(eventually, deadlock, "the report")
        tasks[0].cancel()
        await soon(tasks[1])

    async def test_cancelled_waiter_leaves_the_queue(self):
        async with self.client.lock(self.key):
            task = asyncio.create_task(self.hold(self.client))
            await self.queued()
            task.cancel()
            await soon(asyncio.wait([task]))
            self.assertEqual((task.cancelled(), self.lock_state("queue")), (True, []))

    async def test_removed_waiter_does_not_return(self):
        async with self.client.lock(self.key):
            task = asyncio.create_task(self.hold(self.client))
            cluster.call(f"DELETE locks/{self.key}/waiters/{(await self.queued())[0]}")
            await self.fails(task, "waiter_removed", copycat.LockHeld)
            self.assertEqual(self.lock_state("queue"), [])

    async def test_repeated_cancellation_leaks_no_lock(self):
        for request in ("PUT /v1/locks", "PUT /v1/kv", "DELETE"):
            proxy, reached = self.proxy(), threading.Event()

            def stall(exchange, reached=reached):
                if exchange.command == "PUT":
                    exchange.forward()
                reached.set()
                hang(exchange)

            proxy.inject(request, stall)
            task = asyncio.create_task(self.hold(self.connect(proxy.url, attempt_timeout=30)))
            await soon(in_thread(reached.wait))
            self.assertTrue(self.lock_state("holders"))
            while task.cancel():
                await asyncio.sleep(0)
            proxy.over.set()
            await in_thread(eventually, lambda: not self.lock_state("holders"), "the release")
