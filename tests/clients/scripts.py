"""Runs examples/curl on a cluster of `copycat init`, and with servers that refuse, hang and die.

    scripts.py PROGRAM [TEST]...
"""

import os
import signal
import socket
import subprocess
import sys
import time
import unittest
from contextlib import suppress
from pathlib import Path

from testkit import ENVIRONMENT, HOST, PATIENCE, Cluster, eventually, free_port
from testkit.proxy import Proxy, hang, lose_reply, refuse, relay

PROGRAM = sys.argv.pop(1)
EXAMPLES = Path(__file__).resolve().parents[2] / "examples/curl"
# A child of the job does the work, and ignores SIGTERM.
JOB = ["sh", "-c", "(trap '' TERM; while :; do echo $0 works; sleep 0.1; done) & wait"]


class Initialised(Cluster):
    def prepare(self):
        http, peers = (",".join(it.split(":")[1] for it in of) for of in (self.http, self.peers))
        self.command(f"init certs --http-port {http} --peer-port {peers}")
        self.token = (self.path / "certs/admin.token").read_text().strip()

    def line(self, n):
        return [self.binary, "server", f"--config=certs/servers/{n + 1}/copycat.toml"]


class Scripts(unittest.TestCase):
    def enter(self, context):
        self.addCleanup(context.__exit__, None, None, None)
        return context.__enter__()

    def use(self, cluster):
        self.cluster, self.out = self.enter(cluster), cluster.path / "out"
        self.variables = {"COPYCAT_CA": cluster.ca, "COPYCAT_TOKEN": cluster.token}
        return cluster

    def start(self, name, *arguments, **variables):
        with self.out.open("a") as out:
            process = subprocess.Popen(
                [EXAMPLES / f"{name}.sh", *arguments], stdout=out, stderr=out,
                env=ENVIRONMENT | self.variables | variables, start_new_session=True,
            )

        def end():
            with process, suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        self.addCleanup(end)
        return process

    def said(self, *texts):
        for text in texts:
            with suppress(AssertionError):
                eventually(lambda text=text: text in self.out.read_text(), text)
            self.assertIn(text, self.out.read_text())

    def start_all(self):
        lasting = [
            self.start("lock-around-a-job", "job", "sh", "-c", "echo locked; exec sleep 300"),
            self.start("leader-election", "mail", "@me"),
            self.start("service-registration", "web", "1", "@here"),
            self.start("watch-loop", "conf/"),
        ]
        self.start("exactly-once", "counter", "3")
        self.start("once-per-period", "report", "999999999", "echo", "reported")
        self.said("locked", "@me leads,", "is registered", "watching", "counter is 6", "reported")
        return lasting

    def test_secure_cluster_whose_servers_hang_and_die(self):
        cluster = self.use(Initialised(PROGRAM, 3, secure=True, level=7))
        silent = self.enter(socket.create_server((HOST, 0))).getsockname()[1]
        urls = [f"https://{HOST}:{port}" for port in (free_port(), silent)] + cluster.urls
        self.variables |= {"COPYCAT_ENDPOINT": ",".join(urls), "TTL": "20"}
        lasting = self.start_all()
        for n, fault in enumerate([signal.SIGSTOP, signal.SIGKILL]):
            cluster.processes[n].send_signal(fault)
            time.sleep(11)
            version = cluster.call(f"PUT kv/conf/{n}", 2, "")["version"]
            self.said(f"put {version} conf/{n}\n")
            cluster.processes[n].send_signal(signal.SIGCONT)
            cluster.await_ready(0)
        self.assertNotRegex(self.out.read_text(), "lost|no more|anew")
        self.assertLess({"@me", "@here"}, {*cluster.values("").values()})
        for process in lasting:
            process.terminate()
            self.assertEqual(process.wait(PATIENCE), 143)
        self.assertEqual(cluster.call("GET sessions")["sessions"], [])
        denied = self.start("lock-around-a-job", "job", "true", COPYCAT_TOKEN="")
        self.assertEqual(denied.wait(PATIENCE), 69)
        self.said("unauthenticated")

    def test_refusals_and_lost_replies(self):
        proxy = self.enter(Proxy(self.use(Cluster(PROGRAM, level=7)).http[0]))
        self.variables |= {"COPYCAT": proxy.url, "TTL": "10"}
        for path in "PUT.*job PUT.*locks/mail services conf counter cron".split():
            proxy.inject(path, refuse(503, "no_leader", 1), refuse(429, "rate", 1), lose_reply)
        self.start_all()

    def test_holders_stop_before_their_locks_pass_on(self):
        proxy = self.enter(Proxy(self.use(Cluster(PROGRAM, level=7)).http[0]))

        def machine(who, url):
            self.variables |= {"COPYCAT": f"{url} {url} {url}", "TTL": "10"}
            self.start("leader-election", who[1], who)
            return self.start("lock-around-a-job", f"job{who[1]}", *JOB, who)

        for n, fault in enumerate([hang, refuse(503, "no_leader", 1)]):
            proxy.default = relay
            first = machine(f"A{n}", proxy.url)
            self.said(f"A{n} works", f"A{n} leads")
            machine(f"B{n}", self.cluster.urls[0])
            proxy.default = fault
            self.said(f"B{n} works", f"B{n} leads")
            self.assertEqual(first.wait(PATIENCE), 70)
            out = self.out.read_text()
            self.assertLess(out.rindex(f"A{n} works"), out.index(f"B{n} works"))
            self.assertLess(out.index(f"A{n} leads no more"), out.index(f"B{n} leads"))

    def test_cron_job_runs_once_although_clocks_differ(self):
        cluster = self.use(Cluster(PROGRAM))
        (cluster.path / "date").write_text('#!/bin/sh\necho "$NOW"\n')
        (cluster.path / "date").chmod(0o755)
        path = f"{cluster.path}:{os.environ['PATH']}"
        self.variables |= {"COPYCAT": cluster.urls[0], "PATH": path}
        for now in (3580, 3600, 3625, 7199, 7201):
            host = self.start("once-per-period", "a", "3600", "echo", str(now), NOW=str(now))
            self.assertEqual(host.wait(PATIENCE), 0)
        self.assertEqual(self.out.read_text().split(), ["3580", "7199"])


unittest.main()
