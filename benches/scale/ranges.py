"""Loads that read much data, or old data."""

import tempfile

from testkit.etcd import ETCD

from .client import PAGE, in_parallel, keys, rpc, under
from .servers import Server
from .trial import Trial

VALUE = 3072


async def save_backup(server: Server) -> None:
    if server.program == ETCD:
        async for _ in server.client.maintenance.Snapshot(rpc.SnapshotRequest()):
            pass
    else:
        with tempfile.TemporaryDirectory() as folder:
            server.command(f"snapshot save {folder}/backup")


async def backup(trial: Trial, n: int) -> None:
    await trial.client.load(keys("k", n), VALUE)
    trial.results["After loading N x 3 KiB, resident MB"] = trial.leader.megabytes()
    with trial.memory("The first backup"), trial.cpu("The first backup"):
        await save_backup(trial.leader)


async def lists(trial: Trial, n: int) -> None:
    client, names = trial.client, keys("k", n)
    await client.load(names, VALUE)
    with trial.cpu("Paged list of N x 3 KiB at a revision, a put after each page"):
        revision = await client.put(b"start")
        for at in range(0, n, PAGE):
            rest = under("k") | {"key": names[at]}
            page = await client.range(**rest, limit=PAGE, revision=revision)
            assert (len(page.kvs), page.count) == (min(PAGE, n - at), n - at)
            await client.put(names[-at], VALUE)
    with trial.cpu("Count only", per=5):
        for _ in range(5):
            assert (await client.range(**under("k"), count_only=True)).count == n
    with trial.cpu("Keys only"):
        assert len((await client.range(**under("k"), keys_only=True)).kvs) == n
    row, most = "One unpaged range of 0.65 N x 3 KiB", n * 65 // 100
    with trial.memory(row), trial.cpu(row):
        assert len((await client.range(key=names[0], range_end=names[most])).kvs) == most


async def unpaged(trial: Trial, n: int) -> None:
    await trial.client.load(keys("k", n), VALUE)
    with trial.memory(row := "One unpaged range of N x 3 KiB"), trial.cpu(row):
        assert len((await trial.client.range(**under("k"))).kvs) == n


async def pages(trial: Trial, n: int) -> None:
    await trial.client.load(keys("k", PAGE), VALUE)
    follower, row, count = trial.servers[1], "A page of 500 x 3 KiB asked of a follower", 50
    await follower.client.page("k")
    with trial.cpu(f"{row}: the leader", count, trial.leader):
        with trial.cpu(f"{row}: the follower", count, follower):
            await in_parallel(follower.client.page, ["k"] * count, 1)
    with trial.memory(row := "N concurrent pages"), trial.cpu(row):
        await in_parallel(trial.client.page, ["k"] * n, n)


async def history(trial: Trial, n: int) -> None:
    await trial.client.load(names := keys("k", PAGE), 7168)
    revision = await trial.client.put(b"start")
    await trial.client.load([names[turn % PAGE] for turn in range(n)], 7168)
    with trial.cpu("A page at the revision before N updates of 7 KiB"):
        await trial.client.page("k", revision)


async def native(trial: Trial, n: int) -> None:
    await trial.client.load(names := keys("k", n), 20)
    revision = await trial.client.put(b"start")
    await trial.client.load(names, 20)
    with trial.cpu("`diff` of N rewritten keys"):
        assert trial.leader.command(f"diff --prefix k/ --from {revision}").count("k/") >= n
    with trial.cpu("`list --at` of N rewritten keys"):
        assert trial.leader.command(f"list k/ --at {revision}").count("k/") == n
    with trial.cpu("`undo` of N rewritten keys"):
        trial.leader.command(f"undo --prefix k/ --to {revision}")
