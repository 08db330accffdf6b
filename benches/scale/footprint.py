"""Loads that overwrite their keys, and then restart the server."""

import asyncio
import json
import random
import tempfile
from pathlib import Path

from testkit.etcd import ETCD

from .client import keys, rpc
from .servers import Server
from .trial import Trial

VALUE, REST, SETTLED = 256, 15 * 60, 10
# The transactions of a hundred puts that etcd keeps.
KEPT = 500


def backup_size(server: Server) -> int:
    with tempfile.TemporaryDirectory() as folder:
        server.command(f"snapshot save {folder}/backup")
        return Path(folder, "backup").stat().st_size


async def small_data(trial: Trial, n: int) -> None:
    server, puts, largest = trial.leader, 0, 0
    load = f"bench --operations put --clients 64 --keys 100 --value-size {VALUE} --duration 10s"
    while puts < n:
        puts += json.loads(server.command(f"{load} --keep --output json"))["rows"][0]["requests"]
        largest = max(largest, backup_size(server))
    trial.results["100 keys, overwritten N times: the largest backup, kB"] = largest / 1000
    trial.results["After the load, resident MB"] = server.megabytes()
    await asyncio.sleep(REST)
    trial.results["15 minutes later, resident MB"] = server.megabytes()
    await server.restart()
    trial.results["A restart then, CPU ms"] = server.cpu() * 1000


async def compact(trial: Trial) -> None:
    revision = max(1, await trial.client.put(b"end") - KEPT)
    await trial.client.kv.Compact(rpc.CompactionRequest(revision=revision, physical=True))


async def footprint(trial: Trial, n: int) -> None:
    """Makes a million puts to N keys. etcd is compacted after each 100,000."""
    server, names = trial.leader, keys("k" * 25, n)
    for _ in range(10):
        await trial.client.load(names * max(1, 100_000 // n), VALUE)
        if server.program == ETCD:
            await compact(trial)
    for moment, rest in ("N keys after a million puts", REST), ("15 minutes later", 0):
        trial.results[f"{moment}: resident MB"] = server.megabytes()
        trial.results[f"{moment}: disk MB"] = server.disk_bytes() / 1e6
        await asyncio.sleep(rest)
    if server.program == ETCD:
        pieces = trial.client.maintenance.Snapshot(rpc.SnapshotRequest())
        size = sum([len(it.blob) async for it in pieces])
    else:
        size = backup_size(server)
    trial.results["A backup, MB"] = size / 1e6
    await server.restart()
    trial.results["A restart after kill -9, CPU ms"] = server.cpu() * 1000
    await asyncio.sleep(SETTLED)
    trial.results["After that restart, resident MB"] = server.megabytes()


async def restart(trial: Trial, n: int) -> None:
    server, names = trial.leader, keys("k" * 25, n)
    await trial.client.load(names, VALUE)
    random.Random(0).shuffle(names)
    await trial.client.load(names, VALUE)
    if server.program == ETCD:
        await compact(trial)
    else:
        server.command("snapshot take")
    await server.restart()
    trial.results["A restart with N keys that were written twice, CPU ms"] = server.cpu() * 1000
