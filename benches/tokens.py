"""Prints a server's processor time for a read with a secret, and with a known JWT of two tokens.

    PYTHONPATH=tests/kit/python python3 benches/tokens.py PROGRAM
"""

import json
import statistics
import sys
import time

from testkit import Cluster
from testkit.issuer import Issuer

ROUNDS = 11
# This makes the JWT about as long as that of a pod.
SUBJECT = "x" * 500


def cost(cluster: Cluster, token: str) -> float:
    """Returns the microseconds of one read."""
    # This is the clock of clock_getcpuclockid(3).
    clock = ~cluster.processes[0].pid << 3 | 2
    before = time.clock_gettime(clock)
    line = "bench --operations get --clients 16 --keys 10 --duration 2s --output json"
    [row] = json.loads(cluster.command(f"{line} --token {token}"))["rows"]
    assert not row["errors"], row
    return (time.clock_gettime(clock) - before) * 1e6 / int(row["requests"])


def main() -> None:
    with Cluster(sys.argv[1], secure=True) as cluster:
        jwt = Issuer(cluster).jwt(SUBJECT, 3600)
        for name in ("pod", "team"):
            binding = f"--issuer ci --claim sub={SUBJECT}"
            cluster.command(f"auth token create {name} --role admin {binding}")
        rounds = [(cost(cluster, cluster.token), cost(cluster, jwt)) for _ in range(ROUNDS)]
    secret, known = (statistics.median(it) for it in zip(*rounds, strict=True))
    ratio = statistics.median(it[1] / it[0] for it in rounds)
    print(f"secret {secret:.1f} µs, JWT of {len(jwt)} B {known:.1f} µs, median ratio {ratio:.2f}")


if __name__ == "__main__":
    main()
