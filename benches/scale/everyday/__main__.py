"""Times everyday jobs through each interface, beside Consul and etcd. The worst comes first."""

import argparse
import signal
import sys
from random import Random

from . import counts, table
from .jobs import JOBS
from .measure import WAYS, Case, Cost, Options, measure, ways_of
from .systems import System, versions


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/scale/run PROGRAM everyday", description=__doc__)
    parser.add_argument("program")
    ways = {it.NAME: None for web, others in WAYS.values() for it in [web, *others]}
    places = ["leader", "follower"]
    lists = {"only": list(JOBS), "through": list(ways), "at": places, "tls": ["off", "on"]}
    for name, known in lists.items():
        parser.add_argument(f"--{name}", nargs="+", choices=known, default=known)
    parser.add_argument("--alone", action="store_true", help="leaves out the peers")
    parser.add_argument("--brief", action="store_true", help="one row for a job and an interface")
    parser.add_argument("--count", action="store_true", help="counts instructions and system calls")
    parser.add_argument("--seed", type=int, default=1, help="chooses the sizes, names and values")
    parser.add_argument("--turns", type=int, default=3)
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if given.count:
        print(counts.HEAD)
        for name in given.only:
            able = ways_of(System, JOBS[name], given.through)
            print(*counts.rows(given.program, name, JOBS[name], able, given.seed), sep="\n")
        return
    systems = [System] if given.alone else list(WAYS)
    options = Options(given.program, systems, given.through, given.at, given.seed, given.turns)
    costs: dict[Case, Cost] = {}
    for name in given.only:
        (small, large), share = JOBS[name].sizes, Random(f"{given.seed} {name}").uniform(0.8, 1.2)
        drawn = round(small * share)
        job = JOBS[name]._replace(sizes=(drawn, drawn * large // small))
        for tls in given.tls:
            print(f"{name}, TLS {tls}", file=sys.stderr)
            costs |= measure(name, job, tls == "on", options)
    print(f"{versions(given.program)}; seed {given.seed}.\n")
    print(*table.lines(costs, given.brief), sep="\n")


if __name__ == "__main__":
    main()
