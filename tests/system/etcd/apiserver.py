"""kube-apiserver, which reaches its store with the client certificate `kube`."""

import subprocess
from pathlib import Path

from cluster import ENDPOINTS, Client
from servers import start, until

PORT = 6443
FLAGS = {
    "etcd-servers": ",".join(f"https://{endpoint}" for endpoint in ENDPOINTS),
    "etcd-cafile": "certs/ca.crt",
    "etcd-certfile": "certs/clients/kube/client.crt",
    "etcd-keyfile": "certs/clients/kube/client.key",
    # A watch of secrets reaches the store, and one of config maps reads the API server's cache.
    "watch-cache-sizes": "secrets#0",
    "bind-address": "127.0.0.1",
    "advertise-address": "127.0.0.1",
    "endpoint-reconciler-type": "none",
    "tls-cert-file": "certs/server.crt",
    "tls-private-key-file": "certs/server.key",
    "token-auth-file": "users.csv",
    "service-account-issuer": f"https://127.0.0.1:{PORT}",
    "service-account-key-file": "certs/server.crt",
    "service-account-signing-key-file": "certs/server.key",
    "service-cluster-ip-range": "127.2.0.0/24",
}


def start_apiserver(api: Client, *more: str) -> subprocess.Popen[bytes]:
    """Returns a ready server, at which this client has all rights."""
    Path("users.csv").write_text(f"{api.token},test,1,system:masters\n")
    flags = " ".join(f"--{name}={value}" for name, value in FLAGS.items())
    process = start("kube", " ".join(["kube-apiserver", flags, *more]))
    until("kube-apiserver", lambda: api.open(PORT, "/readyz"))
    return process
