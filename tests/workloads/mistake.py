"""An operator deletes 50 MB by mistake, and runs the undo command that the delete prints."""

import re
import shlex
import time
from hashlib import shake_128
from math import ceil

import checks
from report import say

PREFIX = "archive/"
# A delete takes a step for each 10,000 keys, so this one has two.
KEYS, VALUE_BYTES = 12_500, 4000


class Mistake:
    """It has its own keys, which no workload may write."""

    def __init__(self, cluster, size):
        self.cluster, keys = cluster, (f"{PREFIX}{n:05}" for n in range(ceil(KEYS * size)))
        self.values = {key: shake_128(key.encode()).hexdigest(VALUE_BYTES // 2) for key in keys}

    def prepare(self):
        self.cluster.load(self.values)

    def expect(self, count, when):
        found = self.cluster.page(f"prefix={PREFIX}&count")["count"]
        assert found == count, f"{PREFIX} has {found} keys {when}, not {count}"

    def delete_and_undo(self):
        self.began = time.time()
        said = self.cluster.operate("delete", "--prefix", PREFIX).stderr
        hint = re.search(r"to undo: copycat (undo .*)", said)
        assert hint and "warning" not in said, f"the delete offers no whole undo: {said}"
        self.index = int(re.search(r"\d+", hint[1])[0])
        say(f"deleted {len(self.values)} keys by mistake")
        self.expect(0, "after the delete")
        self.cluster.operate(*shlex.split(hint[1]))
        say(f"ran `copycat {hint[1]}`")
        self.expect(len(self.values), "after the undo")

    def verify(self):
        for n in range(3):
            yield from checks.undone(self.cluster.contents(PREFIX, n), self.values, n)
