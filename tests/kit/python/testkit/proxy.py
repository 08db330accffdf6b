"""An HTTP proxy that injects faults."""

import json
import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .network import HOST, send

Fault = Callable[["Exchange"], object]


class Exchange(BaseHTTPRequestHandler):
    """One request at the proxy. A fault is a function that handles it."""

    server: "Proxy"

    def handle_any(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with suppress(OSError, HTTPException):
            self.server.fault_for(f"{self.command} {self.path}")(self)

    do_GET = do_PUT = do_POST = do_DELETE = handle_any

    def log_message(self, *_: object) -> None:
        pass

    def forward(self) -> tuple[int, dict[str, str], bytes]:
        headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
        response = send(self.server.target, self.command, self.path, self.body or None, headers)
        return response.status, dict(response.getheaders()), response.read()

    def answer(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


def relay(exchange: Exchange) -> None:
    exchange.answer(*exchange.forward())


def lose_reply(exchange: Exchange) -> None:
    exchange.forward()


def hang(exchange: Exchange) -> None:
    exchange.server.over.wait()


def refuse(status: int, code: str, retry_after: int | None = None) -> Fault:
    problem = {"status": status, "code": code, "detail": "injected", "outcome": "not_applied"}
    body = json.dumps(problem | {"retryable": bool(retry_after)}).encode()
    headers = {"Content-Type": "application/problem+json"}
    if retry_after:
        headers["Retry-After"] = str(retry_after)
    return lambda exchange: exchange.answer(status, headers, body)


class Proxy(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, target: str) -> None:
        super().__init__((HOST, 0), Exchange)
        self.target, self.url = target, f"http://{HOST}:{self.server_port}"
        self.default: Fault = relay
        self.pending: list[tuple[str, Fault]] = []
        self.seen: list[tuple[str, float]] = []
        self.mutex, self.over = threading.Lock(), threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.shutdown()
        self.server_close()

    def inject(self, pattern: str, *faults: Fault) -> None:
        """Applies each fault once, to the next requests whose method and path match."""
        with self.mutex:
            self.pending += [(pattern, fault) for fault in faults]

    def fault_for(self, line: str) -> Fault:
        with self.mutex:
            self.seen.append((line, time.monotonic()))
            for n, (pattern, _) in enumerate(self.pending):
                if re.search(pattern, line):
                    return self.pending.pop(n)[1]
            return self.default

    def times(self, pattern: str) -> list[float]:
        """Returns the arrival times of the matching requests."""
        return [at for line, at in self.seen if re.search(pattern, line)]
