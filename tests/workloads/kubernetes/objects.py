"""The objects of the workload: 120 MB, with the replica sets and pods of the deployments."""

import re
from collections.abc import Callable
from hashlib import shake_128
from typing import NamedTuple

NAMESPACE = "load"
# An update changes only this annotation, and Kubernetes then stores the whole object again.
FIRST_STAMP = "stamp-" + "0" * 32


class Kind(NamedTuple):
    group: str
    name: str
    count: int
    bytes: int
    fields: Callable

    @property
    def path(self):
        return f"/{self.group}/v1/namespaces/{NAMESPACE}/{self.name}"

    @property
    def prefix(self):
        return f"/registry/{self.name}/{NAMESPACE}/"

    def names(self, size):
        return [f"o-{n}" for n in range(max(1, round(self.count * size)))]

    def payload(self, key):
        return shake_128(key.encode()).hexdigest(self.bytes // 2)

    def new(self, name):
        metadata = {"name": name, "annotations": {"stamp": FIRST_STAMP}}
        return {"metadata": metadata} | self.fields(name, self.payload(self.prefix + name))

    def stamp(self, key, stored):
        """Returns the stamp of a stored object, if its payload is intact."""
        found = re.search(rb"stamp-[0-9a-f]{32}", stored)
        return found[0].decode() if found and self.payload(key).encode() in stored else "damaged"


def template(name, payload):
    container = {"name": "app", "image": "app", "env": [{"name": "DATA", "value": payload}]}
    pod = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    return {"template": pod}


def deployment(name, payload):
    selector = {"matchLabels": {"app": name}}
    return {"spec": {"replicas": 2, "selector": selector} | template(name, payload)}


SECRETS = Kind("api", "secrets", 1000, 40_000, lambda _, it: {"stringData": {"data": it}})
CONFIG_MAPS = Kind("api", "configmaps", 4000, 7000, lambda _, it: {"data": {"data": it}})
TEMPLATES = Kind("api", "podtemplates", 10, 1_400_000, template)
REVISIONS = Kind("apis/apps", "controllerrevisions", 600, 50_000, lambda _, it: {"data": {"a": it}})
DEPLOYMENTS = Kind("apis/apps", "deployments", 100, 20_000, deployment)
KINDS = (DEPLOYMENTS, SECRETS, CONFIG_MAPS, TEMPLATES, REVISIONS)
# No controller writes these, so every event must match an update in the journal.
WATCHED = KINDS[1:]
