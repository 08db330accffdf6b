"""A Kubernetes control plane with 120 MB of objects and 50 updates a second."""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import checks
from journal import Alarm, Watch
from report import say

from .objects import DEPLOYMENTS, FIRST_STAMP, KINDS, NAMESPACE, WATCHED
from .plane import ControlPlane

WHO, LOADERS = "users", 8


class Kubernetes:
    USES_ETCD_API = True

    def __init__(self, cluster, crowd, options):
        self.cluster, self.crowd, self.size, self.rate = cluster, crowd, options.size, 50
        self.plane = ControlPlane(cluster, crowd, options.seconds)
        self.objects = [(kind, name) for kind in KINDS for name in kind.names(self.size)]
        self.initial = {kind.prefix + name: FIRST_STAMP for kind, name in self.objects}
        self.users = None

    def load(self, share):
        api = self.plane.connect()
        for kind, name in self.objects[share::LOADERS]:
            api.call("POST", kind.path, kind.new(name))

    def missing_pods(self):
        pods = self.cluster.etcdctl.keys(f"/registry/pods/{NAMESPACE}/")
        return max(0, 2 * len(DEPLOYMENTS.names(self.size)) - len(pods))

    def prepare(self):
        self.plane.start_api_server()
        self.plane.start_controllers()
        self.plane.connect().call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        with ThreadPoolExecutor(LOADERS) as pool:
            list(pool.map(self.load, range(LOADERS)))
        self.crowd.settle(self.missing_pods, pause=2)
        assert not self.missing_pods(), "kube-controller-manager has not created all pods"
        for kind in WATCHED:
            self.crowd.journal.add(Watch(kind.name, kind.prefix))
        self.connect_users(WHO)

    def connect_users(self, name):
        self.users = name
        line = [sys.executable, "-m", "kubernetes.users", str(self.size), *self.plane.access]
        self.crowd.start(name, line, {"PYTHONPATH": str(Path(__file__).resolve().parents[1])})
        self.crowd.await_mark("ready", [name])

    def start(self):
        self.crowd.announce("go")

    def disturb(self):
        """Restarts kube-apiserver. Its users wait, so that every error is one of the store."""
        self.finish()
        self.crowd.kill(self.users)
        self.crowd.kill("kube-apiserver")
        say("killed kube-apiserver")
        self.plane.start_api_server()
        self.crowd.retract("stop")
        self.connect_users(f"later-{WHO}")
        say("kube-apiserver is back")

    def finish(self):
        crowd, tasks = self.crowd, {self.users: "put get list scale event"}
        crowd.settle(lambda: len(list(checks.activity(crowd.journal.read(), tasks))))
        crowd.announce("stop")
        crowd.await_mark("done", [self.users])
        crowd.await_events()
        idle = checks.activity(crowd.journal.read(), tasks)
        for failure in (*idle, *checks.watch_caches(self.plane.connect().text("/metrics"))):
            crowd.journal.add(Alarm("kube-apiserver", *failure))

    def expects(self, key):
        """The control plane writes objects of its own, which the journal does not have."""
        if key.startswith(tuple(f"{kind.prefix}o-" for kind in KINDS)):
            return key in self.initial
        return key.startswith("/registry/") or key == "compact_rev_key"

    def stamps(self, n):
        return {
            key: kind.stamp(key, stored) for kind in KINDS
            for key, stored in self.cluster.etcdctl.contents(f"{kind.prefix}o-", n).items()
        }

    def verify_objects(self, records):
        yield from checks.replicas(states := [self.stamps(n) for n in range(3)])
        yield from checks.puts(records, states[0], self.initial)

    def verify_restored(self, records):
        yield from self.verify_objects(records)
        # Events have leases, and a restore ends those.
        events = self.cluster.etcdctl.keys("/registry/events/")
        yield from checks.leases(events, renewed=set(), ended=events)

    def verify(self):
        for revision in self.cluster.etcdctl.contents("compact_rev_key", 0).values():
            say(f"kube-apiserver has compacted up to revision {revision.decode()}")
        yield from checks.events(records := self.crowd.journal.read())
        yield from self.verify_objects(records)
