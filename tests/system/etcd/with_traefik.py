"""Traefik reads its routes from the cluster, and follows their changes."""

from cluster import ENDPOINTS, Cluster
from servers import isolate, send, start, until


def route(path: str) -> None:
    cluster.command(f"put traefik/http/routers/test/rule 'Path(`{path}`)'")


def await_status(path: str, status: int) -> None:
    until(f"{status} at {path}", lambda: send("127.0.0.1:8000", "GET", path).status == status)


isolate()
cluster = Cluster()
cluster.command("put traefik/http/routers/test/service ping@internal")
route("/first")
start(
    "traefik",
    f"traefik --providers.etcd.endpoints={','.join(ENDPOINTS)} --ping.manualrouting "
    "--entrypoints.web.address=127.0.0.1:8000 "
    "--global.checknewversion=false --global.sendanonymoususage=false",
)
await_status("/first", 200)
cluster.kill_leaders(downtime=1)
route("/second")
await_status("/second", 200)
await_status("/first", 404)
print("traefik: a route was loaded, and changed after three leaders were killed")
