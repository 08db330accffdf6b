#!/usr/bin/env python3
"""The cost of history: memory and disk under overwrites, past reads, and long listings."""

import argparse
import http.client
import json
import statistics
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from overheads import HOST, MIB, Leader, cluster

BATCH = 1000


class Connection(http.client.HTTPConnection):
    def call(self, path: str, body: bytes | None = None, accept: str = "*/*") -> None:
        self.request("POST" if body else "GET", path, body, {"Accept": accept})
        answer = self.getresponse()
        text = answer.read()
        if answer.status >= 300:
            raise OSError(f"{path}: {answer.status} {text.decode()}")


def batch(prefix: str) -> bytes:
    puts = ({"key": f"{prefix}{n:04}", "value": "x" * 100} for n in range(BATCH))
    return json.dumps([{"command": {"put": put}} for put in puts]).encode()


def ratio(first: Callable[[], None], second: Callable[[], None], rounds: int) -> float:
    """Returns the median time of the second call relative to the first, taken in turns."""

    def timed(call: Callable[[], None]) -> float:
        begin = time.perf_counter()
        call()
        return time.perf_counter() - begin

    return statistics.median(timed(second) / timed(first) for _ in range(rounds))


def footprint(leader: Leader) -> str:
    process = Path(f"/proc/{leader.pid}")
    arguments = (process / "cmdline").read_text().split("\0")
    data = Path(arguments[arguments.index("--data") + 1])
    time.sleep(1)
    disk = sum(file.stat().st_size for file in data.iterdir()) // MIB
    memory = int((process / "status").read_text().split("RssAnon:")[1].split()[0]) // 1024
    return f"{memory} MiB of memory, {disk} MiB on disk"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--overwrites", type=int, default=10_000_000)
    arguments = parser.parse_args()
    with cluster(arguments.program, more=["--changes", "64MiB"]) as leader:
        call = Connection(HOST, leader.port).call
        leader.call("PUT /v1/kv/rare", 1)
        body, step = batch("hot/"), arguments.overwrites // 5
        for part in range(1, 6):
            for _ in range(step // BATCH):
                call("/v1/commands", body)
            print(f"after {part * step} overwrites: {footprint(leader)}", flush=True)
        # The worst case: the key's next change is at the far end of a full history.
        leader.call("PUT /v1/kv/rare", 2)
        read = "/v1/kv/rare?consistency=sequential"
        past = f"{read}&at={leader.call('GET /v1/history')['oldest']}"
        times = ratio(partial(call, read), partial(call, past), 1000)
        print(f"a past read against a current one: {times:.2f}")
        for n in range(200):
            call("/v1/commands", batch(f"list/{n % 10}/{n}/"))
        few, many = (
            partial(call, f"/v1/kv?prefix={prefix}", None, "application/x-ndjson")
            for prefix in ("list/0/", "list/")
        )
        print(f"a listing of 200,000 keys against 20,000: {ratio(few, many, 5):.1f}")


if __name__ == "__main__":
    main()
