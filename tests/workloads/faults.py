"""What happens to the cluster during every workload."""

import time

from report import say

# The seconds that a thousand clients on two cores take to connect to the next server.
RECONNECTING = 8


def rolling_restart(cluster):
    for n in range(3):
        cluster.terminate(n)
        cluster.restart(n)
        say(f"restarted server {n + 1}")
        time.sleep(RECONNECTING)


def kill_leader(cluster, seconds):
    leader = cluster.leader()
    cluster.kill(leader)
    say(f"killed server {leader + 1}, the leader")
    time.sleep(seconds * 0.15)
    cluster.restart(leader)
    say(f"server {leader + 1} is back")


def pause_follower(cluster, seconds):
    follower = (cluster.leader() + 1) % 3
    cluster.pause(follower)
    say(f"paused server {follower + 1}, a follower")
    time.sleep(min(20, seconds / 3))
    cluster.resume(follower)
    say(f"server {follower + 1} is back")


def replace_follower(cluster):
    follower = ((leader := cluster.leader()) + 2) % 3
    say(f"replacing server {follower + 1}, a follower")
    cluster.replace(follower, leader)
    say(f"the new server {follower + 1} is a voter")
    time.sleep(RECONNECTING)


def inflict(cluster, seconds, workload, mistake, backup):
    """Returns when the run's time is over. Slow steps make it longer, and never overlap."""
    # Each step begins after its share of the run, and leaves the cluster healthy. The first and
    # last minute of a long run have none, because their write rates are compared.
    steps = [
        (0.1, lambda: rolling_restart(cluster)),
        (0.2, lambda: kill_leader(cluster, seconds)),
        (0.5, lambda: pause_follower(cluster, seconds)),
        (0.6, lambda: replace_follower(cluster)),
        (0.7, mistake.delete_and_undo),
        # This follows kube-apiserver's first compaction, which its restart would put off.
        (0.84, workload.disturb),
        (0.85, backup.save),
        *cluster.own_faults(seconds),
    ]
    begin = time.monotonic()
    for share, step in sorted(steps, key=lambda it: it[0]):
        time.sleep(max(0, begin + share * seconds - time.monotonic()))
        step()
    time.sleep(max(0, begin + seconds - time.monotonic()))
