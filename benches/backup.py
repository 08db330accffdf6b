#!/usr/bin/env python3
"""The memory that a backup and its snapshot add, and the rate of puts during automatic backups."""

import argparse
import http.client
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, islice, product
from pathlib import Path
from typing import Any

from history import BATCH, Connection
from overheads import HOST, MIB, Leader, cluster


@dataclass
class Sample:
    """The leader's view at one moment, and the resident memory of each server in bytes."""

    time: float
    index: int
    backup: Any
    memory: dict[int, int]


def resident(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) * 1024


def samples(leader: Leader) -> Iterator[Sample]:
    connection = http.client.HTTPConnection(HOST, leader.port, timeout=60)
    while True:
        connection.request("GET", "/v1/server")
        server = json.load(connection.getresponse())
        if server["backup"]["overdue"]:
            raise OSError(f"backups fail: {server['backup']}")
        memory = {n: resident(pid) for n, pid in enumerate(leader.pids, 1)}
        yield Sample(time.monotonic(), server["applied_index"], server["backup"], memory)
        time.sleep(0.05)


def rate(first: Sample, last: Sample) -> float:
    """Returns the puts per second. Each is one entry."""
    return (last.index - first.index) / (last.time - first.time)


def rounds(leader: Leader) -> Iterator[str]:
    """Compares each backup with the pause before it."""
    pause: list[Sample] = []
    work: list[Sample] = []
    for server, group in groupby(samples(leader), lambda it: it.backup["running_on"]):
        phase = list(group)
        if server is not None:
            work = phase
            continue
        end = phase[0]
        if len(pause) > 10 and work and not end.backup["failure"]:
            last, usual = end.backup["last"], rate(pause[0], pause[-1])
            before, peak = (max(it.memory[last["server"]] for it in of) for of in (pause, work))
            yield (
                f"{last['bytes'] / MIB:.0f} MiB in {end.time - pause[-1].time:.1f} s, puts at "
                f"{rate(pause[-1], end) / usual:.2f} of {usual:.0f} a second, "
                f"memory from {pause[-1].memory[last['server']] // MIB} to {peak // MIB} MiB "
                f"(up to {before // MIB} MiB in the pause)"
            )
        elif pause and work:
            yield f"no result, raise --every: {end.backup}"
        pause = phase


def fill(leader: Leader, megabytes: int, size: int) -> None:
    """Stores values of one size. Each key counts with about what the memory quota charges."""
    call, count = Connection(HOST, leader.port).call, max(1, min(BATCH, MIB // size))
    for n in range(megabytes * 1_000_000 // (size + 170) // count):
        puts = ({"key": f"{n:05}/{i:04}", "value": "x" * size} for i in range(count))
        call("/v1/commands", json.dumps([{"command": {"put": put}} for put in puts]).encode())


def added_memory(program: str, megabytes: int, size: int) -> str:
    """Watches an otherwise idle server, including its mapped pages."""
    flags = ["--available-memory", str(max(megabytes, 200) * 6 * MIB)]
    with cluster(program, more=flags, count=1) as leader, tempfile.TemporaryDirectory() as target:
        fill(leader, megabytes, size)
        # Let the background work end, and the allocator return what that has freed.
        leader.call("POST /v1/snapshots?timeout=60s")
        time.sleep(2)
        leader.call("PUT /v1/kv/news", 1)
        line = f"snapshot save {target}/backup --endpoint {HOST}:{leader.port}"
        before = peak = resident(leader.pid)
        with subprocess.Popen([program, *line.split()], stdout=subprocess.DEVNULL) as save:
            while save.poll() is None:
                peak = max(peak, resident(leader.pid))
                time.sleep(0.005)
        if save.returncode:
            raise OSError("the backup failed")
        return f"a backup adds {(peak - before) // MIB} MiB to {before // MIB} MiB (target: 32)"


def under_load(program: str, megabytes: int, every: str, count: int) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as target:
        flags = ["--backup-to", target, "--backup-every", every, "--backup-keep", "1"]
        with cluster(program, more=flags) as leader:
            fill(leader, megabytes, 100)
            line = "bench --duration 1h --clients 64 --keys 1000 --operations put"
            load = [program, *line.split(), "--endpoint", f"{HOST}:{leader.port}"]
            with subprocess.Popen(load, stdout=subprocess.DEVNULL) as puts:
                try:
                    time.sleep(2)
                    yield from islice(rounds(leader), count)
                finally:
                    puts.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--megabytes", type=int, nargs="+", default=[100, 1000])
    # Values of up to 64 bytes are in the snapshot, and longer ones stay in the log.
    parser.add_argument("--sizes", type=int, nargs="*", default=[60, 100, 100_000])
    parser.add_argument("--every", default="12s", help="about twice the time of a backup")
    parser.add_argument("--rounds", type=int, default=3, help="under load, with the least data")
    arguments = parser.parse_args()
    for megabytes, size in product(arguments.megabytes, arguments.sizes):
        added = added_memory(arguments.program, megabytes, size)
        print(f"{megabytes} MB, values of {size} bytes: {added}", flush=True)
    if arguments.rounds:
        least = min(arguments.megabytes)
        for result in under_load(arguments.program, least, arguments.every, arguments.rounds):
            print(f"{least} MB under load (target: 0.85): {result}", flush=True)


if __name__ == "__main__":
    main()
