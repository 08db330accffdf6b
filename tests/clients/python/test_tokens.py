"""Tokens from a function, and JWTs whose renewal is late."""

import asyncio
import itertools
import os
import ssl
import threading
import time
import unittest
from unittest.mock import patch

import copycat
from fixture import Fixture, soon
from flavours import in_thread
from testkit import eventually
from testkit.issuer import Issuer
from testkit.proxy import refuse, relay


class Both(Fixture):
    async def cluster_with_issuer(self) -> Issuer:
        self.own = await self.own_cluster(secure=True, level=8)
        self.own.command("auth role put app --keys k=write --locks k=write --sessions")
        issuer = Issuer(self.own)
        self.own.command("auth token create app --role app --issuer ci --claim sub=web")
        return issuer

    async def test_requests_share_a_call_and_a_401_causes_one_more(self) -> None:
        proxy, numbers, seen = self.proxy(), itertools.count(1), []

        def token() -> str:
            time.sleep(0.2)
            return f"t{next(numbers)}\n"

        def refuse_first(exchange) -> None:
            seen.append(exchange.headers["Authorization"])
            (refuse(401, "unauthenticated") if seen[-1] == "Bearer t1" else relay)(exchange)

        proxy.default = refuse_first
        client = self.connect(proxy.url, token=token)
        await soon(asyncio.gather(*(client.get(self.key) for _ in range(8))))
        self.assertEqual((set(seen), next(numbers)), ({"Bearer t1", "Bearer t2"}, 3))

    async def test_refused_tokens_cause_no_busy_loop(self) -> None:
        proxy, numbers = self.proxy(), itertools.count()
        proxy.default = refuse(401, "unauthenticated")
        client, begun = self.connect(proxy.url, token=lambda: f"t{next(numbers)}"), time.monotonic()
        for _ in range(20):
            await self.fails(client.get(self.key), "unauthenticated")
        self.assertLessEqual(next(numbers), 2 + time.monotonic() - begun)

    async def test_function_that_fails_or_hangs_sends_nothing(self) -> None:
        proxy, released = self.proxy(), threading.Event()
        self.addCleanup(released.set)
        for function in (lambda: {}["ct_1"], lambda: "", lambda: "a ct_1", lambda: b"ct_1"):
            call = self.connect(proxy.url, token=function).put(self.key, "")
            error = await self.fails(call, "unauthenticated")
            self.assertNotIn("ct_1", str(error))
            self.assertIsInstance(error.__cause__, (KeyError, ValueError))
        hanging = self.connect(proxy.url, token=released.wait, timeout=0.3)
        await self.fails(hanging.put(self.key, ""), "timeout", copycat.Unavailable)
        self.assertEqual(proxy.seen, [])
        with self.assertRaisesRegex(ValueError, "clear text"):
            self.connect(proxy.url, token=released.wait, ca=ssl.create_default_context())

    async def test_slow_function_renews_a_jwt_before_its_end(self) -> None:
        issuer, ends, leads = await self.cluster_with_issuer(), [], []

        async def token() -> str:
            leads.extend(end - time.time() for end in ends[-1:])
            await asyncio.sleep(1.2)
            ends.append(int(time.time() + 6))
            return issuer.jwt("web", 6)

        client = self.connect(self.own.urls, token=token, ca=self.own.ca)
        async with client.lock("k", ttl=3) as lock:
            await in_thread(eventually, lambda: time.time() > ends[0] + 3, "the first JWT's end")
            await lock.put("k", "held")
        self.assertTrue(leads and min(leads) > 0, leads)

    async def test_late_jwt_ends_no_watch_or_lock_but_a_revocation_does(self) -> None:
        issuer = await self.cluster_with_issuer()
        own, file = self.own, self.own.path / "token"
        own.call("PUT kv/k/a", body="1")
        file.write_text(issuer.jwt("web", 5))
        end = time.time() + 5
        with patch.dict(os.environ, {"COPYCAT_TOKEN_FILE": str(file)}):
            by_file, unused = (self.connect(own.urls, ca=own.ca, timeout=1) for _ in range(2))
        by_function = self.connect(own.urls, ca=own.ca, token=file.read_text, timeout=1)
        watches = [by_file.watch("k/"), by_function.watch_document("k/")]
        await soon(asyncio.gather(*map(anext, watches)))
        async with by_file.lock("k1", ttl=30) as one, by_function.lock("k2", ttl=30) as two:
            updates = asyncio.gather(*map(anext, watches))
            await asyncio.sleep(end + 4 - time.time())
            error = await self.fails(unused.get("k"), "unauthenticated")
            self.assertNotIsInstance(error, copycat.Unavailable)
            file.write_text(issuer.jwt("web", 600))
            own.call("PUT kv/k/a", body="2")
            update, document = await soon(updates)
            self.assertEqual((update.changes[0].value, str(document["a"])), (b"2", "2"))
            for lock in (one, two):
                await lock.put("k", "held")
        ids = {it["name"]: it["id"] for it in own.call("GET auth/tokens")["tokens"]}
        own.command(f"auth token revoke {ids['app']}")
        for watch in watches:
            await self.fails(anext(watch), "unauthenticated")


class Sync(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "sync"


class Asyncio(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"

    async def test_async_function_runs_on_the_loop_of_its_client(self) -> None:
        loops = []

        async def token() -> str:
            loops.append(asyncio.get_running_loop())
            return "t"

        await self.connect(self.proxy().url, token=token).get(self.key)
        self.assertEqual(loops, [asyncio.get_running_loop()])
