"""What changes under a running client: quorum, tokens, certificates and addresses."""

import asyncio
import os
import socket
import unittest
from pathlib import Path
from unittest.mock import patch

import copycat
from fixture import Fixture, cluster, soon
from flavours import in_thread
from testkit import HOST, eventually
from testkit.proxy import lose_reply, refuse, relay


class Both(Fixture):
    async def test_unlimited_waits_outlast_an_outage(self):
        proxy, key = self.proxy(), self.key
        for queue in ("/pop", "/pop", "/claim"):
            await self.client.push(key + queue, "")
        proxy.default = refuse(503, "no_leader", 1)
        proxy.inject("DELETE", lose_reply)
        # Retry-After exceeds the timeout, so each refusal ends a request.
        client = self.connect(proxy.url, timeout=1)
        with self.assertLogs("copycat") as logs:
            waits = asyncio.gather(
                client.pop(key + "/pop", wait=None), client.claim(key + "/claim", wait=None),
                client.pop(key + "/later", wait=None), client.leader(key, wait=None),
                client.elect(key, "a").__aenter__(),
            )
            await in_thread(eventually, lambda: waits.done() or len(logs.output) >= 5, "retries")
            client._transport.settings.timeout = 30  # For the retry of the lost reply.
            proxy.default = relay
            await self.client.push(key + "/later", "")
            self.assertTrue(all(await soon(waits)))
        self.assertEqual(len(cluster.values(key + "/pop")), 1)

    async def test_document_is_reloaded_through_outages_and_unusable_states(self):
        proxy, key = self.proxy(), self.key
        client, path = self.connect(proxy.url, timeout=1), f"PUT kv?prefix={key}&format=yaml&prune"
        await self.fails(anext(client.watch_document(key)), "key_not_found")
        cluster.call(path, body="db: {value: 1}")
        documents = client.watch_document(key)
        self.assertEqual(await soon(anext(documents)), {"db": {"value": 1}})
        proxy.default = refuse(503, "no_leader", 1)
        with self.assertLogs("copycat") as logs:
            later = asyncio.ensure_future(anext(documents))
            await in_thread(eventually, lambda: logs.output, "an outage")
            await self.client.put(key + "/binary", b"\xff")
            proxy.default = relay
            await in_thread(eventually, lambda: "stays" in logs.output[-1], "a warning")
        cluster.call(path, body="db: {value: True}")
        self.assertIs((await soon(later))["db"]["value"], True)

    async def test_sequential_reads_need_no_quorum(self):
        own = await self.own_cluster(size=2)
        client, stale = self.connect(own.urls[0]), {"consistency": "sequential"}
        watch = client.watch("k", **stale)
        await anext(watch)
        version = await client.put("k", "v")
        item = await client.get("k")
        own.processes[1].kill()
        self.assertEqual(await client.get("k", **stale), item)
        for limit in (None, 1):
            self.assertEqual(await client.list("k", limit=limit, **stale), [item])
        self.assertEqual((await client.history("k", **stale))[0].item, item)
        self.assertEqual((await client.diff("k", version - 1, **stale))[0].after, item)
        self.assertIsNone(await client.leader("k", **stale))
        for it in (watch, client.watch("k", **stale), client.watch("k", exact=True, **stale)):
            self.assertEqual((await soon(anext(it))).changes[0].value, b"v")
        await self.fails(client.get("k", consistency="some"), "bad_consistency")

    async def test_rotated_token_and_ca(self):
        own = await self.own_cluster(secure=True)
        own.command("auth role put app --keys k=write --locks k=write --sessions")
        old, new = (own.command(f"auth token create {it} --role app") for it in ("old", "new"))
        own.command(f"cert init other --host {HOST}")
        file = own.path / "token"
        file.write_text(old)
        variables = {"COPYCAT_TOKEN_FILE": str(file), "COPYCAT_TLS": str(own.path / "other")}
        with patch.dict(os.environ, variables):
            plain = self.proxy()
            self.assertRaisesRegex(ValueError, "clear text", self.connect, plain.url)
            client = self.connect([plain.url, *own.urls])
        await self.fails(client.get("k"), "certificate")
        (own.path / "other/ca.crt").write_text(Path(own.ca).read_text())
        for name in ("client.crt", "client.key"):
            (own.path / "other" / name).unlink(missing_ok=True)
        async with client.lock("k", ttl=300) as lock, client.session(ttl=300) as session:
            for content, author in (("", "old"), (new, "new")):
                file.write_text(content)
                await lock.put("k", "")
                self.assertEqual(own.call("GET kv/k?meta")["changed_by"], author)
            await session.put("k", "")
        self.assertEqual((own.call("GET sessions")["sessions"], plain.seen), ([], []))

        file.write_text(old)
        async with client.session(ttl=300) as session:
            waiter = asyncio.create_task(client.pop("k/", wait=None))
            await client.pop("k/", wait=0.1)
            file.write_text(new)
            ids = {it["name"]: it["id"] for it in own.call("GET auth/tokens")["tokens"]}
            own.command(f"auth token revoke {ids['old']}")
            await self.fails(session.put("k", ""), "session_expired", copycat.SessionLost)
            self.assertEqual(await client.push("k/", ""), (await soon(waiter)).key)

    async def test_write_in_doubt_keeps_its_token(self):
        proxy, file, seen = self.proxy(), cluster.path / self.key, []
        file.write_text("t")
        with patch.dict(os.environ, {"COPYCAT_TOKEN_FILE": str(file)}):
            client = self.connect(proxy.url, attempt_timeout=30)

        def rotate(exchange):
            seen.append(exchange.headers["Authorization"].split()[1])
            file.write_text(seen[-1] + "t")

        def revoke(exchange):
            rotate(exchange)
            refuse(401, "unauthenticated")(exchange)

        proxy.inject("/kv", revoke, rotate, revoke)
        await self.fails(client.add(self.key), "unauthenticated", outcome="unknown")
        self.assertEqual(seen, ["t", "tt", "tt"])

    async def test_wait_goes_on_if_the_token_is_revoked_while_its_grant_is_in_doubt(self):
        proxy, queue = self.proxy(), self.key + "/"
        client = self.connect(proxy.url)
        await self.client.push(queue, "job")
        for path in ("/locks", "/transactions"):
            proxy.inject(path, lose_reply, refuse(401, "unauthenticated"))
        async with client.lock(self.key, ttl=3) as lock:
            self.assertTrue(lock.token)
        self.assertEqual((await soon(client.claim(queue, ttl=3, wait=None))).value, b"job")
        self.assertEqual(proxy.pending, [])


class Sync(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "sync"

    async def test_name_is_resolved_again_when_its_server_fails(self):
        old, new, resolve = self.proxy(), self.proxy(), socket.getaddrinfo
        ports = [old.server_port]

        def fail_and_stay_connected(exchange):
            ports.append(new.server_port)
            exchange.wfile.write(b"HTTP/1.1 503 Unavailable\r\nContent-Length: 0\r\n\r\n")
            exchange.close_connection = False

        def moving(host, port, *rest):
            return resolve(HOST, ports[-1] if host == "localhost" else port, *rest)

        old.default = fail_and_stay_connected
        with patch("socket.getaddrinfo", moving):
            self.assertIsNone(await self.connect(f"localhost:{old.server_port}").get(self.key))
        self.assertEqual(len(old.seen), 1)


class Asyncio(Both, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"
