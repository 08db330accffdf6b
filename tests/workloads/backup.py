"""An operator saves a backup under load, and restores the cluster from it after the run."""

import json
import time
from itertools import chain

import checks
from report import say

FILE = "last.backup"


class Backup:
    def __init__(self, cluster):
        self.cluster, self.cut = cluster, None

    def save(self):
        follower, begin = self.cluster.urls[(self.cluster.leader() + 1) % 3], time.time()
        line = f"snapshot save {FILE} --endpoint {follower} --output json"
        index = json.loads(self.cluster.operate(*line.split()).stdout)["index"]
        self.cut = checks.Cut(index, begin, time.time())
        say(f"saved a backup of index {index}")

    def verify(self, records, workload, mistake):
        """Replaces the cluster by a restored one. All clients must have ended."""
        yield from checks.freshness(records, self.cut)
        say("restoring the backup")
        self.cluster.restore(FILE)
        saved, keys = checks.as_of(records, self.cut), self.cluster.keys() - mistake.values.keys()
        strays = checks.strays(saved, keys, workload.expects)
        for kind, evidence in chain(workload.verify_restored(saved), mistake.verify(), strays):
            yield f"{kind} after the restore", evidence
        yield from checks.exits("restored server", self.cluster.exit_codes())
