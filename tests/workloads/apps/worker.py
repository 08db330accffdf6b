"""A queue worker in Python. A job begins with the number of seconds that it takes."""

import hashlib
import itertools
import os
import signal
import time

from copycat import Client, txn
from journal import Mark, note

from .kit import WHO, call, holding, is_running

FATAL_JOB = 8  # The worker is killed while it has this one.


def work(job, is_fatal):
    with holding(key := job.key.decode(), job):
        for _ in range(int(job.value.split()[0])):
            if is_running():
                time.sleep(1)
    if is_fatal and is_running():
        note(Mark(WHO, "killed"))
        os.kill(os.getpid(), signal.SIGKILL)
    with call("finish", key):
        job.finish(hashlib.sha256(job.value).hexdigest(), then=[txn.add(f"runs/{key}")])


with Client() as client:
    for n in itertools.count(1):
        with client.claim("jobs/", wait=None) as job:
            work(job, n == FATAL_JOB)
