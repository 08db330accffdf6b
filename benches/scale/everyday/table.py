"""The Markdown table, with the job that misses its targets most at the top."""

from collections.abc import Iterator
from typing import NamedTuple

from ..table import number
from .jobs import JOBS
from .measure import Case, Cost

HEAD = """| Job | Through | At | ms | CPU ms | CPU to peer | Time to peer | To HTTP | Tenfold |
|---|---|---|---:|---:|---:|---:|---:|---:|"""
PEERS = ("Consul", "etcd")
CPU, WALL, TENFOLD = 0.5, 1, 12
# The peers have no such clients, so these are compared with their servers' CPU time alone.
OWN = {"Python": ["HTTP", "gRPC"], "TypeScript": ["HTTP", "gRPC"], "native": ["HTTP", "gRPC"]}


class Row(NamedTuple):
    miss: float  # The worst of its figures, as a multiple of the target.
    case: Case
    cells: list[str]


def row(case: Case, costs: dict[Case, Cost]) -> Row:
    def found(**changes: object) -> list[tuple[Cost, str]]:
        other = case._replace(**changes)  # type: ignore[arg-type]
        return [(costs[other], other.system)] if other in costs else []

    own, ways = costs[case], OWN.get(case.way, [case.way])
    peers = [it for name in PEERS for way in ways for it in found(system=name, way=way)]
    misses, cells = [0.0], [""] * 4
    for at, (figure, target) in enumerate([("cpu", CPU), ("wall", WALL)]):
        if peers and (figure == "cpu" or case.way not in OWN):
            least, name = min((getattr(cost, figure), name) for cost, name in peers)
            ratio = getattr(own, figure) / max(least, 1e-3)
            cells[at] = f"{ratio:.2f} {name}"
            misses.append(ratio / target)
    for plain, _ in found(way="HTTP") if case.way != "HTTP" else []:
        cells[2] = f"{own.wall / plain.wall:.1f}"
    sizes = {it.size for it in costs if it.job == case.job}
    if case.size == 10 * min(sizes):
        growth = own.wall / costs[case._replace(size=min(sizes))].wall
        cells[3] = f"{growth:.1f}"
        misses.append(growth / TENFOLD)
    job = f"{case.job}, {case.size:,} {JOBS[case.job].unit}"
    place = case.place + (", TLS" if case.is_secure else "")
    return Row(max(misses), case, [job, case.way, place, number(own.wall), number(own.cpu), *cells])


def lines(costs: dict[Case, Cost], is_brief: bool) -> Iterator[str]:
    """If brief, each job and interface has only its worst row."""
    rows = sorted((row(it, costs) for it in costs if it.system == "Copycat"), reverse=True)
    seen = set()
    yield HEAD
    for it in rows:
        if not is_brief or (it.case.job, it.case.way) not in seen:
            yield f"| {' | '.join(it.cells)} |"
        seen.add((it.case.job, it.case.way))
    yield f"\n{sum(it.miss <= 1 for it in rows)} of {len(rows)} cases meet their targets."
