"""Runs the tests of npm's etcd3 in etcd3.mjs."""

import subprocess
from pathlib import Path

from cluster import ENDPOINTS, Cluster
from servers import isolate

isolate()
cluster = Cluster()
script = Path(__file__).with_name("etcd3.mjs")
subprocess.run(["node", "--test-reporter=spec", script, *ENDPOINTS], check=True, timeout=120)
