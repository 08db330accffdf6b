"""What happens to the cluster during every workload."""

import time

from report import say


def kill_leader(cluster, seconds):
    leader = cluster.leader()
    cluster.kill(leader)
    say(f"killed server {leader + 1}, the leader")
    time.sleep(seconds * 0.15)
    cluster.restart(leader)
    say(f"server {leader + 1} is back")


def pause_follower(cluster, _seconds):
    follower = (cluster.leader() + 1) % 3
    cluster.pause(follower)
    say(f"paused server {follower + 1}, a follower")
    time.sleep(20)
    cluster.resume(follower)
    cluster.await_ready(follower)
    say(f"server {follower + 1} is back")


# Each step begins after its share of the run, and leaves the cluster healthy. The first and last
# minute of a long run have none, because their write rates are compared.
STEPS = [(0.2, kill_leader), (0.5, pause_follower)]


def inflict(cluster, seconds):
    """Returns when the run's time is over. Slow steps make it longer, and never overlap."""
    begin = time.monotonic()
    for share, step in STEPS:
        time.sleep(max(0, begin + share * seconds - time.monotonic()))
        step(cluster, seconds)
    time.sleep(max(0, begin + seconds - time.monotonic()))
