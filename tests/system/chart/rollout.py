"""Rolling updates by a real kube-controller-manager. The test plays the kubelet and DNS."""

import secrets
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import node
from control import CHART, CORE, PATIENCE, ControlPlane
from node import Pod
from servers import PROGRAM, isolate, sh, start, until

SLICES = "/apis/discovery.k8s.io/v1/namespaces/test/endpointslices"
WAITING = "waiting for the other voters"
pods: dict[int, Pod] = {}


def wait(what: str, holds: Callable[[], Any]) -> Any:
    return until(what, holds, PATIENCE)


def path(n: int) -> str:
    return f"{CORE}/pods/kv-{n}"


def report(n: int, ready: bool) -> None:
    found = kube.call(path(n))
    # A time in the past skips minReadySeconds.
    since = "2020-01-01T00:00:00Z"
    conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}]
    found["status"] |= {"phase": "Running", "podIP": pods[n].address, "conditions": conditions}
    kube.call(f"{path(n)}/status", found, "PUT")


def run(*ordinals: int) -> None:
    """Schedules and starts the pods that the controller creates, and reports them ready."""
    for n in ordinals:
        wait(f"kv-{n}", lambda n=n: kube.send(path(n))[0] == 200)
        kube.call(f"{path(n)}/binding", {"metadata": {"name": f"kv-{n}"}, "target": {"name": "a"}})
        pods[n] = Pod(kube.call(path(n)))
    for n in ordinals:
        wait(f"a ready kv-{n}", lambda n=n: pods[n].passes("readiness"))
        report(n, True)


def terminate(n: int) -> subprocess.Popen[bytes]:
    """Waits until the controller deletes a pod, and starts its hook."""
    wait(f"the deletion of kv-{n}", lambda: "deletionTimestamp" in kube.call(path(n))["metadata"])
    return pods[n].pre_stop()


def await_waiting(n: int, hook: subprocess.Popen[bytes]) -> None:
    wait("the hook's decision", lambda: hook.poll() is not None or pods[n].said(WAITING))
    assert hook.poll() is None, f"kv-{n} stops while another voter is down"


def remove(n: int) -> None:
    pods[n].stop(signal.SIGTERM)
    kube.call(f"{path(n)}?gracePeriodSeconds=0", method="DELETE")


def endpoints(service: str) -> set[str]:
    slices = kube.call(f"{SLICES}?labelSelector=kubernetes.io/service-name={service}")["items"]
    listed = [it for one in slices for it in one["endpoints"] or []]
    return {it["targetRef"]["name"] for it in listed if it["conditions"]["ready"]}


def copycat(n: int, *words: str) -> bool:
    access = ["--ca=/secrets/tls/ca.crt", "--token-file=/secrets/auth/token"]
    line = ["copycat", *words, f"--endpoint={pods[n].host}:8700", *access]
    return pods[n].execute(line).wait() == 0


isolate()
node.prepare()
sh(f"{PROGRAM} cert init certs --host '*.kv-peers.test.svc.cluster.local'")
files = {"ca.crt": "ca.crt", "tls.crt": "server.crt", "tls.key": "server.key"}
node.SECRETS["tls"] = {key: Path("certs", name).read_text() for key, name in files.items()}
node.SECRETS["token"] = {"token": f"ct_{secrets.token_hex(24)}"}
kube = ControlPlane()
kube.call("/api/v1/nodes", {"metadata": {"name": "a"}})
start(
    "controllers",
    "kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 "
    "--controllers=statefulset,endpointslice,garbagecollector",
)
kube.helm(f"install kv {CHART} --set image=old,tls.secretName=tls,auth.secretName=token")
run(0, 1, 2)
# A pod is ready a moment before it votes. minReadySeconds covers that, but `report` skips it.
printed = Path("kv-0-exec.log")
wait("three voters", lambda: copycat(0, "status") and "can lose 1" in printed.read_text())

pods[0].stop()
report(0, False)
kube.helm(f"upgrade kv {CHART} --reuse-values --set image=new,maxStopDelaySeconds=20")
hook = terminate(2)
await_waiting(2, hook)
wait("the Service without kv-2", lambda: endpoints("kv") == {"kv-1"})
assert "kv-2" in endpoints("kv-peers")
wait("a write", lambda: copycat(1, "put", "key", "value"))
assert hook.poll() is None
print("chart: an update stops no pod while kv-0 is down")

remove(0)
run(0)
assert pods[0].container["image"] == "new"
assert hook.wait(PATIENCE) == 0
remove(2)
run(2)
print("chart: the update continues when kv-0 is back")

pods[2].stop()
# Only kv-0 has the low limit. Its hook runs as after a failed liveness probe.
hook, limited = terminate(1), pods[0].pre_stop()
await_waiting(1, hook)
assert limited.wait(PATIENCE) == 1 and pods[0].said("the limit of 20 s")
assert hook.poll() is None
kube.helm("uninstall kv")
wait("the removal of the pods' names", lambda: not endpoints("kv-peers"))
node.unpublish_all()
assert hook.wait(PATIENCE) == 1 and pods[1].said("without the leader's status")
print("chart: the wait ends at its limit, and when the release is uninstalled")
