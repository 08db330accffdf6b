"""A program for version 0.6.0 that calls every public method of both clients: tour.py URL"""

import asyncio
import inspect
import sys
from contextlib import asynccontextmanager
from unittest import TestCase

import copycat
from copycat import txn

# No timer may run out on a busy machine.
LONG = 300
same, raises = TestCase().assertEqual, TestCase().assertRaises


class Tour:
    def __init__(self, kind):
        self.kind, self.is_async = kind, kind is copycat.AsyncClient

    async def done(self, result):
        same(inspect.isawaitable(result), self.is_async)
        return await result if self.is_async else result

    @asynccontextmanager
    async def entered(self, context):
        if self.is_async:
            async with context as it:
                yield it
        else:
            with context as it:
                yield it

    async def keys(self, keys):
        done, key = self.done, b"k/\xff"
        same(await done(keys.get(key)), None)
        first = await done(keys.put(key, b"\0\xfe", version=0, ttl=3600, content_type="image/png"))
        item = copycat.Item(key, b"\0\xfe", first, "image/png")
        await done(keys.touch(key, 7200, version=first))
        same(await done(keys.get(key)), item)
        with raises(copycat.ConditionFailed) as caught:
            await done(keys.put(key, "again", version=0))
        same((caught.exception.status, caught.exception.outcome), (412, "not_applied"))
        second = await done(keys.put(key, "two", version=first))
        same(await done(keys.get(key, at=first)), item)
        same(await done(keys.list("k/", at=first)), [item])
        same([await done(keys.add("k/n")), await done(keys.add("k/n", 2**60))], [1, 2**60 + 1])
        same([it.key for it in await done(keys.list())], [b"k/n", key])
        same([it.key for it in await done(keys.list("k/", limit=1))], [b"k/n"])
        assert await done(keys.delete(key, version=second))
        assert not await done(keys.delete(key))

        pushed = await done(keys.push("q/", "job"))
        job = await done(keys.pop("q/"))
        same((job.key, job.value), (pushed, b"job"))
        same(await done(keys.pop("q/", wait=0.05)), None)

        when = [txn.any_of(txn.version_is("k/t", 0)), txn.not_(txn.value_is("k/n", "0"))]
        then = [txn.put("k/t", "1", ttl=3600), txn.add("k/t"), txn.delete("k/n")]
        result = await done(keys.transaction(when=when, then=then))
        same((bool(result), result.results), (True, [result.index, 2, True]))
        result = await done(keys.transaction(when=[txn.exists("k/n")], otherwise=[txn.get("k/t")]))
        same((bool(result), result.results[0].value), (False, b"2"))
        same(await done(keys.delete_prefix("k/")), 1)

    async def changes(self, client):
        done, step = self.done, anext if self.is_async else next
        key, values = self.kind.__name__.encode(), {}
        first = await done(client.put(key, "one"))
        watch = client.watch(key)
        (await done(step(watch))).apply(values)
        same(values, {key: b"one"})
        second = await done(client.put(key, "two"))
        for it in (watch, client.watch(key, exact=True, after=first)):
            update = await done(step(it))
            same((update.reset, update.changes), (False, [copycat.Change(key, b"two", second)]))
        history = await done(client.history(key))
        same([(it.index, it.kind) for it in history], [(second, "replaced"), (first, "created")])
        (difference,) = await done(client.diff(key, first, second))
        same((difference.before.value, difference.after.value), (b"one", b"two"))
        assert await done(client.undo(second)) > second
        same((await done(client.get(key))).value, b"one")
        await done(client.delete(key))

    async def documents(self, client):
        done, step = self.done, anext if self.is_async else next
        await done(client.put("app/db/host", "a"))
        documents = client.watch_document("app/")
        same(await done(step(documents)), {"db": {"host": "a"}})
        await done(client.put("app/db/host", "b"))
        same(await done(step(documents)), {"db": {"host": "b"}})
        await done(client.delete("app/db/host"))

    async def leases(self, client):
        done, entered = self.done, self.entered
        async with entered(client.session(ttl=LONG, name="tour")) as session:
            assert session.id > 0 and not session.lost.is_set()
            same(await done(session.put("alive", "")), (await done(client.get("alive"))).version)
        same(await done(client.get("alive")), None)
        with raises(copycat.SessionLost):
            await done(session.put("alive", ""))

        async with entered(client.lock("lock", ttl=LONG, lock_delay=1)) as lock:
            same((lock.name, lock.lost.is_set()), (b"lock", False))
            await self.keys(lock)
            with raises(copycat.LockHeld):
                async with entered(client.lock("lock", ttl=LONG, wait=0, shared=True)):
                    pass
        with raises(copycat.LockLost):
            await done(lock.put("late", ""))
        async with entered(client.semaphore("pool", 3, permits=2, ttl=LONG)) as two:
            async with entered(client.semaphore("pool", 3, ttl=LONG, wait=0)) as one:
                assert one.token > two.token
        async with entered(client.elect("chief", "me", ttl=LONG)) as chief:
            holder = await done(client.leader("chief"))
            same((holder.token, holder.value), (chief.token, b"me"))
        same(await done(client.leader("chief")), None)

    async def renewal(self, client):
        """A lock outlives its TTL. A stall can end it too, so a loss is retried with more time."""
        for ttl in (1, 4, 16, 64):
            async with self.entered(client.lock(f"renewed-{ttl}", ttl=ttl)) as lock:
                await asyncio.sleep(ttl)
                if not lock.lost.is_set():
                    return
        raise AssertionError("keep-alives do not renew a lock")

    async def jobs(self, client):
        done, entered = self.done, self.entered
        await done(client.put("text", "a"))
        await done(client.update("text", lambda entry: entry.value + b"b"))
        same((await done(client.get("text", consistency="sequential"))).value, b"ab")
        await done(client.delete("text"))
        await done(client.push("work/", "job"))
        async with entered(await done(client.claim("work/", ttl=LONG, wait=LONG))) as job:
            same((job.value, job.lost.is_set()), (b"job", False))
            await done(job.release())
        async with entered(await done(client.claim("work/", ttl=LONG, wait=LONG))) as job:
            await done(job.finish())
        same(await done(client.get(job.key)), None)

        key = await done(client.push("work/", "poison"))
        rules = {"ttl": LONG, "retry_delay": 0, "max_attempts": 2, "dead": "gone/"}
        for attempt in (1, 2):
            async with entered(await done(client.claim("work/", **rules))) as job:
                same(job.attempt, attempt)
        same(await done(client.claim("work/", **rules)), None)
        same((await done(client.pop(b"gone/"))).key, b"gone/" + key)

    async def run(self, url):
        async with self.entered(self.kind(url, timeout=LONG, attempt_timeout=LONG)) as client:
            parts = (self.keys, self.changes, self.documents, self.leases, self.jobs, self.renewal)
            for part in parts:
                await part(client)
            await self.done(client.aclose() if self.is_async else client.close())
            with raises(copycat.CopycatError):
                await self.done(client.get("closed"))


for kind in (copycat.Client, copycat.AsyncClient):
    asyncio.run(Tour(kind).run(sys.argv[1]))
