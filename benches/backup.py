#!/usr/bin/env python3
"""The rate of puts during automatic backups, and the memory of the server that takes them."""

import argparse
import http.client
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Any

from history import BATCH, Connection, batch
from overheads import HOST, MIB, Leader, cluster


@dataclass
class Sample:
    """The leader's view at one moment, and the resident memory of each server in bytes."""

    time: float
    index: int
    backup: Any
    memory: dict[int, int]


def samples(leader: Leader) -> Iterator[Sample]:
    def resident(pid: int) -> int:
        return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) * 1024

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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--keys", type=int, nargs="+", default=[250_000, 1_000_000])
    parser.add_argument("--every", default="15s", help="about twice the time of a backup")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as target:
        flags = ["--backup-to", target, "--backup-every", arguments.every, "--backup-keep", "1"]
        for keys in arguments.keys:
            with cluster(arguments.program, more=flags) as leader:
                call = Connection(HOST, leader.port).call
                for n in range(keys // BATCH):
                    call("/v1/commands", batch(f"{n:05}/"))
                line = "bench --duration 1h --clients 64 --keys 1000 --operations put"
                load = [arguments.program, *line.split(), "--endpoint", f"{HOST}:{leader.port}"]
                with subprocess.Popen(load, stdout=subprocess.DEVNULL) as puts:
                    try:
                        time.sleep(2)
                        results = rounds(leader)
                        for _ in range(arguments.rounds):
                            print(f"{keys} keys: {next(results)}", flush=True)
                    finally:
                        puts.kill()


if __name__ == "__main__":
    main()
