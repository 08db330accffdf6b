"""Measures the servers' memory, CPU time and requests during a run, across their restarts."""

import os
import re
import threading
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path


class Meter:
    def __init__(self, cluster):
        self.cluster, self.servers = cluster, range(len(cluster.processes))
        self.memory = defaultdict(Counter)  # The most resident KiB, by minute and server.
        self.peak = Counter()
        self.cpu = self.requests = 0
        self.history = 0  # The share of its budget that the history uses at the end.
        self.over, self.sampler = threading.Event(), threading.Thread(target=self.sample)

    def __enter__(self):
        for n in self.servers:
            self.count(n, -1)
        self.cluster.before_kill = self.count
        self.begin = time.time()
        self.sampler.start()
        return self

    def __exit__(self, error, *_):
        self.end = time.time()
        self.over.set()
        self.sampler.join()
        if not error:
            for n in self.servers:
                self.count(n)

    def proc(self, n, name):
        return Path(f"/proc/{self.cluster.processes[n].pid}/{name}").read_text()

    def count(self, n, sign=1):
        metrics, stat = self.cluster.metrics(n), self.proc(n, "stat").rsplit(")", 1)[1].split()
        self.cpu += sign * (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")
        self.requests += sign * metrics["copycat_client_requests_total"]
        if budget := metrics["copycat_history_budget_bytes"]:
            self.history = metrics["copycat_history_bytes"] / budget

    def sample(self):
        while not self.over.wait(1):
            minute = self.memory[int(time.time() - self.begin) // 60]
            for n in self.servers:
                with suppress(OSError, KeyError):  # The server is down.
                    sizes = dict(re.findall(r"(Vm\w+):\s+(\d+)", self.proc(n, "status")))
                    minute[n] = max(minute[n], int(sizes["VmRSS"]))
                    self.peak[n] = max(self.peak[n], int(sizes["VmHWM"]))
