"""Counts the instructions and system calls of one server in a job, with Valgrind's callgrind.

Unlike times, these counts repeat, so they show small gains. They omit the kernel's own work, and
include the few percent that a server does each second by itself. Reading a clock counts as a call.
"""

import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from testkit import Cluster

from .jobs import Job, Site, Step
from .systems import System
from .way import Way
from .web import CopycatWeb

HEAD = """| Job | Through | Instructions | For each | System calls |
|---|---|---:|---:|---:|"""
# Each step's profile stays here, for `callgrind_annotate --inclusive=yes`.
PROFILES = Path("target/counts")
# The share of a core that an idle server uses under callgrind, and the seconds between two looks.
IDLE, LOOK = 0.1, 0.2
CALLGRIND = """
    valgrind --tool=callgrind --callgrind-out-file=counts --instr-atstart=no --collect-systime=yes
"""
# Valgrind unmaps the vDSO, but PR_GET_AUXV still names it, and rustix would crash on that.
WITHOUT_PRCTL = "strace -D -f -o /dev/null --seccomp-bpf -e prctl -e inject=prctl:error=EINVAL"


class CountedServer(System):
    def __init__(self, program: str) -> None:
        Cluster.__init__(self, program, etcd=True)

    def line(self, n: int) -> list[str]:
        return [*WITHOUT_PRCTL.split(), *CALLGRIND.split(), *super().line(n)]

    def tell_callgrind(self, *command: str) -> None:
        # It cannot interrupt a process that strace traces, and waits for its next step instead.
        vgdb = ["vgdb", f"--pid={self.processes[0].pid}", "--max-invoke-ms=0"]
        subprocess.run([*vgdb, *command], check=True, capture_output=True)

    def await_rest(self) -> None:
        while True:
            before = self.cpu()
            time.sleep(LOOK)
            if self.cpu() - before < IDLE * LOOK:
                return

    def count(self, step: Step, profile: Path) -> tuple[int, int]:
        """Returns the instructions and the system calls of a step."""
        self.await_rest()
        self.tell_callgrind("instrumentation", "on")
        self.tell_callgrind("zero")
        result = step.run(1)
        assert result is None or step.expected in (None, result), f"{result} of {step.expected}"
        self.await_rest()
        self.tell_callgrind("dump")
        self.tell_callgrind("instrumentation", "off")
        (dump,) = self.path.glob("counts.*")
        shutil.move(dump, profile)
        (totals,) = re.findall(r"^totals: (\d+) (\d+)", profile.read_text(), re.MULTILINE)
        return int(totals[0]), int(totals[1])


def rows(program: str, name: str, job: Job, ways: list[type[Way]], seed: int) -> Iterator[str]:
    """Yields a row for each interface, at the job's larger size."""
    size = job.sizes[1]
    PROFILES.mkdir(parents=True, exist_ok=True)
    server = CountedServer(program)
    with server, CopycatWeb(server, 0) as web:
        site = Site(web, size, seed)
        for kind in ways:
            with kind(server, 0) as way:
                steps = job.plan(site, way)
                # The first step fills caches and pools.
                next(steps).run(1)
                instructions, calls = server.count(next(steps), PROFILES / f"{name}-{kind.NAME}")
            counts = [f"{count:,}" for count in (instructions, instructions // size, calls)]
            yield f"| {name}, {size:,} {job.unit} | {kind.NAME} | {' | '.join(counts)} |"
