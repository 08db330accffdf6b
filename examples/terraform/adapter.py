"""Terraform's `http` backend on Copycat: python3 adapter.py [PORT]. COPYCAT names a server.

The adapter keeps nothing, so each user runs their own. A state is stored compressed, and may then
have 1 MiB. Terraform sends no keep-alives, so its lock is a key, which stays until it is unlocked.
A state is written only under the lock that the write names.
"""

import base64
import gzip
import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.parse import parse_qs, urlsplit
from urllib.request import ProxyHandler, build_opener

SERVER = os.environ.get("COPYCAT", "http://127.0.0.1:8700").rstrip("/")
# A state holds secrets, so it never goes to the proxy that the environment names.
DIRECT = build_opener(ProxyHandler({}))


def transact(condition, then, otherwise=()):
    """Returns whether the condition held, and the value that the first operation has read."""
    body = json.dumps({"if": condition, "then": then, "else": otherwise}).encode()
    with DIRECT.open(f"{SERVER}/v1/transactions", body, timeout=15) as answer:
        done = json.load(answer)
    first = done["results"][0] if done["results"] else {}
    return done["succeeded"], (first.get("get", {}).get("item") or {}).get("value", "")


def serve(method, url, body):
    """Returns the status and the body for Terraform. Each request may be repeated."""
    state, lock, info = ({"key": f"terraform{url.path}/{n}"} for n in ("state", "lock", "info"))
    free = {**lock, "exists": False}
    if method == "GET":
        found, value = transact({**state, "exists": True}, [{"get": state}])
        return (200, gzip.decompress(base64.b64decode(value))) if found else (404, b"")
    if method == "LOCK":
        ours = {**lock, "value": json.loads(body)["ID"]}
        condition = {"any": [free, ours]}
        then = [{"put": ours}, {"put": {**info, "value": body.decode()}}]
    elif method == "UNLOCK":
        # `terraform force-unlock` sends no ID.
        ours = {**lock, "value": json.loads(body)["ID"]} if body else {**lock, "exists": True}
        condition, then = {"any": [free, ours]}, [{"delete": lock}, {"delete": info}]
    else:
        named = parse_qs(url.query).get("ID")
        condition = {**lock, "value": named[0]} if named else free
        value = {"value": base64.b64encode(gzip.compress(body)).decode(), "encoding": "base64"}
        then = [{"put": {**state, **value}} if method == "POST" else {"delete": state}]
    done, holder = transact(condition, then, [{"get": info}])
    return (200 if done else 423), holder.encode()


class Handler(BaseHTTPRequestHandler):
    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        host = urlsplit("//" + self.headers.get("Host", "")).hostname
        try:
            if "Origin" in self.headers or host not in ("127.0.0.1", "localhost"):
                status, body = 403, b"web pages must not reach the state"
            else:
                status, body = serve(self.command, urlsplit(self.path), body)
        except OSError as error:
            # Never a 404, which would mean that there is no state.
            status = 502
            body = error.read() if isinstance(error, HTTPError) else str(error).encode()
            self.log_error("%s", body.decode())
        except (ValueError, KeyError, TypeError) as error:
            status, body = 400, f"expected JSON with an ID: {error!r}".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = do_LOCK = do_UNLOCK = answer


if __name__ == "__main__":
    port = int(sys.argv[1]) if sys.argv[1:] else 8600
    ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
