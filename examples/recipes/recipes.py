"""The recipes of docs/recipes.md on the Python package. COPYCAT_ENDPOINT names the servers."""

import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TypeVar

import copycat
from copycat import Client

T = TypeVar("T")


def lead(client: Client, name: str, address: str, step: Callable[[copycat.Lock], bool]) -> None:
    """Leader-elected worker: repeats a step while it leads, until the step returns false."""
    while True:
        with suppress(copycat.LockLost, copycat.Unavailable), client.elect(name, address) as lock:
            while not lock.lost.is_set():
                if not step(lock):
                    return


def work(client: Client, queue: str, do: Callable[[bytes], bytes]) -> bool:
    """Work queue: does the oldest job that nobody has. Returns false if there is none."""
    while True:
        with suppress(copycat.ClaimLost, copycat.Unavailable):
            if not (job := client.claim(queue)):
                return False
            with job:
                job.finish(do(job.value))
                return True
        time.sleep(0.5)


def barrier(client: Client, key: str) -> None:
    """Counts down, and waits until all parties have. The key begins with their number."""
    client.add(key, -1)
    for update in client.watch(key, exact=True):
        if any(int(change.value or 0) <= 0 for change in update.changes):
            return


def register(client: Client, key: str, address: str, serving: Callable[[], bool]) -> None:
    """Service registry: the key exists while this instance serves, and returns after an outage."""
    while serving():
        with suppress(copycat.SessionLost, copycat.Unavailable), client.session() as session:
            session.put(key, address)
            while serving() and not session.lost.wait(1):
                pass


def configuration(client: Client, prefix: str) -> Iterator[dict[bytes, bytes]]:
    """Configuration watch: yields the values below a prefix, and again after each change.

    Each is a complete copy, which other threads can read. The watch starts without a quorum too.
    """
    values: dict[bytes, bytes] = {}
    for update in client.watch(prefix, consistency="sequential"):
        update.apply(values)
        yield dict(values)


def admits(client: Client, key: str, limit: int, window: float) -> bool:
    """Rate limiter: counts a request, and returns whether it is within the limit."""
    return client.add(key, ttl=window) <= limit


def together(count: int, task: Callable[[], T]) -> list[T]:
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(lambda _: task(), range(count)))


def main(client: Client) -> None:
    run = uuid.uuid4().hex
    tokens = []

    def send(lock: copycat.Lock) -> bool:
        tokens.append(lock.token)
        return lock.add(f"{run}/sent") % 3 != 0

    together(2, lambda: lead(client, f"{run}/mail", "host-a", send))
    assert len(tokens) == 6 and tokens == sorted(tokens)

    together(3, lambda: client.push(f"{run}/jobs/", "paint"))
    assert all(together(3, lambda: work(client, f"{run}/jobs/", bytes.upper)))
    assert [item.value for item in client.list(f"done/{run}/")] == [b"PAINT"] * 3

    def download() -> int:
        with client.semaphore(f"{run}/downloads", limit=2) as permit:
            running = permit.add(f"{run}/running")
            permit.add(f"{run}/running", -1)
            return running

    assert max(together(5, download)) <= 2

    client.put(f"{run}/left", "3")
    together(3, lambda: barrier(client, f"{run}/left"))

    instances, stop = configuration(client, f"{run}/web/"), threading.Event()
    assert next(instances) == {}
    instance = (client, f"{run}/web/1", "10.0.0.1:80", lambda: not stop.is_set())
    threading.Thread(target=register, args=instance, daemon=True).start()
    assert list(next(instances).values()) == [b"10.0.0.1:80"]
    stop.set()
    assert next(instances) == {}

    assert sum(together(5, lambda: admits(client, f"{run}/rate", 3, 600))) == 3


if __name__ == "__main__":
    with Client() as connected:
        main(connected)
