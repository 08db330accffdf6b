"""Fresh servers of either system, and what the kernel knows of their costs."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from testkit import Cluster
from testkit.etcd import ETCD, Etcd

from .client import Client, Refused, grpc, rpc

ETCD_FLAGS = "--experimental-watch-progress-notify-interval 5s"  # That is Copycat's interval.


class Limited(Cluster):
    """Its servers cannot allocate more than 1 GiB."""

    def line(self, n: int) -> list[str]:
        return ["prlimit", f"--data={1 << 30}", *super().line(n)]


class LimitedEtcd(Etcd):
    """The same for etcd, tuned for little memory and much data."""

    def line(self, n: int) -> list[str]:
        tuning = ["--snapshot-count=1000", f"--quota-backend-bytes={8 << 30}"]
        limits = ["env", "GOMEMLIMIT=600MiB", "prlimit", f"--data={1 << 30}", "--core=0"]
        return [*limits, *super().line(n), *tuning]


class Server:
    def __init__(self, cluster: Cluster, n: int) -> None:
        self.cluster, self.n, self.address = cluster, n, cluster.etcd[n]
        self.program = ETCD if isinstance(cluster, Etcd) else cluster.binary
        self.client = Client(self.address)

    @property
    def pid(self) -> int:
        return self.cluster.processes[self.n].pid

    async def restart(self) -> None:
        self.cluster.kill(self.n)
        self.cluster.spawn(self.n)
        await self.await_ready()

    def cpu(self) -> float:
        # This is the clock of clock_getcpuclockid(3), which also counts threads that have ended.
        return time.clock_gettime(~self.pid << 3 | 2)

    def figure(self, file: str, name: str) -> int:
        return int(Path(f"/proc/{self.pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])

    def megabytes(self, name: str = "VmRSS") -> float:
        return self.figure("status", name) * 1024 / 1e6

    def disk_bytes(self) -> int:
        folder = f"{'etcd' if self.program == ETCD else 'server'}-{self.n + 1}"
        total = 0
        for file in (self.cluster.path / folder).rglob("*"):
            with suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    def reset_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def command(self, line: str) -> str:
        """Runs Copycat's command line against this server."""
        try:
            return self.cluster.command(f"{line} --endpoint {self.cluster.urls[self.n]}")
        except AssertionError as error:
            raise Refused(error) from error

    async def is_leader(self) -> bool:
        status = await self.client.maintenance.Status(rpc.StatusRequest())
        return bool(status.leader == status.header.member_id)

    async def await_ready(self) -> None:
        end = time.monotonic() + 60
        while time.monotonic() < end:
            try:
                await self.client.kv.Put(rpc.PutRequest(key=b"ready"), timeout=2)
                return
            except grpc.RpcError:
                await asyncio.sleep(0.05)
        raise OSError(f"{self.program} did not start:\n{self.cluster.log()}")


@asynccontextmanager
async def cluster(
    program: str, count: int, flags: str, own: type[Cluster]
) -> AsyncIterator[list[Server]]:
    """Yields the servers, the leader first. Only Copycat gets the flags."""
    etcd = LimitedEtcd if own is Limited else Etcd
    kind, flags = (etcd, ETCD_FLAGS) if program == ETCD else (own, flags)
    async with AsyncExitStack() as stack:
        stack.push(members := kind(program, count, etcd=True, flags=flags))
        servers = [Server(members, n) for n in members.servers]
        for server in servers:
            members.spawn(server.n)
            stack.push_async_callback(server.client.channel.close)
        for server in servers:
            await server.await_ready()
        leader = [await server.is_leader() for server in servers].index(True)
        yield servers[leader:] + servers[:leader]
