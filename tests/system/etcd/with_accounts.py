"""Service-account tokens of kube-apiserver act as a token, with given and with fetched keys."""

import json
import secrets
from pathlib import Path

from apiserver import PORT, start_apiserver
from cluster import Client, Cluster
from servers import PROGRAM, isolate, sh, until
from testkit import ENVIRONMENT

URL = f"https://127.0.0.1:{PORT}"
ACCOUNTS = "/api/v1/namespaces/shop/serviceaccounts"
KEYS = "/openid/v1/jwks"
RBAC = "rbac.authorization.k8s.io"


def jwt(account: str, audience: str = "copycat") -> str:
    request = {"spec": {"audiences": [audience], "expirationSeconds": 600}}
    return api.call(PORT, f"{ACCOUNTS}/{account}/token", request)["status"]["token"]


def status(token: str) -> str:
    try:
        return Client(cluster.ca, token).call(8702, "/v1/auth/self")["name"]
    except OSError as error:
        return str(error).split()[1]


isolate()
ENVIRONMENT["SSL_CERT_FILE"] = "certs/ca.crt"
cluster = Cluster(secure=True)
sh(f"{PROGRAM} cert client certs kube")
cluster.command("auth role put kube --keys =write --sessions")
cluster.command("auth token create cert@kube --role kube")
api = Client("certs/ca.crt", secrets.token_hex())
start_apiserver(api, "--authorization-mode=RBAC", f"--service-account-jwks-uri={URL}{KEYS}")
api.call(PORT, "/api/v1/namespaces", {"metadata": {"name": "shop"}})
for name in ("web", "other"):
    api.call(PORT, ACCOUNTS, {"metadata": {"name": name}})

Path("jwks.json").write_text(json.dumps(api.call(PORT, KEYS)))
cluster.command(f"auth issuer put k8s --url {URL} --audience copycat --jwks jwks.json")
cluster.command("auth role put shop --keys shop/=write")
claim = "sub=system:serviceaccount:shop:web"
cluster.command(f"auth token create web --role shop --issuer k8s --claim {claim}")
found = [status(it) for it in (jwt("web"), jwt("other"), jwt("web", URL))]
assert found == ["web", "401", "401"], found
Path("token").write_text(jwt("web"))
sh(f"{PROGRAM} put shop/k v --token-file token --ca certs/ca.crt --endpoint {cluster.urls[0]}")
assert cluster.call("GET kv/shop/k?meta")["changed_by"] == "web"

# The API server shows its keys to nobody without a token, until a binding allows that.
fetched = cluster.command(f"auth issuer put k8s --url {URL} --audience copycat")
assert "403" in fetched and status(jwt("web")) == "503", fetched
api.call(PORT, f"/apis/{RBAC}/v1/clusterrolebindings", {
    "metadata": {"name": "discovery"},
    "roleRef": {
        "apiGroup": RBAC, "kind": "ClusterRole", "name": "system:service-account-issuer-discovery",
    },
    "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": "system:unauthenticated"}],
})
until("the fetched keys", lambda: status(jwt("web")) == "web")
print("accounts: service-account tokens work with given and with fetched keys")
