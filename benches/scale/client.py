"""A gRPC client of the etcd API. It never retries, so every refusal shows."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, TypeVar

import grpc  # type: ignore[import-untyped]
from aetcd import rpc  # type: ignore[import-not-found]

__all__ = ["grpc", "rpc"]  # The other modules get these untyped packages from here.

BATCH, PAGE = 100, 500
T = TypeVar("T")


class Refused(Exception):
    """A server has ended a watch or a lease, or refused a command."""


def keys(prefix: str, count: int) -> list[bytes]:
    return [f"{prefix}/{n:06}".encode() for n in range(count)]


def under(prefix: str) -> dict[str, bytes]:
    """Returns the range of all `keys` with a prefix."""
    return {"key": f"{prefix}/".encode(), "range_end": f"{prefix}0".encode()}


async def in_parallel(task: Callable[[T], Awaitable[Any]], items: Iterable[T], width: int) -> None:
    """Runs a task for each item, `width` at a time. It raises an error only when all are over."""
    rest = iter(items)

    async def work() -> None:
        for item in rest:
            await task(item)

    for error in await asyncio.gather(*(work() for _ in range(width)), return_exceptions=True):
        if error:
            raise error


class Client:
    """One connection. Without `has_growing_window`, it takes only 64 KiB that nobody reads."""

    def __init__(self, address: str, has_growing_window: bool = True) -> None:
        self.channel = grpc.aio.insecure_channel(f"ipv4:{address}", [
            ("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1),
            ("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0),
            ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100),
            ("grpc.http2.bdp_probe", int(has_growing_window)),
        ])
        self.kv, self.leases = rpc.KVStub(self.channel), rpc.LeaseStub(self.channel)
        self.maintenance = rpc.MaintenanceStub(self.channel)

    async def put(self, key: bytes, size: int = 100, lease: int = 0) -> int:
        reply = await self.kv.Put(rpc.PutRequest(key=key, value=os.urandom(size), lease=lease))
        return int(reply.header.revision)

    async def load(self, names: Sequence[bytes], size: int = 100) -> None:
        async def write(at: int) -> None:
            value = os.urandom(size // 2).hex().encode()
            puts = [{"request_put": {"key": key, "value": value}} for key in names[at : at + BATCH]]
            await self.kv.Txn(rpc.TxnRequest(success=puts))

        await in_parallel(write, range(0, len(names), BATCH), 1)

    async def range(self, **fields: object) -> Any:
        return await self.kv.Range(rpc.RangeRequest(**fields))

    async def page(self, prefix: str, revision: int = 0) -> None:
        assert len((await self.range(**under(prefix), limit=PAGE, revision=revision)).kvs) == PAGE

    async def delete(self, **fields: object) -> None:
        await self.kv.DeleteRange(rpc.DeleteRangeRequest(**fields))

    async def grant(self, lease: int, seconds: int = 600) -> None:
        await self.leases.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=seconds))

    async def watch(self, ranges: Sequence[dict[str, bytes]], **fields: object) -> "Watches":
        """Creates watches on a new stream, and reads it only until all are confirmed."""
        watches = Watches(rpc.WatchStub(self.channel).Watch())

        async def create() -> None:
            for it in ranges:
                await watches.stream.write(rpc.WatchRequest(create_request={**it, **fields}))

        await asyncio.gather(create(), watches.read_until(lambda: watches.created == len(ranges)))
        return watches


class Watches:
    """A watch stream, and the counts of what it has delivered."""

    def __init__(self, stream: Any) -> None:
        self.stream, self.created, self.events, self.notifications = stream, 0, 0, 0

    async def read_until(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            reply = await self.stream.read()
            if reply is grpc.aio.EOF or reply.canceled:
                raise Refused(f"a watch ended: {reply}")
            self.created += reply.created
            self.events += len(reply.events)
            self.notifications += not (reply.created or reply.events)

    async def expect(self, total: int) -> None:
        await self.read_until(lambda: self.events >= total)
        assert self.events == total, f"{self.events} events arrived instead of {total}"
