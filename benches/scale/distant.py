"""Calls through a relay that delays all bytes."""

import asyncio
import time

from testkit.distance import distant
from testkit.etcd import ETCD

from .client import Client
from .trial import Trial


async def large_put(trial: Trial, n: int) -> None:
    async with distant(trial.leader.address, 0.05) as address, (client := Client(address)).channel:
        for _ in range(3):
            await client.put(b"k", n)
        row = "A put of N bytes on a warm connection with 100 ms RTT"
        with trial.duration(row), trial.cpu(row):
            await client.put(b"k", n)


async def commands(trial: Trial, round_trip_ms: int) -> None:
    """Each system's own command line. The relay does not delay TCP's handshake."""
    server, is_etcd = trial.leader, trial.leader.program == ETCD
    target = server.address if is_etcd else server.cluster.http[server.n]
    program, flag = ("etcdctl-3.5", "--endpoints") if is_etcd else (server.program, "--endpoint")
    async with distant(target, round_trip_ms / 2000) as address:
        for line in ("put k v", "get k", "lock l -- true"):
            verb, *rest = line.split()
            row = f"`{verb}` with an RTT of N ms, round trips"
            with trial.rise(row, lambda: time.monotonic() * 1000 / round_trip_ms):
                command = await asyncio.create_subprocess_exec(
                    program, verb, flag, address, *rest, stdout=asyncio.subprocess.DEVNULL
                )
                assert await command.wait() == 0, line
