"""A control plane without nodes: kube-apiserver and kube-controller-manager."""

import json
import secrets

from testkit import HOST, free_port

from .api import Api, Failed
from .objects import KINDS

CERTIFICATE, KEY = "cluster/servers/1/server.crt", "cluster/servers/1/server.key"


class ControlPlane:
    def __init__(self, cluster, crowd, seconds):
        self.cluster, self.crowd = cluster, crowd
        self.port, self.token = free_port(), secrets.token_hex()
        self.access = (f"{HOST}:{self.port}", cluster.ca, self.token)
        # The first compaction comes after two intervals. Only short runs lower the default.
        self.compaction_interval = min(300, max(20, seconds * 5 // 12))

    def connect(self):
        return Api(*self.access)

    def launch(self, program, flags):
        self.crowd.start(program, [program, *(f"--{name}={it}" for name, it in flags.items())], {})

    def start_api_server(self):
        (self.cluster.path / "users.csv").write_text(f"{self.token},test,1,system:masters\n")
        store = self.cluster.etcdctl.variables
        self.launch("kube-apiserver", {
            "etcd-servers": store["ETCDCTL_ENDPOINTS"],
            "etcd-cafile": store["ETCDCTL_CACERT"],
            "etcd-certfile": store["ETCDCTL_CERT"],
            "etcd-keyfile": store["ETCDCTL_KEY"],
            "etcd-compaction-interval": f"{self.compaction_interval}s",
            "bind-address": HOST,
            "advertise-address": HOST,
            "secure-port": self.port,
            "endpoint-reconciler-type": "none",
            "tls-cert-file": CERTIFICATE,
            "tls-private-key-file": KEY,
            "token-auth-file": "users.csv",
            "service-account-issuer": f"https://{HOST}:{self.port}",
            "service-account-key-file": CERTIFICATE,
            "service-account-signing-key-file": KEY,
            "service-cluster-ip-range": "127.2.0.0/24",
        })
        self.crowd.settle(lambda: bool(self.why_unready()))
        assert not (reason := self.why_unready()), f"kube-apiserver stays unready: {reason}"

    def why_unready(self):
        try:
            (api := self.connect()).text("/readyz")
            for kind in KINDS:
                api.revision(kind)
        except Failed as error:
            return " ".join(line for line in str(error).splitlines() if "[+]" not in line)
        return None

    def start_controllers(self):
        server = {"server": f"https://{HOST}:{self.port}", "certificate-authority": self.cluster.ca}
        (self.cluster.path / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }))
        self.launch("kube-controller-manager", {
            "kubeconfig": "kubeconfig",
            "secure-port": 0,
            "service-account-private-key-file": KEY,
            "flex-volume-plugin-dir": self.cluster.path / "plugins",
            # An elected one exits while the only kube-apiserver restarts.
            "leader-elect": "false",
        })
