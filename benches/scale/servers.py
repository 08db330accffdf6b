"""Fresh servers of either system, and what the kernel knows of their costs."""

import asyncio
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path

from .client import HOST, Client, Refused, grpc, rpc

ETCD = "etcd-3.5"
ENVIRONMENT = {"PATH": os.environ["PATH"]}


class Server:
    def __init__(self, words: list[str], home: Path, port: int, http: int) -> None:
        self.program, self.words, self.home = words[0], words, home
        self.port, self.http = port, http
        self.client = Client(port)
        self.start()

    def start(self) -> None:
        with open(self.home / "log", "a") as log:
            self.process = subprocess.Popen(
                self.words, cwd=self.home, env=ENVIRONMENT, stdout=log, stderr=log
            )
        self.pid = self.process.pid

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    async def restart(self) -> None:
        self.kill()
        self.start()
        await self.await_ready()

    def cpu(self) -> float:
        # This is the clock of clock_getcpuclockid(3), which also counts threads that have ended.
        return time.clock_gettime(~self.pid << 3 | 2)

    def figure(self, file: str, name: str) -> int:
        return int(Path(f"/proc/{self.pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])

    def megabytes(self, name: str = "VmRSS") -> float:
        return self.figure("status", name) * 1024 / 1e6

    def reset_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def command(self, line: str) -> bytes:
        """Runs Copycat's command line against this server."""
        words = [self.program, *line.split(), "--endpoint", f"http://{HOST}:{self.http}"]
        done = subprocess.run(words, env=ENVIRONMENT, capture_output=True, timeout=300)
        if done.returncode:
            raise Refused(done.stderr.decode())
        return done.stdout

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
        raise OSError(f"{self.program} did not start:\n{(self.home / 'log').read_text()}")


def etcd_flags(n: int, port: int, peers: list[int]) -> str:
    url, peer = f"http://{HOST}:{port}", f"http://{HOST}:{peers[n]}"
    members = ",".join(f"{name}=http://{HOST}:{it}" for name, it in enumerate(peers))
    return f"""--name {n} --data-dir {n} --initial-cluster {members}
        --listen-client-urls {url} --advertise-client-urls {url}
        --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}
        --experimental-watch-progress-notify-interval 5s"""  # That is Copycat's interval.


def copycat_flags(n: int, port: int, peers: list[int], http: int) -> str:
    members = ",".join(f"{name}={HOST}:{it}" for name, it in enumerate(peers, 1))
    return f"""server --id {n + 1} --data {n} --bootstrap {members}
        --etcd {HOST}:{port} --http {HOST}:{http} --peer {HOST}:{peers[n]}"""


@asynccontextmanager
async def cluster(program: str, count: int, flags: str) -> AsyncIterator[list[Server]]:
    """Yields the servers, with the leader first. Only Copycat gets the flags."""
    with ExitStack() as probes:
        sockets = [probes.enter_context(socket.create_server((HOST, 0))) for _ in range(3 * count)]
        ports, peers, https = ([it.getsockname()[1] for it in sockets[n::3]] for n in range(3))
    async with AsyncExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = []
        for n, (port, http) in enumerate(zip(ports, https, strict=True)):
            if program == ETCD:
                line = etcd_flags(n, port, peers)
            else:
                line = f"{copycat_flags(n, port, peers, http)} {flags}"
            servers.append(server := Server([program, *line.split()], home, port, http))
            stack.callback(server.kill)
            stack.push_async_callback(server.client.channel.close)
        for server in servers:
            await server.await_ready()
        leader = [await server.is_leader() for server in servers].index(True)
        yield servers[leader:] + servers[:leader]
