"""Client libraries: etcd's gRPC for both systems, Copycat's packages, and its native client."""

import os
import queue
import subprocess
from pathlib import Path
from typing import Any

import copycat  # type: ignore[import-not-found]
from testkit import ENVIRONMENT

from ..client import grpc, rpc
from .systems import System
from .way import Way, names
from .web import end_of


class Grpc(Way):
    NAME = "gRPC"

    def __init__(self, system: System, n: int) -> None:
        super().__init__(system, n)
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        if system.ca:
            trust = grpc.ssl_channel_credentials(Path(system.ca).read_bytes())
            self.channel = grpc.secure_channel(system.etcd[n], trust, options)
        else:
            self.channel = grpc.insecure_channel(system.etcd[n], options)
        self.callback(self.channel.close)
        self.token = {"metadata": [("token", system.token)] if system.token else []}
        self.kv, self.leases = rpc.KVStub(self.channel), rpc.LeaseStub(self.channel)

    def under(self, prefix: str) -> dict[str, bytes]:
        return {"key": prefix.encode(), "range_end": end_of(prefix).encode()}

    def get(self, key: str) -> int:
        return len(self.kv.Range(rpc.RangeRequest(key=key.encode()), **self.token).kvs[0].value)

    def put(self, key: str, value: str) -> None:
        self.kv.Put(rpc.PutRequest(key=key.encode(), value=value.encode()), **self.token)

    def txn(self, prefix: str, count: str, value: str) -> None:
        puts = [{"key": key.encode(), "value": value.encode()} for key in names(prefix, count)]
        self.kv.Txn(rpc.TxnRequest(success=[{"request_put": it} for it in puts]), **self.token)

    def items(self, prefix: str) -> int:
        return len(self.kv.Range(rpc.RangeRequest(**self.under(prefix)), **self.token).kvs)

    def delete(self, prefix: str) -> int:
        request = rpc.DeleteRangeRequest(**self.under(prefix))
        return int(self.kv.DeleteRange(request, **self.token).deleted)

    def lock(self, name: str) -> None:
        """Takes a free lock as etcd's clients do."""
        lease = self.leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=60), **self.token).ID
        key = f"{name}/{lease:x}".encode()
        first = self.under(f"{name}/") | {"limit": 1, "sort_target": 2, "sort_order": 1}
        steps = [{"request_put": {"key": key, "lease": lease}}, {"request_range": first}]
        is_new = {"key": key, "target": 1, "create_revision": 0}
        assert self.kv.Txn(rpc.TxnRequest(compare=[is_new], success=steps), **self.token).succeeded
        self.leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), **self.token)

    def watch(self, key: str) -> None:
        requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        requests.put(rpc.WatchRequest(create_request={"key": key.encode()}))
        self.callback(requests.put, None)
        self.events = rpc.WatchStub(self.channel).Watch(iter(requests.get, None), **self.token)
        assert next(self.events).created

    def event(self) -> None:
        assert next(self.events).events

    def backup(self) -> None:
        for _ in rpc.MaintenanceStub(self.channel).Snapshot(rpc.SnapshotRequest(), **self.token):
            pass


class Python(Way):
    NAME = "Python"

    def __init__(self, system: System, n: int) -> None:
        super().__init__(system, n)
        client = copycat.Client(system.urls[n], token=system.token or None, ca=system.ca or None)
        self.client = self.enter_context(client)

    def get(self, key: str) -> int:
        item = self.client.get(key)
        return len(item.value) if item else 0

    def put(self, key: str, value: str) -> None:
        self.client.put(key, value)

    def txn(self, prefix: str, count: str, value: str) -> None:
        self.client.transaction(then=[copycat.txn.put(key, value) for key in names(prefix, count)])

    def items(self, prefix: str) -> int:
        return len(self.client.list(prefix))

    def delete(self, prefix: str) -> int:
        return int(self.client.delete_prefix(prefix))

    def lock(self, name: str) -> None:
        with self.client.lock(name):
            pass

    def watch(self, key: str) -> None:
        self.updates = self.client.watch(key, exact=True)
        self.event()

    def event(self) -> None:
        next(self.updates)

    def queue(self, prefix: str) -> None:
        self.client.push(prefix, "job")
        assert self.client.pop(prefix)

    def document(self, prefix: str) -> int:
        return len(next(self.client.watch_document(prefix)))

    def history(self, key: str) -> int:
        return len(self.client.history(key))

    def undo(self, index: str) -> None:
        self.client.undo(int(index))


class Remote(Way):
    """A process that reads `OPERATION TIMES WORD...`, and answers with the last result or `-`."""

    OPERATIONS = "get put txn items delete lock watch event queue"

    def __init__(self, system: System, n: int) -> None:
        super().__init__(system, n)
        self.process = self.enter_context(subprocess.Popen(
            self.line(), env=ENVIRONMENT | self.environment(), text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
        ))

    def line(self) -> list[str]:
        raise NotImplementedError

    @classmethod
    def has(cls, operation: str) -> bool:
        return operation in cls.OPERATIONS.split()

    def call(self, operation: str, words: tuple[str, ...], times: int = 1) -> int | None:
        assert self.process.stdin and self.process.stdout
        print(operation, times, *words, file=self.process.stdin, flush=True)
        result = self.process.stdout.readline().strip()
        return None if result == "-" else int(result)


class TypeScript(Remote):
    NAME, OPERATIONS = "TypeScript", f"{Remote.OPERATIONS} document history undo"

    def line(self) -> list[str]:
        return ["node", os.environ["BENCH_TYPESCRIPT"]]


class Native(Remote):
    NAME = "native"

    def line(self) -> list[str]:
        return [os.environ["BENCH_NATIVE"], self.system.peers[self.n]]
