"""One load at one size on one system, and the figures that it records."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from .client import Refused, grpc
from .servers import Server

# A figure, or the word that says why there is none.
Result = float | str
REFUSALS = (grpc.RpcError, Refused)


class Trial:
    def __init__(self, servers: list[Server]) -> None:
        self.servers, self.leader, self.client = servers, servers[0], servers[0].client
        self.results: dict[str, Result] = {}
        self.refusals = 0

    def refuse(self, row: str, error: Any) -> None:
        reason = str(error) if isinstance(error, Refused) else error.details()
        print(f"{self.leader.program}: {row}:", *reason.split(), file=sys.stderr)
        self.results[row] = "refused"
        self.refusals += 1

    @contextmanager
    def rise(self, row: str, read: Callable[[], float]) -> Iterator[None]:
        """A refusal ends the block. It marks this row and those of the enclosing blocks."""
        before, refusals, self.results[row] = read(), self.refusals, "unfinished"
        try:
            yield
            self.results[row] = read() - before if self.refusals == refusals else "refused"
        except REFUSALS as error:
            self.refuse(row, error)

    def cpu(self, row: str, per: int = 1, of: Server | None = None) -> AbstractContextManager[None]:
        """Measures one server or all of them, and divides by a number of operations."""
        servers = [of] if of else self.servers
        return self.rise(f"{row}, CPU ms", lambda: sum(it.cpu() for it in servers) * 1000 / per)

    def memory(self, row: str) -> AbstractContextManager[None]:
        """Measures how far the leader's resident memory rises."""
        self.leader.reset_peak()
        return self.rise(f"{row}, MB more", lambda: self.leader.megabytes("VmHWM"))

    def duration(self, row: str) -> AbstractContextManager[None]:
        return self.rise(f"{row}, duration in ms", lambda: time.monotonic() * 1000)
