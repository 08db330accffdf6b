"""A pool of connections that follows changes of certificates and addresses.

Each call borrows an httpx transport of its own. So long polls cannot starve keep-alives, and a call
that is interrupted cannot damage another's connection. Unlike an httpx client, a transport knows no
proxy variables, redirects or .netrc.
"""

import ssl
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Generic, TypeVar

import httpx

from ._plan import now

H = TypeVar("H")

_MOST_IDLE = 64
# Even a busy connection is replaced after this many seconds, so that its name is resolved again.
_LIFETIME = 60


@dataclass
class Connection(Generic[H]):
    http: H
    tls: ssl.SSLContext
    expires: float


class Connections(Generic[H]):
    def __init__(
        self, create: Callable[[ssl.SSLContext], H], tls: Callable[[], ssl.SSLContext]
    ) -> None:
        self._create, self._tls = create, tls
        self._idle: list[Connection[H]] = []

    def borrow(self) -> tuple[Connection[H], list[H]]:
        """Returns a connection, and outdated ones that the caller must close."""
        tls = self._tls()
        outdated: list[H] = []
        with suppress(IndexError):
            while True:
                connection = self._idle.pop()
                if connection.tls is tls and now() < connection.expires:
                    return connection, outdated
                outdated.append(connection.http)
        return Connection(self._create(tls), tls, now() + _LIFETIME), outdated

    def keep(self, connection: Connection[H], response: httpx.Response) -> bool:
        """Takes a connection back, or returns false if the caller must close it."""
        # The name of a server that fails may lead to another by now.
        if response.is_server_error or len(self._idle) >= _MOST_IDLE:
            return False
        self._idle.append(connection)
        return True

    def drain(self) -> Iterator[H]:
        with suppress(IndexError):
            while True:
                yield self._idle.pop().http
