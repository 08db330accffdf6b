"""Ports for servers, and how to reach and await a server without any client under test."""

import itertools
import random
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import TypeVar

HOST = "127.0.0.1"
PATIENCE = 60
# These lie below the ports of the other kits, and those that the system gives to connections.
PORTS = itertools.count(random.randrange(10100, 10700))
T = TypeVar("T")


def free_port() -> int:
    """Keeps the UDP port of the same number, so no other test takes that of a stopped server."""
    while True:
        with socket.socket(type=socket.SOCK_DGRAM) as claim, socket.socket() as probe:
            with suppress(OSError):
                claim.bind((HOST, port := next(PORTS)))
                probe.bind((HOST, port))
                claim.detach()
                return port


def send(
    address: str, method: str, path: str, body: str | bytes | None = None,
    headers: dict[str, str] | None = None, ca: str | None = None,
) -> HTTPResponse:
    """Sends one request on a connection of its own, with TLS if there is a CA."""
    link = HTTPConnection(address, timeout=90)
    link.connect()
    if ca:
        trust = ssl.create_default_context(cafile=ca)
        link.sock = trust.wrap_socket(link.sock, server_hostname=link.host)
    with closing(link.sock):  # The response keeps the connection open until it is read.
        link.request(method, path, body, headers or {})
        return link.getresponse()


def eventually(check: Callable[[], T | None], what: str, seconds: float = PATIENCE) -> T:
    """Returns the first true result of a function. A broken connection counts as false."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with suppress(OSError, HTTPException):
            if result := check():
                return result
        time.sleep(0.05)
    raise AssertionError(f"timed out waiting for {what}")
