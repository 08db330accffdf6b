"""Servers of etcd in the place of Copycat's."""

from pathlib import Path

from .cluster import Cluster

ETCD = "etcd-3.5"


class Etcd(Cluster):
    """It needs `etcd=True`. Its user checks readiness, with a client of the etcd API."""

    def url(self, address: str) -> str:
        return f"{'https' if self.secure else 'http'}://{address}"

    def home(self, n: int) -> Path:
        """Returns the directory with a server's certificate and key."""
        return self.path / "certs"

    def identity(self, n: int) -> str:
        members = ",".join(f"{name}={self.url(peer)}" for name, peer in enumerate(self.peers, 1))
        own = f"--name {n + 1} --initial-advertise-peer-urls {self.url(self.peers[n])}"
        return f"{own} --data-dir etcd-{n + 1} --initial-cluster {members}"

    def line(self, n: int) -> list[str]:
        url, home = self.url(self.etcd[n]), self.home(n)
        line = f"""{ETCD} {self.identity(n)} --listen-peer-urls {self.url(self.peers[n])}
            --listen-client-urls {url} --advertise-client-urls {url} {self.flags}"""
        tls = [f"cert-file={home}/server.crt", f"key-file={home}/server.key"]
        tls += [f"trusted-ca-file={self.ca}", "client-cert-auth"]
        return line.split() + [side + it for side in ("--", "--peer-") for it in tls if self.secure]
