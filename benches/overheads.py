#!/usr/bin/env python3
"""The cost of TLS, tokens, and clients that wait or stall, as ratios of interleaved rounds."""

import argparse
import http.client
import json
import resource
import socket
import ssl
import statistics
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

HOST, MIB = "127.0.0.1", 1 << 20


@dataclass
class Leader:
    """The leader of a running cluster, and what a client needs to call it."""

    program: str
    port: int
    pid: int
    tls: ssl.SSLContext | None
    flags: list[str]
    headers: dict[str, str] = field(default_factory=dict)
    pids: list[int] = field(default_factory=list)

    def call(self, request: str, body: object = None, key: str = "") -> Any:
        """Sends a request on a new connection, and returns the JSON of its answer."""
        method, path = request.split()
        headers = self.headers | ({"Idempotency-Key": key} if key else {})
        with closing(http.client.HTTPConnection(HOST, self.port, timeout=60)) as connection:
            connection.connect()
            if self.tls:
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=HOST)
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            if answer.status >= 300:
                raise OSError(f"{request}: {answer.status} {answer.read().decode()}")
            return json.load(answer)

    def rate(self, operation: str) -> float:
        """Returns the requests per second of 64 clients."""
        line = f"bench --duration 1s --clients 64 --keys 1000 --operations {operation}"
        line += f" --output json --endpoint {HOST}:{self.port}"
        said = subprocess.check_output([self.program, *line.split(), *self.flags])
        return float(json.loads(said)["rows"][0]["per_second"])

    def cpu(self, request: Callable[[int], object]) -> int:
        """Returns the server's CPU time for 1,000 requests."""

        def used() -> int:
            threads = Path(f"/proc/{self.pid}/task").glob("*/schedstat")
            return sum(int(thread.read_text().split()[0]) for thread in threads)

        before = used()
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(request, range(1000)))
        return used() - before

    def memory(self) -> int:
        """Returns the number of the server's resident pages."""
        return int(Path(f"/proc/{self.pid}/statm").read_text().split()[1])


@contextmanager
def cluster(
    program: str, is_secured: bool = False, more: Sequence[str] = (), count: int = 3
) -> Iterator[Leader]:
    """Runs up to three servers, with TLS and tokens if they are secured."""
    with ExitStack() as stack:
        ports = [
            stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(6)
        ]
    with tempfile.TemporaryDirectory() as data, ExitStack() as stack:
        members = ",".join(f"{n + 1}={HOST}:{ports[3 + n]}" for n in range(count))
        shared = ["--bootstrap", members, "--connections-per-address", "16000", *more]
        tls, flags, servers = None, [], []
        if is_secured:
            subprocess.check_output([program, "cert", "init", f"{data}/tls", "--host", HOST])
            shared += ["--tls", f"{data}/tls"]
            flags = ["--ca", f"{data}/tls/ca.crt"]
            tls = ssl.create_default_context(cafile=flags[1])
        log = stack.enter_context(open(f"{data}/log", "w"))
        for n in range(count):
            own = f"server --id {n + 1} --http {HOST}:{ports[n]} --peer {HOST}:{ports[3 + n]}"
            line = [program, *own.split(), "--data", f"{data}/{n}", *shared]
            process = stack.enter_context(subprocess.Popen(line, stdout=log, stderr=log))
            stack.callback(process.kill)
            servers.append(Leader(program, ports[n], process.pid, tls, flags))
        for _ in range(300):
            with suppress(OSError):
                # This command is refused until the cluster has raised its feature level.
                servers[0].call("POST /v1/kv/level?add=1")
                break
            time.sleep(0.1)
        else:
            raise OSError(f"the cluster did not start:\n{Path(log.name).read_text()}")
        leader = servers[servers[0].call("GET /v1/cluster")["leader"] - 1]
        leader.pids = [server.pid for server in servers]
        if is_secured:
            admin = leader.call("POST /v1/auth", {"enabled": True})
            leader.headers = {"Authorization": f"Bearer {admin['token']}"}
            leader.call("PUT /v1/auth/roles/user", {"rules": [{"prefix": "", "keys": "write"}]})
            user = leader.call("POST /v1/auth/tokens", {"name": "user", "roles": ["user"]})
            leader.flags += ["--token", user["token"]]
        yield leader


def security(program: str) -> Iterator[tuple[str, float]]:
    """Compares a cluster that has TLS and tokens with one that has neither."""
    with cluster(program) as plain, cluster(program, is_secured=True) as secured:
        for operation in ["put", "sequential"]:
            yield f"rate of {operation}", secured.rate(operation) / plain.rate(operation)
        cpu = secured.cpu(lambda _: secured.call("GET /v1/kv/level"))
        yield "CPU of a new connection", cpu / plain.cpu(lambda _: plain.call("GET /v1/kv/level"))


def full_table(program: str) -> Iterator[tuple[str, float]]:
    """Compares keyed puts after and before another caller fills the table of idempotency keys."""
    with cluster(program) as leader:

        def put(_: int) -> None:
            leader.call("PUT /v1/kv/k", 1, f"modest:{uuid.uuid4()}")

        before = leader.cpu(put)
        leader.call("PUT /v1/kv/large", "x" * 60_000)
        read = {"if": {"all": []}, "then": [{"get": {"key": "large"}}]}
        try:
            while True:
                leader.call("POST /v1/transactions", read, f"greedy:{uuid.uuid4()}")
        except OSError as error:
            if ": 503 " not in str(error):
                raise
        yield "CPU of a keyed put", leader.cpu(put) / before


def beside(crowd: Callable[[Leader], list[str]], program: str) -> Iterator[tuple[str, float]]:
    """Compares a leader with and without connections that have each sent a text and then wait."""
    with cluster(program) as leader, ExitStack() as held:
        texts = crowd(leader)
        rate, memory = leader.rate("put"), leader.memory()
        for n, text in enumerate(texts):
            connection = held.enter_context(socket.create_connection((HOST, leader.port)))
            connection.settimeout(0.05)
            # The server may refuse the bytes, or leave them unread.
            with suppress(OSError):
                connection.sendall(text.encode())
            if n % 100 == 99:
                # This keeps the listener's backlog from overflowing.
                leader.call("GET /v1/server")
        yield "memory", leader.memory() / memory
        yield "rate of put", leader.rate("put") / rate


def head(request: str, headers: str = "") -> str:
    return f"{request} HTTP/1.1\r\nHost: {HOST}\r\n{headers}\r\n"


def followers(leader: Leader) -> list[str]:
    after = leader.call("GET /v1/changes")["index"]
    return [head(f"GET /v1/changes?prefix=f/&after={after}&wait=5m&consistency=sequential")] * 10**4


def polls(leader: Leader) -> list[str]:
    sessions = [leader.call("POST /v1/sessions", {"timeout": "1h"}) for _ in range(2000)]
    return [head(f"GET /v1/sessions/{one['session']}/events?wait=5m") for one in sessions]


def stalled(leader: Leader) -> list[str]:
    leader.call("PUT /v1/kv/long", "x" * (MIB - 2))
    upload = head("PUT /v1/kv/long", f"Content-Length: {MIB}\r\n") + "x" * (MIB - 1)
    return [upload, head("GET /v1/kv/long") * 50] * 100 + ["GET / HT"] * 500


CASES: dict[str, Callable[[str], Iterator[tuple[str, float]]]] = {
    "TLS and a token": security,
    "a full table of idempotency keys": full_table,
    "10,000 polls of changes": partial(beside, followers),
    "2,000 polls of sessions": partial(beside, polls),
    "700 stalled connections": partial(beside, stalled),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--rounds", type=int, default=7)
    arguments = parser.parse_args()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    print("| with | figure | against without, median | range |\n|---|---|---:|---:|")
    for case, measure in CASES.items():
        rounds = [dict(measure(arguments.program)) for _ in range(arguments.rounds)]
        for figure in rounds[0]:
            ratios = [one[figure] for one in rounds]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(f"| {case} | {figure} | {statistics.median(ratios):.2f} | {spread} |", flush=True)


if __name__ == "__main__":
    main()
