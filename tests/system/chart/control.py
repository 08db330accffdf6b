"""A kube-apiserver whose namespace enforces the restricted Pod Security level, and Helm."""

import json
import os
import re
import secrets
import shlex
import ssl
import subprocess
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from servers import PROGRAM, ROOT, sh, start, until

CHART = shlex.quote(f"{ROOT}/docs/deploy/chart")
CORE = "/api/v1/namespaces/test"
STRICT = "?dryRun=All&fieldValidation=Strict"
PATIENCE = 240


class ControlPlane:
    def __init__(self) -> None:
        self.token = secrets.token_hex()
        sh(f"{PROGRAM} cert init kube --host 127.0.0.1")
        start(
            "store",
            f"{PROGRAM} server --id 1 --data store --http 127.0.0.1:8700 --peer 127.0.0.1:9700 "
            "--bootstrap 1=127.0.0.1:9700 --etcd 127.0.0.1:2379 --durability never",
        )
        Path("users.csv").write_text(f"{self.token},test,1,system:masters\n")
        url = "https://127.0.0.1:6443"
        flags = {
            "etcd-servers": "http://127.0.0.1:2379",
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",
            "tls-cert-file": "kube/server.crt",
            "tls-private-key-file": "kube/server.key",
            "token-auth-file": "users.csv",
            "service-account-issuer": url,
            "service-account-key-file": "kube/server.crt",
            "service-account-signing-key-file": "kube/server.key",
            "service-cluster-ip-range": "127.2.0.0/24",
        }
        self.line = "kube-apiserver " + " ".join(f"--{k}={v}" for k, v in flags.items())
        self.process = start("kube", self.line)
        cluster = {"server": url, "certificate-authority": "kube/ca.crt"}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path("kubeconfig").write_text(json.dumps(config))
        until("kube-apiserver", self.is_ready, PATIENCE)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("/api/v1/namespaces", {"metadata": {"name": "test", "labels": labels}})
        self.call(f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})

    def is_ready(self) -> bool:
        # It exits if a busy machine makes it miss a deadline of its start.
        if self.process.poll() is not None:
            self.process = start("kube", self.line)
        return self.send("/readyz")[0] == 200

    def send(self, path: str, body: object = None, method: str = "") -> tuple[int, str]:
        """Sends an object or a YAML document. The default method is POST, or GET without one."""
        context = ssl.create_default_context(cafile="kube/ca.crt")
        connection = HTTPSConnection("127.0.0.1", 6443, context=context, timeout=PATIENCE)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/yaml"}
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        connection.request(method or ("POST" if text else "GET"), path, text, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()

    def call(self, path: str, body: object = None, method: str = "") -> Any:
        status, text = self.send(path, body, method)
        assert status < 300, text
        return json.loads(text)

    def helm(self, line: str, succeeds: bool = True) -> str:
        words = ["helm", "--kubeconfig=kubeconfig", "--namespace=test", *shlex.split(line)]
        env = {"PATH": os.environ["PATH"], "HOME": os.getcwd()}
        done = subprocess.run(words, env=env, capture_output=True, text=True)
        assert (done.returncode == 0) == succeeds, done
        return done.stdout if succeeds else done.stderr

    def pod(self, stateful_set: Any, ordinal: int) -> Any:
        """Returns a pod as the controller would create it, after admission."""
        name = f"{stateful_set['metadata']['name']}-{ordinal}"
        spec, template = stateful_set["spec"], stateful_set["spec"]["template"]
        volumes = template["spec"].get("volumes", []) + [
            {"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}}
            for claim in (it["metadata"]["name"] for it in spec["volumeClaimTemplates"])
        ]
        own = {"hostname": name, "subdomain": spec["serviceName"], "volumes": volumes}
        pod = {"metadata": template["metadata"] | {"name": name}, "spec": template["spec"] | own}
        return self.call(f"{CORE}/pods{STRICT}", pod)

    def validate(self, values: str) -> Any:
        """Validates each rendered object strictly, and returns the first pod."""
        made = {}
        for document in self.helm(f"template dry {CHART} {values}").split("---\n")[1:]:
            version, kind = re.findall(r"^(?:apiVersion|kind): (.*)", document, re.M)
            group = CORE if version == "v1" else f"/apis/{version}/namespaces/test"
            made[kind] = self.call(f"{group}/{kind.lower()}s{STRICT}", document)
        pod = self.pod(made["StatefulSet"], 0)
        selector = made["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"]
        assert selector == made["Service"]["spec"]["selector"] == pod["metadata"]["labels"]
        return pod

    def upgrade(self, values: str) -> list[Any]:
        """Installs or upgrades the release, and returns its pods."""
        self.helm(f"upgrade --install copycat {CHART} --reuse-values {values}")
        found = self.call("/apis/apps/v1/namespaces/test/statefulsets/copycat")
        # The test starts and names its pods without waiting for their readiness.
        peers = self.call(f"{CORE}/services/{found['spec']['serviceName']}")["spec"]
        assert peers["clusterIP"] == "None" and peers["publishNotReadyAddresses"]
        assert found["spec"]["podManagementPolicy"] == "Parallel"
        return [self.pod(found, ordinal) for ordinal in range(found["spec"]["replicas"])]
