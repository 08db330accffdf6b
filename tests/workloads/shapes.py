"""Fills a server to its memory quota with each shape of write, and then backs it up, erases a
secret and restarts it within the same memory.

    shapes.py PROGRAM [MIB]...
"""

import itertools
import json
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testkit import Cluster

# The smallest value that stays in the log has the most bookkeeping for its size.
VALUE = "x" * 1030
SECRET = "a secret that must leave the files " * 40


class Server(Cluster):
    def __init__(self, program: str, mib: int) -> None:
        super().__init__(program)
        self.mib = mib

    def line(self, n: int) -> list[str]:
        return ["prlimit", f"--data={self.mib << 20}", "--core=0", *super().line(n)]

    def report(self, step: str) -> None:
        assert self.processes[0].poll() is None, f"{step}: {self.log()[-1000:]}"
        status = Path(f"/proc/{self.processes[0].pid}/status").read_text()
        resident = int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) >> 10
        print(f"{time.strftime('%X')} {step}: {resident} MiB resident")

    def run(self, *words: str) -> subprocess.CompletedProcess[bytes]:
        line = [self.binary, *words, "--endpoint", self.urls[0]]
        return subprocess.run(line, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)

    def count(self) -> int:
        return int(self.call("GET kv?prefix=k/&count&timeout=60s")["count"])


def send(line: str, body: str, server: Server) -> None:
    """Sends a request with each number in the place of `#`, until the quota refuses one."""
    host, port = server.http[0].split(":")
    length, numbers = len(body.replace("#", "0" * 8)), itertools.count()
    request = f"{line} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n{body}"
    with ExitStack() as stack:
        connect = partial(socket.create_connection, (host, int(port)))
        links = [stack.enter_context(connect()) for _ in range(100)]
        answers: list[bytes] = []
        while not any(it.startswith(b"HTTP/1.1 507") for it in answers):
            for link in links:
                link.sendall(request.replace("#", f"{next(numbers):08}").encode())
            answers = [receive(link) for link in links]


def receive(link: socket.socket) -> bytes:
    answer = b""
    while not answer.endswith(b"}\n"):
        more = link.recv(1 << 16)
        assert more, "the server has closed a connection"
        answer += more
    return answer


def load(server: Server) -> None:
    file = server.path / "keys.jsonl"
    for first in itertools.count(0, 20_000):
        numbers = range(first, first + 20_000)
        file.write_text("".join(f'{{"key":"k/{n:08}","value":"{VALUE}"}}\n' for n in numbers))
        done = server.run("import", str(file))
        if done.returncode:
            assert b"quota" in done.stderr, done.stderr
            return


MIXED = [{"put": {"key": "k/#", "value": VALUE}}, {"put": {"key": "last", "value": "1"}}]
SHAPES: dict[str, Callable[[Server], None]] = {
    "single puts": partial(send, "PUT /v1/kv/k/#", VALUE),
    "mixed transactions": partial(send, "POST /v1/transactions", json.dumps({"then": MIXED})),
    "imports": load,
    "queue items": partial(send, "POST /v1/kv?prefix=k/", VALUE),
}


def check(server: Server, fill: Callable[[Server], None]) -> None:
    server.call("PUT kv/secret", body=SECRET)
    fill(server)
    quota, keys = server.call("GET quotas")["memory"], server.count()
    assert quota["used"] > 0.8 * quota["limit"], quota
    server.report(f"{keys} keys")
    saved = server.run("snapshot", "save", "-")
    assert saved.returncode == 0, saved.stderr
    server.report("backed up")
    erased = server.run("compact", str(server.call("DELETE kv?prefix=secret")["index"]))
    assert erased.returncode == 0, erased.stderr
    found = ["grep", "-rlF", SECRET[:40], server.path / "server-1"]
    assert subprocess.run(found, capture_output=True, check=False).stdout == b""
    server.report("erased")
    server.kill(0)
    server.restart(0)
    assert server.count() == keys
    assert server.page("prefix=k/&limit=1")["items"][0]["value"] == VALUE
    server.report("restarted")


for size, shape in itertools.product(map(int, sys.argv[2:] or [256, 1024]), SHAPES):
    print(f"== {size} MiB, {shape}")
    with Server(sys.argv[1], size) as small:
        check(small, SHAPES[shape])
