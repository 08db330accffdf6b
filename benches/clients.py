"""The Python package against bare httpx, with a long queue, and with a frozen endpoint.

`make client-rates` runs it with the wheel installed and tests/clients/scenarios on the path.
"""

import argparse
import asyncio
import shlex
import signal
import statistics
import subprocess
import time
from collections.abc import Awaitable, Callable

import copycat
import httpx
from servers import Cluster

VALUE = b"x" * 100
CALLS = 100


async def seconds(call: Callable[[], object]) -> float:
    begun = time.perf_counter()
    for _ in range(CALLS):
        result = call()
        if isinstance(result, Awaitable):
            result = await result
        if isinstance(result, httpx.Response):
            result.raise_for_status()
    return time.perf_counter() - begun


def worker(client: copycat.Client, jobs: int) -> Callable[[], None]:
    """Fills a queue. Returns a function that claims a job and gives it back."""
    prefix = f"jobs-{jobs}/"
    for first in range(0, jobs, 100):
        keys = (f"{prefix}{n:020}" for n in range(first, first + 100))
        client.transaction(then=[copycat.txn.put(key, VALUE) for key in keys])

    def claim() -> None:
        job = client.claim(prefix)
        assert job
        job.release()

    return claim


async def measure(cluster: Cluster, rounds: int) -> None:
    async def compare(name: str, ours: Callable[[], object], base: Callable[[], object]) -> None:
        ratios = []
        for n in range(rounds + 1):
            took = {call: await seconds(call) for call in ((ours, base) if n % 2 else (base, ours))}
            ratios.append(took[base] / took[ours])
        # The first round opens the connections, and finds the frozen endpoint.
        low, median, high = statistics.quantiles(ratios[1:], method="inclusive")
        print(f"| {name} | {median:.2f} | {low:.2f} to {high:.2f} |")

    leader = cluster.leader()
    endpoint, url = cluster.urls[leader], f"{cluster.urls[leader]}/v1/kv/k"

    async def against_httpx(
        name: str, ours: copycat.Client | copycat.AsyncClient,
        bare: httpx.Client | httpx.AsyncClient,
    ) -> None:
        await compare(
            f"{name} put / httpx", lambda: ours.put("k", VALUE),
            lambda: bare.put(url, content=VALUE),
        )
        await compare(f"{name} get / httpx", lambda: ours.get("k"), lambda: bare.get(url))

    print("| Ratio of rates, one caller | Median | Quartiles |\n|---|---|---|")
    async with copycat.AsyncClient(endpoint) as ours, httpx.AsyncClient(trust_env=False) as theirs:
        await against_httpx("asyncio", ours, theirs)
    with copycat.Client(endpoint) as direct, httpx.Client(trust_env=False) as bare:
        await against_httpx("sync", direct, bare)
        name = "claim with 100,000 waiting jobs / with 10,000"
        await compare(name, worker(direct, 100_000), worker(direct, 10_000))
        cluster.processes[leader - 1].send_signal(signal.SIGSTOP)
        with copycat.Client([cluster.urls[leader - 1], endpoint]) as detour:
            name = "get with a frozen first endpoint / without"
            await compare(name, lambda: detour.get("k"), lambda: direct.get("k"))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=20, help="at least 2")
    parser.add_argument("--also", help="another benchmark, which gets the leader and the rounds")
    args = parser.parse_args()
    with Cluster(args.binary, size=3) as servers:
        if args.also:
            arguments = [servers.urls[servers.leader()], str(args.rounds)]
            subprocess.run(shlex.split(args.also) + arguments, check=True)
        asyncio.run(measure(servers, max(args.rounds, 2)))
