"""Loads with large values, which stay only in the log."""

import asyncio
import random
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from testkit.etcd import ETCD

from .client import Refused, grpc, in_parallel, keys
from .servers import Server
from .trial import Trial

VALUE = 5000
# The most keys and bytes that `fill` writes, and the bytes of each of its transactions.
MOST_KEYS, MOST_BYTES, TRANSACTION = 4_000_000, 4_000_000_000, 25_600


@contextmanager
def peaks(trial: Trial, data: int) -> Iterator[None]:
    """Records the most memory that the server has allocated, and the most disk."""
    server, is_over, memory, disk = trial.leader, threading.Event(), [0.0], [0]

    def sample() -> None:
        while not is_over.wait(0.1):
            memory.append(server.megabytes("RssAnon"))
            disk.append(server.disk_bytes())

    (sampler := threading.Thread(target=sample)).start()
    try:
        yield
    finally:
        is_over.set()
        sampler.join()
    history = server.cluster.call("GET history", server.n)["bytes"]
    trial.results["Peak of anonymous memory, MB"] = max(memory)
    trial.results["Peak of the disk, as a multiple of data and history"] = max(disk) / (
        data + history
    )


def discard_output(server: Server, line: str) -> None:
    words = [server.program, *line.split(), "--endpoint", server.cluster.urls[server.n]]
    done = subprocess.run(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    if done.returncode:
        raise Refused(done.stderr)


async def capacity(trial: Trial, n: int) -> None:
    server, names = trial.leader, keys("k" * 16, n)
    with peaks(trial, n * VALUE):
        with trial.cpu("N values of 5 kB, in transactions of 100"):
            await trial.client.load(names, VALUE)
        random.Random(0).shuffle(names)
        with trial.cpu("All overwritten in random order"):
            await trial.client.load(names, VALUE)
        with trial.cpu("An export"):
            discard_output(server, "export -")
        with trial.cpu("A backup"):
            discard_output(server, "snapshot save -")
    await server.restart()
    trial.results["A restart after kill -9, CPU ms"] = server.cpu() * 1000


async def fill(trial: Trial, n: int) -> None:
    """Adds keys of 32 bytes with values of N, until the server refuses them or exits."""
    count, held, end = TRANSACTION // n, 0, "takes all"

    async def write(number: int) -> None:
        nonlocal held
        await trial.client.load(keys(f"{number:025}", count), n)
        held += count * (32 + n)

    try:
        await in_parallel(write, range(min(MOST_KEYS, MOST_BYTES // n) // count), 8)
    except grpc.RpcError:
        await asyncio.sleep(5)
        end = "refuses" if trial.leader.cluster.processes[0].poll() is None else "exits"
    trial.results["Keys and values of N bytes that fit with 1 GiB, MB"] = held / 1e6
    trial.results["The server then"] = end


async def restart(trial: Trial, n: int) -> None:
    server = trial.leader
    await trial.client.load(keys("k" * 25, n), VALUE)
    if server.program != ETCD:
        server.command("snapshot take")
    await server.restart()
    trial.results["A restart with N values of 5 kB, CPU ms"] = server.cpu() * 1000
