"""The phases of a cluster's long life."""

from collections.abc import Iterator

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
Failures = Iterator[tuple[str, str]]


class Years:
    def __init__(self, cluster: ClusterOnVolumes, client: Client) -> None:
        self.cluster, self.shape = cluster, cluster.shape
        self.values: dict[str, str] = {}
        self.writers = Writers(client, self.values)
        self.figures = Figures(cluster, self.writers.writes)

    def add_keys(self, name: str, share: float, size: int) -> Pattern:
        keys = [f"{name}/{n}" for n in range(int(self.shape.data * share / size))]
        self.values.update({key: new_value(size) for key in keys})
        return Pattern(keys, size, puts=1)

    def run(self) -> Failures:
        """Yields wrong values and oversized backups. It ends early if there are `outages`."""
        large = self.add_keys("large", 0.8, self.shape.large_value)
        small = self.add_keys("small", 0.15, SMALL_VALUE)
        # These keys are never overwritten, so they have to survive every compaction.
        self.add_keys("quiet", 0.05, 1000)
        self.cluster.load(self.values)

        large_batch, small_batch = large._replace(puts=3), small._replace(puts=100)
        mixed, disk = [large, large_batch, small], self.shape.disk
        for name, patterns, amount, step in [
            ("single puts", [large], disk, lambda: None),
            ("transactions", [large_batch], disk, lambda: None),
            ("small values", [small, small_batch], SMALL_PUTS * SMALL_VALUE, lambda: None),
            ("less memory", mixed, disk // 2, self.lower_memory),
            ("new member", mixed, disk // 2, lambda: faults.replace_follower(self.cluster)),
        ]:
            with self.figures.phase(name):
                self.writers.run(patterns, amount, step)
            if any(self.outages()):
                return
            yield from self.compare(name)
            if (size := self.figures.rows[name]["backup MiB"]) * MIB > BACKUP * self.shape.data:
                yield "backup too large", f"{size:.1f} MiB during '{name}'"
        with self.figures.phase("last backup"):
            file = eventually(self.last_backup, "an automatic backup with the last write")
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
            found = self.cluster.contents("", n)
            for key in sorted(found.keys() | self.values.keys()):
                if (value := found.get(key)) != (expected := self.values.get(key)):
                    evidence = f"{key} at server {n + 1} is {value!s:.16}, not {expected!s:.16}"
                    yield f"wrong value after '{phase}'", evidence
