"""The Markdown table. A cell has one figure for each size."""

from collections.abc import Iterable, Iterator, Sequence

from .trial import Result

HEAD = """| Load | Figure | N | Copycat | etcd | Copycat to etcd | Copycat, larger N to smaller |
|---|---|---:|---:|---:|---:|---:|"""
Results = list[dict[str, Result]]


def number(value: Result) -> str:
    if isinstance(value, str):
        return value
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def cell(values: Iterable[Result]) -> str:
    return " / ".join(map(number, values))


def ratio(top: Result, bottom: Result) -> str:
    if isinstance(top, str) or isinstance(bottom, str) or bottom <= 0:
        return "-"
    return f"{top / bottom:.2f}"


def lines(load: str, sizes: Sequence[int], copycat: Results, etcd: Results) -> Iterator[str]:
    for row in dict.fromkeys(row for results in etcd + copycat for row in results):
        ours, theirs = ([it.get(row, "-") for it in system] for system in (copycat, etcd))
        growth = ratio(ours[1], ours[0]) if len(ours) == 2 else ""
        figures = map(cell, (sizes, ours, theirs, map(ratio, ours, theirs)))
        yield f"| {' | '.join([load, row, *figures, growth])} |"
