"""Three servers with etcd ports on loopback."""

import json
import time
from http.client import HTTPResponse
from typing import Any

import testkit
from servers import PROGRAM, until
from testkit import HOST, send

PORTS = {2379: 2401, 8700: 8701, 9700: 9701}  # A real etcd may run on the default port.
LAYOUT = {"size": 3, "etcd": True, "path": ".", "address": lambda n, it: f"{HOST}:{PORTS[it] + n}"}
ENDPOINTS = [LAYOUT["address"](n, 2379) for n in range(3)]


class Client:
    """Sends JSON over HTTP. An error status raises OSError."""

    def __init__(self, ca: str | None = None, token: str = "") -> None:
        self.ca, self.token = ca, token

    def open(self, port: int, path: str, body: object = None) -> HTTPResponse:
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        headers = {"Content-Type": "application/json"}
        headers |= {"Authorization": f"Bearer {self.token}"} if self.token else {}
        response = send(f"{HOST}:{port}", method, path, data, headers, self.ca)
        if response.status >= 300:
            raise OSError(f"{path}: {response.status} {response.read().decode()}")
        return response

    def call(self, port: int, path: str, body: object = None) -> Any:
        with self.open(port, path, body) as response:
            return json.load(response)


class Cluster(testkit.Cluster):
    """A running cluster. With `secure`, it has tokens on, and TLS with the files in `certs`."""

    def __init__(self, secure: bool = False) -> None:
        super().__init__(PROGRAM, secure=secure, **LAYOUT)
        self.__enter__()
        self.client = Client(self.ca, self.token)

    def elect(self, n: int) -> bool:
        """Returns whether the server with id n leads, and requests a transfer if another does."""
        leader = self.client.call(8700 + n, "/v1/cluster").get("leader")
        if leader and leader != n:
            self.client.call(2400 + leader, "/v3/maintenance/transfer-leadership", {"targetID": n})
        return leader == n

    def kill_leaders(self, downtime: float) -> None:
        """Makes each server the leader in turn, kills it, and restarts it after some seconds.
        Every client so loses the server that it is connected to."""
        for n in self.servers:
            until(f"server {n + 1} to lead", lambda n=n: self.elect(n + 1))
            self.kill(n)
            time.sleep(downtime)
            self.spawn(n)
            self.await_ready()
