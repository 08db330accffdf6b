"""Updates, reads, lists and watches objects, scales deployments, and reports Events."""

import json
import random
import sys
import uuid

from apps.kit import background, call, every, serve
from journal import Alarm, Event, note

from .api import Api
from .objects import CONFIG_MAPS, DEPLOYMENTS, NAMESPACE, SECRETS, TEMPLATES, WATCHED

SIZE, ACCESS = float(sys.argv[1]), sys.argv[2:]


def update(api, kind, names):
    name, stamp = random.choice(names), f"stamp-{uuid.uuid4().hex}"
    path, key = f"{kind.path}/{name}", kind.prefix + name
    with call("put", key, stamp) as made:
        patch = {"metadata": {"annotations": {"stamp": stamp}}}
        made.result = api.call("PATCH", path, patch)["resourceVersion"]
    if kind is SECRETS and made.result.isdigit():
        with call("get", key, stamp) as read:
            read.result = api.call("GET", path)["annotations"]["stamp"]


def updaters(kind, rate, threads):
    """Each object belongs to one thread."""
    shares = filter(None, (kind.names(SIZE)[n::threads] for n in range(threads)))
    return [(every, threads / rate, update, Api(*ACCESS), kind, names) for names in shares]


def scale(api):
    name, patch = random.choice(DEPLOYMENTS.names(SIZE)), {"replicas": random.randint(1, 3)}
    with call("scale", DEPLOYMENTS.prefix + name):
        api.call("PATCH", f"{DEPLOYMENTS.path}/{name}", {"spec": patch})


def report(api):
    with call("event", name := uuid.uuid4().hex):
        api.call("POST", f"/api/v1/namespaces/{NAMESPACE}/events", {
            "metadata": {"name": name}, "reason": "Synced", "message": "The settings are in use",
            "involvedObject": {"kind": "ConfigMap", "namespace": NAMESPACE, "name": "o-0"},
        })


def count(api):
    with call("list", SECRETS.prefix, len(SECRETS.names(SIZE))) as made:
        made.result = len(api.list(SECRETS.path)["items"])


def watch(kind, stream):
    reason = "kube-apiserver closed it"
    for event in map(json.loads, stream):
        if event["type"] == "ERROR":
            reason = event["object"]
        elif (it := event["object"]["metadata"])["name"].startswith("o-"):
            note(Event(kind.name, kind.prefix + it["name"], it["resourceVersion"]))
    note(Alarm(kind.name, "watch ended", reason))


for kind in WATCHED:
    api = Api(*ACCESS, timeout=None)
    query = f"watch=1&timeoutSeconds=1000000&resourceVersion={api.revision(kind)}"
    background(watch, kind, api.open("GET", f"{kind.path}?{query}"))
serve(
    *updaters(CONFIG_MAPS, 45, 15), *updaters(SECRETS, 5, 3), *updaters(TEMPLATES, 0.1, 1),
    (every, 2, scale, Api(*ACCESS)), (every, 0.2, report, Api(*ACCESS)),
    (every, 5, count, Api(*ACCESS)),
)
