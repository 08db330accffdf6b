"""Lookups of host names that outlive their callers, and connections to their addresses.

With one dead name server, each lookup takes 5 s and then succeeds. That is longer than an attempt.
So it runs on a thread of its own, and while it is slow or fails, callers get the last result.
"""

import asyncio
import ipaddress
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, TypeVar

import httpcore
import httpx

from ._plan import now
from ._process import PerProcess

H = TypeVar("H", httpx.HTTPTransport, httpx.AsyncHTTPTransport)
Address = tuple[str, int]

# A lookup is awaited for this many seconds if there is an earlier result.
_PROMPT = 0.2
_FAILURES = (httpcore.ConnectError, httpcore.ConnectTimeout)


class _Name:
    def __init__(self, address: Address) -> None:
        self._address, self._turn = address, -1
        self._found: list[tuple[int, Address]] = []
        self._error: Exception | None = None
        self._began: float | None = None

    def refresh(self) -> None:
        if self._began is None:
            self._began = now()
            threading.Thread(target=self._look_up, name="copycat", daemon=True).start()

    def _look_up(self) -> None:
        try:
            found = socket.getaddrinfo(*self._address, 0, socket.SOCK_STREAM)
            self._found = [(it[0], (str(it[4][0]), int(it[4][1]))) for it in found]
            self._error = None
        except (OSError, ValueError) as error:
            self._error = error
        finally:
            self._began = None

    def pauses(self, end: float, others: list[Address]) -> Iterator[float]:
        """Yields the seconds to sleep until the addresses are known."""
        self.refresh()
        while (began := self._began) is not None:
            if now() >= began + _PROMPT:
                # A failover must not have to wait for the other servers' names.
                for it in others:
                    if not _is_numeric(it) and it not in _names.get():
                        _name(it).refresh()
                if self._found:
                    return
            if now() >= end:
                raise httpcore.ConnectTimeout("its name is not resolved yet")
            yield min(now() - began + 0.001, 0.05)
        if self._error and not self._found:
            raise httpcore.ConnectError(str(self._error))

    def addresses(self) -> list[Address]:
        """Begins with another address each time, since one may accept and then answer nothing."""
        found, self._turn = self._found, self._turn + 1
        preferred = [it for family, it in found if family == found[0][0]]
        first = self._turn % len(preferred)
        others = [it for _, it in found if it not in preferred]
        return preferred[first:] + preferred[:first] + others


_names: PerProcess[dict[Address, _Name]] = PerProcess(dict)


def _name(address: Address) -> _Name:
    return _names.get().setdefault(address, _Name(address))


def _is_numeric(address: Address) -> bool:
    with suppress(ValueError):
        return bool(ipaddress.ip_address(address[0]))
    return False


class _Dialer:
    """Stands before httpcore's network backend."""

    def __init__(self, backend: Any, endpoints: list[str]) -> None:
        self._backend, self._endpoints = backend, endpoints

    def _steps(self, address: Address, timeout: float) -> Iterator[float | tuple[Address, float]]:
        """Yields pauses, and then each address to try with its share of the time."""
        end, found = now() + timeout, [address]
        if not _is_numeric(address):
            urls = map(httpx.URL, self._endpoints)
            others = [(it.host, it.port or {"http": 80}.get(it.scheme, 443)) for it in urls]
            yield from _name(address).pauses(end, others)
            found = _name(address).addresses()
        for left, it in zip(range(len(found), 0, -1), found, strict=True):
            yield it, max(end - now(), 0.01) / left


class _Blocking(_Dialer):
    def connect_tcp(self, host: str, port: int, timeout: float, **options: Any) -> Any:
        for step in self._steps((host, port), timeout):
            try:
                if isinstance(step, tuple):
                    return self._backend.connect_tcp(*step[0], step[1], **options)
                time.sleep(step)
            except _FAILURES as error:
                failure = error
        raise failure


class _Awaiting(_Dialer):
    async def connect_tcp(self, host: str, port: int, timeout: float, **options: Any) -> Any:
        for step in self._steps((host, port), timeout):
            try:
                if isinstance(step, tuple):
                    return await self._backend.connect_tcp(*step[0], step[1], **options)
                await asyncio.sleep(step)
            except _FAILURES as error:
                failure = error
        raise failure


def with_lookups(http: H, endpoints: list[str]) -> H:
    """Makes a transport resolve names here. httpx has no option for httpcore's backend."""
    dialer = _Blocking if isinstance(http, httpx.HTTPTransport) else _Awaiting
    with suppress(AttributeError, KeyError):
        pool = vars(http._pool)
        pool["_network_backend"] = dialer(pool["_network_backend"], endpoints)
    return http
