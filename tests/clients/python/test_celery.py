"""A Celery worker under `copycat run` finishes its running task when it is told to stop."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from fixture import cluster
from testkit import ENVIRONMENT, PATIENCE, eventually

CELERY = [sys.executable, "-m", "celery", "--app", "tasks"]


class Worker(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "broker").mkdir()
        self.log = self.folder / "log"
        self.prefix = f"{self.folder.name}/"
        self.place = {
            "cwd": os.path.dirname(__file__),
            "env": ENVIRONMENT | {"FOLDER": str(self.folder), "COPYCAT_ENDPOINT": cluster.urls[0]},
        }
        self.set_colour("blue")

    def set_colour(self, colour):
        cluster.call(f"PUT kv/{self.prefix}COLOUR", body=colour)

    def start_worker(self, *flags):
        line = [cluster.binary, "run", "--env", self.prefix, *flags, "--", *CELERY]
        line += ["worker", "--concurrency", "1"]
        log = self.enterContext(self.log.open("w"))
        process = self.enterContext(subprocess.Popen(line, stdout=log, stderr=log, **self.place))
        self.addCleanup(process.terminate)
        self.addCleanup((self.folder / "may-end").touch)
        return process

    def begin_task(self):
        for name in ("begun", "may-end", "ended"):
            (self.folder / name).unlink(missing_ok=True)
        subprocess.run([sys.executable, "tasks.py"], check=True, **self.place)
        eventually(lambda: (self.folder / "begun").exists(), "the task to begin")

    def end_task(self):
        """Returns the colour that the task saw."""
        (self.folder / "may-end").touch()
        ended = self.folder / "ended"
        return eventually(lambda: ended.exists() and ended.read_text(), "the task to end")

    def await_drain(self):
        eventually(lambda: "Warm shutdown" in self.log.read_text(), "the worker to drain")

    def test_stop(self):
        worker = self.start_worker()
        self.begin_task()
        worker.terminate()
        self.await_drain()
        self.assertEqual(self.end_task(), "blue")
        self.assertEqual(worker.wait(PATIENCE), 0)

    def test_restart(self):
        self.start_worker("--restart", "--grace", "2m")
        self.begin_task()
        self.set_colour("green")
        self.await_drain()
        self.assertEqual(self.end_task(), "blue")
        eventually(lambda: self.log.read_text().count("[queues]") == 2, "the next worker's banner")
        self.begin_task()
        self.assertEqual(self.end_task(), "green")
