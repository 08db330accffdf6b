"""The phases of a cluster's long life."""

from collections import defaultdict
from collections.abc import Callable, Iterator

import checks
import faults
from copycat import Client
from report import say
from testkit import eventually
from years.figures import Figures
from years.shapes import MIB, SMALL_VALUE, smallest_server
from years.volumes import ClusterOnVolumes
from years.writers import Pattern, Writers, new_value

# With their overhead, this many changes fill a history of 64 MiB more than twice.
SMALL_PUTS = 500_000
# The largest backup as a multiple of the data. It holds whole transactions, if some keys of
# them are still current.
BACKUP = 5
# The number of keys that are loaded and compared at a time.
FOLDER = 20_000
Failures = Iterator[tuple[str, str]]
# A name, the writes and their bytes, and a step that is taken meanwhile.
Phase = tuple[str, list[Pattern], int, Callable[[], None]]


class Years:
    def __init__(self, cluster: ClusterOnVolumes, client: Client) -> None:
        self.cluster, self.shape = cluster, cluster.shape
        self.values: dict[str, str] = {}
        self.writers = Writers(client, self.values)
        self.figures = Figures(cluster, self.writers.writes)

    def add_keys(self, name: str, share: float, size: int) -> Pattern:
        keys = [f"{name}/{n // FOLDER}/{n}" for n in range(int(self.shape.data * share / size))]
        self.values.update({key: new_value(size) for key in keys})
        return Pattern(keys, size, puts=1)

    def folders(self) -> dict[str, dict[str, str]]:
        found = defaultdict[str, dict[str, str]](dict)
        for key, value in self.values.items():
            found[key[:key.rindex("/") + 1]][key] = value
        return found

    def one_overwrite(self) -> list[Phase]:
        large, third = self.add_keys("large", 1, self.shape.large_value), self.shape.data // 3
        batch = large._replace(puts=20)
        return [
            ("single puts", [large], third, lambda: None),
            ("transactions", [batch], third, lambda: None),
            ("new member", [large, batch], third, lambda: faults.replace_follower(self.cluster)),
        ]

    def long_life(self) -> list[Phase]:
        large = self.add_keys("large", 0.8, self.shape.large_value)
        small = self.add_keys("small", 0.15, SMALL_VALUE)
        # These keys are never overwritten, so they have to survive every compaction.
        self.add_keys("quiet", 0.05, 1000)
        large_batch, small_batch = large._replace(puts=3), small._replace(puts=100)
        mixed, disk = [large, large_batch, small], self.shape.disk
        return [
            ("single puts", [large], disk, lambda: None),
            ("transactions", [large_batch], disk, lambda: None),
            ("small values", [small, small_batch], SMALL_PUTS * SMALL_VALUE, lambda: None),
            ("less memory", mixed, disk // 2, self.lower_memory),
            ("new member", mixed, disk // 2, lambda: faults.replace_follower(self.cluster)),
        ]

    def run(self) -> Failures:
        """Yields wrong values and oversized backups. It ends early if there are `outages`."""
        phases = self.one_overwrite() if self.shape.is_much else self.long_life()
        with self.figures.phase("load"):
            for values in self.folders().values():
                self.cluster.load(values)
        for name, patterns, amount, step in phases:
            with self.figures.phase(name):
                self.writers.run(patterns, amount, step)
            if any(self.outages()):
                return
            yield from self.compare(name)
            if (size := self.figures.rows[name]["backup MiB"]) * MIB > BACKUP * self.shape.data:
                yield "backup too large", f"{size:.1f} MiB during '{name}'"
        with self.figures.phase("last backup"):
            file = eventually(self.last_backup, "an automatic backup with the last write", 300)
        if any(self.outages()):
            return  # The restore would replace these processes, and hide the exit.
        with self.figures.phase("restore"):
            self.restore(file)
            yield from self.compare("restore")

    def outages(self) -> Failures:
        yield from (("write failed", it) for it in self.writers.errors)
        yield from checks.exits("server", self.cluster.exit_codes())

    def lower_memory(self) -> None:
        self.cluster.memory = self.shape.lowered_memory
        faults.rolling_restart(self.cluster)

    def last_backup(self) -> str | None:
        last = self.cluster.call("GET server").get("backup", {}).get("last")
        is_fresh = last and last["index"] >= max(it.index for it in self.writers.writes)
        return last["location"] if is_fresh else None

    def restore(self, file: str) -> None:
        self.cluster.memory, self.cluster.disk = memory, disk = smallest_server(self.values)
        say(f"the new servers have {memory // MIB} MiB of memory and {disk // MIB} MiB of disk")
        self.cluster.restore(file)

    def compare(self, phase: str) -> Failures:
        for n in range(3):
            self.cluster.page("prefix=&count", n)  # This waits for a server that lags.
            for key in self.cluster.contents("", n, "&values=none").keys() - self.values.keys():
                yield f"wrong value after '{phase}'", f"server {n + 1} has the key {key}"
            for folder, values in self.folders().items():
                found = self.cluster.contents(folder, n)
                for key, expected in values.items():
                    if (value := found.get(key)) != expected:
                        evidence = f"{key} at server {n + 1} is {value!s:.16}, not {expected!s:.16}"
                        yield f"wrong value after '{phase}'", evidence
