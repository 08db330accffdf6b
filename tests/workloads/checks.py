"""What makes a run fail. Each check yields pairs of a failure's kind and its evidence.

`records` are those of the journal, and `state` has the keys and values after the run.
"""

import re
from collections import Counter, defaultdict
from itertools import pairwise
from typing import NamedTuple

from journal import Alarm, Call, Departure, Event, FailedLoad, Hold, Mark, Seen, Watch

APPLIED = ("ok", "applied")


class Cut(NamedTuple):
    """The index of a backup, and the times between which it was taken."""

    index: int
    begin: float
    end: float


def grouped(items, key):
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def calls(records, verb):
    return [call for call in records[Call] if call.verb == verb]


def puts(records, state, initial):
    """A key has the value of its last applied put, or of one whose outcome is unknown."""
    last, doubtful = dict(initial), set()
    for call in calls(records, "put"):
        if call.outcome in APPLIED:
            last[call.key] = call.value
        elif call.outcome == "unknown":
            doubtful.add((call.key, call.value))
        elif state.get(call.key) == call.value:
            yield "untruthful outcome", f"{call} was applied"
    for key, value in last.items():
        if state.get(key) != value and (key, state.get(key)) not in doubtful:
            yield "lost write", f"{key} is {state.get(key)!r}, not {value!r}"


def strays(records, keys, is_expected):
    """Each key is one that a call may have written, or that the workload expects without a call."""
    writes = (it for it in records[Call] if it.verb in ("put", "add", "load", "session"))
    for key in sorted(keys - {it.key for it in writes if it.outcome != "not_applied"}):
        if not is_expected(key):
            yield "stray key", f"nobody wrote {key}"


def counters(records, state):
    for key, adds in grouped(calls(records, "add"), lambda it: it.key).items():
        least = sum(int(it.value) for it in adds if it.outcome in APPLIED)
        most = least + sum(int(it.value) for it in adds if it.outcome == "unknown")
        if not least <= (found := int(state.get(key, 0))) <= most:
            kind = "lost write" if found < least else "repeated write"
            yield kind, f"{key} is {found}, but the outcomes allow {least} to {most}"
        sums = Counter(it.result for it in adds if it.outcome == "ok" and it.result)
        for result, times in sums.items():
            if times > 1:
                yield "lost write", f"{times} additions to {key} returned {result}"


def reads(records):
    for call in calls(records, "get") + calls(records, "list"):
        if call.outcome == "ok" and call.result != call.value:
            yield "wrong read", f"{call.who} read {call.key} as {call.result!r}"


def replicas(states):
    for n, state in enumerate(states):
        for key in {key for key, _ in state.items() ^ states[0].items()}:
            yield "servers differ", f"servers 1 and {n + 1} differ in {key}"


def undone(state, values, n):
    for key in sorted({key for key, _ in state.items() ^ values.items()}):
        fault = "lacks" if key not in state else "has a wrong"
        yield "wrong undo", f"server {n + 1} {fault} {key}"


def version_of(call):
    """Returns the index of an acknowledged put, or 0 if it is not known."""
    return int(call.result or 0) if (call.verb, call.outcome) == ("put", "ok") else 0


def as_of(records, cut):
    """Returns the calls with the outcomes that they have in a backup: by index, or else by time."""
    def outcome(call):
        if version := version_of(call):
            return "ok" if version <= cut.index else "not_applied"
        if call.begin > cut.end or call.outcome == "not_applied":
            return "not_applied"
        return call.outcome if call.end < cut.begin else "unknown"

    return {Call: [call._replace(outcome=outcome(call)) for call in records[Call]]}


def freshness(records, cut):
    """A backup reaches every put that was acknowledged before it began, and there is one."""
    newest = max((version_of(it) for it in records[Call] if it.end < cut.begin), default=0)
    if not newest:
        yield "idle client", "no put was acknowledged before the backup"
    if newest > cut.index:
        yield "stale backup", f"it ends at {cut.index}, but {newest} was acknowledged before"


def folder(record):
    return record.key[: record.key.rfind("/") + 1]


def events(records):
    """Each watcher sees each change once and in order. One without a known version is counted."""
    written, departed = grouped(calls(records, "put"), folder), grouped(records[Departure], folder)
    received = grouped(records[Event], lambda it: it.who)
    for who, prefix in records[Watch]:
        for before, after in pairwise(received[who]):
            if after.version < before.version:
                yield "event out of order", f"{after} came after {before}"
        seen = Counter((it.key, it.version) for it in received[who])
        for (key, version), times in seen.items():
            if times > 1:
                yield "repeated event", f"{who} saw {key} at {version} {times} times"
        due, doubtful = Counter(it.key for it in departed[prefix]), Counter()
        for put in written[prefix]:
            if put.outcome == "ok" and put.result:
                if not seen.pop((put.key, int(put.result)), 0):
                    yield "lost event", f"{who} missed {put.key} at {put.result}"
            elif put.outcome != "not_applied":
                (due if put.outcome in APPLIED else doubtful)[put.key] += 1
        others = Counter(key for key, _ in seen)
        for key, times in (due - others).items():
            yield "lost event", f"{who} missed {times} changes of {key}"
        for key, times in (others - due - doubtful).items():
            yield "repeated write", f"{who} saw {times} more changes of {key} than were applied"


def values(records):
    """An event has the value of the put with its version."""
    written = {(it.key, version_of(it)): it.value for it in calls(records, "put")}
    for key, version, value in records[Seen]:
        if written.get((key, version), value) != value:
            yield "wrong event", f"{key} at {version} came as {value!r}"
    if not records[Seen]:
        yield "idle client", "no event had a value"


def leases(stored, renewed, ended):
    """A key is stored as long as its lease is renewed, and no longer."""
    for key in sorted(renewed - stored):
        yield "lease expired", f"{key} is gone"
    for key in sorted(ended & stored):
        yield "key outlived its lease", f"{key} is still there"


def watch_caches(metrics):
    """kube-apiserver fills a kind's cache again only if its watch of the store has ended."""
    fills = re.findall(r"^apiserver_watch_cache_initializations_total(\S+) (\d+)", metrics, re.M)
    if not fills:
        yield "idle client", "it reports no watch cache"
    for kind, times in fills:
        # Service accounts have a second cache, for checking tokens.
        if int(times) > (2 if '"serviceaccounts"' in kind else 1):
            yield "watch ended", f"it listed {kind} {times} times"


def jobs(records, state, queued=()):
    """Workers store a job's digest at done/KEY, and count in runs/KEY that they finished it.

    In a backup, a job may be in the queue instead. `queued` has the digests of those.
    """
    finished = Counter(queued)
    for key, digest in state.items():
        if key.startswith("done/"):
            finished[digest] += int(state.get("runs/" + key.removeprefix("done/"), 0))
    for push in calls(records, "push"):
        times = finished.pop(push.value, 0)
        if times > 1:
            yield "repeated job", f"{push.result} was finished {times} times"
        elif times and push.outcome == "not_applied":
            yield "untruthful outcome", f"{push} was applied"
        elif not times and push.outcome in APPLIED:
            yield "lost job", f"{push.result} has no right result"
    for digest in finished:
        yield "damaged job", f"nobody pushed a job with the digest {digest}"


def holders(records):
    inside, tokens = defaultdict(list), Counter()
    for who, step, name, token in records[Hold]:
        if step == "leave":
            inside[name].remove(who)
            continue
        if inside[name]:
            yield "two holders", f"{who} got {name} while {inside[name][-1]} held it"
        if 0 < token <= tokens[name]:
            yield "stale fencing token", f"{who} got {name} with {token}, after {tokens[name]}"
        inside[name].append(who)
        tokens[name] = token


def errors(records, outages):
    """Only a call that was in flight at a killed or paused server may fail."""
    for call in records[Call]:
        if call.outcome != "ok" and not any(it.explains_call(call) for it in outages):
            took = f"at {call.end:.1f}, after {call.end - call.begin:.1f} s"
            who = f"{call.who} (server: {call.server})" if call.server else call.who
            yield "client error", f"{who}: {call.verb} {call.key} {took}: {call.result}"


def loads(records, outages):
    """A request of the dashboard may fail only because its server is out of service."""
    for load in records[FailedLoad]:
        if not any(it.explains_load(load) for it in outages):
            yield "dashboard error", f"{load.url} at {load.end:.1f}: {load.error}"


def alarms(records):
    for who, check, detail in records[Alarm]:
        yield check, f"{who}: {detail}"


def exits(kind, codes):
    for name, code in codes.items():
        if code is not None:
            yield f"{kind} exited", f"{kind} {name} ended with {code}"


def activity(records, expected):
    """Each client did each of its tasks at least once. Otherwise the other checks prove little."""
    done = {(it.who, it.verb) for it in records[Call] if it.outcome == "ok"} | set(records[Mark])
    for who, tasks in expected.items():
        for task in tasks.split():
            if (who, task) not in done:
                yield "idle client", f"{who} has no record of `{task}`"
