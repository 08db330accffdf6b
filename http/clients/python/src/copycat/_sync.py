"""The blocking client."""

from collections.abc import Generator
from contextlib import closing
from copy import deepcopy
from typing import TypeVar, cast

from ._blocking import BlockingExpiry, BlockingTransport
from ._client import BaseClient
from ._jobs import BaseJob
from ._leases import BaseLock, BaseSession, Lease
from ._plan import Blocking
from ._values import Consistency, Data, Json, Update

Self = TypeVar("Self", bound="_Context")


class _Context(Lease[BlockingExpiry], Blocking):
    _event = BlockingExpiry

    def __enter__(self: Self) -> Self:
        self._claim()
        try:
            self._transport.run(self._enter())
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._transport.run(self._exit())


class Session(_Context, BaseSession[BlockingExpiry]):
    """A session that a thread keeps alive. `lost` is a `threading.Event`."""


class Lock(_Context, BaseLock[BlockingExpiry]):
    """A lock whose writes are fenced. `lost` is a `threading.Event`."""


class Job(BaseJob[BlockingExpiry], Blocking):
    """A claimed job. A `with` block gives it back at its end, unless it was finished."""

    _event = BlockingExpiry

    def release(self) -> None:
        """Gives the job back to the queue, if it is still claimed."""
        self._transport.run(self._exit())

    def __enter__(self) -> "Job":
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


class Client(BaseClient[Session, Lock, Job], Blocking):
    """A blocking client. Threads can share it.

    A forked child gets its own connections. Its parent's locks, sessions and jobs are lost to it.
    """

    _connect = BlockingTransport
    _session = Session
    _lock = Lock
    _job = Job

    def watch(
        self, prefix: Data, *, exact: bool = False, after: int | None = None,
        consistency: Consistency | None = None,
    ) -> Generator[Update, None, None]:
        """Yields the keys with a prefix (or that `exact` key), and then their changes.

        It resumes after outages, and yields another reset after a trim or a restore. With the
        index of an update as `after`, it continues from there.
        """
        while True:
            update = self._transport.run(self._next_update(prefix, exact, after, consistency))
            after = update.index
            yield update

    def watch_document(self, prefix: Data) -> Generator[Json, None, None]:
        """Yields the keys with a prefix as one nested document, at once and after each change.

        Only the first read fails in an outage, or if the prefix has no keys.
        """
        last = None
        while True:
            last = self._transport.run(self._next_document(prefix, last))
            yield deepcopy(last[1])

    def close(self) -> None:
        """Ends the client's sessions and locks, gives back its jobs, and closes its connections."""
        with closing(cast(BlockingTransport, self._transport)) as transport:
            transport.run(transport.release_all())

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
