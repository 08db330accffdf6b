"""Overwrites a little data for three times the disk's size, and much data once."""

import argparse
import shutil
import signal
import sys
from pathlib import Path

import report
from copycat import Client
from main import BROKEN_OFF, guarded
from years.shapes import SHAPES
from years.volumes import ClusterOnVolumes
from years.workload import Years


def run_on(shape: str, program: str, logs: Path) -> list[tuple[str, str]]:
    """Prints a run's report, and returns its failed checks."""
    report.say(title := f"years ({shape})")
    logs.mkdir(parents=True, exist_ok=True)
    with (
        ClusterOnVolumes(program, SHAPES[shape]) as cluster,
        Client(cluster.urls, token=cluster.token, ca=cluster.ca) as client,
    ):
        years = Years(cluster, client)
        try:
            failures = list(guarded(years.run()))
        finally:
            for log in cluster.path.glob("*.log"):
                shutil.copy(log, logs)
        failures += years.outages()
    years.figures.show()
    report.failures(failures)
    report.say(f"{title} {'FAILED' if failures else 'passed'} (logs: {logs})")
    return failures


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--only", choices=SHAPES, help="runs one shape instead of all")
    parser.add_argument("--logs", type=Path, required=True, help="gets the servers' logs")
    options, failures = parser.parse_args(), []
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    for shape in [options.only] if options.only else SHAPES:
        failures += run_on(shape, options.program, options.logs / shape)
        if (BROKEN_OFF, repr(KeyboardInterrupt())) in failures:
            break
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
