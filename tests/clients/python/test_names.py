"""Host names that resolve slowly or not at all, or have addresses that do not work."""

import asyncio
import errno
import socket
import time
import unittest
import uuid
from unittest.mock import patch

from fixture import Fixture, soon
from flavours import in_thread
from testkit import HOST, free_port

REAL = socket.getaddrinfo


class Names(Fixture, unittest.IsolatedAsyncioTestCase):
    flavour = "asyncio"

    async def call(self, bad_ports, delay):
        """Writes through a name whose first addresses have these ports."""
        name = f"{uuid.uuid4().hex}.test"
        own = await self.own_cluster(flags=f"--allow-host {name}")
        ports = [*bad_ports, int(own.http[0].split(":")[1])]

        def look_up(host, *rest, **options):
            if host not in (name, name.encode()):
                return REAL(host, *rest, **options)
            time.sleep(delay)
            return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (HOST, it)) for it in ports]

        with patch("socket.getaddrinfo", look_up):
            client = self.connect(f"http://{name}:{ports[-1]}", attempt_timeout=0.5)
            self.assertEqual(await soon(client.add(self.key)), 1)

    async def test_lookup_may_outlast_an_attempt(self):
        await self.call([], 1.5)

    async def test_addresses_that_refuse_or_answer_nothing_are_passed(self):
        with socket.create_server((HOST, 0)) as silent:
            await self.call([silent.getsockname()[1], free_port()], 0)

    async def test_address_that_a_firewall_prohibits_is_passed(self) -> None:
        port, connect = free_port(), socket.socket.connect

        def filtered(it: socket.socket, address: tuple[str, int]) -> None:
            if address[1] == port:
                raise PermissionError(errno.EACCES, "Permission denied")
            connect(it, address)

        with patch("socket.socket.connect", filtered):
            await self.call([port], 0)

    async def test_known_addresses_are_used_when_a_lookup_fails_at_once(self) -> None:
        # The proxy closes each connection, so each request needs a lookup.
        name, proxy = f"{uuid.uuid4().hex}.test", self.proxy()
        answers = [REAL(HOST, proxy.server_port, 0, socket.SOCK_STREAM)]

        def look_up(host: str, *rest: int, **options: int) -> object:
            if host != name:
                return REAL(host, *rest, **options)
            if not answers:
                raise socket.gaierror(socket.EAI_AGAIN, "refused")
            return answers.pop()

        with patch("socket.getaddrinfo", look_up):
            client = self.connect(f"http://{name}:{proxy.server_port}")
            self.assertEqual([await client.add(self.key) for _ in range(2)], [1, 2])

    async def test_token_goes_to_another_machine_in_clear_only_on_request(self) -> None:
        name = f"{uuid.uuid4().hex}.test"

        def look_up(_: str, *rest: int, **options: int) -> object:
            return REAL(HOST, *rest, **options)

        for host, token, is_clear in [
            (name, "t", False), (f"http://{name}", "t", True), (name, "", True),
            ("localhost", "t", True), (HOST, "t", True),
        ]:
            with socket.create_server((HOST, 0)) as listener, patch("socket.getaddrinfo", look_up):
                client = self.connect(f"{host}:{listener.getsockname()[1]}", token=token)
                call = asyncio.create_task(client.get("a"))
                with (await soon(in_thread(listener.accept)))[0] as connection:
                    first = await soon(in_thread(connection.recv, 3))
                    await client.aclose()
            self.assertEqual(first == b"GET", is_clear, host)
            await asyncio.gather(call, return_exceptions=True)


class BlockingNames(Names):
    flavour = "sync"
