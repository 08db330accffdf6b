"""Plain HTTP: Copycat's API, Consul's with consistent reads, and etcd's JSON gateway."""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from functools import cached_property
from itertools import islice
from typing import Any

from .systems import System
from .way import Way, names
from .wire import Connection


def coded(text: str) -> str:
    return b64encode(text.encode()).decode()


def end_of(prefix: str) -> str:
    return prefix[:-1] + chr(ord(prefix[-1]) + 1)


class Web(Way):
    NAME = "HTTP"
    BATCH = 64

    def __init__(self, system: System, n: int) -> None:
        super().__init__(system, n)
        self.waiters: list[Connection] = []

    @cached_property
    def link(self) -> Connection:
        """A server soon closes a connection that has never had a request."""
        return self.connect()

    def ask(self, request: str, body: str = "") -> bytes:
        return self.link.ask(request, body)

    def connect(self) -> Connection:
        return self.enter_context(closing(self.system.connect(self.n)))

    def json(self, request: str, body: object = None) -> Any:
        return json.loads(self.ask(request, "" if body is None else json.dumps(body)))

    def write(self, keys: list[str], value: str) -> None:
        raise NotImplementedError

    def txn(self, prefix: str, count: str, value: str) -> None:
        self.write(names(prefix, count), value)

    def load(self, prefix: str, count: int, value: str) -> None:
        keys, step = names(prefix, count), max(1, min(self.BATCH, 300_000 // len(value)))
        for at in range(0, count, step):
            self.write(keys[at : at + step], value)

    def many(self, count: str) -> Iterator[Connection]:
        """Connects one at a time, so that each has its request before a server closes it."""
        yield from self.waiters
        while len(self.waiters) < int(count):
            self.waiters.append(self.connect())
            yield self.waiters[-1]

    def woken(self) -> int:
        return sum(bool(it.receive()) for it in self.waiters)


class CopycatWeb(Web):
    BATCH = 128

    def __init__(self, system: System, n: int) -> None:
        super().__init__(system, n)
        self.cursors: list[tuple[int, int]] = []

    def get(self, key: str) -> int:
        return len(self.ask(f"GET /v1/kv/{key}"))

    def put(self, key: str, value: str) -> None:
        self.ask(f"PUT /v1/kv/{key}", value)

    def write(self, keys: list[str], value: str) -> None:
        puts = [{"put": {"key": key, "value": value}} for key in keys]
        self.ask("POST /v1/transactions", json.dumps({"then": puts}))

    def items(self, prefix: str) -> int:
        return self.ask(f"GET /v1/kv?prefix={prefix}").count(b'"key"')

    def delete(self, prefix: str) -> int:
        return int(self.json(f"DELETE /v1/kv?prefix={prefix}")["deleted"])

    def hold(self, name: str) -> int:
        return int(self.json(f"PUT /v1/locks/{name}?ttl=1h")["session"])

    def lock(self, name: str) -> None:
        self.ask(f"DELETE /v1/locks/{name}?session={self.hold(name)}")

    def index(self) -> int:
        return int(self.json("GET /v1/kv?prefix=none/")["index"])

    def poll(self, key: str, count: str) -> None:
        request = f"GET /v1/kv/{key}?wait=1m&after={self.index()}"
        for link in self.many(count):
            link.send(request)

    def subscribe(self, key: str, count: str) -> None:
        while len(self.cursors) < int(count):
            session = self.json("POST /v1/sessions", {"timeout": "1h"})["session"]
            self.json(f"POST /v1/sessions/{session}/watches", {"key": key, "values": True})
            self.cursors.append((session, 0))
        for link, (session, after) in zip(self.many(count), self.cursors, strict=True):
            link.send(f"GET /v1/sessions/{session}/events?wait=1m&after={after}")

    def notified(self) -> int:
        pages = [it.receive() for it in self.waiters]
        after = json.loads(pages[0])["event_index"]
        self.cursors = [(session, after) for session, _ in self.cursors]
        return sum(b'"put"' in it for it in pages)

    def queue(self, prefix: str) -> None:
        self.ask(f"POST /v1/kv?prefix={prefix}", "job")
        self.ask(f"DELETE /v1/kv?prefix={prefix}&limit=1&return")

    def deploy(self, prefix: str, file: str) -> None:
        with open(file) as text:
            self.ask(f"PUT /v1/kv?prefix={prefix}&format=json&prune", text.read())

    def document(self, prefix: str) -> int:
        return self.ask(f"GET /v1/kv?prefix={prefix}&format=json").count(b'":')

    def history(self, key: str) -> int:
        return self.ask(f"GET /v1/history/{key}").count(b'"kind"')

    def undo(self, index: str) -> None:
        self.json("POST /v1/undo", {"index": int(index)})

    def backup(self) -> None:
        self.ask("GET /v1/snapshots/latest")


class ConsulWeb(Web):
    def get(self, key: str) -> int:
        return len(self.ask(f"GET /v1/kv/{key}?raw&consistent"))

    def put(self, key: str, value: str) -> None:
        self.ask(f"PUT /v1/kv/{key}", value)

    def write(self, keys: list[str], value: str) -> None:
        value = coded(value)
        sets = [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys]
        self.ask("PUT /v1/txn", json.dumps(sets))

    def items(self, prefix: str) -> int:
        return self.ask(f"GET /v1/kv/{prefix}?recurse&consistent").count(b'"Key"')

    def delete(self, prefix: str) -> None:
        self.ask(f"DELETE /v1/kv/{prefix}?recurse")

    def hold(self, name: str) -> str:
        session = {"TTL": "3600s", "LockDelay": "0s", "Checks": []}
        created = str(self.json("PUT /v1/session/create", session)["ID"])
        assert self.json(f"PUT /v1/kv/{name}?acquire={created}")
        return created

    def lock(self, name: str) -> None:
        self.ask(f"PUT /v1/session/destroy/{self.hold(name)}")

    def poll(self, key: str, count: str) -> None:
        self.get(key)
        index = self.link.last[b"x-consul-index"].decode()
        for link in self.many(count):
            link.send(f"GET /v1/kv/{key}?raw&wait=1m&index={index}")

    subscribe, notified = poll, Web.woken

    def backup(self) -> None:
        self.ask("GET /v1/snapshot")


class EtcdWeb(Web):
    BATCH = 128

    def under(self, prefix: str) -> str:
        return json.dumps({"key": coded(prefix), "range_end": coded(end_of(prefix))})

    def get(self, key: str) -> None:
        assert b'"kvs"' in self.ask("POST /v3/kv/range", json.dumps({"key": coded(key)}))[:400]

    def put(self, key: str, value: str) -> None:
        self.ask("POST /v3/kv/put", f'{{"key":"{coded(key)}","value":"{coded(value)}"}}')

    def write(self, keys: list[str], value: str) -> None:
        value = coded(value)
        puts = [{"request_put": {"key": coded(key), "value": value}} for key in keys]
        self.ask("POST /v3/kv/txn", json.dumps({"success": puts}))

    def items(self, prefix: str) -> int:
        return self.ask("POST /v3/kv/range", self.under(prefix)).count(b'"key"')

    def delete(self, prefix: str) -> int:
        return int(json.loads(self.ask("POST /v3/kv/deleterange", self.under(prefix)))["deleted"])

    def hold(self, name: str) -> str:
        lease = str(self.json("POST /v3/lease/grant", {"TTL": 3600})["ID"])
        self.json("POST /v3/lock/lock", {"name": coded(name), "lease": lease})
        return lease

    def lock(self, name: str) -> None:
        self.json("POST /v3/lease/revoke", {"ID": self.hold(name)})

    def poll(self, key: str, count: str) -> None:
        """A stream stays open, and needs no request for the next change."""
        for link in islice(self.many(count), len(self.waiters), None):
            link.send("POST /v3/watch", json.dumps({"create_request": {"key": coded(key)}}))
            link.head()
            self.message(link)

    def message(self, link: Connection) -> bool:
        while not link.chunk().endswith(b"\n"):
            pass
        return True

    def woken(self) -> int:
        return sum(map(self.message, self.waiters))

    subscribe, notified = poll, woken
