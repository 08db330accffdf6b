"""Threads that overwrite keys through the Python package, and remember what was acknowledged."""

import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from copycat import Client, CopycatError, txn

THREADS = 4
# Values are slices of this text, which is faster than generating each.
NOISE = random.randbytes(4 << 20).hex()


class Pattern(NamedTuple):
    """A request that puts values of `size` bytes into `puts` of the keys."""

    keys: list[str]
    size: int
    puts: int


class Write(NamedTuple):
    end: float
    index: int
    puts: int
    size: int


def new_value(size: int) -> str:
    start = random.randrange(len(NOISE) - size)
    return NOISE[start:start + size]


class Writers:
    def __init__(self, client: Client, values: dict[str, str]) -> None:
        self.client, self.values = client, values
        self.writes: list[Write] = []
        self.errors: list[str] = []

    def run(self, patterns: list[Pattern], amount: int, step: Callable[[], None]) -> None:
        """Writes until `amount` bytes are written and `step` has returned, or a write fails."""
        stepped, aborted = threading.Event(), threading.Event()

        def work(n: int) -> None:
            # Each key has one writer, so its last value is known.
            own = [it._replace(keys=it.keys[n::THREADS]) for it in patterns]
            left = amount / THREADS
            while (left > 0 or not stepped.is_set()) and not aborted.is_set():
                try:
                    left -= self.write(random.choice(own))
                except CopycatError as error:
                    self.errors.append(str(error))
                    aborted.set()

        with ThreadPoolExecutor(THREADS) as pool:
            try:
                results = pool.map(work, range(THREADS))
                step()
                stepped.set()
                list(results)
            finally:
                aborted.set()

    def write(self, pattern: Pattern) -> int:
        """Sends one request, and returns the size of its values."""
        keys = random.sample(pattern.keys, pattern.puts)
        values = {key: new_value(pattern.size) for key in keys}
        if len(keys) == 1:
            index = self.client.put(keys[0], values[keys[0]])
        else:
            index = self.client.transaction(then=[txn.put(*it) for it in values.items()]).index
        self.values.update(values)
        size = pattern.puts * pattern.size
        self.writes.append(Write(time.monotonic(), index, pattern.puts, size))
        return size
