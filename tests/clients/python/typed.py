"""Checked by `mypy --strict`, which also reports an `ignore` that hides no error."""

import asyncio
import threading

import copycat
from typing_extensions import assert_type


def blocking(client: copycat.Client) -> threading.Event:
    assert_type(client.get("k"), copycat.Item | None)
    assert_type(client.history("k"), list[copycat.Revision])
    client.put("k", 1)  # type: ignore[arg-type]
    assert_type(client.claim("jobs/"), copycat.Job | None)
    assert_type(client.update("k", lambda item: item.value if item else ""), int)
    with client.lock("job") as lock:
        assert_type(lock.add("n"), int)
        return lock.lost


async def fetch_token() -> str:
    return "ct_1"


def token_functions() -> None:
    copycat.Client(token=lambda: "ct_1")
    copycat.AsyncClient(token=fetch_token)
    copycat.Client(token=lambda: b"ct_1")  # type: ignore[arg-type, return-value]


async def awaiting(client: copycat.AsyncClient) -> asyncio.Event:
    assert_type(await client.list("k"), list[copycat.Item])
    client.put("k", "v")  # type: ignore[unused-coroutine]
    if job := await client.claim("jobs/"):
        assert_type(await job.finish(), copycat.txn.Result)
    async with client.lock("job") as lock:
        assert_type(await lock.add("n"), int)
        return lock.lost
