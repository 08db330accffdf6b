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
from ._transport import Connected, Transport, log
from ._values import Data, Item, Json, duration

LEASES = b"leases/"
RESULTS = b"done/"


def drop_lease(transport: Transport, key: bytes, version: int, ttl: float) -> Plan[None]:
    try:
        with suppress(ConditionFailed):
            yield from transport.request(
                "DELETE", "kv", {"key": LEASES + key}, headers=if_version(version),
                timeout=min(ttl, transport.settings.timeout),
            )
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
        self.lost: E = self._event(0)
        """Set before the claim can expire, and once the job is finished or given back."""

    @operation
    def finish(self, result: Data | None = None, then: Iterable[Json] = ()) -> Plan[txn.Result]:
        """Atomically removes the job, puts a result at `done/KEY`, and runs the operations `then`.

        Returns the results of `then`. Raises `ClaimLost`, and does nothing, if the claim is gone
        or the job was replaced. Its outcome is unknown if an earlier call may have finished it.
        """
        if not self.lost.is_set():
            own = [txn.delete(self.key), txn.delete(LEASES + self.key)]
            if result is not None:
                own.append(txn.put(RESULTS + self.key, result))
            versions = {LEASES + self.key: self._lease, self.key: self._version}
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
            yield from self._exit()
        detail = f"the job {self.key!r} is no longer claimed by this worker"
        raise ClaimLost("claim_lost", detail, "unknown" if self._in_doubt else "not_applied")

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
        params = {"key": LEASES + self.key, "touch": "", "ttl": duration(self._ttl)}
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

    def _exit(self) -> Plan[None]:
        self.lost.set()
        if self._exit in self._transport.cleanups:
            yield from drop_lease(self._transport, self.key, self._lease, self._ttl)
            self._transport.cleanups.discard(self._exit)
