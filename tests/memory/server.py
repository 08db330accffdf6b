"""A server with 256 MiB that is filled to its quota, and the measurement of its memory."""

import json
import re
import secrets
import socket
import threading
from http.client import HTTPException, HTTPResponse
from pathlib import Path

from testkit import HOST, Cluster

MIB = 1 << 20
BROKEN = (OSError, HTTPException)
# JSON takes six bytes for each of these.
HUGE = b"\x01" * MIB
# The limits under which a server reserves memory for requests.
RESERVED = re.compile(r"(http|etcd)_(in|out)_bytes|(connection|pending|etcd_watch)_bytes")


class Server(Cluster):
    def __init__(self, program):
        flags = "--admin-token-file admin.token --connections-per-token 65536"
        super().__init__(program, etcd=True, flags=flags)

    def prepare(self):
        self.token = f"ct_{secrets.token_hex(24)}"
        (self.path / "admin.token").write_text(self.token)

    def line(self, n):
        one_thread = ["env", "-u", "ASYNC_STD_THREAD_COUNT"]
        return [*one_thread, "prlimit", f"--data={256 * MIB}", "--core=0", *super().line(n)]

    def send(self, line, body=b"", header="", is_etcd=False, buffer=None):
        """Sends a request, and returns its connection."""
        link = socket.socket()
        link.settimeout(60)
        if buffer:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer)
        body = body if isinstance(body, bytes) else json.dumps(body, separators=",:").encode()
        head = [f"{line} HTTP/1.1", f"Host: {HOST}", f"Authorization: Bearer {self.token}", header]
        head += [f"Content-Length: {len(body)}", "\r\n"]
        try:
            link.connect((HOST, int((self.etcd if is_etcd else self.http)[0].split(":")[1])))
            link.sendall("\r\n".join(filter(None, head)).encode() + body)
        except (BrokenPipeError, ConnectionResetError):
            pass  # It has refused the body, and its response may still be there.
        return link

    def fetch(self, *request, **more):
        with self.send(*request, **more) as link:
            (response := HTTPResponse(link)).begin()
            return response.read().decode()

    def ask(self, *request, **more):
        return json.loads(self.fetch(*request, **more))

    def put_all(self, keys, value="v", **more):
        """Puts keys in batches. Returns false once the quota refuses one."""
        keys = list(keys)
        for first in range(0, len(keys), 1000):
            puts = [{"key": key, "value": value, **more} for key in keys[first : first + 1000]]
            answer = self.ask("POST /v1/commands", [{"command": {"put": put}} for put in puts])
            if "quota" in answer:
                return False
            assert "code" not in answer, answer
        return True

    def fill(self):
        """Stores the data that the shapes name, and then small keys up to the quota."""
        for n in range(14):
            self.ask(f"PUT /v1/kv/huge/{n}", HUGE)
        numbers = b"[" + b"0," * (MIB // 2 - 2) + b"0]"
        self.ask("PUT /v1/kv/lists/0", numbers, "Content-Type: application/json")
        assert self.put_all(f"tiny/{n}" for n in range(100_000))
        assert self.put_all(f"deep/{n}/{'a/' * 30}k" for n in range(40_000))
        self.sessions = []
        for n in range(1000):
            session = self.ask("POST /v1/sessions", {"timeout": "1h", "name": "n" * 100})["session"]
            self.sessions.append(session)
            held = self.ask(f"PUT /v1/locks/{n}?session={session}", HUGE[:1000])
            assert "code" not in held, held
        self.lease = self.ask("POST /v3/lease/grant", {"TTL": 3600}, is_etcd=True)["ID"]
        self.first_index = self.ask("PUT /v1/kv/first", b"v")["index"]
        assert not self.put_all(f"rest/{n}" for n in range(400_000))
        # Writes of a few megabytes must get as far as the log.
        self.ask("DELETE /v1/kv?prefix=rest/&limit=10000")

    def resident(self):
        status = Path(f"/proc/{self.processes[0].pid}/status").read_text()
        found = re.search(r"RssAnon:\s*(\d+)", status)
        assert found, f"the server has exited: {self.log()[-1000:]}"
        return int(found[1]) * 1024

    def reserved(self):
        usages = self.ask("GET /v1/server/limits").get("limits", [])
        return sum(it["used"] for it in usages if RESERVED.fullmatch(it["limit"]["name"]))


class Peak:
    """Samples a figure in the background, and keeps its growth."""

    def __init__(self, read, interval):
        self.read, self.interval = read, interval
        self.growth, self.over = 0, threading.Event()

    def __enter__(self):
        self.first = self.read()
        self.thread = threading.Thread(target=self.sample)
        self.thread.start()
        return self

    def sample(self):
        while not self.over.wait(self.interval):
            try:
                self.growth = max(self.growth, self.read() - self.first)
            except (AssertionError, ValueError, *BROKEN):
                continue  # The caller finds out whether the server runs.

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()
