"""What a run prints. No figure makes it fail."""

import time
from collections import Counter
from itertools import pairwise

from checks import grouped
from journal import Call, Event, Hold, Mark, Watch

WRITES = ("put", "add", "push", "finish")
BEGIN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGIN:4.0f} s  {text}")


def row(name, calls, meter):
    good = [it for it in calls if it.outcome == "ok"]
    times = sorted(it.end - it.begin for it in good) or [float("nan")]
    ends = sorted([meter.begin, meter.end, *(min(it.end, meter.end) for it in good)])
    gap = max(after - before for before, after in pairwise(ends))
    p50, p99 = (times[len(times) * percent // 100] * 1000 for percent in (50, 99))
    print(f"{name:26}{len(calls):8}{len(calls) - len(good):8}{p50:8.0f}{p99:8.0f}{gap:13.1f} s")


def minutes(writes, meter, target):
    def memory(sizes):
        return "".join(f"{f'{sizes[n] >> 10} MiB' if sizes[n] else '-':>11}" for n in meter.servers)

    counts = Counter((it.end - meter.begin) // 60 for it in writes if it.outcome == "ok")
    length = min(60, seconds := meter.end - meter.begin)
    rates = [counts[minute] / length for minute in range(int(seconds // length))]
    print("\nminute  writes/s" + "".join(f"   server {n + 1}" for n in meter.servers))
    for minute, rate in enumerate(rates):
        print(f"{minute + 1:6}{rate:10.0f}{memory(meter.memory[minute])}")
    print(f"{'  peak':16}{memory(meter.peak)}\n")
    print(f"write rate: {sum(rates) / len(rates):.0f} a second; the clients aim at {target}")
    if len(rates) > 1 and rates[0]:
        print(f"write rate of the last minute to the first: {rates[-1] / rates[0]:.2f}")


def figures(records, meter, target):
    calls = [it for it in records[Call] if meter.begin <= it.end and it.begin <= meter.end]
    writes = [it for it in calls if it.verb in WRITES]
    print(f"\n{'':26}   calls  failed  p50 ms  p99 ms    longest gap")
    for name, group in sorted(grouped(calls, lambda it: f"{it.who} {it.verb}").items()):
        row(name, group, meter)
    row("all writes", writes, meter)
    minutes(writes, meter, target)
    print(f"CPU of all servers: {meter.cpu:.1f} s in {meter.end - meter.begin:.0f} s")
    if meter.requests:
        each = meter.cpu / meter.requests * 1e6
        print(f"that is {each:.0f} µs for each of {meter.requests:.0f} requests")
        print(f"history: {meter.history:.0%} full")
    grants = sum(it.step == "enter" and it.token > 0 for it in records[Hold])
    kills = sum(it.what == "killed" for it in records[Mark])
    print(f"{len(records[Event])} events at {len(records[Watch])} watchers", end=", ")
    print(f"{grants} locks granted, {kills} workers killed\n")


def comparison(copycat, etcd):
    """Compares two meters. Slow steps make a run longer, so CPU time is also given per second."""
    print(f"\n{'':36}   Copycat      etcd     ratio")
    for name, figure in {
        "CPU of all servers, s": lambda it: it.cpu,
        "CPU of all servers, % of a core": lambda it: 100 * it.cpu / (it.end - it.begin),
        "peak memory of a server, MiB": lambda it: max(it.peak.values()) / 1024,
    }.items():
        ours, theirs = figure(copycat), figure(etcd)
        print(f"{name:36}{ours:10.1f}{theirs:10.1f}{ours / theirs:10.2f}")


def failures(found):
    for kind, cases in grouped(found, lambda it: it[0]).items():
        print(f"FAILED: {kind} ({len(cases)})")
        for _, evidence in cases[:5]:
            print(f"  {evidence[:400]}")
