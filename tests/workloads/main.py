"""Runs a workload on a cluster, through the faults. Prints its figures and its failed checks.

A workload has these methods: `prepare` loads data and connects the clients, `start` begins the
load, `finish` ends it and waits for what is under way, and `verify` yields its failed checks.
`verify_restored` yields those of a restored cluster, given the calls as of its backup.
"""

import argparse
import shutil
import signal
import sys
import traceback
from pathlib import Path
from subprocess import TimeoutExpired

import checks
import faults
import report
from apps.workload import Apps
from backup import Backup
from cluster import Cluster
from crowd import Crowd
from meter import Meter
from mistake import Mistake

WORKLOADS = {"apps": Apps}


def guarded(failures):
    """Yields the failed checks of a part of the run. Returns whether that came to its end."""
    try:
        yield from failures
    except (AssertionError, OSError, TimeoutExpired, KeyboardInterrupt) as error:
        traceback.print_exc()
        yield "run broken off", repr(error)
        return False
    return True


def run(options, cluster, crowd):
    """Yields the failed checks. A run that breaks off still yields those that may explain it."""
    workload = WORKLOADS[options.workload](cluster, crowd, options.installed.resolve())
    mistake, backup = Mistake(cluster), Backup(cluster)

    def under_load():
        report.say("loading the data and connecting the clients")
        mistake.prepare()
        workload.prepare()
        with Meter(cluster) as meter:
            report.say(f"{options.seconds} s of {options.workload}")
            workload.start()
            faults.inflict(cluster, options.seconds, mistake, backup)
        report.say("waiting for the clients to finish")
        workload.finish()
        report.say("checking")
        report.figures(crowd.journal.read(), meter, workload.RATE)
        yield from workload.verify()
        yield from mistake.verify()

    is_complete = yield from guarded(under_load())
    yield from checks.exits("server", cluster.exit_codes())
    yield from checks.exits("client", crowd.exit_codes())
    yield from checks.errors(crowd.journal.read(), cluster.blows)
    yield from checks.reads(crowd.journal.read())
    yield from checks.alarms(crowd.journal.read())
    if is_complete:
        crowd.end()
        yield from guarded(backup.verify(crowd.journal.read(), workload, mistake))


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
