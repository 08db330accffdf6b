"""Kubernetes moves from etcd to Copycat and back, by the steps of docs/migration.md. All objects
stay the same, and kube-controller-manager keeps working without a restart."""

import json
import secrets
import subprocess
from pathlib import Path

from apiserver import FLAGS, PORT, start_apiserver
from cluster import ENDPOINTS, MEMBERS, Client, server_command
from servers import IDS, PROGRAM, isolate, sh, start, until

REVISION = 500_000_000
LARGE = 1_400_000
CORE, APPS = "/api/v1/namespaces/test", "/apis/apps/v1/namespaces/test"
KINDS = ["events", "pods", "podtemplates", "secrets", "serviceaccounts"]
ETCDCTL = (
    f"etcdctl-3.5 --command-timeout 30s --cacert {FLAGS['etcd-cafile']} "
    f"--cert {FLAGS['etcd-certfile']} --key {FLAGS['etcd-keyfile']}"
)
PEERS = {n: f"http://127.0.0.1:{2500 + n}" for n in IDS}


def etcdctl(line, n=1):
    return sh(f"{ETCDCTL} --endpoints https://{ENDPOINTS[n - 1]} {line} 2>>etcdctl.log")


def await_store():
    line = f"{ETCDCTL} --endpoints {FLAGS['etcd-servers']} endpoint health"
    until("the store", lambda: subprocess.run(line.split(), capture_output=True).returncode == 0)


def stop(*processes):
    for process in processes:
        process.kill()
        process.wait()


def member(n, directory):
    members = ",".join(f"e{m}={url}" for m, url in PEERS.items())
    return (
        f"--name e{n} --data-dir {directory}/{n} --initial-cluster {members} "
        f"--initial-advertise-peer-urls {PEERS[n]}"
    )


def start_etcd(directory):
    def command(n):
        url = f"https://{ENDPOINTS[n - 1]}"
        return (
            f"etcd-3.5 {member(n, directory)} --listen-peer-urls {PEERS[n]} "
            f"--listen-client-urls {url} --advertise-client-urls {url} --client-cert-auth "
            "--trusted-ca-file certs/ca.crt --cert-file certs/server.crt "
            "--key-file certs/server.key"
        )

    servers = [start(f"e{n}", command(n)) for n in IDS]
    await_store()
    return servers


def restore_etcd(file, flags=""):
    directory = Path(file).stem
    for n in IDS:
        sh(f"etcdutl-3.5 snapshot restore {file} {member(n, directory)} {flags} &>>etcdutl.log")
    return start_etcd(directory)


def restore_copycat(file):
    sh(f"{PROGRAM} snapshot verify {file}")
    for n in IDS:
        sh(f"{PROGRAM} snapshot restore {file} --id {n} --data s{n} --bootstrap {MEMBERS}")
    servers = [start(f"s{n}", server_command(n, "--tls certs --tls-require-client")) for n in IDS]
    await_store()
    return servers


def start_old_etcd():
    """Returns an empty etcd with the revision of one that has run for years."""
    servers = start_etcd("new")
    etcdctl("snapshot save empty.db")
    stop(*servers)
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
    stop(apiserver)
    revision, keys, leases = contents(1)
    assert revision > REVISION and any("lease" in it for it in keys.values())
    assert any(len(it["value"]) * 3 / 4 > LARGE for it in keys.values())
    etcdctl(f"snapshot save to-{target}.db")
    stop(*store)

    store = restore(f"to-{target}.db")
    for n in IDS:
        new_revision, new_keys, new_leases = contents(n)
        assert_same("keys", keys, new_keys)
        assert_same("leases", leases, new_leases)
        assert new_revision >= revision, f"the revision fell from {revision} to {new_revision}"
    apiserver = start_apiserver(api)
    assert_same("objects", before, objects())
    add_objects(f"on-{target}")
    assert controllers.poll() is None, "kube-controller-manager has exited"
    print(f"switch: {len(keys)} keys moved to {target} at revision {revision}; pods are created")
