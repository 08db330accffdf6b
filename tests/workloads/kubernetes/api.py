"""A connection to kube-apiserver. It never retries, so it shows every error of the store."""

import http.client
import json
import re
import ssl

from journal import DISCONNECTED, UNNAMED

# Answers have only metadata, which saves the client's CPU. The store's work is the same.
METADATA = "application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadata"
# What gRPC reports if a server has died or stays silent.
BROKEN = "error reading from server|transport is closing|connection error|keepalive ping failed"


class Failed(OSError):
    outcome = "unknown"

    @property
    def server(self):
        return DISCONNECTED if re.search(BROKEN, str(self)) else UNNAMED


class Api:
    def __init__(self, address, ca, token, timeout=90):
        trust, self.token = ssl.create_default_context(cafile=ca), token
        self.link = http.client.HTTPSConnection(address, timeout=timeout, context=trust)

    def open(self, method, path, body=None, accept=METADATA):
        form = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Accept": accept, "Content-Type": form}
        try:
            self.link.request(method, path, body and json.dumps(body).encode(), headers)
            answer = self.link.getresponse()
        except (OSError, http.client.HTTPException) as error:
            self.link.close()
            raise Failed(f"{method} {path}: {error!r}") from error
        if answer.status >= 300:
            raise Failed(f"{answer.status} {answer.read().decode()}")
        return answer

    def call(self, method, path, body=None):
        return json.load(self.open(method, path, body))["metadata"]

    def list(self, path):
        return json.load(self.open("GET", path, accept=f"{METADATA}List"))

    def revision(self, kind):
        """Returns a revision to watch from. It fails until the kind's watch cache is filled."""
        return self.list(f"{kind.path}?labelSelector=absent")["metadata"]["resourceVersion"]

    def text(self, path):
        return self.open("GET", path, accept="*/*").read().decode()
