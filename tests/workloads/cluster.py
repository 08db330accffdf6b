"""Three servers as `copycat init` configures them, with 1 GiB each and no other settings."""

import http.client
import json
import shutil
import signal
import ssl
import subprocess
import time
from collections import Counter
from contextlib import closing

import servers
from etcdctl import CLIENT, Etcdctl
from servers import ENVIRONMENT, HOST, PATIENCE, eventually

MEMORY = 1 << 30
# The seconds that a command may take to move all of the data, on a busy machine.
BULK_PATIENCE = 600
# The seconds that a gRPC client may take to notice a closed connection, on a busy machine.
NOTICE = 0.1


class Cluster(servers.Cluster):
    """Servers are numbered from 0, so server n has the id n + 1."""

    INIT_OPTIONS = "--backup-to saved"

    def __init__(self, binary, has_etcd_api):
        super().__init__(binary, size=3, secure=True)
        self.ca = str(self.path / "cluster/ca.crt")
        self.etcdctl = Etcdctl(self.path / "cluster") if has_etcd_api else None
        self.memory: int | None = MEMORY  # The limit of the servers that start from now on.
        self.blows = []  # The times just before and after each kill or pause.
        self.killed = set()
        self.before_kill = lambda n: None

    def __enter__(self):
        try:
            ports = ",".join(map(str, self.ports))
            peers = ",".join(peer.split(":")[1] for peer in self.peers)
            line = f"init cluster --http-port {ports} --peer-port {peers} {self.INIT_OPTIONS}"
            if self.etcdctl:
                self.command(f"{line} --etcd-port {','.join(map(str, self.etcdctl.ports))}")
                self.command(f"cert client cluster {CLIENT}")
            else:
                self.command(line)
            self.token = (self.path / "cluster/admin.token").read_text().strip()
            self.start_all()
            if self.etcdctl:
                self.admit_etcd_clients()
        except BaseException:
            print(self.log())
            self.__exit__()
            raise
        return self

    def admit_etcd_clients(self):
        self.command(f"auth role put {CLIENT} --keys =write --sessions")
        self.command(f"auth token create cert@{CLIENT} --role {CLIENT}")

    def start_all(self):
        self.processes.extend(map(self.spawn, range(3)))
        for n in range(3):
            self.await_ready(n)

    def limited(self) -> list[str]:
        """Returns the prefix of a command line that enforces the memory limit."""
        return ["prlimit", f"--data={self.memory}"] if self.memory else []

    def operate(self, *line, prefix=(), **options):
        """Runs a command as an admin who knows all servers, and returns its finished process."""
        admin = {"COPYCAT_CA": self.ca, "COPYCAT_TOKEN": self.token}
        done = subprocess.run(
            [*prefix, self.binary, *line], cwd=self.path, capture_output=True, text=True,
            env=ENVIRONMENT | admin | {"COPYCAT_ENDPOINT": ",".join(self.urls)},
            timeout=BULK_PATIENCE, **options,
        )
        assert done.returncode == 0, f"{' '.join(line)}: {done.stderr}"
        return done

    def load(self, values):
        lines = (json.dumps({"key": key, "value": it}) + "\n" for key, it in values.items())
        self.operate("import", "-", input="".join(lines))

    def restore(self, file):
        """Takes the steps of docs/backup.md."""
        self.stop()
        for n in range(3):
            home = self.path / f"cluster/servers/{n + 1}"
            (home / "data").rename(home / "data.old")
            self.operate("snapshot", "restore", file, "--config", f"{home}/copycat.toml")
        self.start_all()
        for n in range(3):
            self.page("prefix=&count", n)

    def spawn(self, n, *more):
        line = [self.binary, "server", "--config", f"cluster/servers/{n + 1}/copycat.toml"]
        with open(self.path / f"server-{n + 1}.log", "a") as log:
            return subprocess.Popen(
                [*self.limited(), *line, *more],
                cwd=self.path, env=ENVIRONMENT, stdout=log, stderr=log, start_new_session=True,
            )

    def await_ready(self, n):
        def is_ready():
            assert self.processes[n].poll() is None, f"server {n + 1} has exited"
            level = self.call("GET cluster/level", n).get("level", 0)
            return level >= 5 and self.text("/readyz", n).startswith("ok")

        eventually(is_ready, f"server {n + 1} to be ready")

    def strike(self, n, which):
        assert self.processes[n].poll() is None, f"server {n + 1} has exited"
        before = time.time()
        self.processes[n].send_signal(which)
        self.blows.append((before, time.time()))

    def prolong_blow(self):
        """etcd's client sends writes to each server whose connection is open, and retries none."""
        if self.etcdctl:
            self.blows[-1] = (self.blows[-1][0], time.time() + NOTICE)

    def kill(self, n):
        self.before_kill(n)
        self.strike(n, signal.SIGKILL)
        self.killed.add(self.processes[n])
        self.processes[n].wait()
        self.prolong_blow()

    def terminate(self, n):
        """Stops a server gracefully. This is no blow, so it excuses no error."""
        assert (process := self.processes[n]).poll() is None, f"server {n + 1} has exited"
        self.before_kill(n)
        process.terminate()
        self.await_exit(n)

    def await_exit(self, n):
        code = self.processes[n].wait(PATIENCE)
        assert code == 0, f"server {n + 1} ended with {code} at SIGTERM"

    def restart(self, n, *more):
        self.processes[n] = self.spawn(n, *more)
        self.await_ready(n)

    def destroy(self, n):
        self.kill(n)
        shutil.rmtree(self.path / f"cluster/servers/{n + 1}/data")

    def replace(self, n, other):
        """Takes the steps for a dead server in docs/operations.md, through another server."""
        self.destroy(n)
        self.operate("cluster", "remove", str(n + 1))
        self.restart(n, "--join", self.peers[other])

        def is_voter():
            members = self.call("GET cluster", other).get("members", [])
            return any((it["id"], it["type"]) == (n + 1, "active") for it in members)

        eventually(is_voter, f"server {n + 1} to vote")

    def pause(self, n):
        self.strike(n, signal.SIGSTOP)

    def resume(self, n):
        self.processes[n].send_signal(signal.SIGCONT)
        self.prolong_blow()

    def exit_codes(self):
        return {n + 1: it.poll() for n, it in enumerate(self.processes) if it not in self.killed}

    def new_token(self, name, rights):
        self.command(f"auth role put {name} {rights}")
        return self.command(f"auth token create {name} --role {name}")

    def text(self, path, n, accept="*/*"):
        headers = {"Authorization": f"Bearer {self.token}", "Accept": accept}
        trust = ssl.create_default_context(cafile=self.ca)
        link = http.client.HTTPSConnection(HOST, self.ports[n], timeout=PATIENCE, context=trust)
        with closing(link):
            link.request("GET", path, headers=headers)
            return link.getresponse().read().decode()

    def metrics(self, n):
        """Returns each metric's sum over its labels."""
        sums = Counter()
        for line in self.text("/metrics", n).splitlines():
            if line.startswith("copycat_"):
                name, value = line.rsplit(" ", 1)
                sums[name.split("{")[0]] += float(value)
        return sums

    def page(self, query, n=0):
        def read():
            found = self.call(f"GET kv?{query}", n)
            return "index" in found and found

        return eventually(read, f"the list {query}")

    def contents(self, prefix, n):
        """Returns all keys with a prefix, and their values, as one server has them."""
        lines = self.text(f"/v1/kv?prefix={prefix}&limit=1000", n, "application/x-ndjson")
        *items, last = map(json.loads, lines.splitlines())
        assert last.get("end"), f"the list of {prefix} at server {n + 1} ended with {last}"
        return {item["key"]: item["value"] for item in items}
