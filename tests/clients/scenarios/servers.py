"""Real servers, and a proxy that injects faults."""

import http.client
import itertools
import json
import os
import random
import re
import socket
import ssl
import subprocess
import tempfile
import threading
import time
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HOST = "127.0.0.1"
PATIENCE = 60
ENVIRONMENT = {name: value for name, value in os.environ.items() if "COPYCAT" not in name}
# These lie below the ports of the browser tests, which run at the same time, and of all others.
PORTS = itertools.count(random.randrange(10100, 10700))


def free_port() -> int:
    while True:
        with socket.socket() as probe, suppress(OSError):
            probe.bind((HOST, port := next(PORTS)))
            return port


def eventually(check, what):
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        with suppress(OSError):
            if result := check():
                return result
        time.sleep(0.05)
    raise AssertionError(f"timed out waiting for {what}")


class Cluster:
    def __init__(self, binary: str, size: int = 1, secure: bool = False) -> None:
        self.binary, self.secure = os.path.abspath(binary), secure
        self.directory = tempfile.TemporaryDirectory()
        self.path = Path(self.directory.name)
        self.ports = [free_port() for _ in range(size)]
        self.peers = [f"{HOST}:{free_port()}" for _ in range(size)]
        self.members = ",".join(f"{n + 1}={peer}" for n, peer in enumerate(self.peers))
        self.urls = [f"{'https' if secure else 'http'}://{HOST}:{port}" for port in self.ports]
        self.ca, self.token = str(self.path / "certs/ca.crt"), ""
        self.processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> "Cluster":
        try:
            if self.secure:
                self.command(f"cert init certs --host {HOST}")
            self.start()
        except BaseException:
            print(self.log())
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.directory.cleanup()

    def log(self):
        return "".join(path.read_text() for path in self.path.glob("*.log"))

    def command(self, line):
        settings = {"COPYCAT_CA": self.ca, "COPYCAT_TOKEN": self.token} if self.token else {}
        done = subprocess.run(
            [self.binary, *line.split()], cwd=self.path, capture_output=True, text=True,
            env=ENVIRONMENT | settings | {"COPYCAT_ENDPOINT": self.urls[0]}, timeout=PATIENCE,
        )
        assert done.returncode == 0, f"{line}: {done.stderr}"
        return done.stdout.strip()

    def start(self, data="data"):
        for n, port in enumerate(self.ports):
            line = f"server --id {n + 1} --data {data}-{n} --http {HOST}:{port}"
            line += f" --peer {self.peers[n]} --bootstrap {self.members}"
            line += " --tls certs --auth" * self.secure
            with open(self.path / f"{n}.log", "a") as log:
                self.processes.append(subprocess.Popen(
                    [self.binary, *line.split()],
                    cwd=self.path, env=ENVIRONMENT, stdout=log, stderr=log,
                ))
        if self.secure:
            self.token = eventually(lambda: re.search(r"(ct_\S+)\n", self.log()), "a token")[1]
        for n in range(len(self.ports)):
            eventually(
                lambda n=n: self.call("GET cluster/level", n).get("level", 0) >= 5, "level 5"
            )

    def stop(self):
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def call(self, request, server=0, body=None):
        """Sends a request without any of the clients under test, and returns its JSON."""
        method, path = request.split()
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        with closing(http.client.HTTPConnection(HOST, self.ports[server], PATIENCE)) as link:
            link.connect()
            if self.secure:
                context = ssl.create_default_context(cafile=self.ca)
                link.sock = context.wrap_socket(link.sock, server_hostname=HOST)
            link.request(method, f"/v1/{path}", body, headers)
            return json.load(link.getresponse())

    def values(self, prefix, server=0):
        def page():
            found = self.call(f"GET kv?prefix={prefix}&limit=1000", server)
            return "items" in found and found

        return {item["key"]: item["value"] for item in eventually(page, "a list")["items"]}

    def leader(self) -> int:
        return eventually(lambda: self.call("GET cluster").get("leader"), "a leader") - 1


class Exchange(BaseHTTPRequestHandler):
    """One request at the proxy. A fault is a function that handles it."""

    def handle_any(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with suppress(OSError, http.client.HTTPException):
            self.server.fault_for(f"{self.command} {self.path}")(self)

    do_GET = do_PUT = do_POST = do_DELETE = handle_any

    def log_message(self, *_):
        pass

    def forward(self):
        headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
        with closing(http.client.HTTPConnection(HOST, self.server.target, PATIENCE)) as link:
            link.request(self.command, self.path, self.body or None, headers)
            response = link.getresponse()
            return response.status, dict(response.getheaders()), response.read()

    def answer(self, status, headers, body=b""):
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


def relay(exchange):
    exchange.answer(*exchange.forward())


def lose_reply(exchange):
    exchange.forward()


def hang(exchange):
    exchange.server.over.wait()


def refuse(status, code, retry_after=None):
    problem = {"status": status, "code": code, "detail": "injected", "outcome": "not_applied"}
    body = json.dumps(problem | {"retryable": bool(retry_after)}).encode()
    headers = {"Content-Type": "application/problem+json"}
    if retry_after:
        headers["Retry-After"] = str(retry_after)
    return lambda exchange: exchange.answer(status, headers, body)


class Proxy(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, target):
        super().__init__((HOST, 0), Exchange)
        self.target, self.url = target, f"http://{HOST}:{self.server_port}"
        self.default, self.pending, self.seen = relay, [], []
        self.mutex, self.over = threading.Lock(), threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.over.set()
        self.shutdown()
        self.server_close()

    def inject(self, pattern, *faults):
        """Applies each fault once, to the next requests whose method and path match."""
        with self.mutex:
            self.pending += [(pattern, fault) for fault in faults]

    def fault_for(self, line):
        with self.mutex:
            self.seen.append((line, time.monotonic()))
            for n, (pattern, _) in enumerate(self.pending):
                if re.search(pattern, line):
                    return self.pending.pop(n)[1]
            return self.default

    def times(self, pattern):
        """Returns the arrival times of the matching requests."""
        return [at for line, at in self.seen if re.search(pattern, line)]
