"""Numbered idempotency keys, with which an answered write soon stops occupying the server.

A writer has a random name and one write in flight. Each write makes the server drop the response
that it saved for the writer's previous one. The last response is dropped by an acknowledgement.
"""

import math
import os
from collections.abc import Callable

from ._identity import Identity
from ._plan import now


class Write:
    """One write, through all of its attempts."""

    def __init__(self, previous: "Write | None") -> None:
        self.writer: str = previous.writer if previous else os.urandom(16).hex()
        self.number: int = previous.number + 1 if previous else 1
        self.key = f"python:{self.writer};copycat-seq={self.number}"
        self.previous = previous
        # Keys belong to a token, so it must not change once an attempt may have been applied.
        self.token: Identity | None = None
        self.in_doubt_since: float | None = None
        self.ended: float | None = None
        # True if it is known to have left nothing to acknowledge.
        self.is_void = False

    def deadline(self, timeout: float) -> float:
        """Returns the time from which the servers may have forgotten an attempt in doubt."""
        return (self.in_doubt_since or math.inf) + timeout


class Writers:
    """A pool of writers. It takes no lock, since signal handlers may write too."""

    def __init__(self, on_idle: Callable[[], None]) -> None:
        self._on_idle = on_idle
        self._idle: list[Write] = []
        self.unacknowledged: set[Write] = set()

    def begin(self) -> Write:
        try:
            return Write(self._idle.pop())
        except IndexError:
            return Write(None)

    def end(self, write: Write) -> None:
        """Frees the writer. The write must not be sent again."""
        if write.ended is not None:
            return
        write.ended = now()
        if not write.is_void:
            self.unacknowledged.add(write)
            if write.previous and write.previous.token == write.token:
                self.unacknowledged.discard(write.previous)
        write.previous = None
        self._idle.append(write)
        self._on_idle()

    def idle_for(self, seconds: float) -> list[Write]:
        """Returns the unacknowledged writes that ended at least that long ago."""
        limit = now() - seconds
        return [it for it in self.unacknowledged.copy() if (it.ended or 0) <= limit]
