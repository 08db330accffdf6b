"""Fills all limits of one server at once. It must refuse clearly, live, and keep sessions.

    full.py PROGRAM [MIB]...
"""

import itertools
import json
import re
import resource
import socket
import ssl
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException, HTTPResponse
from pathlib import Path

from testkit import HOST, Cluster, eventually

LARGE = b"x" * 1_000_000
BROKEN = (OSError, HTTPException)


class Server(Cluster):
    def __init__(self, program, mib):
        # All clients share the admin's token. That is the only tuning.
        super().__init__(program, secure=True, etcd=True, flags="--connections-per-token 65536")
        self.mib, self.sources = mib, itertools.cycle(f"127.0.2.{n}" for n in range(1, 200))

    def prepare(self):
        super().prepare()
        self.trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # Checking the certificate would take most of the run.
        self.trust.check_hostname, self.trust.verify_mode = False, ssl.CERT_NONE

    def line(self, n):
        # As many threads as this server would take on the largest machine.
        threads = ["env", f"ASYNC_STD_THREAD_COUNT={min(4, max(1, self.mib // 256))}"]
        return [*threads, "prlimit", f"--data={self.mib << 20}", "--core=0", *super().line(n)]

    def kib(self, name):
        status = Path(f"/proc/{self.processes[0].pid}/status").read_text()
        found = re.search(rf"{name}:\s*(\d+)", status)
        assert found, f"the server has exited: {self.log()[-1000:]}"
        return int(found[1])

    def report(self, step):
        resident, mapped = self.kib("RssAnon") >> 10, self.kib("VmData") >> 10
        print(f"{time.strftime('%X')} {step}: {resident} MiB resident, {mapped} mapped")

    def send(self, line, body=b"", header="", link=None, missing=0):
        """Sends a request without its last bytes, and returns its connection."""
        if not link:
            port = int((self.etcd if "/v3/" in line else self.http)[0].split(":")[1])
            link = socket.create_connection((HOST, port), 30, (next(self.sources), 0))
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            link = self.trust.wrap_socket(link, server_hostname=HOST)
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = [f"{line} HTTP/1.1", f"Host: {HOST}", f"Authorization: Bearer {self.token}", header]
        head += [f"Content-Length: {len(body) + missing}", "\r\n"]
        link.sendall("\r\n".join(filter(None, head)).encode() + body)
        return link

    def ask(self, *request):
        with self.send(*request) as link:
            return receive(link)[0]

    def fill(self, step, request, most=10**9):
        """Sends numbered requests until a limit of the state refuses one. Returns its name."""
        numbers, refusals, end = iter(range(most)), [], time.monotonic() + 300

        def lane(_):
            link = None
            for number in itertools.takewhile(lambda _: not refusals, numbers):
                try:
                    answer, closes = receive(link := self.send(*request(number), link=link))
                except BROKEN:  # Its connection was shed.
                    answer, closes = {}, self.kib("VmData")
                assert time.monotonic() < end, f"{step}: {number}: {answer}"
                link = None if closes else link
                if "code" in answer and not re.match("conn|desc|http_|pend", cause(answer)):
                    refusals.append(cause(answer))

        list(ThreadPoolExecutor(8).map(lane, range(8)))
        self.report(f"{step} {set(refusals) or ''}")
        return refusals and refusals[0]


def receive(link):
    (response := HTTPResponse(link)).begin()
    return json.load(response), response.will_close


def cause(problem):
    assert problem["retryable"] and problem["status"] in (429, 503, 507), problem
    return problem.get("limit_name") or problem.get("quota") or problem["code"]


def crowd(server):
    """Opens long polls until one is refused."""
    line, polls = "GET /v1/changes?prefix=quiet/&wait=", []
    while "code" not in (probe := server.ask(line + "1ms")):
        polls += ThreadPoolExecutor(2).map(server.send, [line + "5m"] * 50)
    assert cause(probe) in ("connection_bytes", "descriptors"), probe
    server.report(f"{len(polls)} long polls, up to {cause(probe)}")
    return polls


def causes(polls):
    """Closes long polls, and counts why they have ended."""
    found = Counter()
    for link in polls:
        with link, suppress(ssl.SSLWantReadError):
            link.setblocking(False)
            answer = json.loads(link.recv(4096).partition(b"\r\n\r\n")[2])
            # On a slow machine, the first polls reach the end of their five minutes.
            if answer.get("changes") != []:
                found[cause(answer)] += 1
    return found


def hold(server, line, over):
    """Holds a lock as a script does, with a new connection for each request."""
    session = server.ask("POST /v1/sessions", {"timeout": "10s"})["session"]
    server.ask(f"PUT /v1/locks/{session}?session={session}")
    while not over.wait(1):
        with suppress(*BROKEN):
            server.ask(line.format(session))
    return session


def fill_state(server):
    # Only values below 1 KiB take memory.
    def small(n):
        puts = [{"put": {"key": f"small/{n}/{it}", "value": "x" * 1000}} for it in range(10)]
        return "POST /v1/transactions", {"then": puts}

    server.fill("history", lambda n: small(n % 50), server.mib * 20)
    ids = [server.ask("POST /v1/sessions", {"timeout": "1h"}) for _ in range(server.mib // 4)]
    ids = [it["session"] for it in ids if "session" in it]
    for n, session in enumerate(ids):
        server.ask(f"POST /v1/sessions/{session}/watches", {"key": f"e{n}", "values": True})
    server.fill("events", lambda n: (f"PUT /v1/kv/e{n % len(ids)}", LARGE[:50_000]), len(ids) * 15)
    read = {"then": [{"get": {"key": "large"}}]}
    line = "POST /v1/transactions?session={}"
    server.fill("answers", lambda n: (line.format(ids[n]), read, "Copycat-Sequence: 1"), len(ids))
    line = "PUT /v1/kv/e0?return"
    assert server.fill("saved responses", lambda n: (line, LARGE[:50_000], f"Idempotency-Key: {n}"))
    assert server.fill("data", small) == "memory"
    session = {"timeout": "1h", "name": "n" * 100}
    assert server.fill("sessions", lambda _: ("POST /v1/sessions", session)) == "sessions"


def fill_buffers(server):
    """Returns connections that send half of a request, or do not read their responses."""
    key, links = "bGFyZ2U=", []
    both = [{"request_range": {"key": key}}, {"request_delete_range": {"key": "eA=="}}]
    for _ in range(server.mib // 2):
        for line, body, missing in [
            ("GET /v1/kv/large", b"", 0),
            ("POST /v1/transactions", {"then": [{"get": {"key": "large"}}]}, 0),
            ("PUT /v1/kv/large", LARGE[1:], 1),
            ("POST /v3/kv/range", {"key": key}, 0),
            ("POST /v3/kv/txn", {"success": both}, 0),
            ("POST /v3/kv/put", b'{"value":"' + LARGE, 1),
        ]:
            with suppress(*BROKEN):
                links.append(server.send(line, body, missing=missing))
    server.report("buffers")
    return links


def run(server, over):
    lines = ["POST /v1/sessions/{}/keep-alive", "GET /v1/sessions/{}/events?wait=3s"] * 3
    holders = ThreadPoolExecutor(len(lines)).map(lambda it: hold(server, it, over), lines)
    server.ask("PUT /v1/kv/large", LARGE)
    before, polls = server.kib("RssAnon"), crowd(server)
    print(f"a long poll takes {(server.kib('RssAnon') - before) * 1.024 / len(polls):.1f} kB")
    time.sleep(11)
    causes(polls[-200:])  # This frees descriptors for the writers.
    fill_state(server)
    assert set(shed := causes(polls[:-200])) == {"connection_bytes"}, shed
    links = fill_buffers(server) + crowd(server) + fill_buffers(server)
    server.ask("POST /v1/snapshots")
    time.sleep(11)
    for link in links:
        link.close()
    eventually(lambda: "code" not in server.ask("GET /v1/changes?wait=1ms"), "free seats")
    over.set()
    for session in holders:
        assert (lock := server.ask(f"GET /v1/locks/{session}")).get("holders"), lock
    server.report("all locks are held")


resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
for size in map(int, sys.argv[2:] or [256, 1024]):
    print(f"== {size} MiB")
    with Server(sys.argv[1], size) as small:
        try:
            run(small, done := threading.Event())
        finally:
            done.set()
