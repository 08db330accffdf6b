"""Measures each phase of a run."""

import re
import shutil
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

from report import say
from years.shapes import MIB
from years.volumes import ClusterOnVolumes
from years.writers import Write

COLUMNS = ("MiB put", "MiB/s", "puts/s", "gap s", "memory MiB", "disk MiB", "backup MiB")


def rates(writes: list[Write], begin: float, end: float) -> Counter[str]:
    if not writes:
        return Counter()
    size = sum(it.size for it in writes) / MIB
    times = sorted([begin, end, *(it.end for it in writes)])
    return Counter({
        "MiB put": size,
        "MiB/s": size / (end - begin),
        "puts/s": sum(it.puts for it in writes) / (end - begin),
        "gap s": max(after - before for before, after in pairwise(times)),
    })


def usage(cluster: ClusterOnVolumes, n: int) -> Counter[str]:
    found: Counter[str] = Counter()
    # The server may be down, or have just deleted a backup.
    with suppress(KeyError, OSError, IndexError):
        if (disk := shutil.disk_usage(cluster.volumes[n])).total <= cluster.shape.disk:
            found["disk MiB"] = disk.used / MIB  # A larger disk means that nothing is mounted.
        status = Path(f"/proc/{cluster.processes[n].pid}/status").read_text()
        found["memory MiB"] = int(re.findall(r"RssAnon:\s+(\d+)", status)[0]) / 1024
        sizes = (it.stat().st_size for it in cluster.backups(n).glob("*.backup"))
        found["backup MiB"] = max(sizes, default=0) / MIB
    return found


class Figures:
    def __init__(self, cluster: ClusterOnVolumes, writes: list[Write]) -> None:
        self.cluster, self.writes = cluster, writes
        self.rows: dict[str, Counter[str]] = {}

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        say(name)
        self.rows[name] = Counter()
        begin, first, over = time.monotonic(), len(self.writes), threading.Event()

        def sample() -> None:
            while not over.is_set():
                for n in range(3):
                    self.rows[name] |= usage(self.cluster, n)  # This keeps the maximum.
                over.wait(0.2)

        (sampler := threading.Thread(target=sample)).start()
        try:
            yield
        finally:
            over.set()
            sampler.join()
            self.rows[name] |= rates(self.writes[first:], begin, time.monotonic())

    def show(self) -> None:
        print(f"\n{'':20}" + "".join(f"{it:>11}" for it in COLUMNS))
        for name, row in self.rows.items():
            print(f"{name:20}" + "".join(f"{row[it]:11.1f}" for it in COLUMNS))
        print("The last four columns are peaks. Memory is one server's anonymous resident set.\n")
