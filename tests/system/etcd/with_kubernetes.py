"""kube-apiserver with mutual TLS and tokens: no watch misses an event while leaders are killed."""

import json
import secrets
import threading
from contextlib import suppress
from typing import Any

from apiserver import PORT, start_apiserver
from cluster import Client, Cluster
from servers import PROGRAM, isolate, sh, until


def identify(item: Any) -> tuple[int, str]:
    return int(item["metadata"]["resourceVersion"]), item["metadata"]["name"]


class Traffic:
    """Creates objects of one kind, and watches them."""

    def __init__(self, api: Client, kind: str) -> None:
        self.api, self.kind, self.path = api, kind, f"/api/v1/namespaces/test/{kind}"
        self.created: list[tuple[int, str]] = []
        self.seen: list[tuple[int, str]] = []
        self.first = api.call(PORT, self.path)["metadata"]["resourceVersion"]
        self.stop = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)
        self.writer.start()
        threading.Thread(target=self.watch, daemon=True).start()

    def create(self) -> tuple[int, str]:
        return identify(self.api.call(PORT, self.path, {"metadata": {"generateName": "o-"}}))

    def write(self) -> None:
        while not self.stop.wait(0.03):
            # The final list shows whether a failed request took effect.
            with suppress(OSError):
                self.created.append(self.create())

    def watch(self) -> None:
        while True:
            after = self.seen[-1][0] if self.seen else self.first
            for line in self.api.open(PORT, f"{self.path}?watch=1&resourceVersion={after}"):
                event = json.loads(line)
                assert event["type"] == "ADDED", event
                self.seen.append(identify(event["object"]))

    def check(self) -> None:
        self.stop.set()
        self.writer.join()
        last = until("a write after the kills", self.create)
        until(f"the last event of {self.kind}", lambda: last in self.seen, 30)
        stored = sorted(map(identify, self.api.call(PORT, self.path)["items"]))
        assert self.created and set(self.created) <= set(stored), "a write was lost"
        assert self.seen == stored, f"the events differ: {set(self.seen) ^ set(stored)}"
        print(f"kubernetes: the watch of {self.kind} saw all {len(stored)} objects in order")


isolate()
cluster = Cluster(secure=True)
sh(f"{PROGRAM} cert client certs kube")
cluster.command("auth role put kube --keys =write --sessions")
cluster.command("auth token create cert@kube --role kube")

api = Client("certs/ca.crt", secrets.token_hex())
start_apiserver(api)
api.call(PORT, "/api/v1/namespaces", {"metadata": {"name": "test"}})
record = cluster.client.call(8701, "/v1/kv?key=/registry/namespaces/test&meta")
assert record["changed_by"] == "cert@kube", record

loads = [Traffic(api, kind) for kind in ("configmaps", "secrets")]
until("the first events", lambda: all(load.seen for load in loads))
cluster.kill_leaders(downtime=4)
for load in loads:
    load.check()
