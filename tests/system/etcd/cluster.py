"""Three servers with etcd ports on loopback."""

import json
import ssl
import time
import urllib.request
from http.client import HTTPResponse
from typing import Any

from servers import IDS, PROGRAM, sh, start, until

ENDPOINTS = [f"127.0.0.1:{2400 + n}" for n in IDS]
MEMBERS = ",".join(f"{n}=127.0.0.1:{9700 + n}" for n in IDS)


def server_command(n: int, flags: str) -> str:
    return (
        f"{PROGRAM} server --id {n} --data s{n} --bootstrap {MEMBERS} {flags} "
        f"--http 127.0.0.1:{8700 + n} --peer 127.0.0.1:{9700 + n} --etcd {ENDPOINTS[n - 1]}"
    )


class Client:
    """Sends JSON over HTTP. An error status raises OSError."""

    def __init__(self, ca: str | None = None, token: str = "") -> None:
        self.scheme, self.token = "https" if ca else "http", token
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)

    def open(self, port: int, path: str, body: object = None) -> HTTPResponse:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.scheme}://127.0.0.1:{port}{path}", data)
        request.add_header("Content-Type", "application/json")
        if self.token:
            request.add_header("Authorization", f"Bearer {self.token}")
        return self.opener.open(request, timeout=90)

    def call(self, port: int, path: str, body: object = None) -> Any:
        with self.open(port, path, body) as response:
            return json.load(response)


class Cluster:
    """A running cluster. With `secure`, it has tokens on, and TLS with the files in `certs`."""

    def __init__(self, secure: bool = False) -> None:
        if secure:
            sh(f"{PROGRAM} cert init certs --host 127.0.0.1")
        self.tls = "--tls certs" if secure else ""
        self.client = Client("certs/ca.crt" if secure else None)
        self.servers = {n: start(f"s{n}", server_command(n, self.tls)) for n in IDS}
        self.await_ready()
        if secure:
            self.client.token = self.copycat("auth enable")

    def await_ready(self) -> None:
        until("all servers", lambda: [self.client.open(8700 + n, "/readyz") for n in IDS])

    def copycat(self, line: str) -> str:
        token = self.client.token and f"--token {self.client.token}"
        return sh(f"{PROGRAM} {line} --endpoint 127.0.0.1:8701 {self.tls} {token}").strip()

    def elect(self, n: int) -> bool:
        """Returns whether a server leads, and requests a transfer if another does."""
        leader = self.client.call(8700 + n, "/v1/cluster").get("leader")
        if leader and leader != n:
            self.client.call(2400 + leader, "/v3/maintenance/transfer-leadership", {"targetID": n})
        return leader == n

    def kill_leaders(self, downtime: float) -> None:
        """Makes each server the leader in turn, kills it, and restarts it after some seconds.
        Every client so loses the server that it is connected to."""
        for n in IDS:
            until(f"server {n} to lead", lambda n=n: self.elect(n))
            self.servers[n].kill()
            self.servers[n].wait()
            time.sleep(downtime)
            self.servers[n] = start(f"s{n}", server_command(n, self.tls))
            self.await_ready()
