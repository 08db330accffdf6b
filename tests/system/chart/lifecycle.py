"""A release under writes: its first start, lost volumes, growth, shrinking and a restore."""

import itertools
import json
import secrets
import signal
import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timezone
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import node
from control import CHART, CORE, PATIENCE, STRICT, ControlPlane
from node import Pod
from servers import PROGRAM, isolate, sh, start, until

SERVICE = "copycat.test.svc"
TOKEN = f"ct_{secrets.token_hex(24)}"
PLAIN = "--set image=copycat:test,insecure=true"
SECURE = (
    "--set image=copycat:test,tls.secretName=tls,auth.secretName=token,etcd.enabled=true,"
    "backup.to=s3://bucket/kv,backup.every=2s,backup.secretName=s3"
)
# The test replaces this by the time of its mistake.
SOME_TIME = "2100-01-01T00:00:00Z"
BEGUN = time.monotonic()
pods: list[Pod] = []
acknowledged: list[str] = []


def wait(what: str, holds: Callable[[], Any]) -> Any:
    return until(what, holds, PATIENCE)


def passed(what: str) -> None:
    print(f"chart: {what} ({time.monotonic() - BEGUN:.0f} s, {len(acknowledged)} writes)")


def call(pod: Pod, method: str, path: str, body: str | None = None, port: int = 8700) -> Any:
    """Sends a request as a client of the Service would. An error status raises OSError."""
    connection = HTTPConnection(SERVICE, port)
    plain = socket.create_connection((pod.address, port), timeout=5)
    context = ssl.create_default_context(cafile="certs/ca.crt")
    connection.sock = context.wrap_socket(plain, server_hostname=SERVICE)
    connection.request(method, path, body, {"Authorization": f"Bearer {TOKEN}"})
    response = connection.getresponse()
    assert response.status != 400, response.read()
    if response.status >= 300:
        raise OSError(response.read())
    return json.load(response)


def get(pod: Pod, path: str) -> Any:
    return wait(path, lambda: call(pod, "GET", path))


def write(stop: threading.Event) -> None:
    for number in itertools.count():
        if stop.wait(0.1):
            return
        with suppress(OSError, HTTPException):
            call(pods[1], "PUT", f"/v1/kv/k{number}", "value")
            acknowledged.append(f"k{number}")


def stored_keys(pod: Pod, cursor: str = "") -> set[str]:
    page = get(pod, f"/v1/kv?prefix=k{cursor}")
    rest = stored_keys(pod, f"&cursor={page['next']}") if page.get("next") else set()
    return rest | {it["key"] for it in page["items"]}


def await_voters() -> str:
    """Waits until all pods vote, checks their keys, and returns the id of their cluster."""
    wanted, keys = [(n + 1, "active") for n in range(len(pods))], set(acknowledged)

    def is_complete(pod: Pod) -> bool:
        if not all(map(pod.passes, ["startup", "liveness", "readiness"])):
            return False
        return [(it["id"], it["type"]) for it in get(pod, "/v1/cluster")["members"]] == wanted

    wait(f"{len(pods)} voters", lambda: all(map(is_complete, pods)))
    zones = [f"zone-{n}" for n in range(len(pods))]
    wait("zones", lambda: zones == [m.get("zone") for m in get(pods[0], "/v1/cluster")["members"]])
    for pod in pods:
        stored = stored_keys(pod)
        assert keys <= stored, f"{pod.name} lacks {keys - stored}"
    (cluster,) = {get(pod, "/v1/cluster")["cluster_id"] for pod in pods}
    return cluster


def survived(what: str) -> None:
    before = len(acknowledged)
    wait("another write", lambda: len(acknowledged) > before)
    assert await_voters() == original
    passed(what)


def roll(specs: list[Any]) -> None:
    for n in (2, 1, 0):
        pods[n].stop(signal.SIGTERM)
        pods[n] = Pod(specs[n])
        await_voters()


def remove(member: int) -> bool:
    view = call(pods[0], "GET", "/v1/cluster")
    if all(it["id"] != member for it in view["members"]):
        return True
    index = view["configuration_index"]
    call(pods[0], "DELETE", f"/v1/cluster/members/{member}?configuration={index}")
    return False


def put_and_await_backup(key: str) -> None:
    index = wait("a write", lambda: call(pods[0], "PUT", f"/v1/kv/{key}", "x"))["version"]

    def is_saved() -> bool:
        last = get(pods[0], "/v1/server")["backup"]["last"]
        return last and last["index"] >= index

    wait("a backup", is_saved)


def validate(kube: ControlPlane) -> None:
    kube.helm(f"lint --strict {CHART} {SECURE}")
    assert "--backup-keep" not in json.dumps(kube.validate(SECURE))
    kube.call(f"{CORE}/serviceaccounts", {"metadata": {"name": "role"}})
    spec = kube.validate(f"{PLAIN},backup.to=s3://b,backup.keep=3,serviceAccountName=role")["spec"]
    assert spec["serviceAccountName"] == "role"
    assert "--backup-keep=3" in spec["containers"][0]["args"]
    kube.validate(PLAIN)
    assert "--pod-zones=a,b,c" in json.dumps(kube.validate(PLAIN + ",zones={a,b,c}"))
    pod = kube.validate(
        f"{PLAIN},replicas=1,listenHost=[::],backup.to=/backups,backup.claimName=shared,"
        "backup.restoreFrom=/backups/old,storage.className=fast,allowHosts={kv.example},"
        "extraArgs={--log=debug},extraEnv[0].name=A,extraEnv[0].value=b,podAnnotations.a=b,"
        "nodeSelector.disk=ssd,tolerations[0].operator=Exists,imagePullSecrets[0].name=pull"
    )
    # The API server really enforces both checks.
    for field, refusal in ("hostPID", "violates PodSecurity"), ("typo", "unknown field"):
        wrong = pod | {"spec": pod["spec"] | {field: True}}
        assert refusal in kube.send(f"{CORE}/pods{STRICT}", wrong)[1]
    for value, refusal in {
        "insecure=false": "tls.secretName",
        "image=": "set image",
        "replicas=2": "replicas",
        "zones={a,b}": "one entry for each replica",
        "tls.secret=a": "'secret'",
        "backup.to=/backups": "backup.claimName",
    }.items():
        assert refusal in kube.helm(f"template dry {CHART} {PLAIN},{value}", succeeds=False)


def create_secrets_and_bucket() -> None:
    sh(f"{PROGRAM} cert init certs --host '*.copycat-peers.test.svc.cluster.local,{SERVICE}'")
    files = {"ca.crt": "ca.crt", "tls.crt": "server.crt", "tls.key": "server.key"}
    node.SECRETS["tls"] = {key: Path("certs", name).read_text() for key, name in files.items()}
    node.SECRETS["token"] = {"token": TOKEN}
    key, address = secrets.token_hex(), f"{node.ADDRESS}:9000"
    node.SECRETS["s3"] = {
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": key,
        "AWS_ENDPOINT_URL": f"http://{address}",
    }
    sh("age-keygen -o identity 2>/dev/null; age-keygen -y -o recipient identity")
    node.SECRETS["age"] = {"identity": Path("identity").read_text()}
    Path("s3/bucket").mkdir(parents=True)
    start("s3", f"rclone --config /dev/null serve s3 s3 --addr {address} --auth-key test,{key}")


isolate()
node.prepare()
create_secrets_and_bucket()
kube = ControlPlane()
validate(kube)
one = kube.upgrade(f"{SECURE},replicas=1,backup.to=s3://bucket/other")
encrypted = f"backup.recipients[0]={Path('recipient').read_text().strip()}"
three, five = kube.upgrade(f"{SECURE},replicas=3,{encrypted}"), kube.upgrade("--set replicas=5")
restoring = kube.upgrade(
    "--set replicas=3,backup.restoreFrom=s3://bucket/kv,backup.restoreIdentitySecretName=age,"
    f"backup.restoreAt={SOME_TIME}"
)
kube.process.kill()
passed("kube-apiserver accepts the release and its upgrades")

pods += [Pod(three[0]), Pod(three[1]), Pod(three[2], resolves=False)]
wait("the wait for a name", lambda: pods[0].said("server 3 may have the data"))
node.publish(pods[2].host, pods[1].address)
wait("the detection of a wrong record", lambda: pods[0].said("leads to"))
assert not pods[0].said("founds")
node.publish(pods[2].host, pods[2].address)
original = await_voters()
wait("the etcd port", lambda: call(pods[0], "POST", "/v3/kv/range", '{"key":"YQ=="}', 2379))
stop = threading.Event()
writer = threading.Thread(target=write, args=[stop], daemon=True)
writer.start()
survived("the first start waits for late and wrong names")

pods[2].lose_volume()
for step in "of no cluster yet", "replaces its former self", "joined through":
    pods[2] = Pod(three[2])
    # A kill can come late, so that the next start has no such step.
    signs = [step, "joined through", ", of cluster "]
    wait(step, lambda signs=signs: any(map(pods[2].said, signs)))
    pods[2].stop()
pods[2] = Pod(three[2])
survived("a replacement survives kills")

for pod in pods[1:]:
    pod.stop()
pods[0].lose_volume()
pods[0] = Pod(three[0])
wait("the wait for the others", lambda: pods[0].said("may have the data"))
# Some volume drivers apply fsGroup at every mount.
sh("chgrp -R 10001 volumes/data-*-[12]; chmod -R g+rwX volumes/data-*-[12]")
pods[1:] = map(Pod, three[1:])
survived("pod 0 loses its volume while the others are down")
assert not any(pod.said("founds") or pod.said("was copied") for pod in pods)

pods[2].stop(signal.SIGTERM)
sh("rm volumes/data-copycat-2/copycat/*.log")
pods[2] = Pod(three[2])
survived("a lost log is repaired")

pods += map(Pod, five[3:])
await_voters()
roll(five)
survived("three grow to five")

for n in 0, 4:
    pods[n].lose_volume()
pods[0], pods[4] = Pod(five[0]), Pod(five[4])
survived("two of five are replaced at once")

for member in 5, 4:
    wait("a removal", lambda member=member: remove(member))
for _ in range(2):
    pods.pop().stop(signal.SIGTERM)
roll(restoring)
survived("five shrink to three, which ignore restoreFrom")

stop.set()
writer.join()
put_and_await_backup("last")
now = datetime.now(timezone.utc).isoformat()
restoring = json.loads(json.dumps(restoring).replace(SOME_TIME, now))
time.sleep(1)
put_and_await_backup("k-mistake")
for pod in pods[:2]:
    pod.lose_volume()
pods[:2] = map(Pod, restoring[:2])
wait("the wait for a majority", lambda: all(pod.said("but no leader") for pod in pods[:2]))
assert not pods[0].said("founds")
passed("two of three without volumes wait")

pods[0].stop()
Path("volumes/data-copycat-0/copycat/restore.part").touch()
pods[2].lose_volume()
pods[0], pods[2] = Pod(restoring[0]), Pod(restoring[2])
assert await_voters() != original
assert "k-mistake" not in stored_keys(pods[0])
assert all(it.read_bytes().startswith(b"age-") for it in Path("s3/bucket/kv").glob("*.piece"))
passed("empty pods restore a moment of encrypted backups, also after an interrupted restore")

while pods:
    pods.pop().lose_volume()
pods += map(Pod, three)
wait("the refusal", lambda: pods[0].said("but there are backups"))
assert not pods[0].said("founds")
passed("empty pods found no empty cluster beside backups")

while pods:
    pods.pop().lose_volume()
acknowledged.clear()
pods.append(Pod(one[0]))
original = await_voters()
pods[0].stop()
pods[0] = Pod(three[0])
assert not stored_keys(pods[0])
assert wait("a probe", lambda: [pods[0].passes("readiness")]) == [False]
pods += map(Pod, three[1:])
assert await_voters() == original
passed("one grows to three, and is not ready as the only voter among them")
