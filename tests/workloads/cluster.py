"""Three servers as `copycat init` configures them, with 1 GiB each and no other settings."""

import json
import shutil
import signal
import time
from collections import Counter

import testkit
from etcdctl import CLIENT, Etcdctl
from outage import Outage
from testkit import PATIENCE, eventually

MEMORY = 1 << 30


class Cluster(testkit.Cluster):
    HAS_OWN_SESSIONS = True
    INIT_OPTIONS = "--backup-to saved"

    def __init__(self, binary, has_etcd_api, **more):
        super().__init__(binary, size=3, secure=True, etcd=has_etcd_api, **more)
        self.resolved = []  # HOST:PORT:ADDRESS, for each server that has a name.
        self.ca = str(self.path / "cluster/ca.crt")
        self.etcdctl = Etcdctl(self.path / "cluster", self.etcd) if has_etcd_api else None
        self.memory: int | None = MEMORY  # The limit of the servers that start from now on.
        self.outages = []  # They never overlap.
        self.killed = set()
        self.before_kill = lambda n: None

    def prepare(self):
        line = f"init cluster {self.INIT_OPTIONS}"
        for name, addresses in {"http": self.http, "peer": self.peers, "etcd": self.etcd}.items():
            if addresses:
                line += f" --{name}-port {','.join(it.split(':')[1] for it in addresses)}"
        self.command(line)
        if self.etcdctl:
            self.command(f"cert client cluster {CLIENT}")
        self.token = (self.path / "cluster/admin.token").read_text().strip()

    def admit_etcd_clients(self):
        self.command(f"auth role put {CLIENT} --keys =write --sessions")
        self.command(f"auth token create cert@{CLIENT} --role {CLIENT}")

    def home(self, n):
        return self.path / f"cluster/servers/{n + 1}"

    def line(self, n):
        return [*self.limited(), self.binary, "server", "--config", self.home(n) / "copycat.toml"]

    def limited(self) -> list[str]:
        """Returns the prefix of a command line that enforces the memory limit."""
        return ["prlimit", f"--data={self.memory}"] if self.memory else []

    def load(self, values):
        lines = (json.dumps({"key": key, "value": it}) + "\n" for key, it in values.items())
        self.operate("import", "-", input="".join(lines))

    def restore(self, *source):
        """Takes the steps of docs/backup.md. Returns what the last of them says."""
        self.stop()
        for n in range(3):
            shutil.rmtree(self.home(n) / "data")
            line = "--output", "json", "--config", f"{self.home(n)}/copycat.toml"
            said = self.operate("snapshot", "restore", *source, *line).stdout
        self.start()
        for n in range(3):
            self.page("prefix=&count", n)
        return json.loads(said)

    def strike(self, n, kind, which):
        assert self.processes[n].poll() is None, f"server {n + 1} has exited"
        addresses, before = [self.http[n], *self.etcd[n : n + 1]], time.time()
        self.processes[n].send_signal(which)
        self.outages.append(Outage(kind, addresses, before, time.time()))

    def kill(self, n):
        self.before_kill(n)
        self.strike(n, "kill", signal.SIGKILL)
        self.killed.add(self.processes[n])
        self.processes[n].wait()
        self.outages[-1].over = time.time()

    def terminate(self, n):
        self.before_kill(n)
        self.strike(n, "stop", signal.SIGTERM)
        self.await_exit(n)

    def restart(self, n, *more):
        super().restart(n, *more)
        self.outages[-1].ready = time.time()

    def await_exit(self, n):
        code = self.processes[n].wait(PATIENCE)
        assert code == 0, f"server {n + 1} ended with {code} at SIGTERM"

    def destroy(self, n):
        self.kill(n)
        shutil.rmtree(self.home(n) / "data")

    def replace(self, n, other):
        """Takes the steps for a dead server in docs/operations.md, through another server."""
        self.destroy(n)
        self.outages[-1].is_replaced = True
        self.operate("cluster", "remove", str(n + 1))
        self.restart(n, "--join", self.peers[other])

        def is_voter():
            members = self.call("GET cluster", other).get("members", [])
            return any((it["id"], it["type"]) == (n + 1, "active") for it in members)

        eventually(is_voter, f"server {n + 1} to vote")
        self.outages[-1].ready = time.time()

    def pause(self, n):
        self.strike(n, "pause", signal.SIGSTOP)

    def resume(self, n):
        self.outages[-1].over = time.time()
        self.processes[n].send_signal(signal.SIGCONT)
        self.await_ready(n)
        self.outages[-1].ready = time.time()

    def own_faults(self, seconds):
        """Returns further steps for `faults.inflict`."""
        return []

    def exit_codes(self):
        return {n + 1: it.poll() for n, it in self.processes.items() if it not in self.killed}

    def new_token(self, name, rights):
        self.command(f"auth role put {name} {rights}")
        return self.command(f"auth token create {name} --role {name}")

    def metrics(self, n):
        """Returns each metric's sum over its labels."""
        sums = Counter()
        for line in self.text("GET /metrics", n).splitlines():
            if line.startswith("copycat_"):
                name, value = line.rsplit(" ", 1)
                sums[name.split("{")[0]] += float(value)
        return sums

    def contents(self, prefix, n, more=""):
        """Returns all keys with a prefix, and their values, as one server has them."""
        request = f"GET /v1/kv?prefix={prefix}&limit=1000{more}"
        lines = self.text(request, n, Accept="application/x-ndjson")
        *items, last = map(json.loads, lines.splitlines())
        assert last.get("end"), f"the list of {prefix} at server {n + 1} ended with {last}"
        return {item["key"]: item.get("value") for item in items}

    def keys(self):
        """Returns every key that any server has."""
        def listed(n):
            if self.etcdctl:
                return self.etcdctl.contents("", n, "--keys-only")
            return self.contents("", n, "&values=none")

        return set().union(*map(listed, self.servers))
