"""Finding a job that nobody has, or waiting for one, and taking its lease."""

import math
import random
from typing import Any, Generic, TypeVar

from . import txn
from ._errors import ClaimLost, CopycatError, Unavailable, is_cut_off
from ._jobs import BaseJob, drop_lease
from ._keys import PAGE, Keys
from ._plan import Expiry, Plan, Sleep, Undo, now
from ._process import process_name
from ._queues import KEPT, LEASES, REMEMBERED, RESULTS, Retries, attempts_of, lease_of
from ._transport import Transport, log
from ._undoable import undoable
from ._values import Json, item_of, key_of, value_of

J = TypeVar("J", bound=BaseJob[Any])

_FIRST_PAGE = 64
# Longer keys do not bound a list of leases: their leases may be hashed, and URLs have a limit.
_SHORT = 1000
# After this many lost races, the list of free jobs counts as outdated.
_RACES = 4
# A waiting worker looks at the queue again after this many seconds, even without a change.
_LONGEST_WAIT = 60
# A wait that ends leaves a poll running for some seconds. With this many of those, a client starts
# no more, and looks at the queue after a pause instead.
_SPARE_POLLS = 8
_PAUSE = 0.2


def _earlier_count(leased: Json) -> bytes:
    return value_of(leased["results"][1]["get"]["item"] or {})


class Search(Generic[J]):
    """One call of `claim`."""

    def __init__(
        self, keys: Keys, job: type[J], prefix: bytes, ttl: float, end: float, retries: Retries
    ) -> None:
        if retries.most and (retries.dead + prefix).startswith(prefix):
            raise ValueError(f"the queue {prefix!r} would contain its own dead jobs")
        if any((it + prefix).startswith(prefix) for it in (LEASES, RESULTS)):
            raise ValueError(f"the queue {prefix!r} would contain its own leases or results")
        if not 0 < ttl < math.inf:
            raise ValueError(f"the TTL of a claim must be finite and above 0: {ttl}")
        self._keys, self._transport, self._job = keys, keys._transport, job
        self._prefix, self._ttl, self._end = prefix, ttl, end
        self._leases, self._retries = (LEASES + prefix)[:KEPT], retries

    def run(self) -> Plan[J | None]:
        yield from self._transport.background.settle()
        # The oldest job comes first. Workers that lose races spread over more and more jobs.
        spread = 1
        while True:
            try:
                free, index = yield from self._free_jobs(max(spread, _FIRST_PAGE))
                if not free:
                    if now() >= self._end:
                        return None
                    spread = 1
                    if index:
                        yield from self._wait(index)
                for _ in range(min(len(free), _RACES)):
                    key = free.pop(random.SystemRandom().randrange(min(spread, len(free))))
                    if job := (yield from self._take(key)):
                        return job
                    yield Undo(None)
                    spread = min(spread * 8, PAGE)
            except CopycatError as error:
                # If the lease was created after all, it expires.
                if not (is_cut_off(error) and now() < self._end):
                    yield from self._transport.endure(error, self._end, if_full=True)

    def _free_jobs(self, limit: int) -> Plan[tuple[list[bytes], int]]:
        """Returns the oldest jobs without leases, and the index to wait from (0: it has waited)."""
        params: Json = {"prefix": self._prefix, "values": "none", "limit": limit}
        index = 0
        while True:
            wait = 0 if index else self._end - now()
            reply = yield from self._transport.request("GET", "kv", params, wait=wait)
            jobs = [*map(key_of, reply.body["items"])]
            if not jobs:
                return [], index
            index = index or reply.at
            span: Json = {"prefix": self._leases, "values": "none"}
            if max(map(len, jobs)) <= _SHORT:
                span |= {"start": LEASES + jobs[0], "end": LEASES + jobs[-1] + b"\0"}
            leases = {*map(key_of, (yield from self._keys._pages("kv", span, "items", None)))}
            free = [it for it in jobs if lease_of(it) not in leases]
            if free or not reply.body["next"]:
                return free, index
            params |= {"cursor": reply.body["next"], "limit": min(params["limit"] * 4, PAGE)}

    def _take(self, key: bytes) -> Plan[J | None]:
        def revert(transport: Transport, done: Json) -> Plan[None]:
            if not done["succeeded"]:
                return
            # No worker has got the job, so the count of its attempts goes back.
            earlier, counter = _earlier_count(done), attempts_of(key)
            reset = txn.put(counter, earlier, ttl=REMEMBERED) if earlier else txn.delete(counter)
            then = [reset] if self._retries.most else []
            yield from drop_lease(transport, key, done["index"], self._ttl, *then)

        lease = lease_of(key)
        body = {
            "if": {"all": [txn.exists(key), txn.exists(lease) | {"exists": False}]},
            "then": [txn.put(lease, process_name(), ttl=self._ttl), txn.get(attempts_of(key))],
        }
        sent = now()
        done, *_ = yield from undoable(
            self._transport, "POST", "transactions", {}, body,
            end=self._end, revert=revert, precheck=True,
        )
        if not done.get("succeeded"):
            return None
        try:
            # The transaction could read only 64 KiB.
            found = (yield from self._keys._get(key)).body
            if not found:
                yield from revert(self._transport, done)
                return None
            job = self._job(self._keys._transports, item_of(found), done["index"], self._ttl)
            yield from job._count(self._retries, _earlier_count(done))
            yield from job._start(sent)
            if not self._retries.allow(job.attempt):
                yield from job._bury()
                return None
        except ClaimLost:
            raise Unavailable("timeout", "claiming a job took longer than its TTL") from None
        except CopycatError:
            self._transport.background.undo(lambda via: revert(via, done))
            yield Undo(None)
            raise
        return job

    def _wait(self, index: int) -> Plan[None]:
        """Waits until a job is added, or a lease is removed, after an index."""
        if sum(it.is_set() for _, it in self._transport.polls.copy()) >= _SPARE_POLLS:
            yield Sleep(min(_PAUSE, self._end - now()))
            return
        over = self._transport.event(min(self._end, now() + _LONGEST_WAIT))
        try:
            self._transport.spawn(self._follow(self._prefix, index, over, puts=True))
            self._transport.spawn(self._follow(self._leases, index, over, puts=False))
            yield Sleep(_LONGEST_WAIT, over)
        finally:
            over.set()

    def _follow(self, prefix: bytes, index: int, over: Expiry, *, puts: bool) -> Plan[None]:
        try:
            self._transport.polls.add((prefix, over))
            while not over.is_set():
                reply = yield from self._transport.request(
                    "GET", "changes", {"prefix": prefix, "after": index, "values": "none"},
                    wait=over.deadline - now(), until=over,
                )
                if any((it["type"] == "put") == puts for it in reply.body["changes"]):
                    return
                index = reply.body["index"]
        except CopycatError as error:
            # If the error lasts, the next look at the queue raises it.
            log.debug("cannot follow %r: %s", prefix, error)
            yield Sleep(0.5, over)
        finally:
            self._transport.polls.discard((prefix, over))
            over.set()
