"""Gives both clients the asyncio interface, so that one driver and one set of tests serve both."""

import asyncio
import threading
from concurrent.futures import Future
from functools import partial

import copycat


async def in_thread(function, *args, **kwargs):
    """Unlike `asyncio.to_thread`, this lets the program exit while the call blocks."""
    result = Future()
    result.set_running_or_notify_cancel()

    def call():
        try:
            result.set_result(function(*args, **kwargs))
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return await asyncio.wrap_future(result)


class Threaded:
    """Wraps an object of the blocking client."""

    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        found = getattr(self.inner, "close" if name == "aclose" else name)
        if name in ("lock", "semaphore", "elect", "session", "watch", "watch_document"):
            return lambda *args, **kwargs: Threaded(found(*args, **kwargs))
        if name == "lost":
            return Threaded(found)
        return partial(in_thread, found) if callable(found) and name != "is_set" else found

    async def claim(self, *args, **kwargs):
        job = await in_thread(self.inner.claim, *args, **kwargs)
        return job and Threaded(job)

    async def __aenter__(self):
        return Threaded(await in_thread(self.inner.__enter__))

    async def __aexit__(self, *error):
        return await in_thread(self.inner.__exit__, *error)

    def __aiter__(self):
        return self

    async def __anext__(self):
        return await in_thread(next, self.inner)


FLAVOURS = {
    "sync": lambda *args, **kwargs: Threaded(copycat.Client(*args, **kwargs)),
    "asyncio": copycat.AsyncClient,
}
