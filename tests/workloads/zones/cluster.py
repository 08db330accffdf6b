"""The workloads' cluster with each server in a zone, and the faults of such a network."""

import time

from cluster import Cluster
from faults import rolling_restart
from outage import Outage
from report import say

from .network import ADDRESSES, HOSTS, ZONES, Network, inside


class ZonedCluster(Cluster):
    INIT_OPTIONS = (
        f"{Cluster.INIT_OPTIONS} --data data --host {','.join(HOSTS)} --zone {','.join(ZONES)}"
    )

    def __init__(self, binary, has_etcd_api):
        super().__init__(binary, has_etcd_api, address=lambda n, port: f"{HOSTS[n]}:{port}")
        self.resolved = [f"{it}:{ADDRESSES[n]}" for n, it in enumerate(self.http)]
        self.network = Network(self.path)

    def __exit__(self, *error):
        self.network.close()
        super().__exit__(*error)

    def line(self, n):
        return [*inside(n), *super().line(n)]

    def own_faults(self, seconds):
        return [
            (0.36, self.lose_name_server),
            (0.45, lambda: self.silence_zone(min(20, seconds / 3))),
            (0.77, self.flap_link),
        ]

    def lose_name_server(self):
        say("a name server is dead")
        with self.network.without_name_server():
            rolling_restart(self)
        say("the name server is back")

    def silence_zone(self, seconds):
        leader, before = self.leader(), time.time()
        with self.network.cut(leader):
            # To its clients, the server is like a paused one.
            self.outages.append(outage := Outage("pause", [self.http[leader]], before, time.time()))
            say(f"zone {ZONES[leader]}, that of the leader, is silent")
            time.sleep(seconds)
            outage.over = time.time()
        self.await_ready(leader)
        outage.ready = time.time()
        say(f"zone {ZONES[leader]} is back")

    def flap_link(self):
        other = ((leader := self.leader()) + 1) % 3
        say(f"the link between zones {ZONES[leader]} and {ZONES[other]} flaps")
        for _ in range(5):
            with self.network.cut(leader, other):
                time.sleep(3)
            time.sleep(3)
        self.await_ready()
        say("the link is steady")
