"""Runs examples/curl on a cluster of `copycat init`, and with servers that refuse, hang and die.

    scripts.py PROGRAM [TEST]...
"""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from testkit import ENVIRONMENT, HOST, PATIENCE, Cluster, eventually, free_port
from testkit.proxy import Proxy, hang, lose_reply, refuse, relay

PROGRAM = sys.argv.pop(1)
ROOT = Path(__file__).resolve().parents[2]
EXAMPLES = ROOT / "examples/curl"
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

    def fake(self, name: str, line: str) -> None:
        """Replaces a command that the scripts call."""
        (self.cluster.path / name).write_text(f"#!/bin/sh\n{line}\n")
        (self.cluster.path / name).chmod(0o755)
        self.variables["PATH"] = f"{self.cluster.path}:{os.environ['PATH']}"

    def test_cron_job_runs_once_in_each_period_whatever_the_clocks_do(self) -> None:
        cluster = self.use(Cluster(PROGRAM))
        self.variables |= {"COPYCAT": cluster.urls[0]}
        self.fake("date", f'exec {shutil.which("date")} -d "@$NOW" "$@"')
        london, chile = "GMT0BST,M3.5.0/1,M10.5.0", "CLT4CLST,M9.1.6/24,M4.1.6/24"
        newfoundland, day = "NST3:30NDT,M3.2.0,M11.1.0", 86400
        # The starts that must run the job have a star.
        for n, (zone, period, starts) in enumerate([
            ("UTC0", 3600, "*01-01T00:59:40Z 01-01T01:00Z 01-01T01:00:25Z *01-01T01:59:59Z"),
            (london, 3600, "*10-31T01:00+01:00 *10-31T01:00Z *10-31T02:00Z"),
            (london, day, "*03-28T00:00Z *03-28T23:59:57+01:00 03-29T00:00:04+01:00"),
            (london, day, "*10-30T01:30+01:00 *10-31T01:30+01:00 10-31T01:30Z *11-01T01:30Z"),
            (london, 7 * day, "*03-25T00:00Z *04-01T00:00+01:00 04-01T00:00:09+01:00"),
            (chile, day, "*04-03T23:30-03:00 04-03T23:30-04:00 *04-04T23:30-04:00"),
            (newfoundland, day, "*03-13T20:30-03:30 *03-14T20:30-02:30 *03-15T00:00-02:30"),
            ("JST-9", day, "*01-01T23:59+09:00 *01-02T00:00+09:00 01-02T09:00+09:00"),
        ]):
            self.out.write_text("")
            for start in starts.split():
                at = datetime.fromisoformat("2027-" + start.lstrip("*").replace("Z", "+00:00"))
                job, now = [str(n), str(period), "echo", start], str(int(at.timestamp()))
                host = self.start("once-per-period", *job, NOW=now, TZ=zone)
                self.assertEqual(host.wait(PATIENCE), 0)
            self.assertEqual(self.out.read_text().split(), re.findall(r"\*\S+", starts))

    def test_lock_recipe_gives_each_job_its_own_grant(self) -> None:
        cluster, page = self.use(Cluster(PROGRAM, level=7)), (ROOT / "docs/recipes.md").read_text()
        self.fake("date", "echo 1")
        number, recipe = re.findall(r"^number\(\).*?$|^SENT=.*?(?=^```)", page, re.M | re.S)
        job = f'job() {{\n{{ {recipe} }} >/dev/null; echo "$HELD" | number token; }}'
        script = f"{number}\n{job}\njob & job & wait; job; job"
        variables = ENVIRONMENT | self.variables | {"C": cluster.urls[0]}
        tokens = subprocess.check_output(["sh", "-c", script], env=variables, timeout=PATIENCE)
        self.assertEqual(len(set(tokens.split())), 4)

    def test_cron_and_registry_keys_take_a_prefix(self):
        cluster = self.use(Cluster(PROGRAM))
        self.variables |= {"COPYCAT": cluster.urls[0], "KEY_PREFIX": "team/"}
        self.start("service-registration", "web", "1", "@here")
        self.start("once-per-period", "report", "999999999", "echo", "reported")
        self.said("team/services/web/1 is registered", "reported")
        self.assertEqual(len(cluster.values("team/")), 2)

    def test_bare_address_gets_no_token_in_clear_and_empty_names_are_refused(self) -> None:
        self.use(Cluster(PROGRAM))
        # This curl sends nothing, and its refusal ends each script.
        self.fake("curl", 'echo "$*" >&2; printf "{}\\n403"')
        for name, *arguments in [
            ("exactly-once", "a", "1"), ("leader-election", "a", "b"), ("watch-loop", "a"),
            ("lock-around-a-job", "a", "true"), ("once-per-period", "a", "60", "true"),
            ("service-registration", "a", "b", "c"),
        ]:
            for server, token, scheme in [
                ("db.test:1", "t", "https"), ("db.test:1", "", "http"), ("localhost:1", "t", "http")
            ]:
                self.out.write_text("")
                self.start(name, *arguments, COPYCAT=server, COPYCAT_TOKEN=token).wait(PATIENCE)
                self.assertIn(f"--proto-default {scheme} ", self.out.read_text())
            if name != "watch-loop":
                self.assertEqual(self.start(name, "", *arguments[1:]).wait(PATIENCE), 2)


unittest.main()
