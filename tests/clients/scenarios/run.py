"""Runs one set of fault scenarios on every client, against real servers.

    run.py BINARY NAME=COMMAND... [--only SCENARIO]

Each COMMAND starts a driver: a thin process around one client. It takes its settings from
COPYCAT_ENDPOINT (separated by commas), COPYCAT_TOKEN and COPYCAT_CA, and keeps its other defaults.
It reads one JSON request per line, writes one JSON reply per line, and exits when its input ends.
It never retries. Keys and values are text, and times are seconds. After the scenario, its process
group is killed and its TMPDIR is deleted.

    "op"        other fields   result
    put         key, value     null
    get         key            the value, or null
    add         key, amount    the sum
    push        prefix, value  null
    pop         prefix         the first value, or null
    lock        name, ttl      the fencing token, after waiting for the lock (one at a time)
    fenced_put  key, value     null; the write is tried even if the lock is known to be lost
    lost        wait           true as soon as the loss is signalled, or false after the wait
    unlock                     null
    watch       prefix         null; from then on, a watch alone maintains a copy of those keys
    view                       that copy, as an object

A reply is {"ok": RESULT} or {"error": CODE, "outcome": "not_applied" or "unknown"}. CODE is the
server's if it sent one.
"""

import argparse
import json
import os
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import scenarios
from testkit import ENVIRONMENT, PATIENCE, Cluster
from testkit.proxy import Proxy


class Driver(subprocess.Popen):
    def ask(self, op, **fields):
        print(json.dumps({"op": op, **fields}), file=self.stdin, flush=True)
        assert select.select([self.stdout], [], [], PATIENCE)[0], f"{op} got no reply"
        line = self.stdout.readline()
        assert line, f"the driver exited during {op}"
        return json.loads(line)

    def ok(self, op, **fields):
        reply = self.ask(op, **fields)
        assert "ok" in reply, f"{op} {fields}: {reply}"
        return reply["ok"]


class World(ExitStack):
    """Starts the processes of one scenario, and ends them."""

    def __init__(self, binary, command):
        super().__init__()
        self.binary, self.command = binary, shlex.split(command)

    def cluster(self, **options):
        return self.enter_context(Cluster(self.binary, **options))

    def proxy(self, cluster, server=0):
        return self.enter_context(Proxy(cluster.http[server]))

    def client(self, *endpoints, **variables):
        variables = ENVIRONMENT | variables | {"COPYCAT_ENDPOINT": ",".join(endpoints)}
        scratch = self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        variables |= {"TMPDIR": scratch, "XDG_CACHE_HOME": scratch}
        driver = self.enter_context(Driver(
            self.command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            start_new_session=True,
        ))
        self.callback(os.killpg, driver.pid, signal.SIGKILL)
        return driver


def passes(binary, scenario, driver):
    name, command = driver.split("=", 1)
    begun, failure = time.monotonic(), ""
    try:
        with World(binary, command) as world:
            scenario(world)
    except Exception:
        failure = traceback.format_exc()
    result = f"{'FAILED' if failure else 'passed'} in {time.monotonic() - begun:.0f} s"
    print(f"{scenario.__name__} ({name}): {result}\n{failure}", end="", flush=True)
    return not failure


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binary")
    parser.add_argument("drivers", nargs="+", metavar="NAME=COMMAND")
    parser.add_argument("--only", action="append", choices=[it.__name__ for it in scenarios.ALL])
    args = parser.parse_args()
    with ThreadPoolExecutor(6) as pool:
        runs = [
            pool.submit(passes, args.binary, scenario, driver)
            for scenario in scenarios.ALL
            if not args.only or scenario.__name__ in args.only
            for driver in args.drivers
        ]
    return 0 if all(run.result() for run in runs) else 1


if __name__ == "__main__":
    sys.exit(main())
