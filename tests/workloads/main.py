"""Runs a workload on a cluster, through the faults. Prints its figures and its failed checks.

A workload has these methods: `prepare` loads data and connects the clients, `start` begins the
load, `disturb` inflicts the workload's own fault, `finish` ends the load and waits for what is
under way, and `verify` yields its failed checks. `verify_restored` yields those of a restored
cluster, given the calls as of its backup. `expects` tells whether a key may exist although no
recorded call wrote it.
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
from disaster import Disaster
from discovery.workload import Discovery
from etcd import EtcdBackup, EtcdCluster, EtcdMistake
from kubernetes.workload import Kubernetes
from meter import Meter
from mistake import Mistake
from zones.cluster import ZonedCluster

WORKLOADS = {"apps": Apps, "zones": Apps, "kubernetes": Kubernetes, "discovery": Discovery}
SYSTEMS = {"copycat": (Cluster, Mistake, Backup), "etcd": (EtcdCluster, EtcdMistake, EtcdBackup)}
BROKEN_OFF = "run broken off"


def guarded(failures):
    """Yields the failed checks of a part of the run. Returns whether that came to its end."""
    try:
        yield from failures
    except (AssertionError, OSError, TimeoutExpired, KeyboardInterrupt) as error:
        traceback.print_exc()
        yield BROKEN_OFF, repr(error)
        return False
    return True


def run(options, cluster, crowd, meter, mistake, backup):
    """Yields the failed checks. A run that breaks off still yields those that may explain it."""
    workload = WORKLOADS[options.workload](cluster, crowd, options)

    def under_load():
        report.say("loading the data and connecting the clients")
        if cluster.etcdctl:
            cluster.admit_etcd_clients()
        mistake.prepare()
        workload.prepare()
        with meter:
            report.say(f"{options.seconds} s of {options.workload}")
            workload.start()
            faults.inflict(cluster, options.seconds, workload, mistake, backup)
        report.say("waiting for the clients to finish")
        workload.finish()
        report.say("checking")
        report.figures(crowd.journal.read(), meter, workload.rate)
        yield from workload.verify()
        yield from mistake.verify()
        keys = cluster.keys() - mistake.values.keys()
        yield from checks.strays(crowd.journal.read(), keys, workload.expects)

    is_complete = yield from guarded(under_load())
    yield from checks.exits("server", cluster.exit_codes())
    yield from checks.exits("client", crowd.exit_codes())
    yield from checks.errors(crowd.journal.read(), cluster.outages)
    yield from checks.loads(crowd.journal.read(), cluster.outages)
    yield from checks.reads(crowd.journal.read())
    yield from checks.alarms(crowd.journal.read())
    if is_complete:
        crowd.end()
        yield from guarded(backup.verify(crowd.journal.read(), workload, mistake))


def run_on(system, options):
    """Prints a run's report, and returns its meter and its failed checks."""
    new_cluster, new_mistake, new_backup = SYSTEMS[system]
    if options.workload == "zones":
        new_cluster = ZonedCluster
    if WORKLOADS[options.workload] is Apps:
        new_backup = Disaster
    title, logs = f"{options.workload} on {system}", options.logs / system
    report.say(title)
    logs.mkdir(parents=True, exist_ok=True)
    cluster = new_cluster(options.program, WORKLOADS[options.workload].USES_ETCD_API)
    with cluster, Crowd(cluster.path) as crowd:
        meter, mistake = Meter(cluster), new_mistake(cluster, options.size)
        try:
            failures = list(run(options, cluster, crowd, meter, mistake, new_backup(cluster)))
        finally:
            (logs / "outages.log").write_text("".join(f"{it}\n" for it in cluster.outages))
            for log in cluster.path.glob("*.log"):
                shutil.copy(log, logs)
    report.failures(failures)
    report.say(f"{title} {'FAILED' if failures else 'passed'} (logs: {logs})")
    return meter, failures


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("seconds", type=int)
    parser.add_argument("--only", choices=SYSTEMS, help="runs one system instead of both")
    parser.add_argument("--size", type=float, default=1, help="scales the data, for debugging")
    parser.add_argument("--installed", type=Path, required=True, help="has the built clients")
    parser.add_argument("--logs", type=Path, required=True, help="gets the logs and the journal")
    options = parser.parse_args()
    options.installed = options.installed.resolve()
    if options.seconds <= 0 or options.size <= 0:
        parser.error("the seconds and the size must be positive")
    if not WORKLOADS[options.workload].USES_ETCD_API:
        if options.only == "etcd" or options.size != 1:
            parser.error(f"{options.workload} runs only on Copycat, at its full size")
        options.only = "copycat"
    return options


def main():
    options, meters, has_failed = parse(), {}, False
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    for system in [options.only] if options.only else SYSTEMS:
        meters[system], failures = run_on(system, options)
        if any(kind == BROKEN_OFF for kind, _ in failures):
            return True
        if failures and system == "etcd":
            report.say("etcd runs for comparison, so its failed checks do not set the exit status")
        elif failures:
            has_failed = True
    if not options.only:
        report.comparison(**meters)
    return has_failed


if __name__ == "__main__":
    sys.exit(main())
