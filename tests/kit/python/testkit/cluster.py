"""A cluster of server processes."""

import json
import os
import re
import secrets
import shlex
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from .network import HOST, PATIENCE, eventually, free_port, send

# Copycat and etcd read their flags from the environment too.
ENVIRONMENT = {
    name: value for name, value in os.environ.items()
    if not re.search("COPYCAT|^ETCD|_PROXY$", name.upper())
}


class Cluster:
    """Servers are numbered from 0, so server n has the id n + 1.

    `secure` turns on TLS and tokens, and `etcd` the etcd API. All files are in `path`, or else in a
    temporary directory. `address` maps a server's number and a default port to what it listens on.
    A server counts as ready once it has the feature `level`.
    """

    HAS_OWN_SESSIONS = False  # Whether the servers are out of reach of Ctrl-C.

    def __init__(
        self, binary: str | Path, size: int = 1, *, secure: bool = False, etcd: bool = False,
        flags: str = "", level: int = 5, path: str | None = None,
        address: Callable[[int, int], str] = lambda *_: f"{HOST}:{free_port()}",
    ) -> None:
        self.binary, self.secure = os.path.abspath(binary), secure
        self.servers, self.flags, self.level = range(size), flags, level
        self.scratch = tempfile.TemporaryDirectory()
        self.path = Path(path or self.scratch.name).resolve()
        (self.path / "copycat.toml").touch()  # This hides the configuration file of the machine.
        self.http = [address(n, 8700) for n in self.servers]
        self.peers = [address(n, 9700) for n in self.servers]
        self.etcd = [address(n, 2379) for n in self.servers if etcd]
        self.members = ",".join(f"{n + 1}={peer}" for n, peer in enumerate(self.peers))
        self.urls = [f"{'https' if secure else 'http'}://{it}" for it in self.http]
        self.ca, self.token = str(self.path / "certs/ca.crt") if secure else "", ""
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> "Cluster":
        try:
            self.prepare()
            self.start()
        except BaseException:
            print(self.log())
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.scratch.cleanup()

    def prepare(self) -> None:
        if self.secure:
            self.command(f"cert init certs --host {HOST}")
            self.token = f"ct_{secrets.token_hex(24)}"
            (self.path / "admin.token").write_text(self.token)

    def identity(self, n: int) -> str:
        """Returns the flags that `server` and `snapshot restore` share."""
        return f"--id {n + 1} --data server-{n + 1} --bootstrap {self.members}"

    def line(self, n: int) -> list[str]:
        line = f"server {self.identity(n)} --http {self.http[n]} --peer {self.peers[n]}"
        line += f" --etcd {self.etcd[n]}" if self.etcd else ""
        line += " --tls certs --admin-token-file admin.token" if self.secure else ""
        return [self.binary, *line.split(), *self.flags.split()]

    def spawn(self, n: int, *more: str) -> None:
        with open(self.path / f"server-{n + 1}.log", "a") as log:
            self.processes[n] = subprocess.Popen(
                [*self.line(n), *more], cwd=self.path, env=ENVIRONMENT, stdout=log, stderr=log,
                start_new_session=self.HAS_OWN_SESSIONS,
            )

    def await_ready(self, *servers: int) -> None:
        """Waits for these servers, or else for all."""
        def is_ready(n: int) -> bool:
            assert self.processes[n].poll() is None, f"server {n + 1} has exited"
            return self.is_ready(n)

        eventually(lambda: all(map(is_ready, servers or self.servers)), "servers to be ready", 180)

    def is_ready(self, n: int) -> bool:
        level = self.level and self.call("GET cluster/level", n).get("level", 0)
        return level >= self.level and self.text("GET /readyz", n).startswith("ok")

    def start(self) -> None:
        for n in self.servers:
            self.spawn(n)
        self.await_ready()

    def restart(self, n: int, *more: str) -> None:
        self.spawn(n, *more)
        self.await_ready(n)

    def kill(self, n: int) -> None:
        self.processes[n].kill()
        self.processes[n].wait()

    def stop(self) -> None:
        while self.processes:
            with self.processes.popitem()[1] as process:
                process.kill()

    def log(self) -> str:
        return "".join(path.read_text() for path in sorted(self.path.glob("server-*.log")))

    def operate(
        self, *line: str, prefix: Sequence[str] = (), input: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command as an admin who knows all servers. It has time to move all the data."""
        admin = {"COPYCAT_ENDPOINT": ",".join(self.urls)}
        admin |= {"COPYCAT_TOKEN": self.token} if self.token else {}
        admin |= {"COPYCAT_CA": self.ca} if self.token and self.ca else {}
        done = subprocess.run(
            [*prefix, self.binary, *line], cwd=self.path, env=ENVIRONMENT | admin, input=input,
            capture_output=True, text=True, timeout=10 * PATIENCE,
        )
        assert done.returncode == 0, f"{' '.join(line)}: {done.stderr}"
        return done

    def command(self, line: str) -> str:
        return self.operate(*shlex.split(line)).stdout.strip()

    def text(self, request: str, n: int, body: str | None = None, **headers: str) -> str:
        method, path = request.split()
        headers |= {"Authorization": f"Bearer {self.token}"} if self.token else {}
        return send(self.http[n], method, path, body, headers, self.ca).read().decode()

    def call(self, request: str, n: int = 0, body: str | None = None) -> Any:
        """Returns the JSON of a request such as `GET cluster`, whatever its status is."""
        return json.loads(self.text(request.replace(" ", " /v1/"), n, body))

    def page(self, query: str, n: int = 0) -> Any:
        def read() -> Any:
            found = self.call(f"GET kv?{query}", n)
            return "index" in found and "code" not in found and found

        return eventually(read, f"the list {query}")

    def values(self, prefix: str, n: int = 0) -> dict[str, str]:
        items = self.page(f"prefix={prefix}&limit=1000", n)["items"]
        return {item["key"]: item["value"] for item in items}

    def leader(self) -> int:
        return int(eventually(lambda: self.call("GET cluster").get("leader"), "a leader")) - 1
