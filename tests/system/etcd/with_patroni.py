"""Moves a Patroni cluster from etcd by the steps of docs/etcd.md, and then kills Copycat's leaders.
One PostgreSQL session on the primary must outlast both."""

import json
import os
import shutil
import subprocess
import threading
from pathlib import Path

from cluster import ENDPOINTS, Client, Cluster
from servers import isolate, sh, start, until

NODES = [1, 2]
TTL = 20
PYTHON = "setpriv --reuid nobody --regid nogroup --clear-groups /usr/bin/python3"
BIN = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent


def patroni(n: int, hosts: list[str]) -> subprocess.Popen[bytes]:
    rest, database = f"127.0.0.1:{8000 + n}", f"127.0.0.1:{5400 + n}"
    settings = {
        "scope": "main",
        "name": f"pg{n}",
        "etcd3": {"hosts": hosts},
        "restapi": {"listen": rest, "connect_address": rest},
        "watchdog": {"mode": "off"},
        "bootstrap": {
            "dcs": {"ttl": TTL, "loop_wait": 1, "retry_timeout": 9},
            "initdb": ["no-sync", "no-locale", {"auth": "trust"}, {"encoding": "UTF8"}],
        },
        "postgresql": {
            "listen": database,
            "connect_address": database,
            "bin_dir": str(BIN),
            "data_dir": os.path.abspath(f"pg{n}"),
            "authentication": {role: {"username": role} for role in ("superuser", "replication")},
            "parameters": {"unix_socket_directories": "", "fsync": "off"},
            "basebackup": ["no-sync", {"checkpoint": "fast"}],
        },
    }
    Path(f"pg{n}.yml").write_text(json.dumps(settings))
    return start(f"pg{n}", f"{PYTHON} -m patroni pg{n}.yml")


def patronictl(line: str) -> None:
    sh(f"timeout 90 {PYTHON} packages/bin/patronictl -c pg1.yml {line}")


def psql(n: int) -> str:
    return f"{BIN}/psql -qXAt -v ON_ERROR_STOP=1 postgres://superuser@127.0.0.1:{5400 + n}/postgres"


def await_primary(n: int) -> None:
    def has_roles() -> bool:
        members = http.call(8000 + n, "/cluster")["members"]
        roles = {m["name"]: (m["role"], m["state"]) for m in members}
        return roles == {f"pg{n}": ("leader", "running"), f"pg{3 - n}": ("replica", "streaming")}

    until(f"pg{n} to be the primary, with a replica", has_roles)


isolate()
shutil.copytree(os.environ.pop("PATRONI_PACKAGES"), "packages")
shutil.chown(".", "nobody")
os.environ.update(HOME=os.getcwd(), PYTHONPATH=os.path.abspath("packages"))
http = Client()

url = "http://127.0.0.1:2379"
etcd = start("etcd", f"etcd --listen-client-urls {url} --advertise-client-urls {url}")
cluster = Cluster()
until("etcd", lambda: http.open(2379, "/health"))
nodes = [patroni(1, ["127.0.0.1:2379"])]
until("the primary", lambda: http.open(8001, "/primary"))
nodes.append(patroni(2, ["127.0.0.1:2379"]))
await_primary(1)
session = subprocess.Popen(psql(1).split(), stdin=subprocess.PIPE)

patronictl("pause --wait")
for node in nodes:
    node.terminate()
    node.wait(60)
sh(f"etcdctl --endpoints {url} get --prefix /service/main/ -w json >export.json")
cluster.command("import --from-etcd export.json")
etcd.kill()
nodes = [patroni(n, ENDPOINTS) for n in NODES]
await_primary(1)
patronictl("resume --wait")
print("patroni: moved from etcd")

lock = "/v1/kv?key=/service/main/leader&meta"
before = http.call(8701, lock)["created_index"]
# Together, the outages are longer than the lease.
cluster.kill_leaders(downtime=TTL * 0.4)
assert http.call(8701, lock)["created_index"] == before, "the primary lost its lock"
session.communicate(b"create table kept as select 42;", 60)
assert session.returncode == 0, "the primary was restarted or demoted"
print("patroni: PostgreSQL kept its primary while three leaders were killed")

# This script is process 1. It must reap the old primary, or Patroni waits for that forever.
postmaster = int(Path("pg1/postmaster.pid").read_text().split()[0])
threading.Thread(target=os.waitpid, args=(postmaster, 0), daemon=True).start()
patronictl("switchover --candidate pg2 --force")
await_primary(2)
assert sh(f"{psql(2)} -c 'delete from kept returning *'") == "42\n"
print("patroni: switched over")
