"""Programs that fork, are interrupted or exit. test_processes.py runs each in its own process."""

import asyncio
import multiprocessing
import os
import signal
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import copycat

raises = unittest.TestCase().assertRaises
client = copycat.Client(attempt_timeout=30)


def in_children(function, count):
    fork = multiprocessing.get_context("fork")
    children = [fork.Process(target=function, args=[n]) for n in range(count)]
    for child in children:
        child.start()
    for child in children:
        child.join()
        assert child.exitcode == 0


def forks():
    client.push("q/", "")
    unused, watch = client.lock("unused"), client.watch("n")
    next(watch)
    with ExitStack() as stack:
        held = client.lock("l", ttl=300), client.session(ttl=300), client.claim("q/", ttl=300)
        lock, session, job = map(stack.enter_context, held)

        def child(n):
            assert all(it.lost.wait() for it in held)
            raises(copycat.LockLost, lock.put, "k", "")
            raises(copycat.SessionLost, session.put, "k", "")
            raises(copycat.ClaimLost, job.finish)
            raises(copycat.LockHeld, client.lock("l", wait=0).__enter__)
            assert [client.add(f"own/{n}") for _ in range(10)] == [*range(1, 11)]
            with unused:
                unused.add("n")
            assert next(watch).changes[0].value == b"1"
            stack.close()
            client.close()

        in_children(child, 3)
        assert lock.add("n") == 4
        session.put("k", "")
        job.finish()


async def forks_in_event_loop():
    async with copycat.AsyncClient() as shared, shared.lock("l", ttl=300) as lock:

        async def child():
            await lock.lost.wait()
            await shared.add("m")
            await lock.__aexit__()
            await shared.aclose()

        waiter = asyncio.create_task(shared.pop("later/", wait=None))
        await shared.get("m")
        in_children(lambda _: asyncio.run(child()), 3)
        assert await lock.add("m") == 4
        assert await shared.push("later/", "") == (await waiter).key


def application():
    for n in range(8):
        client.put(f"/{n}", str(n))

    def serve(request, start):
        start("200 OK", [])
        return [client.get(request["PATH_INFO"]).value]

    return serve


def pops(prefix):
    client.pop(prefix)


async def pops_in_event_loop(prefix):
    await copycat.AsyncClient(attempt_timeout=30).pop(prefix)


def pops_with_interrupts(prefix):
    """Interrupts a pop wherever it enters a function of the package, or has taken a mutex."""
    left, package = 0, os.path.dirname(copycat.__file__)

    def trace(frame, event, _):
        nonlocal left
        file = frame.f_code.co_filename
        is_ours = event == "call" and file.startswith(package)
        is_mutex = file.endswith("_synchronization.py") and frame.f_code.co_name == "__enter__"
        if (is_ours or (is_mutex and event == "return")) and (left := left - 1) == 0:
            raise KeyboardInterrupt
        return trace if is_mutex else None

    calls = 0
    while left <= 0:
        key = client.push(prefix, "")
        left = calls = calls + 1
        try:
            sys.settrace(trace)
            item = client.pop(prefix)
        except KeyboardInterrupt:
            item = client.pop(prefix)
        sys.settrace(None)
        assert item and item.key == key, calls
    assert calls > 20


def exits():
    copycat._background._LAST_CHANCE = 30  # A busy machine may need more than the usual time.
    client.add("exits")
    in_children(lambda _: client.add("exits"), 2)
    copycat.Client(attempt_timeout=30).add("exits")
    asyncio.run(copycat.AsyncClient(attempt_timeout=30).add("exits"))
    with copycat.Client(attempt_timeout=30) as closed:
        closed.add("exits")


def writes_much():
    with ThreadPoolExecutor(8) as pool:
        assert max(pool.map(client.add, ["much"] * 600)) == 600


async def bursts():
    async with copycat.AsyncClient(timeout=120) as burst:
        assert max(await asyncio.gather(*(burst.add("burst") for _ in range(1500)))) == 1500


if __name__ == "__main__":
    # A shell starts background jobs with SIGINT ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if coroutine := globals()[sys.argv[1]](*sys.argv[2:]):
        asyncio.run(coroutine)
