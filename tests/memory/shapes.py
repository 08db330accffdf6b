"""For each operation, the requests within its limits that cost the most memory.

The data that they name is that of `Server.fill`. The order matters, since some undo others.
"""

import base64
import json
from dataclasses import dataclass

from server import HUGE, MIB

BODY = 4 * MIB - 100
ETCD_BODY = 3 * MIB // 2 - 100
STREAM = "Accept: text/event-stream"
LINES = "Accept: application/x-ndjson"
GRPC = "Content-Type: application/grpc"


@dataclass
class Shape:
    operation: str
    line: str
    body: object = b""
    header: str = ""
    # False if the request is small and so is its response. Fewer callers send those.
    is_costly: bool = True
    is_etcd: bool = False


def repeated(start, item, end, size=BODY):
    """Returns a list with as many copies of an item as fit into a body."""
    count = (size - len(start) - len(end)) // (len(item) + 1)
    return (start + ",".join([item] * count) + end).encode()


def numbered(item, size, separator="\n"):
    """Returns as many lines as fit, each with its number in the place of `#`."""
    lines = (item.replace("#", f"{n:05x}") for n in range(size // (len(item) + 5)))
    return separator.join(lines)


def aliases(levels):
    rows = [f"a{n}: &a{n} [{','.join([f'*a{n - 1}'] * 9)}]" for n in range(1, levels)]
    return "\n".join(["a0: &a0 [x]", *rows])


def documents(size):
    """Returns the configuration files of a size with the most parts."""
    yield "yaml", numbered("k#: 1", size)
    yield "yaml", repeated("a: [", "x", "]", size).decode()
    yield "yaml", repeated("a: [", "{}", "]", size).decode()
    yield "yaml", f"{'k' * 4000}:\n" + numbered(" k#: 1", size - 4010)
    yield "json", "{" + numbered('"k#":' + '{"a":' * 30 + "1" + "}" * 30, size, ",") + "}"
    yield "toml", numbered("k#" + ".a" * 30 + "=1", size)
    yield "env", numbered("k#=", size)
    yield "properties", numbered("k#", size)


def keys(server):
    for method in "GET", "DELETE":
        key = "huge/0" if method == "GET" else "huge/13"
        extra = "meta" if method == "GET" else "return"
        yield Shape(f"{method} /v1/kv/{{key}}", f"{method} /v1/kv/{key}?{extra}")
    yield Shape("GET /v1/kv/{key}", "GET /v1/kv/huge/0")
    yield Shape("PUT /v1/kv/{key}", "PUT /v1/kv/huge/13?return", HUGE)
    yield Shape("POST /v1/kv/{key}", "POST /v1/kv/huge/0?add=1")
    yield Shape("POST /v1/kv", "POST /v1/kv?prefix=queue/", HUGE)
    yield Shape("DELETE /v1/kv", "DELETE /v1/kv?prefix=queue/&return")
    for prefix in "tiny/", "huge/":
        yield Shape("GET /v1/kv", f"GET /v1/kv?prefix={prefix}")
        yield Shape("GET /v1/kv", f"GET /v1/kv?prefix={prefix}", header=LINES)
    for prefix, kind in [
        ("tiny/", "json"), ("tiny/", "env"), ("deep/", "json"), ("deep/1", "yaml"),
        ("huge/", "json"), ("huge/", "env"), ("huge/0", "json"), ("lists/", "yaml"),
    ]:
        yield Shape("GET /v1/kv", f"GET /v1/kv?prefix={prefix}&format={kind}")
    yield Shape("GET /v1/kv", "GET /v1/kv?prefix=tiny/&format=json&wait=1s")
    value = base64.b64encode(HUGE * 2).decode()
    large = {"key": "huge/import", "value": value, "encoding": "base64"}
    yield Shape("POST /v1/import", "POST /v1/import", large)
    yield Shape("DELETE /v1/kv/{key}", "DELETE /v1/kv/huge/import?return")


def imports(_):
    # A small server refuses the largest files at once, so smaller ones cost it more.
    for size in 8 << 10, 64 << 10, BODY:
        for kind, text in documents(size):
            line = f"PUT /v1/kv?prefix=rest/&format={kind}&dry_run"
            yield Shape("PUT /v1/kv", line, text.encode(), is_costly=size > 8 << 10)
    yield Shape("PUT /v1/kv", "PUT /v1/kv?prefix=rest/&format=yaml&dry_run", aliases(7).encode())
    puts = ("[" + numbered('{"key":"tiny/#","value":""}', 900_000, ",") + "]").encode()
    yield Shape("PUT /v1/kv", "PUT /v1/kv?prefix=tiny/&format=puts&dry_run", puts)
    yield Shape("PUT /v1/kv", "PUT /v1/kv?prefix=tiny/&format=puts", puts)
    yield Shape("PUT /v1/kv", "PUT /v1/kv?prefix=&all&format=json&prune&dry_run", {"x": 1})
    for kind, text in [*documents(127 << 10), ("yaml", aliases(7))]:
        yield Shape("POST /v1/documents", "POST /v1/documents", {"format": kind, "text": text})
    flow = {"format": "yaml", "text": repeated("[", "x", "]", MIB).decode(), "check": True}
    yield Shape("POST /v1/documents", "POST /v1/documents", flow)


def commands(server):
    transaction, get = "POST /v1/transactions", '{"get":{"key":"a"}}'
    yield Shape(transaction, transaction, {"then": [{"list": {"prefix": "tiny/"}}]})
    huge = [{"get": {"key": f"huge/{n}"}} for n in range(3)]
    yield Shape(transaction, transaction, {"then": huge})
    yield Shape(transaction, transaction, repeated('{"then":[', get, "]}"))
    yield Shape(transaction, transaction, repeated('{"then":[', '{"list":{}}', "]}"))
    yield Shape(transaction, transaction, repeated('{"if":{"all":[', '{"all":[]}', ']},"then":[]}'))
    command, gets = "POST /v1/commands", ",".join([get] * 128)
    full = '{"command":{"transaction":{"then":[' + gets + "]}}}"
    yield Shape(command, command, f"[{','.join([full] * 1000)}]".encode())
    yield Shape(command, command, repeated("[", '{"command":{"unwatch":{"watch":1}}}', "]"))
    listing = {"command": {"transaction": {"then": [{"list": {"prefix": "tiny/"}}]}}}
    yield Shape(command, command, [listing])
    yield Shape("POST /v1/queries", "POST /v1/queries", {"query": {"list": {"prefix": "tiny/"}}})
    yield Shape("POST /v1/queries", "POST /v1/queries", {"query": {"get": {"key": "huge/0"}}})
    line = "POST /v1/acknowledgements"
    yield Shape(line, line, repeated('{"keys":[', '""', "]}"))


def history(server):
    after = f"after={server.first_index}"
    yield Shape("GET /v1/history/{key}", "GET /v1/history/huge/13")
    yield Shape("GET /v1/history/{key}", "GET /v1/history/huge/13?limit=10")
    yield Shape("GET /v1/history", "GET /v1/history?prefix=&limit=1000")
    yield Shape("GET /v1/undoable", "GET /v1/undoable?prefix=")
    yield Shape("GET /v1/changes", f"GET /v1/changes?prefix=&values=true&{after}")
    for prefix in "rest/", "tiny/":
        before = server.ask("PUT /v1/kv/first", b"v")["index"]
        yield Shape("DELETE /v1/kv", f"DELETE /v1/kv?prefix={prefix}")
        yield Shape("GET /v1/deleted", "GET /v1/deleted?prefix=")
        yield Shape("GET /v1/diff", f"GET /v1/diff?prefix=&from={before}")
        yield Shape("GET /v1/changes", f"GET /v1/changes?prefix=&after={before}", header=STREAM)
        yield Shape("GET /v1/kv", f"GET /v1/kv?prefix={prefix}&at={before}")
        undo = {"prefix": prefix, "to": before}
        yield Shape("POST /v1/undo", "POST /v1/undo", undo | {"dry_run": True})
        yield Shape("POST /v1/undo", "POST /v1/undo", undo)
    yield Shape("POST /v1/undo", "POST /v1/undo", repeated('{"indexes":[', "1", "]}"))
    yield Shape("POST /v1/compact", "POST /v1/compact", {"index": before, "key": "huge/13"})


def sessions(server):
    own, other = server.sessions[:2]
    path, pattern = f"/v1/sessions/{own}", "/v1/sessions/{session}"
    watch = {"prefix": "huge/", "values": True}
    yield Shape(f"POST {pattern}/watches", f"POST {path}/watches", watch, is_costly=False)
    yield Shape("PUT /v1/kv/{key}", "PUT /v1/kv/huge/13", HUGE, is_costly=False)
    yield Shape(f"GET {pattern}/events", f"GET {path}/events")
    yield Shape("GET /v1/sessions", "GET /v1/sessions")
    yield Shape("GET /v1/locks", "GET /v1/locks")
    yield Shape("PUT /v1/locks/{name}", "PUT /v1/locks/1?ttl=5s&wait=1s", HUGE[:1000])
    for operation, line in [
        (f"GET {pattern}", f"GET {path}"),
        (f"POST {pattern}/keep-alive", f"POST {path}/keep-alive"),
        (f"DELETE {pattern}/watches/{{watch}}", f"DELETE {path}/watches/1"),
        ("GET /v1/locks/{name}", "GET /v1/locks/1"),
        ("GET /v1/locks/{name}/verify", "GET /v1/locks/1/verify?token=1"),
        ("PUT /v1/locks/{name}/value", f"PUT /v1/locks/0/value?session={own}"),
        ("POST /v1/locks/{name}/downgrade", f"POST /v1/locks/0/downgrade?session={own}"),
        ("DELETE /v1/locks/{name}", f"DELETE /v1/locks/0?session={own}"),
        ("DELETE /v1/locks/{name}/waiters/{session}", f"DELETE /v1/locks/1/waiters/{own}"),
        ("DELETE /v1/locks/{name}/holders/{session}", f"DELETE /v1/locks/1/holders/{other}"),
        (f"DELETE {pattern}", f"DELETE {path}"),
    ]:
        yield Shape(operation, line, is_costly=False)
    yield Shape("POST /v1/sessions", "POST /v1/sessions", {"name": "n" * BODY})


def administration(_):
    for path in (
        "/v1/top/sizes /v1/snapshots/latest /openapi.json /v1/cluster/history /v1/server/history"
    ).split():
        yield Shape(f"GET {path}", f"GET {path}")
    yield Shape("GET /v1/log/entries", "GET /v1/log/entries?limit=1000")
    yield Shape("GET /v1/log/entries", "GET /v1/log/entries?limit=1000&key=huge/13")
    yield Shape("GET /v1/dashboard", "GET /v1/dashboard", header=STREAM)
    for path in (
        "/ /livez /readyz /metrics /v1/cluster /v1/cluster/view /v1/cluster/level /v1/log /v1/top "
        "/v1/cluster/settings /v1/cluster/events /v1/server /v1/server/slow "
        "/v1/server/limits /v1/quotas /v1/auth/self /v1/auth/roles "
        "/v1/auth/tokens /v1/auth/issuers /v1/auth/sign-in"
    ).split():
        yield Shape(f"GET {path}", f"GET {path}", is_costly=False)
    for operation, line in [
        ("POST /v1/snapshots", "POST /v1/snapshots"),
        ("POST /v1/log/compactions", "POST /v1/log/compactions"),
        ("DELETE /v1/quotas", "DELETE /v1/quotas?prefix=none/"),
        ("DELETE /v1/cluster/members/{member}", "DELETE /v1/cluster/members/9"),
        *((f"{method} /v1/auth/{kind}s/{{{name}}}", f"{method} /v1/auth/{kind}s/9")
          for method in ("GET", "DELETE")
          for kind, name in [("role", "role"), ("token", "id"), ("issuer", "issuer")]),
    ]:
        yield Shape(operation, line, is_costly=False)
    rules = repeated('{"rules":[', '{"prefix":""}', "]}")
    yield Shape("PUT /v1/auth/roles/{role}", "PUT /v1/auth/roles/r", rules)
    roles = repeated('{"name":"t","roles":[', '""', "]}")
    yield Shape("POST /v1/auth/tokens", "POST /v1/auth/tokens", roles)
    jwks = repeated('{"url":"https://127.0.0.1:1","audience":"a","jwks":{"keys":[', "{}", "]}}")
    yield Shape("PUT /v1/auth/issuers/{issuer}", "PUT /v1/auth/issuers/i", jwks)
    # These take a few numbers or words. The field is unknown, and its error must not repeat it.
    long_name = json.dumps({"\x7f" * BODY: 1}).encode()
    for operation in [
        "POST /v1/auth", "POST /v1/auth/tokens/{id}/rotate", "PUT /v1/quotas",
        "PUT /v1/cluster/level", "PUT /v1/cluster/settings", "POST /v1/cluster/leader",
        "POST /v1/cluster/members/{member}", "PATCH /v1/cluster/members/{member}",
    ]:
        line = operation.replace("{id}", "9").replace("{member}", "9")
        yield Shape(operation, line, long_name[:BODY - 10] + b'":1}', is_costly=False)


def encoded(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def below(prefix):
    return {"key": encoded(prefix + "/"), "range_end": encoded(prefix + "0")}


def etcd(server):
    def call(method, path, body=b"", **more):
        return Shape(method, f"POST /v3/{path}", body, is_etcd=True, **more)

    def grpc(method, path, message=b"", **more):
        frame = b"\0" + len(message).to_bytes(4, "big") + message
        return Shape(method, f"POST {path}", frame, GRPC, is_etcd=True, **more)

    huge, nothing = encoded(HUGE), {"request_delete_range": {"key": encoded("none")}}
    for prefix in "tiny", "huge":
        yield call("Range", "kv/range", below(prefix))
        yield call("Txn", "kv/txn", {"success": [{"request_range": below(prefix)}] * 128})
        yield call("Txn", "kv/txn", {"success": [{"request_range": below(prefix)}, nothing]})
    yield call("Range", "kv/range", below("tiny") | {"sort_order": 2, "sort_target": 4})
    yield call("Txn", "kv/txn", repeated('{"compare":[', "{}", "]}", 3 * 8000))
    yield grpc("Txn", "/etcdserverpb.KV/Txn", b"\x12\x02\x0a\x00" * 8000)
    yield grpc("Watch", "/etcdserverpb.Watch/Watch", b"\x0a\x80\xb5\x18" + b"\x28\x00" * 200_000)
    yield call("Put", "kv/put", {"key": encoded("huge/13"), "value": huge, "prev_kv": True})
    before = server.ask("PUT /v1/kv/first", b"v")["index"]
    yield call("DeleteRange", "kv/deleterange", below("tiny") | {"prev_kv": True})
    watch = below("tiny") | {"start_revision": before, "prev_kv": True}
    yield call("Watch", "watch", {"create_request": watch})
    yield call("Watch", "watch", b'{"create_request":{"key":"YQ=="}}' * 10_000)
    lease = {"ID": server.lease}
    yield call("LeaseKeepAlive", "lease/keepalive", json.dumps(lease).encode() * 20_000)
    name = {"name": encoded("e"), "lease": server.lease}
    yield call("Lock", "lock/lock", name | {"name": huge})
    yield call("Campaign", "election/campaign", name | {"value": huge})
    leader = server.ask("POST /v3/election/campaign", name | {"value": huge}, is_etcd=True)
    leader = {"leader": leader.get("leader", {})}
    yield call("Proclaim", "election/proclaim", leader | {"value": huge})
    yield call("Leader", "election/leader", {"name": encoded("e")})
    yield call("Observe", "election/observe", {"name": encoded("e")})
    yield call("Snapshot", "maintenance/snapshot")
    for method, path, body in [
        ("Resign", "election/resign", leader),
        ("Unlock", "lock/unlock", {"key": huge}),
        ("Authenticate", "auth/authenticate", {"name": "n", "password": "p" * ETCD_BODY}),
        ("LeaseGrant", "lease/grant", {"TTL": 5}),
        ("LeaseTimeToLive", "lease/timetolive", lease | {"keys": True}),
        ("LeaseLeases", "lease/leases", {}),
        ("LeaseRevoke", "lease/revoke", lease),
        ("Compact", "kv/compaction", {"revision": before}),
        ("MemberList", "cluster/member/list", {}),
        ("Status", "maintenance/status", {}),
        ("Alarm", "maintenance/alarm", {}),
        ("MoveLeader", "maintenance/transfer-leadership", {"targetID": 9}),
        ("Defragment", "maintenance/defragment", {}),
        ("AuthStatus", "auth/status", {}),
    ]:
        yield call(method, path, body, is_costly=False)
    for method in "Check", "Watch":
        yield grpc(method, f"/grpc.health.v1.Health/{method}", is_costly=False)
    for path in "/version", "/health", "/readyz", "/livez", "/metrics":
        yield Shape(f"etcd {path}", f"GET {path}", is_costly=False, is_etcd=True)


GROUPS = [keys, imports, commands, sessions, administration, history, etcd]
