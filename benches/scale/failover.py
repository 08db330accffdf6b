"""The gap in writes after the leader's process dies, and what waiting for that costs."""

import asyncio
import os
import signal
import time

from .client import grpc, rpc
from .servers import Server
from .trial import Trial

# etcd drops a write that went to a dead leader, so a patient client would measure its timeout.
TIMEOUT = 0.3


async def failover(trial: Trial, n: int) -> None:
    """Each of N clients writes through a follower. Only writes that begin after the kill count."""
    killed, resumed = float("inf"), asyncio.Event()

    async def write(server: Server, delay: float) -> None:
        await asyncio.sleep(delay)
        while not resumed.is_set():
            begun = time.monotonic()
            try:
                await server.client.kv.Put(rpc.PutRequest(key=b"k"), timeout=TIMEOUT + delay)
            except grpc.RpcError:
                continue
            if begun > killed:
                resumed.set()

    with trial.cpu("An idle second", per=2):
        await asyncio.sleep(2)
    writers = asyncio.gather(*(write(trial.servers[1 + it % 2], it / 100) for it in range(n)))
    await asyncio.sleep(0.5)
    with trial.duration("From kill -9 of the leader to the next write"):
        os.kill(trial.leader.pid, signal.SIGKILL)
        killed = time.monotonic()
        await resumed.wait()
    await writers
