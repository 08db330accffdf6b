"""Times one job. The systems take turns, and each figure is the median of its turns."""

import math
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import median
from typing import NamedTuple

from .commands import ConsulCommands, CopycatCommands, EtcdCommands
from .jobs import Job, Site, Step, Steps
from .libraries import Grpc, Native, Python, TypeScript
from .systems import Consul, EtcdSystem, System
from .way import Way
from .web import ConsulWeb, CopycatWeb, EtcdWeb, Web

# The first of each also prepares the jobs.
WAYS: dict[type[System], tuple[type[Web], list[type[Way]]]] = {
    System: (CopycatWeb, [CopycatCommands, Grpc, Python, TypeScript, Native]),
    Consul: (ConsulWeb, [ConsulCommands]),
    EtcdSystem: (EtcdWeb, [EtcdCommands, Grpc]),
}
# The seconds that a turn of a quick step takes, and those between two looks at the CPU time.
TURN, LOOK = 0.08, 0.01


class Case(NamedTuple):
    job: str
    size: int
    system: str
    way: str
    place: str
    is_secure: bool


class Cost(NamedTuple):
    """Milliseconds of one step, and of the CPU time of all servers."""

    wall: float
    cpu: float


class Meter:
    """The CPU time of a cluster beyond what it uses when idle."""

    def __init__(self, system: System) -> None:
        self.system, self.idle = system, math.inf

    def calibrate(self) -> None:
        """Must follow the start of all clusters, which keeps each of them busy for a while."""
        for _ in range(3):
            began, before = time.monotonic(), self.system.cpu()
            time.sleep(0.2)
            self.idle = min(self.idle, (self.system.cpu() - before) / (time.monotonic() - began))

    def at_rest(self) -> float:
        """Waits for the work that follows an answer, such as that of followers."""
        used = self.system.cpu()
        for _ in range(round(2 / LOOK)):
            time.sleep(LOOK)
            before, used = used, self.system.cpu()
            if used - before < LOOK * (0.05 + 2 * self.idle):
                break
        return used - self.idle * time.monotonic()

    def time(self, step: Step, times: int) -> Cost:
        before, began = self.at_rest(), time.perf_counter()
        result = step.run(times)
        wall = time.perf_counter() - began
        assert result is None or step.expected in (None, result), f"{result} of {step.expected}"
        return Cost(1000 * wall / times, 1000 * max(0, self.at_rest() - before) / times)


class Options(NamedTuple):
    program: str
    systems: list[type[System]]
    ways: list[str]
    places: list[str]
    seed: int
    turns: int


def turns(meter: Meter, steps: Steps) -> Iterator[Cost]:
    """Yields the cost of each turn, after a step or two that warm up."""
    times = 1
    for n, step in enumerate(steps):
        cost = meter.time(step, times if step.repeats else 1)
        times = math.ceil(1000 * TURN / cost.wall)
        if n > step.repeats:
            yield cost


def ways_of(kind: type[System], job: Job, wanted: list[str]) -> list[type[Way]]:
    """Returns those of a system's interfaces that have the job."""
    web, others = WAYS[kind]
    return [way for way in [web, *others] if way.has(job.operation) and way.NAME in wanted]


def measure(name: str, job: Job, is_secure: bool, options: Options) -> dict[Case, Cost]:
    def ways(kind: type[System]) -> list[type[Way]]:
        return ways_of(kind, job, options.ways)

    def begin(site: Site, meter: Meter, place: str) -> Iterator[tuple[Case, Iterator[Cost]]]:
        system = meter.system
        for kind in ways(type(system)):
            # The native client finds the leader by itself.
            if kind is not Native or place == "leader":
                way = clients.enter_context(kind(system, (site.web.n + (place != "leader")) % 3))
                case = Case(name, site.size, system.NAME, kind.NAME, place, is_secure)
                yield case, turns(meter, job.plan(site, way))

    def prepare(system: System, size: int) -> Site:
        web = stack.enter_context(WAYS[type(system)][0](system, system.leader()))
        return Site(web, size, options.seed)

    costs: dict[Case, list[Cost]] = {}
    with ExitStack() as stack:
        meters = [Meter(kind(options.program, is_secure)) for kind in filter(ways, options.systems)]
        for meter in meters:
            stack.enter_context(meter.system)
        for size in job.sizes:
            sites = [(prepare(meter.system, size), meter) for meter in meters]
            for place in options.places:
                with ExitStack() as clients:
                    cases = [it for site, meter in sites for it in begin(site, meter, place)]
                    with ThreadPoolExecutor() as pool:
                        list(pool.map(Meter.calibrate, meters))
                    for case, steps in cases * options.turns:
                        costs.setdefault(case, []).append(next(steps))
    return {case: Cost(*map(median, zip(*turns, strict=True))) for case, turns in costs.items()}
