"""Loads with many leases."""

import asyncio
import time

from .client import Refused, grpc, in_parallel, rpc, under
from .trial import Trial


async def grants(trial: Trial, n: int) -> None:
    with trial.memory(row := "Grant N leases"), trial.cpu(row):
        await in_parallel(trial.client.grant, range(1, n + 1), 128)


async def keep_alives(trial: Trial, n: int) -> None:
    """Measures three seconds. Renewals are sent on time, whether or not answers have come."""
    await in_parallel(lambda it: trial.client.grant(it, 30), range(n, 0, -1), 128)
    stream, count = trial.client.leases.LeaseKeepAlive(), max(1, n * 3 // 10)

    async def send() -> None:
        begin = time.monotonic()
        for turn in range(count):
            await asyncio.sleep(begin + 10 * turn / n - time.monotonic())
            await stream.write(rpc.LeaseKeepAliveRequest(ID=turn + 1))

    async def receive() -> None:
        for _ in range(count):
            if (reply := await stream.read()) is grpc.aio.EOF or reply.TTL <= 0:
                raise Refused("a lease was not renewed")

    def written() -> float:
        return sum(it.figure("io", "write_bytes") for it in trial.servers) / 1000 / count

    await asyncio.sleep(0.3)  # etcd writes the grants to its database later.
    row = "A keep-alive of N leases, each every 10 s"
    with trial.cpu(row, per=count), trial.rise(f"{row}, kB written", written):
        await asyncio.gather(send(), receive())


async def expiry(trial: Trial, n: int) -> None:
    async def register(lease: int) -> None:
        await trial.client.grant(lease, 2)
        await trial.client.put(b"k/%d" % lease, lease=lease)

    with trial.cpu("Grant, put and expiry of one of N leases", per=n):
        await in_parallel(register, range(1, n + 1), 64)
        while (await trial.client.range(**under("k"), count_only=True)).count:
            await asyncio.sleep(0.2)


async def locks(trial: Trial, n: int) -> None:
    client = trial.client
    lock = client.channel.unary_unary("/v3lockpb.Lock/Lock")
    unlock = client.channel.unary_unary("/v3lockpb.Lock/Unlock")

    # The library lacks the lock messages. KeyValue begins with fields of the same types.
    async def take_turn(lease: int) -> None:
        await lock(rpc.KeyValue(key=b"k", create_revision=lease).SerializeToString())
        await unlock(rpc.KeyValue(key=b"k/%x" % lease).SerializeToString())

    await in_parallel(client.grant, range(1, n + 1), 64)
    await client.put(b"k/holder")
    turns = asyncio.create_task(in_parallel(take_turn, range(1, n + 1), n))
    while (await client.range(**under("k"), count_only=True)).count <= n:
        if turns.done():
            raise turns.exception() or AssertionError("a held lock was granted")
        await asyncio.sleep(0.1)
    await asyncio.sleep(0.2)  # The last waiters start their watches.
    with trial.cpu("A lock handover with N waiters", per=n):
        await client.delete(key=b"k/holder")
        await turns
