"""Applications on the HTTP API: plain REST, both packages, the command line, curl and a dashboard.

                     writes a second   watchers   lock contenders   queue workers
    plain REST                   450        500                 0               0
    TypeScript                   120        490                12               2
    Python, gunicorn              20          6                26               2
    command line, curl            10          4                12               2
"""

import os
import re
import shutil
import sys
import time
from hashlib import sha256
from pathlib import Path

import checks
from journal import Hold, Watch
from testkit import HOST, free_port

HERE = Path(__file__).resolve().parent
KEYS = " ".join(f"--keys {it}/=write" for it in "app jobs leases done runs services".split())
RIGHTS = {"full": f"{KEYS} --locks lock-=write --sessions", "no-sessions": KEYS}
TASKS = {
    "node-writers": "put get add push", "node-holders": "lock add",
    "python": "add lock visit", "asyncio": "add lock", "gunicorn": "get add",
    "cli": "put add get lock", "curl": "add lock",
    "python-worker": "finish killed", "node-worker": "finish killed",
    "shell-worker": "finish killed",
}
# The seconds for which an old secret works. Curl's long polls end within them.
GRACE = 40
# Runs a worker again whenever SIGKILL has ended it.
RESPAWN = ["sh", "-c", 'while "$@"; code=$?; [ $code = 137 ]; do :; done; exit $code', "respawn"]


class Apps:
    USES_ETCD_API = False

    def __init__(self, cluster, crowd, options):
        self.cluster, self.crowd, self.installed = cluster, crowd, options.installed
        # The clients take most of the machine.
        self.rate = min(600, 125 * max(2, len(os.sched_getaffinity(0))))
        keys = [f"app/data/{group}/{n}" for group in range(1000) for n in range(100)]
        self.initial = {key: key.ljust(100, ".") for key in keys}
        self.initial |= {f"app/pages/{n}": f"page-{n}" for n in range(100)}
        self.web, self.services = f"{HOST}:{free_port()}", []
        self.rotated = 0

    def hand_out(self, name, secret):
        """Replaces the files from which the clients of a token read its secret."""
        cluster = self.cluster
        settings = f'cacert = "{cluster.ca}"\nheader = "Authorization: Bearer {secret}"\n'
        # A dead name server is the business of Copycat's own clients, and not of curl.
        settings += "".join(f'resolve = "{it}"\n' for it in cluster.resolved)
        (home := cluster.path / f"token-{name}").mkdir(exist_ok=True)
        for file, text in {"token": secret, ".curlrc": settings}.items():
            (home / "next").write_text(text)
            (home / "next").replace(home / file)
        return home

    def launch(self, name, home, *line):
        """Starts a client. Each begins at another server, so that every fault hits some."""
        cluster, first = self.cluster, len(self.crowd.processes) % 3
        urls = cluster.urls[first:] + cluster.urls[:first]
        self.crowd.start(name, line, {
            "COPYCAT_ENDPOINT": ",".join(urls), "COPYCAT_CA": cluster.ca,
            "COPYCAT_TOKEN_FILE": str(home / "token"),
            "COPYCAT": " ".join(urls), "CURL_HOME": str(home),
            "PYTHONPATH": f"{self.installed}/site:{HERE.parent}",
        })

    def prepare(self):
        cluster, python = self.cluster, [sys.executable, "-m"]
        cluster.load(self.initial)
        full, plain = (self.hand_out(it, cluster.new_token(it, RIGHTS[it])) for it in RIGHTS)
        admin = self.hand_out("admin", cluster.token)
        index = str(cluster.page("prefix=jobs/")["index"])
        # Node looks for packages beside the script.
        (cluster.path / "node_modules").symlink_to(self.installed / "node_modules")
        for script in HERE.glob("*.mjs"):
            shutil.copy(script, cluster.path)

        chromium = f"COPYCAT_CHROMIUM={os.environ.get('COPYCAT_CHROMIUM', '')}"
        self.launch("dashboard", admin, "env", chromium, "node", HERE / "dashboard.mjs")
        self.launch("node-writers", plain, "node", "writers.mjs", str(self.rate - 34))
        self.launch("node-watchers", plain, "node", "watchers.mjs", "500", "990")
        # They stand for separate programs. One process could not redo 500 TLS handshakes in time.
        for n in range(0, 500, 100):
            self.launch(f"pollers-{n}", full, "node", "pollers.mjs", str(n), str(n + 100))
        self.launch("node-holders", full, "node", "holders.mjs")
        self.launch("python", full, *python, "apps.threads", self.web)
        self.launch("asyncio", full, *python, "apps.tasks")
        self.launch("cli", full, *python, "apps.commands", cluster.binary, index)
        self.launch("curl", full, *python, "apps.scripts")
        self.services = list(self.crowd.processes)
        flags = "--preload --workers 3 --max-requests 100 --timeout 0 --no-control-socket".split()
        self.launch("gunicorn", plain, *python, "gunicorn", *flags, "-b", self.web, "apps.web")
        for name, line in [
            ("python-worker", [*python, "apps.worker"]),
            ("node-worker", ["node", "worker.mjs"]),
            ("shell-worker", [HERE / "worker.sh"]),
        ]:
            for n in (1, 2):
                self.launch(f"{name}-{n}", plain, *RESPAWN, "env", f"WHO={name}", *line)
        self.crowd.settle(lambda: 1000 - len(self.crowd.journal.read()[Watch]))
        self.crowd.await_mark("ready", self.services)

    def start(self):
        self.crowd.announce("go")

    def disturb(self):
        """Rotates the clients' tokens, which none of them may notice."""
        for token in self.cluster.call("GET auth/tokens")["tokens"]:
            if token["name"] in RIGHTS:
                line = f"auth token rotate {token['id']} --grace {GRACE}s"
                self.hand_out(token["name"], self.cluster.command(line))
        self.rotated = time.monotonic()

    def finish(self):
        crowd, read = self.crowd, self.crowd.journal.read
        time.sleep(max(0, self.rotated + GRACE + 5 - time.monotonic()))
        # On a slow machine, the load goes on until every client has had its turn.
        crowd.settle(lambda: len(list(checks.activity(read(), TASKS))))
        crowd.announce("stop")
        crowd.await_mark("done", self.services)
        crowd.settle(lambda: self.cluster.page("prefix=jobs/&count")["count"])
        crowd.await_events()

    def expects(self, key):
        """The servers name the jobs. `checks.jobs` compares what workers took with the pushes."""
        job = re.fullmatch(r"(?:leases/|done/|runs/)?(jobs/\d+)", key)
        if job:
            return any(it.name == job[1] for it in self.crowd.journal.read()[Hold])
        return key in self.initial

    def verify_keys(self, records, queued=()):
        read = self.cluster.contents
        states = [read("app/", n) | read("done/", n) | read("runs/", n) for n in range(3)]
        yield from checks.replicas(states)
        yield from checks.puts(records, states[0], self.initial)
        yield from checks.counters(records, states[0])
        yield from checks.jobs(records, states[0], queued)

    def verify_restored(self, records):
        jobs = self.cluster.contents("jobs/", 0).values()
        yield from self.verify_keys(records, [sha256(job.encode()).hexdigest() for job in jobs])

    def verify(self):
        yield from self.verify_keys(records := self.crowd.journal.read())
        yield from checks.events(records)
        yield from checks.values(records)
        yield from checks.holders(records)
        yield from checks.activity(records, TASKS)
