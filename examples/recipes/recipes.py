"""The recipes of docs/recipes.md. COPYCAT names the servers, separated by spaces."""

import itertools
import os
import threading
import time
import uuid
from base64 import b64decode
from contextlib import contextmanager, suppress
from urllib.parse import quote

import requests

SERVERS = os.environ.get("COPYCAT", "http://127.0.0.1:8700").split()


def call(method, path, data=None, json=None, headers=None, accept=(), keyed=True, **params):
    """Repeats a request at one server after the other, for a minute. It takes effect once."""
    headers = dict(headers or {})
    if keyed and method != "GET":
        headers["Idempotency-Key"] = f"recipes:{uuid.uuid4()}"
    end, timeout = time.monotonic() + 60, 15 if "wait" in params else 5
    for server in itertools.cycle(SERVERS):
        try:
            answer = requests.request(method, f"{server}/v1/{path}", params=params, data=data,
                                      json=json, headers=headers, timeout=timeout)
            if answer.status_code < 500:
                break
        except requests.RequestException:
            pass
        if time.monotonic() > end:
            raise TimeoutError(f"{method} {path}: no server has answered")
        time.sleep(0.1)
    if not answer.ok and answer.status_code not in accept:
        raise RuntimeError(answer.text)
    return answer


def value_of(item):
    """Returns a value as text, or as bytes if it is no text."""
    return b64decode(item["value"]) if item.get("encoding") == "base64" else item["value"]


@contextmanager
def renewing(renew):
    """Calls a function every 7 s while the block runs, also after an outage."""
    over = threading.Event()

    def repeat():
        while not over.wait(7):
            with suppress(TimeoutError):
                renew()

    threading.Thread(target=repeat, daemon=True).start()
    try:
        yield
    finally:
        over.set()


@contextmanager
def session():
    """Yields a session that is kept alive."""
    number = call("POST", "sessions", json={"timeout": "30s"}).json()["session"]
    try:
        with renewing(lambda: call("POST", f"sessions/{number}/keep-alive", keyed=False)):
            yield number
    finally:
        call("DELETE", f"sessions/{number}", keyed=False, accept=[410])


@contextmanager
def holding(lock, value=None, **params):
    """Election: waits for a lock, and yields the fence for writes. With `limit`, a semaphore."""
    with session() as number:
        held = {}
        while "token" not in held:
            held = call("PUT", "locks/" + quote(lock, safe=""), value, session=number, wait="10s",
                        queue="", **params).json()
        yield {"lock": lock, "token": held["token"]}


def work(queue, do):
    """Work queue: does the oldest job that nobody has. Returns whether its result counts."""
    for job in call("GET", "kv", prefix=queue, wait="10s").json()["items"]:
        key, lease = job["key"], "leases/" + job["key"]
        claim = call("PUT", "kv", key=lease, ttl="1m", headers={"If-None-Match": "*"}, accept=[412])
        if claim.ok:
            version = claim.json()["version"]
            with renewing(lambda: call("POST", "kv", key=lease, touch="", ttl="1m",
                                       headers={"If-Match": f'"{version}"'})):
                result = do(value_of(job))
            ours = [{"key": lease, "version": version}, {"key": key, "exists": True}]
            then = [{"delete": {"key": key}}, {"put": {"key": "done/" + key, "value": result}}]
            done = call("POST", "transactions", json={"if": {"all": ours}, "then": then})
            return done.json()["succeeded"]
    time.sleep(1)  # While others have all jobs, the list does not wait.
    return False


def barrier(key):
    """Counts down, and waits until all parties have. The key begins with their number."""
    left = call("POST", "kv", key=key, add=-1).json()
    while int(left["value"]) > 0:
        answer = call("GET", "kv", key=key, meta="", after=left["version"], wait="10s")
        if answer.status_code == 200:
            left = answer.json()


@contextmanager
def registered(key, address, healthy=lambda: True):
    """Service registry: the key exists while this instance runs and is healthy."""
    def announce():
        if healthy() and not call("POST", "kv", key=key, touch="", ttl="30s", accept=[404]).ok:
            call("PUT", "kv", address, key=key, ttl="30s")

    call("PUT", "kv", address, key=key, ttl="30s")
    try:
        with renewing(announce):
            yield
    finally:
        call("DELETE", "kv", key=key, accept=[404])


def watch(prefix):
    """Configuration watch: yields the values below a prefix, and again after each change."""
    while True:
        page = call("GET", "kv", prefix=prefix).json()
        after, items = page["index"], page["items"]
        while page["next"]:
            page = call("GET", "kv", prefix=prefix, cursor=page["next"]).json()
            items += page["items"]
        values, changed = {item["key"]: value_of(item) for item in items}, True
        while True:
            answer = call("GET", "changes", prefix=prefix, after=after, accept=[410],
                          wait="0s" if changed else "10s")
            if not answer.ok:
                break
            page = answer.json()
            for change in page["changes"]:
                values.pop(change["key"], None)
                if change["type"] == "put":
                    values[change["key"]] = value_of(change)
            after, changed = page["index"], changed or page["changes"]
            if changed and not page["more"]:
                changed = False
                yield dict(values)


def admits(key, limit, window):
    """Rate limiter: counts a request, and returns whether it is within the limit."""
    return call("POST", "kv", key=key, add=1, ttl=window).json()["value"] <= limit


def main():
    from concurrent.futures import ThreadPoolExecutor

    def together(count, task):
        with ThreadPoolExecutor(count) as pool:
            return list(pool.map(lambda _: task(), range(count)))

    run = uuid.uuid4().hex
    with holding(f"{run}#mail", "host-a") as fence:
        assert call("GET", f"locks/{run}%23mail").json()["holders"][0]["value"] == "host-a"
        call("PUT", f"kv/{run}/cursor", "17", **fence)
    assert not call("PUT", f"kv/{run}/cursor", "18", accept=[412], **fence).ok

    together(3, lambda: call("POST", "kv", "paint", prefix=f"{run}/jobs/"))
    assert all(together(3, lambda: work(f"{run}/jobs/", str.upper)))
    assert list(next(watch(f"done/{run}/")).values()) == ["PAINT"] * 3

    def download():
        with holding(f"{run}-downloads", limit=2):
            return len(call("GET", f"locks/{run}-downloads").json()["holders"])

    assert max(together(5, download)) <= 2

    call("PUT", f"kv/{run}/left", "3")
    together(3, lambda: barrier(f"{run}/left"))

    instances = watch(f"{run}/web/")
    assert next(instances) == {}
    with registered(f"{run}/web/1", "10.0.0.1:80"):
        assert next(instances) == {f"{run}/web/1": "10.0.0.1:80"}
    assert next(instances) == {}

    assert sum(together(5, lambda: admits(f"{run}/rate", 3, "10m"))) == 3


if __name__ == "__main__":
    main()
