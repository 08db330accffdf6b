"""Work that outlives a call: acknowledging writes, and undoing interrupted ones.

Both clients use threads for it, so that it also outlives the event loop and the client.
"""

import math
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress

from ._blocking import BlockingTransport
from ._errors import CopycatError, Unavailable
from ._plan import Plan, Sleep, now
from ._process import PerProcess, at_exit
from ._settings import LONGEST_TIMEOUT, Settings
from ._transport import Transport, log
from ._writers import Writers

# A writer's last write is acknowledged after this many seconds without another.
_IDLE = 1.0
_KEYS_PER_REQUEST = 1000
# Acknowledgements delay `close` or the exit by at most this many seconds.
_LAST_CHANCE = 2.0

_working: PerProcess[dict[threading.Thread, "Background"]] = PerProcess(dict)


class Background:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.was_answered = False
        self.writers = Writers(self._acknowledge_later)
        self._acknowledger: threading.Thread | None = None
        # The threads that undo calls, each with the time until which it is waited for.
        self._undoing: dict[threading.Thread, float] = {}

    def undo(self, plan: Callable[[Transport], Plan[None]]) -> None:
        """Starts to undo an interrupted call."""

        def work() -> None:
            try:
                self._run(plan)
            except CopycatError as error:
                log.error("an interrupted call could not be undone: %s", error)

        self._undoing[self._start(work)] = now() + self._settings.timeout

    def settle(self) -> Plan[None]:
        """Waits until the calls that were interrupted so far are undone."""
        for thread, deadline in self._undoing.copy().items():
            while thread.is_alive() and now() < deadline:
                yield Sleep(0.005)
            self._undoing.pop(thread, None)

    def acknowledge_all(self, transport: Transport, limit: float = math.inf) -> Plan[None]:
        """Makes a last attempt to acknowledge all writes that have ended."""
        writes = self.writers.idle_for(0)
        limit = min(limit, _LAST_CHANCE, self._settings.attempt_timeout)
        yield from self._acknowledge(transport, 0, limit)
        self.writers.unacknowledged.difference_update(writes)

    def _acknowledge(self, transport: Transport, idle: float, timeout: float) -> Plan[None]:
        end = now() + timeout
        due = set(self.writers.idle_for(idle))
        while due and (left := end - now()) > 0:
            token = next(iter(due)).token
            batch = [it for it in due if it.token == token][:_KEYS_PER_REQUEST]
            due.difference_update(batch)
            try:
                yield from transport.request(
                    "POST", "acknowledgements", body={"keys": [it.key for it in batch]},
                    token=token, timeout=left, rounds=1,
                )
            except CopycatError as error:
                log.debug("writes were not acknowledged: %s", error)
                if isinstance(error, Unavailable):
                    continue
            self.writers.unacknowledged.difference_update(batch)

    def _acknowledge_later(self) -> None:
        # A race may start two threads, which is harmless.
        if not (self._acknowledger and self._acknowledger.is_alive()):
            self._acknowledger = self._start(self._acknowledge_idle)

    def _acknowledge_idle(self) -> None:
        writers = self.writers
        while writers.unacknowledged:
            time.sleep(_IDLE / 2)
            writers.unacknowledged.difference_update(writers.idle_for(2 * LONGEST_TIMEOUT))
            self._run(lambda it: self._acknowledge(it, _IDLE, self._settings.timeout))
        self._acknowledger = None
        if writers.unacknowledged:
            self._acknowledge_later()

    def _run(self, plan: Callable[[Transport], Plan[None]]) -> None:
        with closing(BlockingTransport(self._settings, self)) as transport:
            transport.run(plan(transport))

    def _start(self, work: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                work()
            finally:
                del _working.get()[thread]

        thread = threading.Thread(target=run, name="copycat", daemon=True)
        _working.get()[thread] = self
        with suppress(RuntimeError):  # No thread starts while the interpreter shuts down.
            thread.start()
        return thread

    def finish(self, limit: float) -> None:
        """Completes the work before the process exits."""
        self._run(lambda _: self.settle())
        self._run(lambda it: self.acknowledge_all(it, limit))


def _finish_all() -> None:
    end = now() + _LAST_CHANCE
    for background in set(_working.get().copy().values()):
        background.finish(end - now())


at_exit(_finish_all)
