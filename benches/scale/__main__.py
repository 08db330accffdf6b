"""Runs each load on fresh servers of Copycat and of etcd, and prints what it cost them."""

import argparse
import asyncio
import signal
import sys
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from testkit import Cluster
from testkit.etcd import ETCD

from . import capacity, distant, footprint, idle, leases, ranges, table, watches
from .servers import Limited, cluster
from .trial import REFUSALS, Result, Trial


class Load(NamedTuple):
    drive: Callable[[Trial, int], Awaitable[None]]
    sizes: list[int]
    servers: int = 1
    memory: str = ""  # What Copycat derives its budgets from, instead of the machine's memory.
    is_native: bool = False
    patience: int = 180
    kind: type[Cluster] = Cluster


LOADS = {
    "key-watches": Load(watches.key_watches, [1000, 10_000]),
    "resume": Load(watches.resume, [100, 1000]),
    "progress-notify": Load(watches.progress_notify, [100, 10_000]),
    "progress-request": Load(watches.progress_request, [1000, 10_000]),
    "stalled": Load(watches.stalled, [40], memory="1GiB"),
    "large-put": Load(distant.large_put, [1_000_000]),
    "commands": Load(distant.commands, [1000]),
    "idle": Load(idle.idle, [20], servers=3),
    "idle-five": Load(idle.idle, [20], servers=5),
    "keep-alives": Load(leases.keep_alives, [1000, 10_000], servers=3),
    "grants": Load(leases.grants, [70_000]),
    "expiry": Load(leases.expiry, [3000]),
    "locks": Load(leases.locks, [50, 500]),
    "pages": Load(ranges.pages, [200], servers=3, memory="1GiB"),
    "unpaged": Load(ranges.unpaged, [12_700], memory="1GiB"),
    "lists": Load(ranges.lists, [10_000, 100_000]),
    "backup": Load(ranges.backup, [100_000]),
    "history": Load(ranges.history, [10_000]),
    "native": Load(ranges.native, [10_000, 100_000], is_native=True),
    "restart": Load(footprint.restart, [1_000_000], patience=1800),
    "small-data": Load(footprint.small_data, [2_000_000], is_native=True, patience=3600),
    "footprint": Load(footprint.footprint, [100, 100_000], patience=3600),
    "fill": Load(capacity.fill, [256, 5000], patience=3600, kind=Limited),
    "capacity": Load(
        capacity.capacity, [160_000, 1_600_000], is_native=True, patience=3600, kind=Limited
    ),
    "large-restart": Load(capacity.restart, [200_000], patience=1800),
}


async def measure(program: str, load: Load, size: int) -> dict[str, Result]:
    flags = f"--available-memory {load.memory}" if load.memory else ""
    async with cluster(program, load.servers, flags, load.kind) as servers:
        trial = Trial(servers)
        try:
            await asyncio.wait_for(load.drive(trial, size), load.patience)
        except REFUSALS as error:
            trial.refuse("The unmeasured steps", error)
        except asyncio.TimeoutError:
            trial.results["The whole load"] = f"over {load.patience} s"
        finally:
            if any(it.poll() is not None for it in servers[0].cluster.processes.values()):
                # etcd ends its log with the stack of each goroutine.
                log = "etcd" if program == ETCD else servers[0].cluster.log()
                print("A server has exited:", log, file=sys.stderr)
        return trial.results


async def run(options: argparse.Namespace) -> None:
    print(table.HEAD)
    for name in options.only:
        load, copycat, etcd = LOADS[name], [], []
        sizes = [max(1, round(size * options.size)) for size in load.sizes]
        for size in sizes:
            if options.system != "etcd":
                copycat.append(await measure(options.program, load, size))
            if options.system != "copycat" and not load.is_native:
                etcd.append(await measure(ETCD, load, size))
        notes = [f"`{name}`", f"{load.servers} servers" if load.servers > 1 else "", load.memory]
        for line in table.lines(", ".join(filter(None, notes)), sizes, copycat, etcd):
            print(line)


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/scale/run", description=__doc__)
    parser.add_argument("program")
    parser.add_argument(
        "--only", metavar="ROW,ROW", type=lambda it: it.split(","), default=list(LOADS),
        help=f"selects rows by their load: {', '.join(LOADS)}",
    )
    parser.add_argument("--system", choices=["copycat", "etcd"], help="measures only this one")
    parser.add_argument("--size", type=float, default=1, help="multiplies each N")
    options = parser.parse_args()
    if unknown := set(options.only) - set(LOADS):
        parser.error(f"there is no load {unknown.pop()}; choose from {', '.join(LOADS)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    asyncio.run(run(options))


if __name__ == "__main__":
    main()
