"""Three etcd servers in the place of Copycat's, and their versions of the operator's steps.

They have default settings and mutual TLS, as under kubeadm. They check no rights, and have no
limit on memory, so that a run can show how much they take.
"""

import json
import shutil
import subprocess
from collections import Counter

from backup import FILE, Backup
from cluster import Cluster
from mistake import PREFIX, Mistake
from report import say
from testkit import eventually
from testkit.etcd import Etcd

TRANSACTION_OPERATIONS = 128
STOP_SECONDS = 15


class EtcdCluster(Etcd, Cluster):
    """It uses the certificates of `copycat init`."""

    home = Cluster.home

    def admit_etcd_clients(self):
        """Any certificate of the CA has all rights."""

    def is_ready(self, n):
        return self.etcdctl.run(n, "get", "ready", seconds=2)

    def await_exit(self, n):
        """etcd can hang at SIGTERM while it has stalled clients. A service manager kills it."""
        try:
            self.processes[n].wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.processes[n].kill()
            self.processes[n].wait()
            say(f"killed server {n + 1}, which did not stop in {STOP_SECONDS} s")

    def status(self, n):
        return json.loads(self.etcdctl.run(n, "endpoint", "status"))[0]["Status"]

    def leader(self):
        def leaders():
            statuses = enumerate(map(self.status, range(3)))
            return [n for n, it in statuses if it.get("leader") == it["header"]["member_id"]]

        return eventually(leaders, "a leader")[0]

    def replace(self, n, other):
        def change(*line):
            # etcd refuses a change until its members have been connected for five seconds.
            eventually(lambda: self.etcdctl.run(other, "member", *line), f"member {line[0]}")

        member = self.status(n)["header"]["member_id"]
        self.kill(n)
        shutil.rmtree(self.path / f"etcd-{n + 1}")
        change("remove", f"{member:x}")
        change("add", str(n + 1), f"--peer-urls=https://{self.peers[n]}")
        self.restart(n, "--initial-cluster-state=existing")

    def load(self, values):
        puts = [f"put {key} {value}\n" for key, value in values.items()]
        for at in range(0, len(puts), TRANSACTION_OPERATIONS):
            batch = "".join(puts[at : at + TRANSACTION_OPERATIONS])
            self.etcdctl.run(0, "txn", input=f"\n{batch}\n\n")

    def metrics(self, n):
        """etcd has none of Copycat's metrics, and the report leaves their figures out."""
        return Counter()


class EtcdMistake(Mistake):
    """etcd stores and deletes the same keys, but has no undo."""

    def delete_and_undo(self):
        deleted = json.loads(self.cluster.etcdctl.run(0, "del", "--prefix", PREFIX))["deleted"]
        assert deleted == len(self.values), f"{PREFIX} had {deleted} keys"
        say(f"deleted {deleted} keys by mistake")

    def verify(self):
        return ()


class EtcdBackup(Backup):
    """Saving is part of the measured work. Restoring is not, so it is left out."""

    def save(self):
        follower = (self.cluster.leader() + 1) % 3
        self.cluster.etcdctl.run(follower, "snapshot", "save", str(self.cluster.path / FILE))
        say("saved a backup")

    def verify(self, records, workload, mistake):
        return ()
