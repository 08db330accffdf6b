"""A claimed job: keeping its lease alive, finishing it, and giving it back."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Generic

from . import txn
from ._errors import ClaimLost, ConditionFailed, CopycatError
from ._keys import if_version, result_of
from ._leases import INTERVAL, PATIENCE, TRUSTED, E
from ._plan import Expiry, Plan, Sleep, now, operation
from ._process import PerProcess
from ._queues import REMEMBERED, RESULTS, Retries, attempts_of, fitted, lease_of
from ._transport import Connected, Transport, log
from ._values import Data, Item, Json, duration


def drop_lease(
    transport: Transport, key: bytes, version: int, ttl: float, *then: Json
) -> Plan[None]:
    """Deletes a job's lease and runs further operations, unless the lease is gone."""
    lease, timeout = lease_of(key), min(ttl, transport.settings.timeout)
    body = {"if": txn.version_is(lease, version), "then": [*then, txn.delete(lease)]}
    try:
        yield from transport.request("POST", "transactions", body=body, timeout=timeout)
    except CopycatError as error:
        log.info("the claim of %r is left to expire: %s", key, error)


class BaseJob(Connected, Generic[E]):
    _event: Callable[[float], E]

    def __init__(
        self, transports: PerProcess[Transport], item: Item, lease: int, ttl: float
    ) -> None:
        self._transports, self._lease, self._ttl = transports, lease, ttl
        self.key, self.value = item.key, item.value
        self._version, self._in_doubt = item.version, False
        self._content_type, self._retries = item.content_type, Retries(0, None, b"")
        self.attempt = 1
        """The number of this attempt at the job, from 1."""
        self.lost: E = self._event(0)
        """Set before the claim can expire, and once the job is finished or given back."""

    @operation
    def finish(self, result: Data | None = None, then: Iterable[Json] = ()) -> Plan[txn.Result]:
        """Atomically removes the job, puts a result at `done/KEY`, and runs the operations `then`.

        Returns the results of `then`. Raises `ClaimLost`, and does nothing, if the claim is gone
        or the job was replaced. Its outcome is unknown if an earlier call may have finished it.
        """
        return self._finish(result, then)

    def _finish(self, result: Data | None, then: Iterable[Json]) -> Plan[txn.Result]:
        if not self.lost.is_set():
            own = [txn.delete(self.key), txn.delete(lease_of(self.key))]
            if self.attempt > 1 or self._retries.most:
                own.append(txn.delete(attempts_of(self.key)))
            if result is not None:
                own.append(txn.put(fitted(RESULTS + self.key), result))
            versions = {lease_of(self.key): self._lease, self.key: self._version}
            held = [txn.version_is(*it) for it in versions.items()]
            body = {"if": {"all": held}, "then": [*own, *then]}
            try:
                done = yield from self._transport.write("POST", "transactions", {}, body)
            except BaseException as error:
                if not isinstance(error, CopycatError) or error.outcome != "not_applied":
                    self._in_doubt = True
                raise
            if done["succeeded"]:
                self.lost.set()
                self._transport.cleanups.discard(self._exit)
                return result_of(done | {"results": done["results"][len(own):]})
            yield from self._exit(has_failed=False)
        detail = f"the job {self.key!r} is no longer claimed by this worker"
        raise ClaimLost("claim_lost", detail, "unknown" if self._in_doubt else "not_applied")

    def _count(self, retries: Retries, counted: bytes) -> Plan[None]:
        """Takes over the count of earlier attempts. With a limit, this one counts from now on."""
        version, _, count = counted.partition(b" ")
        if version == b"%d" % self._version and count.isdigit():
            self.attempt += int(count)
        self._retries = retries
        if retries.most:
            yield from self._record()

    def _record(self, *then: Json) -> Plan[None]:
        """Stores the count, unless the claim is gone. This is harmless to repeat."""
        count = txn.put(attempts_of(self.key), f"{self._version} {self.attempt}", ttl=REMEMBERED)
        lease = lease_of(self.key)
        body = {"if": txn.version_is(lease, self._lease), "then": [count, *then]}
        timeout = min(self._ttl, self._transport.settings.timeout)
        yield from self._transport.request("POST", "transactions", body=body, timeout=timeout)

    def _bury(self) -> Plan[None]:
        """Moves the job out of the queue, to the place for dead jobs."""
        dead = txn.put(fitted(self._retries.dead + self.key), self.value)
        dead["put"]["content_type"] = self._content_type
        try:
            yield from self._finish(None, [dead])
        except CopycatError as error:
            log.error("the dead job %r stays in its queue: %s", self.key, error)
            # It waits until its lease expires.
            self.lost.set()
            self._transport.cleanups.discard(self._exit)

    def _start(self, sent: float) -> Plan[None]:
        """Keeps alive a lease that was first requested at `sent`."""
        if now() > sent + self._ttl * INTERVAL:
            sent = yield from self._touch(None)
        if self._transport.closing:
            raise CopycatError("closed", "the client is closed")
        self.lost = self._event(sent + self._ttl * TRUSTED)
        self._transport.cleanups.add(self._exit)
        self._transport.spawn(self._renew(sent))

    def _touch(self, until: Expiry | None) -> Plan[float]:
        params = {"key": lease_of(self.key), "touch": "", "ttl": duration(self._ttl)}
        patience = min(self._ttl * PATIENCE, self._transport.settings.attempt_timeout)
        with suppress(ConditionFailed):
            reply = yield from self._transport.request(
                "POST", "kv", params, headers=if_version(self._lease), missing="key_not_found",
                timeout=self._ttl, patience=patience, until=until,
            )
            if reply.body:
                return reply.sent
        raise ClaimLost("claim_lost", f"the claim of {self.key!r} has expired")

    def _renew(self, sent: float) -> Plan[None]:
        while True:
            yield Sleep(sent + self._ttl * INTERVAL - now(), self.lost)
            if self.lost.is_set():
                break
            try:
                sent = yield from self._touch(self.lost)
                # A late reply must not revive a claim whose deadline has passed.
                if not self.lost.is_set():
                    self.lost.deadline = sent + self._ttl * TRUSTED
            except ClaimLost:
                self.lost.set()
                self._transport.cleanups.discard(self._exit)
            except CopycatError as error:
                log.info("the claim of %r was not renewed: %s", self.key, error)
                sent = now()
        if now() >= self.lost.deadline:
            self._transport.cleanups.discard(self._exit)

    def _postpone(self) -> Plan[None]:
        """Gives the job back. Its delay is a lease, which every kind of worker respects."""
        lease, retries = lease_of(self.key), self._retries
        delay = retries.allow(self.attempt + 1) and retries.delay_after(self.attempt)
        try:
            yield from self._record(txn.put(lease, "", ttl=delay) if delay else txn.delete(lease))
        except CopycatError as error:
            log.info("the claim of %r is left to expire: %s", self.key, error)

    def _exit(self, has_failed: bool = True) -> Plan[None]:
        self.lost.set()
        if self._exit in self._transport.cleanups:
            if has_failed and not self._transport.closing:
                yield from self._postpone()
            else:
                yield from drop_lease(self._transport, self.key, self._lease, self._ttl)
            self._transport.cleanups.discard(self._exit)
