"""The scenarios. Each gets a `run.World`, and checks the servers' state without the client."""

import signal
import threading
import time

from testkit import PATIENCE, eventually
from testkit.issuer import Issuer
from testkit.proxy import hang, lose_reply, refuse, relay

WRITE = "^(PUT|POST|DELETE) /v1/(kv|transactions|commands)"


def same(found, expected):
    assert found == expected, f"expected {expected!r}, found {found!r}"


def sees(client, values):
    eventually(lambda: client.ok("view") == values, f"the watch to show {values}")


def queue_rival(cluster):
    """Queues a session for the lock. Returns a function that tells whether it is the holder."""
    rival = cluster.call("POST sessions", body='{"timeout":"5m"}')["session"]
    same(cluster.call(f"PUT locks/job?session={rival}&queue").get("position"), 1)
    return lambda: [it["session"] for it in cluster.call("GET locks/job")["holders"]] == [rival]


def killed_leader(world):
    cluster = world.cluster(size=3)
    leader = cluster.leader()
    others = [n for n in range(3) if n != leader]
    proxy = world.proxy(cluster, leader)
    client = world.client(proxy.url, *(cluster.urls[n] for n in others))
    client.ok("watch", prefix="k/")
    client.ok("lock", name="job", ttl=30)

    def kill_before_reply(exchange):
        exchange.forward()
        cluster.processes[leader].kill()

    proxy.inject(WRITE, relay, relay, kill_before_reply)
    same([client.ok("add", key="k/n", amount=1) for _ in range(10)], [*range(1, 11)])
    # On a slow machine, the client may have left the proxy before the third write.
    cluster.processes[leader].kill()
    client.ok("fenced_put", key="k/result", value="kept")
    same(cluster.values("k/", others[0]), {"k/n": "10", "k/result": "kept"})
    sees(client, {"k/n": "10", "k/result": "kept"})


def frozen_first_endpoint(world):
    cluster = world.cluster(size=3)
    frozen = cluster.leader()
    others = [n for n in range(3) if n != frozen]
    proxy = world.proxy(cluster, frozen)
    client = world.client(proxy.url, *(cluster.urls[n] for n in others))
    cluster.processes[frozen].send_signal(signal.SIGSTOP)
    same(client.ok("add", key="n", amount=1), 1)
    assert proxy.seen, "the first endpoint was never tried"
    total = 1

    def avoids_frozen():
        nonlocal total
        tried = len(proxy.seen)
        for _ in range(10):
            total += 1
            same(client.ok("add", key="n", amount=1), total)
            same(client.ok("get", key="n"), str(total))
            if len(proxy.seen) > tried:
                return False
        return True

    # A correct client tries the frozen server again if the others stall.
    eventually(avoids_frozen, "twenty calls that avoid the frozen server")
    # The server still has the first attempt in its socket.
    cluster.processes[frozen].send_signal(signal.SIGCONT)
    same(cluster.values("n", frozen), {"n": str(total)})


def lost_reply(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    proxy.inject(WRITE, lose_reply, lose_reply)
    same(client.ok("add", key="n", amount=5), 5)
    for value in "ab":
        proxy.inject(WRITE, lose_reply)
        client.ok("push", prefix="q/", value=value)
    proxy.inject(WRITE, lose_reply)
    same(client.ok("pop", prefix="q/"), "a")
    same([*cluster.values("q/").values()], ["b"])

    # The refusal of a retry says nothing about the attempt before it.
    proxy.inject(WRITE, lose_reply, refuse(403, "forbidden"))
    same(client.ask("add", key="n", amount=1).get("outcome"), "unknown")
    eventually(lambda: cluster.values("n") == {"n": "6"}, "the first attempt")

    for request in ("^PUT /v1/locks", "^DELETE"):
        proxy.inject(request, lose_reply)
    token = client.ok("lock", name="job", ttl=300)
    lock = cluster.call("GET locks/job")
    same(([it["token"] for it in lock["holders"]], lock["queue"]), ([token], []))
    same(len(cluster.call("GET sessions")["sessions"]), 1)
    client.ok("unlock")
    same(cluster.call("GET locks")["locks"], [])
    same(proxy.pending, [])


def too_many_requests(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    proxy.inject("keep-alive", refuse(429, "too_many_requests", 1))
    client.ok("lock", name="job", ttl=8)
    passed_on = queue_rival(cluster)
    proxy.inject(WRITE, refuse(429, "too_many_requests", 2))
    same(client.ok("add", key="n", amount=1), 1)
    first, second, *_ = proxy.times(WRITE)
    assert second - first > 1.99, f"Retry-After: 2 was followed by a retry in {second - first} s"

    same(client.ok("lost", wait=7), False)
    same((proxy.pending, passed_on()), ([], False))
    client.ok("fenced_put", key="result", value="kept")
    proxy.default = refuse(429, "too_many_requests", 1)
    loses_lock(cluster, proxy, client, passed_on)


def silent_servers(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    client.ok("lock", name="job", ttl=6)
    client.ok("fenced_put", key="result", value="kept")
    passed_on = queue_rival(cluster)
    proxy.default = hang
    loses_lock(cluster, proxy, client, passed_on)


def loses_lock(cluster, proxy, client, passed_on):
    # The server is asked first, so a slow machine cannot fail a correct client.
    eventually(passed_on, "the lock to pass on")
    assert client.ok("lost", wait=0), "the lock passed on before its loss was signalled"
    proxy.default = relay
    same(client.ask("fenced_put", key="result", value="stale").get("outcome"), "not_applied")
    client.ask("unlock")
    same((cluster.values("result"), passed_on()), ({"result": "kept"}, True))


def delayed_fenced_write(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    client.ok("lock", name="job", ttl=300)
    holder = cluster.call("GET locks/job")["holders"][0]["session"]
    passed_on = queue_rival(cluster)

    def revoke_first(exchange):
        if "/v1/sessions" not in exchange.path:
            cluster.call(f"DELETE locks/job/holders/{holder}")
        relay(exchange)

    proxy.default = revoke_first
    reply = client.ask("fenced_put", key="result", value="stale")
    same((cluster.values("result"), passed_on()), ({}, True))
    same(reply.get("error"), "lock_token_stale")
    same(client.ok("lost", wait=0), True)


def trimmed_history(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    cluster.call("PUT kv/k/old", body="1")
    trimmed = threading.Event()

    def delay_changes(exchange):
        if "/v1/changes" in exchange.path:
            trimmed.wait(PATIENCE)
        relay(exchange)

    proxy.default = delay_changes
    client.ok("watch", prefix="k/")
    sees(client, {"k/old": "1"})
    cluster.call("DELETE kv/k/old")
    cluster.command(f"compact {cluster.call('PUT kv/k/new', body='2')['index']}")
    trimmed.set()
    sees(client, {"k/new": "2"})


def start_from_backup(cluster):
    cluster.stop()
    (cluster.path / "server-1").rename(cluster.path / "old")
    cluster.command(f"snapshot restore backup {cluster.identity(0)}")
    cluster.start()


def restore(world):
    cluster = world.cluster()
    client = world.client(*cluster.urls)
    client.ok("watch", prefix="k/")
    client.ok("put", key="k/saved", value="1")
    before = client.ok("lock", name="job", ttl=30)
    cluster.command("snapshot save backup")
    client.ok("fenced_put", key="k/undone", value="2")
    sees(client, {"k/saved": "1", "k/undone": "2"})
    start_from_backup(cluster)

    assert "error" in client.ask("fenced_put", key="k/stale", value="3")
    same(client.ok("lost", wait=0), True)
    client.ask("unlock")
    sees(client, {"k/saved": "1"})
    assert client.ok("lock", name="job", ttl=30) > before
    client.ok("fenced_put", key="k/later", value="4")
    sees(client, {"k/saved": "1", "k/later": "4"})


def retry_across_restore(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    restored = threading.Event()

    def restore_before_reply(exchange):
        proxy.default = refuse(503, "no_leader", 1)
        exchange.forward()
        cluster.command("snapshot save backup")
        start_from_backup(cluster)
        proxy.default = relay
        restored.set()

    proxy.inject(WRITE, restore_before_reply)
    reply = client.ask("add", key="n", amount=1)
    assert restored.wait(PATIENCE), "the restore failed"
    # On a slow machine, the client may have given up.
    assert reply == {"ok": 1} or reply.get("outcome") == "unknown", reply
    same(cluster.values("n"), {"n": "1"})


def tls_with_tokens(world):
    cluster = world.cluster(secure=True)
    cluster.command("auth role put app --keys k/=write --locks job=write --sessions")
    token = cluster.command("auth token create app --role app --requests-per-second 10")
    client = world.client(*cluster.urls, COPYCAT_CA=cluster.ca, COPYCAT_TOKEN=token)
    same([client.ok("add", key="k/n", amount=1) for _ in range(30)], [*range(1, 31)])
    client.ok("lock", name="job", ttl=30)
    client.ok("fenced_put", key="k/result", value="kept")
    client.ok("watch", prefix="k/")
    sees(client, {"k/n": "30", "k/result": "kept"})
    same(client.ask("put", key="other", value=""), {"error": "forbidden", "outcome": "not_applied"})

    file = cluster.path / "token"
    file.write_text(f"{token}\r\n", encoding="utf-8-sig")
    both = {"COPYCAT_TOKEN_FILE": str(file), "COPYCAT_TOKEN": "ct_overridden"}
    same(world.client(*cluster.urls, COPYCAT_CA=cluster.ca, **both).ok("get", key="k/n"), "30")

    anonymous = world.client(*cluster.urls, COPYCAT_CA=cluster.ca)
    same(anonymous.ask("put", key="k/n", value="").get("error"), "unauthenticated")
    distrustful = world.client(*cluster.urls, COPYCAT_TOKEN=token)
    same(distrustful.ask("put", key="k/n", value="").get("outcome"), "not_applied")
    same(cluster.values(""), {"k/n": "30", "k/result": "kept"})


def outlasts(world, cluster, secrets):
    """A lock and a watch go on while these secrets follow each other in the client's file."""
    file, spare = cluster.path / "token", cluster.path / "next"
    file.write_text(next(secrets))
    client = world.client(*cluster.urls, COPYCAT_CA=cluster.ca, COPYCAT_TOKEN_FILE=str(file))
    token = client.ok("lock", name="job", ttl=8)
    client.ok("watch", prefix="k/")
    for count, secret in enumerate(secrets, 1):
        spare.write_text(secret)
        spare.replace(file)
        same(client.ok("add", key="k/n", amount=1), count)
        same(client.ok("lost", wait=1), False)
    client.ok("fenced_put", key="k/result", value="kept")
    sees(client, {"k/n": str(count), "k/result": "kept"})
    same([it["token"] for it in cluster.call("GET locks/job")["holders"]], [token])
    client.ok("unlock")
    same(cluster.call("GET locks/job").get("status"), 404)


def short_jwts(world):
    cluster = world.cluster(secure=True, level=8)
    issuer, end = Issuer(cluster), time.monotonic() + 25
    cluster.command("auth role put app --keys k/=write --locks job=write --sessions")
    cluster.command("auth token create app --role app --issuer ci --claim sub=web")
    rounds = iter(lambda: time.monotonic() < end, False)
    outlasts(world, cluster, (issuer.jwt("web", 8) for _ in rounds))


def rotations(world):
    cluster = world.cluster(secure=True, level=8)
    cluster.command("auth role put app --keys k/=write --locks job=write --sessions")
    made = cluster.call("POST auth/tokens", body='{"name":"app","roles":["app"]}')
    lines = [f"auth token rotate {made['id']} --grace 3s"] * 12
    outlasts(world, cluster, map(cluster.command, lines))


def redirects(world):
    cluster = world.cluster()
    proxy = world.proxy(cluster)
    client = world.client(proxy.url)
    client.ok("put", key="k", value="old")
    for status in (301, 302, 307):
        proxy.default = lambda it, s=status: it.answer(s, {"Location": cluster.urls[0] + it.path})
        assert "error" in client.ask("put", key="k", value="new"), status
    same(cluster.values("k"), {"k": "old"})


# The longest come first.
ALL = [
    too_many_requests, short_jwts, silent_servers, frozen_first_endpoint, killed_leader,
    rotations, tls_with_tokens,
    restore, lost_reply, delayed_fenced_write, retry_across_restore, trimmed_history, redirects,
]
