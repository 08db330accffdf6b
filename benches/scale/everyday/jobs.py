"""The jobs. Each yields the steps that are timed, and prepares them in between."""

import json
import time
from collections.abc import Callable, Iterator
from itertools import count
from random import Random
from typing import NamedTuple

from .way import Way, names
from .web import CopycatWeb, Web


class Step(NamedTuple):
    run: Callable[[int], int | None]  # It gets the number of times.
    expected: int | None = None
    repeats: bool = True


class Site:
    """The input of one job at one size in one cluster, which all interfaces share."""

    def __init__(self, web: Web, size: int, seed: int) -> None:
        self.web, self.size, self.random = web, size, Random(f"{seed} {size}")
        self.prefix, self.is_prepared = f"{self.random.randbytes(6).hex()}/service/", False

    def text(self, length: int) -> str:
        return self.random.randbytes(length // 2).hex()

    def is_first(self) -> bool:
        is_first, self.is_prepared = not self.is_prepared, True
        return is_first

    def fill(self, length: int = 100) -> None:
        self.web.load(self.prefix, self.size, self.text(length))

    def index(self) -> int:
        assert isinstance(self.web, CopycatWeb)
        return self.web.index()

    def file(self, name: str, text: str) -> str:
        (self.web.system.path / name).write_text(text)
        return str(self.web.system.path / name)


Steps = Iterator[Step]
Plan = Callable[[Site, Way], Steps]


def step(way: Way, operation: str, *words: str, expected: int | None = None) -> Step:
    return Step(lambda times: way.call(operation, words, times), expected)


def once(way: Way, operation: str, *words: str, expected: int | None = None) -> Step:
    return step(way, operation, *words, expected=expected)._replace(repeats=False)


def always(same: Step) -> Steps:
    return iter(lambda: same, None)


def get(site: Site, way: Way) -> Steps:
    site.web.call("put", (site.prefix + "key", value := site.text(site.size)))
    return always(step(way, "get", site.prefix + "key", expected=len(value)))


def put(site: Site, way: Way) -> Steps:
    return always(step(way, "put", site.prefix + "key", site.text(site.size)))


def txn(site: Site, way: Way) -> Steps:
    return always(step(way, "txn", site.prefix, str(site.size), site.text(100)))


def reading(operation: str, length: int = 100) -> Plan:
    def plan(site: Site, way: Way) -> Steps:
        if site.is_first():
            site.fill(length)
        return always(step(way, operation, site.prefix, expected=site.size))

    return plan


def delete(site: Site, way: Way) -> Steps:
    while True:
        site.fill()
        yield once(way, "delete", site.prefix, expected=site.size)


def lock(site: Site, way: Way) -> Steps:
    for name in names(f"held-{site.size}-", site.size * site.is_first()):
        site.web.call("hold", (name,))
    return always(step(way, "lock", "job"))


def watch(site: Site, way: Way) -> Steps:
    def run(times: int) -> None:
        for _ in range(times):
            site.web.call("put", (key, value))
            way.call("event", ())

    key, value = site.prefix + site.text(8), site.text(site.size)
    way.call("watch", (key,))
    time.sleep(0.3)  # A command does not say when it has begun.
    return always(Step(run))


def waking(begin: str, end: str) -> Plan:
    def plan(site: Site, way: Way) -> Steps:
        def run(_: int) -> int | None:
            site.web.call("put", (key, site.text(100)))
            return way.call(end, ())

        site.web.call("put", (key := site.prefix + site.text(8), "first"))
        while True:
            way.call(begin, (key, str(site.size)))
            yield Step(run, site.size, repeats=False)

    return plan


def queue(site: Site, way: Way) -> Steps:
    if site.is_first():
        site.fill()
    return always(step(way, "queue", site.prefix))


def deploy(site: Site, way: Way) -> Steps:
    while True:
        document = json.dumps({name: site.text(40) for name in names("name", site.size)})
        yield once(way, "deploy", site.prefix, site.file("app.json", document))


def history(site: Site, way: Way) -> Steps:
    for _ in range(site.size * site.is_first()):
        site.web.call("put", (site.prefix + "key", site.text(100)))
    return always(step(way, "history", site.prefix + "key", expected=site.size))


def undo(site: Site, way: Way) -> Steps:
    if site.is_first():
        site.fill()
    while True:
        yield once(way, "undo", str(site.web.json(f"DELETE /v1/kv?prefix={site.prefix}")["index"]))


def restore(site: Site, way: Way) -> Steps:
    lines = [{"key": key, "value": site.text(100)} for key in names(site.prefix, site.size)]
    return always(once(way, "restore", site.file("keys.ndjson", "\n".join(map(json.dumps, lines)))))


def backup(site: Site, way: Way) -> Steps:
    if site.is_first():
        site.fill()
    for n in count():
        site.web.call("put", ("changed", str(n)))
        yield once(way, "backup")


def overwrite(site: Site, _: Way) -> Steps:
    if site.is_first():
        site.fill(5000)
    return always(Step(lambda _: site.fill(5000), repeats=False))


def compact(site: Site, way: Way) -> Steps:
    while True:
        site.fill()
        yield once(way, "compact", str(site.index()))


class Job(NamedTuple):
    operation: str  # The interfaces that have it take part.
    unit: str
    sizes: tuple[int, int]
    plan: Plan


JOBS = {
    "get": Job("get", "B", (100, 100_000), get),
    "put": Job("put", "B", (100, 100_000), put),
    "txn": Job("txn", "puts", (5, 50), txn),
    "list": Job("items", "keys", (50, 50_000), reading("items")),
    "list-2kB": Job("items", "keys", (200, 2000), reading("items", 2000)),
    "delete": Job("delete", "keys", (2000, 20_000), delete),
    "lock": Job("lock", "held", (20, 200), lock),
    "watch": Job("watch", "B", (100, 100_000), watch),
    "polls": Job("poll", "polls", (200, 2000), waking("poll", "woken")),
    "sessions": Job("subscribe", "sessions", (100, 1000), waking("subscribe", "notified")),
    "queue": Job("queue", "waiting", (1000, 10_000), queue),
    "document": Job("document", "keys", (1000, 10_000), reading("document")),
    "deploy": Job("deploy", "keys", (1000, 10_000), deploy),
    "history": Job("history", "versions", (80, 800), history),
    "undo": Job("undo", "keys", (1000, 10_000), undo),
    "export": Job("export", "keys", (5000, 50_000), reading("export")),
    "import": Job("restore", "keys", (5000, 50_000), restore),
    "backup": Job("backup", "keys", (5000, 50_000), backup),
    "overwrite": Job("load", "keys of 5 kB", (1000, 10_000), overwrite),
    "compact": Job("compact", "keys", (5000, 50_000), compact),
}
