"""Reaches the etcd API of either system, with the certificate that all of its clients use."""

import json
import subprocess
from base64 import b64decode

from testkit import ENVIRONMENT

CLIENT = "workload"


class Etcdctl:
    def __init__(self, certificates, addresses):
        self.urls = [f"https://{it}" for it in addresses]
        self.variables = {
            "ETCDCTL_ENDPOINTS": ",".join(self.urls),
            "ETCDCTL_CACERT": f"{certificates}/ca.crt",
            "ETCDCTL_CERT": f"{certificates}/clients/{CLIENT}/client.crt",
            "ETCDCTL_KEY": f"{certificates}/clients/{CLIENT}/client.key",
        }

    def run(self, n, *line, seconds=120, **options):
        done = subprocess.run(
            ["etcdctl-3.5", f"--command-timeout={seconds}s", "--write-out=json", *line],
            env=ENVIRONMENT | self.variables | {"ETCDCTL_ENDPOINTS": self.urls[n]},
            capture_output=True, text=True, **options,
        )
        if done.returncode:
            raise OSError(f"etcdctl {' '.join(line)}: {done.stderr[-300:]}")
        return done.stdout

    def contents(self, prefix, n, *flags):
        """Returns all keys with a prefix, and their values, from one range without pages."""
        found = json.loads(self.run(n, "get", "--prefix", prefix, *flags)).get("kvs", [])
        return {b64decode(it["key"]).decode(): b64decode(it.get("value", "")) for it in found}

    def keys(self, prefix):
        return set(self.contents(prefix, 0, "--keys-only"))
