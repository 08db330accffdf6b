"""A Python service whose threads share one client. It also visits the site under gunicorn."""

import random
import sys
import time
from contextlib import suppress
from urllib.request import urlopen

from copycat import Client
from journal import Alarm, Watch, note

from .kit import WHO, await_phase, background, call, every, holding, observe, serve

client = Client()


def follow(who, updates):
    for update in updates:
        observe(who, update)
    note(Alarm(who, "watch ended", "its iterator is exhausted"))


def count(keys, name):
    with call("add", key := f"app/counts/{name}", 1) as made:
        made.result = keys.add(key)


def contend(name):
    with call("lock", name), client.lock(name) as lock, holding(name, lock, lock.token):
        count(lock, name)
        time.sleep(3)


def register(key):
    with call("session", key), client.session() as session, holding(key, session):
        session.put(key, "up")
        await_phase("stop")
        if not client.get(key):
            note(Alarm(WHO, "lease expired", key))


def visit():
    with call("visit", page := random.randrange(100)):
        urlopen(f"http://{sys.argv[1]}/{page}").close()


def await_site(page):
    while True:
        with suppress(OSError), urlopen(f"http://{sys.argv[1]}/{page}"):
            return
        time.sleep(0.2)


# The first visitors come together, while the connection that the workers inherit is still open.
for visitor in [background(await_site, page) for page in range(12)]:
    visitor.join()
for group in range(990, 993):
    note(watch := Watch(f"{WHO}-{group}", f"app/data/{group}/"))
    next(updates := client.watch(watch.prefix))
    background(follow, watch.who, updates)
serve(
    *[(every, 0.8, count, client, WHO)] * 4,
    *[(every, 0.8, visit)] * 4,
    *[(every, 1, contend, f"lock-{n % 10}") for n in range(22, 36)],
    (register, f"services/{WHO}"),
)
