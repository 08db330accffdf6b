"""CoreDNS answers queries from records in the cluster."""

import json
import subprocess
from pathlib import Path

from cluster import ENDPOINTS, Cluster
from servers import isolate, start, until


def dig(options: str) -> str:
    return subprocess.getoutput(f"dig @127.0.0.1 -p 5300 +tries=1 {options} web.example.test")


isolate()
cluster = Cluster()
urls = " ".join(f"http://{endpoint}" for endpoint in ENDPOINTS)
Path("Corefile").write_text(f"""example.test:5300 {{
    bind 127.0.0.1
    errors
    etcd {{
        endpoint {urls}
    }}
}}
""")
start("coredns", "coredns")
addresses = ["192.0.2.1", "192.0.2.2"]
for n, address in enumerate(addresses):
    cluster.command(f"put /skydns/test/example/web/{n} '{json.dumps({'host': address})}'")
until("both addresses", lambda: sorted(dig("+short").split()) == addresses)
cluster.command("delete /skydns/test/example/web/0")
assert dig("+short") == addresses[1]
cluster.command("delete /skydns/test/example/web/1")
assert "NXDOMAIN" in dig("+comments")
print("coredns: records were resolved and removed")
