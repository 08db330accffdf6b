"""Host names that are slow to resolve, or have addresses that do not work."""

import socket
import time
import unittest
import uuid
from unittest.mock import patch

from fixture import Fixture, soon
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


class BlockingNames(Names):
    flavour = "sync"
