"""Runs programs.py: forks, interrupts, exits, and more writes than the servers have keys for."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import httpx
from fixture import cluster
from testkit import ENVIRONMENT, HOST, PATIENCE, Cluster, eventually
from testkit.proxy import Proxy, hang, relay


class Processes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.secure = Cluster(cluster.binary, secure=True).__enter__()
        cls.addClassCleanup(cls.secure.__exit__)

    def start(self, line, url=None, token=None, **options):
        variables = {"COPYCAT_ENDPOINT": url or self.secure.urls[0]}
        if not url:
            variables |= {"COPYCAT_CA": self.secure.ca, "COPYCAT_TOKEN": token or self.secure.token}
        process = subprocess.Popen(
            [sys.executable, "-m", *line.split()], env=ENVIRONMENT | variables,
            cwd=os.path.dirname(__file__), stderr=subprocess.PIPE, text=True, **options,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.terminate)
        return process

    def passes(self, program, **options):
        process = self.start(f"programs {program}", **options)
        _, errors = process.communicate(timeout=3 * PATIENCE)
        self.assertEqual(process.returncode, 0, errors)

    def test_child_can_neither_use_nor_end_what_its_parent_holds(self):
        self.passes("forks")
        self.passes("forks_in_event_loop")

    def test_gunicorn_with_preload(self):
        with socket.create_server((HOST, 0)) as listener:
            fd, url = listener.fileno(), f"http://{HOST}:{listener.getsockname()[1]}"
            line = f"gunicorn --preload -w 4 -b fd://{fd} programs:application()"
            self.start(line, url=cluster.urls[0], pass_fds=[fd])
        paths = [str(n % 8) for n in range(200)]
        with httpx.Client(base_url=url, trust_env=False, timeout=PATIENCE) as http:
            with ThreadPoolExecutor(8) as pool:
                self.assertEqual([it.text for it in pool.map(http.get, paths)], paths)

    def test_ctrl_c_puts_the_popped_item_back_before_the_exit(self):
        taken = threading.Semaphore(0)

        def stall(exchange):
            exchange.forward()
            taken.release()
            hang(exchange)

        cluster.call("PUT kv/ctrl-c/1", body="job")
        for program in ("pops", "pops_in_event_loop"):
            with Proxy(cluster.http[0]) as proxy:
                proxy.inject("DELETE", stall)
                process = self.start(f"programs {program} ctrl-c/", url=proxy.url)
                self.assertTrue(taken.acquire(timeout=PATIENCE))
                process.send_signal(signal.SIGINT)
                self.assertIn("KeyboardInterrupt", process.communicate(timeout=PATIENCE)[1])
            self.assertEqual(cluster.values("ctrl-c/"), {"ctrl-c/1": "job"})

    def test_pop_can_be_interrupted_at_each_step(self):
        self.passes("pops_with_interrupts steps/", url=cluster.urls[0])

    def test_every_kind_of_exit_acknowledges_its_writes(self):
        written, acknowledged = set(), set()

        def record(exchange):
            if key := exchange.headers["Idempotency-Key"]:
                written.add(key)
            else:
                acknowledged.update(json.loads(exchange.body)["keys"])
            relay(exchange)

        with Proxy(cluster.http[0]) as proxy:
            proxy.default = record
            self.passes("exits", url=proxy.url)
            eventually(lambda: acknowledged == written, "the acknowledgements")
        self.assertEqual(len(written), 6)

    def test_answered_writes_leave_a_small_table(self):
        self.secure.command("cluster settings --idempotency-keys 512")
        self.secure.command("auth role put w --keys much=write")
        self.passes("writes_much", token=self.secure.command("auth token create w --role w"))

    def test_burst_larger_than_the_table_drains(self):
        self.secure.command("cluster settings --idempotency-keys 512")
        self.passes("bursts")
