"""The client processes of a workload."""

import os
import signal
import subprocess
import time
from contextlib import suppress

import checks
from journal import Alarm, Journal, Mark
from testkit import ENVIRONMENT

# The time without progress after which a wait ends. It is long, for machines that are busy.
PATIENCE = 120
# Linux shares the processors among sessions. A client's gets a third of a server's share, or the
# servers would starve whenever all clients reconnect. In a common session, small clients would.
YIELDING = ["sh", "-c", '{ echo 5 >/proc/self/autogroup; } 2>/dev/null; exec "$@"', "client"]


class Crowd:
    """Clients run until the crowd ends. They mark in the journal when they are ready and done."""

    def __init__(self, directory):
        self.directory, self.journal, self.processes = directory, Journal(directory), {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()

    def end(self):
        # Chromium has a process group of its own, which its parent ends at SIGTERM.
        for ending in (signal.SIGTERM, signal.SIGKILL):
            for process in self.processes.values():
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, ending)
            for process in self.processes.values():
                with suppress(subprocess.TimeoutExpired):
                    process.wait(5)
        self.processes.clear()

    def start(self, name, line, variables):
        with open(self.directory / f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(
                [*YIELDING, *line],
                env=ENVIRONMENT | variables | {"WHO": name, "TMPDIR": str(self.directory)},
                cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True,
            )

    def kill(self, name):
        assert self.processes[name].poll() is None, f"{name} has exited"
        (process := self.processes.pop(name)).kill()
        process.wait()

    def announce(self, phase):
        """Tells the clients to `go` or to `stop`."""
        (self.directory / phase).touch()

    def retract(self, phase):
        (self.directory / phase).unlink()

    def exit_codes(self):
        return {name: process.poll() for name, process in self.processes.items()}

    def settle(self, left, pause=0.5):
        """Waits until a count is 0, has stopped falling, or a client has exited."""
        least, since = float("inf"), time.monotonic()
        while count := left():
            if count < least:
                least, since = count, time.monotonic()
            if time.monotonic() > since + PATIENCE or set(self.exit_codes().values()) != {None}:
                return
            time.sleep(pause)

    def await_events(self):
        """Waits for the events that are under way, unless a watch has ended and failed the run."""
        def missing():
            records = self.journal.read()
            if any(it.check == "watch ended" for it in records[Alarm]):
                return 0
            return sum(kind == "lost event" for kind, _ in checks.events(records))

        self.settle(missing)

    def await_mark(self, what, names):
        def missing():
            return set(names) - {it.who for it in self.journal.read()[Mark] if it.what == what}

        self.settle(lambda: len(missing()))
        assert not missing(), f"not {what}: {', '.join(sorted(missing()))}"
