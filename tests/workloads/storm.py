"""A thousand TLS clients reconnect at once to a server with half a core, beside held locks. No
session may expire, and no further election may happen.

    storm.py PROGRAM [CLIENTS]
"""

import asyncio
import json
import multiprocessing
import os
import re
import ssl
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import copycat
from testkit import Cluster

# Seconds. They are a third of the default of the packages, and of that of the API.
LOCK_TTL, SESSION_TIMEOUT = 5, 10


class Throttled(Cluster):
    """Each server has a cgroup with half a core."""

    def __init__(self, program):
        super().__init__(program, 3, secure=True)
        self.is_v1 = Path("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists()
        root = Path("/sys/fs/cgroup", "cpu" if self.is_v1 else "")
        self.groups = [root / f"copycat-storm-{os.getpid()}-{n}" for n in self.servers]

    def spawn(self, n, *more):
        super().spawn(n, *more)
        self.groups[n].mkdir(exist_ok=True)
        (self.groups[n] / ("cpu.cfs_quota_us" if self.is_v1 else "cpu.max")).write_text("50000")
        (self.groups[n] / "cgroup.procs").write_text(str(self.processes[n].pid))

    def stop(self):
        super().stop()
        for group in self.groups:
            with suppress(FileNotFoundError):
                group.rmdir()


def hold(cluster, pipe):
    """Holds locks at each server in a process of its own, and then reports the lost ones."""
    with ExitStack() as stack:
        locks = []
        for n in range(30):
            urls = cluster.urls[n % 3 :] + cluster.urls[: n % 3]
            client = stack.enter_context(copycat.Client(urls, token=cluster.token, ca=cluster.ca))
            locks.append(stack.enter_context(client.lock(f"lock-{n}", ttl=LOCK_TTL)))
        pipe.send("held")
        pipe.recv()
        pipe.send([it.name for it in locks if it.lost.is_set()])


class Crowd:
    """Clients whose polls keep their sessions alive. They all use the same server."""

    def __init__(self, cluster):
        self.cluster, self.server = cluster, cluster.leader()
        self.trust = ssl.create_default_context(cafile=cluster.ca)
        self.served, self.expired = {}, []

    async def ask(self, link, request, body=""):
        head = f"Authorization: Bearer {self.cluster.token}\r\nContent-Length: {len(body)}"
        link[1].write(f"{request} HTTP/1.1\r\nHost: localhost\r\n{head}\r\n\r\n{body}".encode())
        head = await link[0].readuntil(b"\r\n\r\n")
        return json.loads(await link[0].readexactly(int(re.search(rb"length: (\d+)", head)[1])))

    async def run(self, n):
        session, opening = None, json.dumps({"timeout": f"{SESSION_TIMEOUT}s"})
        while True:
            host, port = self.cluster.http[server := self.server].split(":")
            with suppress(OSError, EOFError):
                link = await asyncio.open_connection(host, port, ssl=self.trust)
                while not session:
                    session = (await self.ask(link, "POST /v1/sessions", opening)).get("session")
                request = f"POST /v1/sessions/{session}/keep-alive"
                while (answer := await self.ask(link, request)).get("status") != 410:
                    if "status" in answer:
                        await asyncio.sleep(0.2)
                        continue
                    self.served[n] = server
                    request = f"GET /v1/sessions/{session}/events?wait=4s"
                self.expired.append(session)
                return
            await asyncio.sleep(0.05)

    async def await_all(self, count):
        began = time.monotonic()
        while sum(it == self.server for it in self.served.values()) < count:
            assert not self.expired, f"{len(self.expired)} sessions have expired"
            assert time.monotonic() < began + 60, "the clients did not return"
            await asyncio.sleep(0.05)
        return time.monotonic() - began


async def storms(cluster, count):
    crowd = Crowd(cluster)
    tasks = [asyncio.create_task(crowd.run(n)) for n in range(count)]
    await crowd.await_all(count)
    for _ in range(4):
        gone, before = crowd.server, cluster.call("GET cluster", crowd.server)
        leader = before["leader"] - 1
        crowd.server = (gone + 1) % 3 if gone == leader else leader
        cluster.kill(gone)
        took = await crowd.await_all(count)
        await asyncio.to_thread(cluster.restart, gone)
        await asyncio.sleep(SESSION_TIMEOUT / 2)
        terms = cluster.call("GET cluster", crowd.server)["term"] - before["term"]
        role = "leader" if gone == leader else "follower"
        print(f"{count} clients left the {role}, and were served after {took:.1f} s: {terms} terms")
        assert gone == leader or terms == 0, "the storm has caused an election"
    await asyncio.sleep(SESSION_TIMEOUT)
    assert not crowd.expired and not any(it.done() for it in tasks), crowd.expired


def main(program, count="1000"):
    with Throttled(program) as cluster:
        here, there = multiprocessing.Pipe()
        holder = multiprocessing.get_context("fork").Process(target=hold, args=(cluster, there))
        holder.daemon = True
        holder.start()
        here.recv()
        asyncio.run(storms(cluster, int(count)))
        here.send("done")
        lost = here.recv()
        assert not lost, f"lost locks: {lost}"
        holder.join()
    print("storm: no session has expired")


if __name__ == "__main__":
    main(*sys.argv[1:])
