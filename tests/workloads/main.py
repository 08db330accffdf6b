"""Runs a workload on a cluster, through the faults. Prints its figures and its failed checks.

A workload has these methods: `prepare` loads data and connects the clients, `start` begins the
load, `finish` ends it and waits for what is under way, and `verify` yields its failed checks.
"""

import argparse
import shutil
import signal
import sys
import traceback
from pathlib import Path

import checks
import faults
import report
from apps.workload import Apps
from cluster import Cluster
from crowd import Crowd
from meter import Meter

WORKLOADS = {"apps": Apps}


def run(options, cluster, crowd):
    """Yields the failed checks. A run that breaks off still yields those that may explain it."""
    workload = WORKLOADS[options.workload](cluster, crowd, options.installed.resolve())
    try:
        report.say("loading the data and connecting the clients")
        workload.prepare()
        with Meter(cluster) as meter:
            report.say(f"{options.seconds} s of {options.workload}")
            workload.start()
            faults.inflict(cluster, options.seconds)
        report.say("waiting for the clients to finish")
        workload.finish()
        report.say("checking")
        report.figures(crowd.journal.read(), meter, workload.RATE)
        yield from workload.verify()
    except (AssertionError, OSError, KeyboardInterrupt) as error:
        traceback.print_exc()
        yield "run broken off", repr(error)
    yield from checks.exits("server", cluster.exit_codes())
    yield from checks.exits("client", crowd.exit_codes())
    yield from checks.errors(crowd.journal.read(), cluster.blows)
    yield from checks.reads(crowd.journal.read())
    yield from checks.alarms(crowd.journal.read())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("seconds", type=int)
    parser.add_argument("--installed", type=Path, required=True, help="has site and node_modules")
    parser.add_argument("--logs", type=Path, required=True, help="gets the logs and the journal")
    options = parser.parse_args()
    if options.seconds < 60:
        parser.error("the faults need at least 60 seconds")
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    options.logs.mkdir(parents=True, exist_ok=True)
    with Cluster(options.program) as cluster, Crowd(cluster.path) as crowd:
        try:
            failures = list(run(options, cluster, crowd))
        finally:
            for log in cluster.path.glob("*.log"):
                shutil.copy(log, options.logs)
    report.failures(failures)
    report.say(f"{options.workload} {'FAILED' if failures else 'passed'} (logs: {options.logs})")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
