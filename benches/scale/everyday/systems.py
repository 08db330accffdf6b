"""Three servers of Copycat, Consul or etcd on loopback, with or without TLS and tokens."""

import json
import secrets
import subprocess
import time
from contextlib import closing
from typing import Any

from testkit import HOST, Cluster, eventually, free_port
from testkit.etcd import Etcd

from .wire import Connection

PASSWORD = secrets.token_hex()


class System(Cluster):
    NAME = "Copycat"
    HEADERS = "Copycat-Client: benchmark\r\n"
    TOKEN = "Authorization: Bearer {}\r\n"

    def __init__(self, program: str, secure: bool) -> None:
        super().__init__(program, 3, secure=secure, etcd=True)

    def connect(self, n: int) -> Connection:
        token = self.TOKEN.format(self.token) if self.token else ""
        return Connection(self.http[n], self.ca, self.HEADERS + token)

    def once(self, request: str, n: int = 0, body: object = None) -> Any:
        with closing(self.connect(n)) as link:
            return json.loads(link.ask(request, "" if body is None else json.dumps(body)))

    def cpu(self) -> float:
        """Returns the CPU time of all servers in seconds, that of ended threads included."""
        return sum(time.clock_gettime(~it.pid << 3 | 2) for it in self.processes.values())


class EtcdSystem(System, Etcd):
    NAME, HEADERS, TOKEN = "etcd", "", "Authorization: {}\r\n"

    def line(self, n: int) -> list[str]:
        # Its JSON gateway takes no client certificates. Each `etcdctl` checks the password.
        line = [it for it in Etcd.line(self, n) if it != "--client-cert-auth"]
        line = [it for it in line if not it.startswith("--trusted-ca-file")]
        return [*line, "--bcrypt-cost=4", "--auth-token-ttl=36000", "--log-level=error"]

    def start(self) -> None:
        self.http = self.etcd
        for n in self.servers:
            self.spawn(n)
        self.await_ready()
        if self.secure:
            user = {"name": "root", "password": PASSWORD}
            self.once("POST /v3/auth/user/add", 0, user)
            self.once("POST /v3/auth/user/grant", 0, {"user": "root", "role": "root"})
            self.once("POST /v3/auth/enable", 0, {})
            self.token = self.once("POST /v3/auth/authenticate", 0, user)["token"]

    def is_ready(self, n: int) -> bool:
        return "true" in self.text("GET /health", n)

    def leader(self) -> int:
        states = [self.once("POST /v3/maintenance/status", n, {}) for n in self.servers]
        return [it["leader"] == it["header"]["member_id"] for it in states].index(True)


class Consul(System):
    NAME, HEADERS, TOKEN = "Consul", "", "X-Consul-Token: {}\r\n"

    def line(self, n: int) -> list[str]:
        addresses = (self.http[n], self.peers[n], self.etcd[n])
        http, server, gossip = (int(it.split(":")[1]) for it in addresses)
        ports = {"http": -1, "dns": -1, "serf_wan": -1, "server": server, "serf_lan": gossip}
        settings: dict[str, Any] = {
            "server": True, "bootstrap_expect": 3, "node_name": f"server-{n + 1}",
            "data_dir": f"consul-{n + 1}", "bind_addr": HOST, "client_addr": HOST,
            "retry_join": self.etcd, "retry_interval": "200ms", "log_level": "err",
            "disable_update_check": True, "performance": {"raft_multiplier": 1},
            "limits": {"http_max_conns_per_client": 60_000},
            "ports": ports | {"https" if self.secure else "http": http},
        }
        if self.secure:
            tokens = {"master": PASSWORD, "agent": PASSWORD}
            settings |= {
                "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
                "ca_file": self.ca, "cert_file": "certs/server.crt", "key_file": "certs/server.key",
                "verify_outgoing": True, "verify_incoming_rpc": True,
            }
        (self.path / f"consul-{n + 1}.json").write_text(json.dumps(settings))
        return ["consul", "agent", f"-config-file=consul-{n + 1}.json"]

    def start(self) -> None:
        # The ports of gossip are UDP, too.
        self.etcd = [f"{HOST}:{free_port() + 20_000}" for _ in self.servers]
        self.token = PASSWORD if self.secure else ""
        super().start()

    def is_ready(self, n: int) -> bool:
        return self.text("PUT /v1/kv/ready", n).strip() == "true"

    def leader(self) -> int:
        return self.peers.index(eventually(lambda: self.once("GET /v1/status/leader"), "a leader"))


def versions(program: str) -> str:
    lines = [[program, "--version"], ["consul", "version"], ["etcd-3.5", "--version"]]
    return "; ".join(subprocess.check_output(it, text=True).splitlines()[0] for it in lines)
