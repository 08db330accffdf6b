"""An issuer of JWTs whose key is given to the cluster."""

import json
import subprocess
import time
from base64 import urlsafe_b64encode
from pathlib import Path

from .cluster import Cluster

URL = "https://issuer.example"


def encoded(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


class Issuer:
    """It has the name `ci` in the cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.key = cluster.path / "issuer.key"
        self.openssl("genpkey -algorithm ed25519 -out")
        public = encoded(self.openssl("pkey -pubout -outform DER -in")[-32:])
        keys = json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]})
        line = f"auth issuer put ci --url {URL} --audience copycat --jwks -"
        cluster.operate(*line.split(), input=keys)

    def openssl(self, line: str, *more: str | Path) -> bytes:
        return subprocess.check_output(["openssl", *line.split(), self.key, *more])

    def jwt(self, subject: str, seconds: float) -> str:
        claims = {"iss": URL, "aud": "copycat", "sub": subject, "exp": int(time.time() + seconds)}
        text = ".".join(encoded(json.dumps(it).encode()) for it in ({"alg": "EdDSA"}, claims))
        (file := self.key.with_suffix(".signed")).write_text(text)
        return f"{text}.{encoded(self.openssl('pkeyutl -sign -rawin -inkey', '-in', file))}"
