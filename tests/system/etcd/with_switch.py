"""Kubernetes moves from etcd to Copycat and back, by the steps of docs/migration.md. All objects
stay the same, and kube-controller-manager keeps working without a restart."""

import json
import secrets
import subprocess
from pathlib import Path

from apiserver import FLAGS, PORT, start_apiserver
from cluster import ENDPOINTS, LAYOUT, Client
from servers import PROGRAM, isolate, sh, start, until
from testkit import Cluster
from testkit.etcd import Etcd

REVISION = 500_000_000
LARGE = 1_400_000
CORE, APPS = "/api/v1/namespaces/test", "/apis/apps/v1/namespaces/test"
KINDS = ["events", "pods", "podtemplates", "secrets", "serviceaccounts"]
ETCDCTL = (
    f"etcdctl-3.5 --command-timeout 30s --cacert {FLAGS['etcd-cafile']} "
    f"--cert {FLAGS['etcd-certfile']} --key {FLAGS['etcd-keyfile']}"
)


def etcdctl(line, n=1):
    return sh(f"{ETCDCTL} --endpoints https://{ENDPOINTS[n - 1]} {line} 2>>etcdctl.log")


def start_store(store):
    for n in store.servers:
        store.spawn(n)
    line = f"{ETCDCTL} --endpoints {FLAGS['etcd-servers']} endpoint health"
    until("the store", lambda: subprocess.run(line.split(), capture_output=True).returncode == 0)
    return store


def restore_etcd(file, flags=""):
    store = Etcd(PROGRAM, secure=True, **LAYOUT)
    for n in store.servers:
        sh(f"rm -r etcd-{n + 1}")
        sh(f"etcdutl-3.5 snapshot restore {file} {store.identity(n)} {flags} &>>etcdutl.log")
    return start_store(store)


def restore_copycat(file):
    store = Cluster(PROGRAM, flags="--tls certs --tls-require-client", **LAYOUT)
    store.command(f"snapshot verify {file}")
    for n in store.servers:
        store.command(f"snapshot restore {file} {store.identity(n)}")
    return start_store(store)


def start_old_etcd():
    """Returns an empty etcd with the revision of one that has run for years."""
    store = start_store(Etcd(PROGRAM, secure=True, **LAYOUT))
    etcdctl("snapshot save empty.db")
    store.stop()
    return restore_etcd("empty.db", f"--bump-revision {REVISION} --mark-compacted")


def start_controllers():
    server = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": "certs/ca.crt"}
    Path("kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": api.token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }))
    # An elected one would exit while kube-apiserver is down.
    return start(
        "controllers",
        "kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 "
        "--controllers=replicaset",
    )


def create(path, name, **fields):
    return api.call(PORT, path, {"metadata": {"name": name}, **fields})


def add_objects(name):
    """Creates objects, and waits until the controller has made all of its writes for them."""
    labels, container = {"app": name}, {"name": "main", "image": "none"}
    large = {"containers": [{**container, "args": [secrets.token_hex(LARGE // 2)]}]}
    create(f"{CORE}/podtemplates", name, template={"spec": large})
    create(f"{CORE}/secrets", name, stringData={"password": secrets.token_hex()})
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 3, "selector": {"matchLabels": labels}, "template": pod}
    create(f"{APPS}/replicasets", name, spec=spec)

    def is_done():
        status = api.call(PORT, f"{APPS}/replicasets/{name}")["status"]
        events = api.call(PORT, f"{CORE}/events?fieldSelector=involvedObject.name={name}")
        return status["replicas"] == len(events["items"]) == 3

    # The controller waits up to a minute before it reconnects, and again before it lists.
    until(f"the controller to create the pods of {name}", is_done, 150)


def objects():
    paths = [f"{APPS}/replicasets", *(f"{CORE}/{kind}" for kind in KINDS)]
    return {
        f"{path}/{it['metadata']['name']}": it
        for path in paths
        for it in api.call(PORT, path)["items"]
    }


def contents(n):
    """Returns a server's revision, its keys with all their fields, and the TTL of each lease."""
    found = json.loads(etcdctl("get '' --prefix -w json", n))
    leases = {
        lease: json.loads(etcdctl(f"lease timetolive {lease} -w json", n))["granted-ttl"]
        for lease in etcdctl("lease list", n).splitlines()[1:]
    }
    return found["header"]["revision"], {it["key"]: it for it in found["kvs"]}, leases


def assert_same(what, old, new):
    differing = [name for name in old | new if old.get(name) != new.get(name)]
    assert not differing, f"{len(differing)} of {len(old)} {what} differ, such as {differing[:3]}"


isolate()
sh(f"{PROGRAM} cert init certs --host 127.0.0.1 && {PROGRAM} cert client certs kube")
api = Client("certs/ca.crt", secrets.token_hex())
store = start_old_etcd()
apiserver = start_apiserver(api)
controllers = start_controllers()
create("/api/v1/namespaces", "test")
create(f"{CORE}/serviceaccounts", "default")
add_objects("first")

for target, restore in ("copycat", restore_copycat), ("etcd", restore_etcd):
    before = objects()
    apiserver.kill()
    apiserver.wait()
    revision, keys, leases = contents(1)
    assert revision > REVISION and any("lease" in it for it in keys.values())
    assert any(len(it["value"]) * 3 / 4 > LARGE for it in keys.values())
    etcdctl(f"snapshot save to-{target}.db")
    store.stop()

    store = restore(f"to-{target}.db")
    for n in (1, 2, 3):
        new_revision, new_keys, new_leases = contents(n)
        assert_same("keys", keys, new_keys)
        assert_same("leases", leases, new_leases)
        assert new_revision >= revision, f"the revision fell from {revision} to {new_revision}"
    apiserver = start_apiserver(api)
    assert_same("objects", before, objects())
    add_objects(f"on-{target}")
    assert controllers.poll() is None, "kube-controller-manager has exited"
    print(f"switch: {len(keys)} keys moved to {target} at revision {revision}; pods are created")
