"""Service discovery with etcd's Go client: 100 hosts, each with 200 leases and 100 watches."""

import checks
from journal import Call, Departure
from report import say

WHO = "hosts"


def is_leased(key):
    return "/instance-" in key


class Discovery:
    USES_ETCD_API = True

    def __init__(self, cluster, crowd, options):
        self.cluster, self.crowd, self.program = cluster, crowd, options.installed / "discovery"
        self.hosts = max(1, round(100 * options.size))
        # In a minute, a host changes six settings and replaces two instances.
        self.rate = round(self.hosts * 8 / 60)

    def prepare(self):
        self.crowd.start(WHO, [self.program, str(self.hosts)], self.cluster.etcdctl.variables)
        read = self.crowd.journal.read
        self.crowd.settle(lambda: 200 * self.hosts - len(checks.calls(read(), "grant")), pause=2)
        self.crowd.await_mark("ready", [WHO])

    def start(self):
        self.crowd.announce("go")

    def disturb(self):
        self.crowd.announce("reconnect")
        self.crowd.await_mark("reconnected", [WHO])
        say("all hosts have reconnected and listed")

    def finish(self):
        self.crowd.announce("stop")
        self.crowd.await_mark("done", [WHO])
        departed = {it.key for it in self.crowd.journal.read()[Departure]}
        # The leases of crashed instances have yet to expire.
        self.crowd.settle(lambda: len(departed & self.cluster.etcdctl.keys("services/")), pause=5)
        self.crowd.await_events()

    def expects(self, key):
        return False

    def verify_settings(self, records):
        """Yields the failed checks of the keys without a lease, and returns the other keys."""
        stored = (self.cluster.etcdctl.contents("services/", n) for n in range(3))
        states = [{key: value.decode().rstrip() for key, value in it.items()} for it in stored]
        yield from checks.replicas(states)
        settings = [it for it in records[Call] if not is_leased(it.key)]
        yield from checks.puts({Call: settings}, states[0], {})
        return set(filter(is_leased, states[0]))

    def verify_restored(self, records):
        instances = yield from self.verify_settings(records)
        # A restore ends all leases.
        yield from checks.leases(instances, renewed=set(), ended=instances)

    def verify(self):
        yield from checks.events(records := self.crowd.journal.read())
        yield from checks.activity(records, {WHO: "put get revoke list stall"})
        instances = yield from self.verify_settings(records)
        puts = checks.calls(records, "load") + checks.calls(records, "put")
        registered = {it.key for it in puts if it.outcome == "ok" and is_leased(it.key)}
        departed = {it.key for it in records[Departure]}
        yield from checks.leases(instances, renewed=registered - departed, ended=departed)
