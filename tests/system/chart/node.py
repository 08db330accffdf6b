"""Runs a pod in place of a kubelet: as process 1, with its own address, user and read-only root."""

import itertools
import os
import re
import shlex
import signal
import ssl
import subprocess
from contextlib import suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from servers import PROGRAM, sh

ADDRESS = "10.1.0.1"
NUMBERS = itertools.count(2)
SECRETS: dict[str, dict[str, str]] = {}
RECORDS: dict[str, str] = {}


def prepare() -> None:
    os.umask(0o022)
    sh(f"""
        mount -t tmpfs none /run
        ip link add name pods address 02:00:00:00:00:01 up type bridge
        ip address add {ADDRESS}/24 dev pods
        install -D -m 755 {PROGRAM} image/copycat
        mkdir etc volumes
        echo 'hosts: files' >etc/nsswitch.conf
    """)


def publish(name: str, address: str) -> None:
    """Sets the address of a name for all pods."""
    RECORDS[name] = address
    Path("etc/next").write_text("".join(f"{at} {host}\n" for host, at in RECORDS.items()))
    os.rename("etc/next", "etc/hosts")


def unpublish_all() -> None:
    RECORDS.clear()
    Path("etc/hosts").write_text("")


def provision(volume: Any, group: int) -> Path:
    """Returns the directory of a volume, with the layout and modes that `fsGroup` gives it."""
    secret = volume.get("secret")
    name = secret["secretName"] if secret else volume["persistentVolumeClaim"]["claimName"]
    path = Path("volumes", name)
    if not path.exists():
        sh(f"install -d -g {group} -m 2775 {path} {path}/{'..data' if secret else 'lost+found'}")
        for key, text in SECRETS[name].items() if secret else []:
            (path / "..data" / key).write_text(text)
            (path / "..data" / key).chmod(secret["defaultMode"] | 0o440)
            (path / key).symlink_to(f"..data/{key}")
    return path


class Pod:
    def __init__(self, pod: Any, resolves: bool = True) -> None:
        spec, number = pod["spec"], next(NUMBERS)
        (self.container,) = spec["containers"]
        self.name, self.address = spec["hostname"], f"10.1.0.{number}"
        self.host = f"{self.name}.{spec['subdomain']}.test.svc.cluster.local"
        assert not spec["enableServiceLinks"] and "command" not in self.container
        assert self.container["securityContext"]["readOnlyRootFilesystem"]
        root, user = f"pod{number}", spec["securityContext"]
        sh(f"""
            ip netns add {root}
            ip link add name {root} type veth peer name eth0 netns {root}
            ip link set {root} master pods up
            ip -n {root} address add {self.address}/24 dev eth0
            ip -n {root} link set eth0 up
            ip -n {root} link set lo up
        """)
        volumes = {it["name"]: provision(it, user["fsGroup"]) for it in spec["volumes"]}
        shared = ["/usr", "/bin", "/lib", "/lib64", "etc", "image"]
        mounts = [(path, path, "ro") for path in shared if os.path.exists(path)]
        for it in self.container["volumeMounts"]:
            mode = "ro" if it.get("readOnly") else "rw"
            mounts.append((str(volumes[it["name"]]), it["mountPath"], mode))
        env = self.environment()
        args = [re.sub(r"\$\((\w+)\)", lambda it: env[it[1]], a) for a in self.container["args"]]
        self.enter = (
            f"chroot {Path(root).absolute()} setpriv --reuid {user['runAsUser']} "
            f"--regid {user['runAsGroup']} --groups {user['fsGroup']} "
            "--no-new-privs --bounding-set -all"
        )
        script = [
            f"mkdir -p {root}/proc " + " ".join(f"{root}/{to}" for _, to, _ in mounts),
            f"mount -o bind,ro {root} {root}",
            f"mount -t proc none {root}/proc",
            *(f"mount -o bind,{mode} {source} {root}/{to}" for source, to, mode in mounts),
            f"exec {self.enter} /image/copycat {shlex.join(args)}",
        ]
        self.log = Path(f"{self.name}.log")
        with self.log.open("a") as log:
            self.offset = log.tell()
            os.fchown(log.fileno(), user["runAsUser"], -1)
            line = f"nsenter --net=/run/netns/{root} unshare --mount --pid --fork sh -ec".split()
            self.process = subprocess.Popen(
                [*line, "\n".join(script)], env=env, stdout=log, stderr=log, start_new_session=True
            )
        if resolves:
            publish(self.host, self.address)

    def environment(self) -> dict[str, str]:
        env = {"PATH": "/image:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/", "COPYCAT_DATA": "/data"}
        for source in self.container.get("envFrom", []):
            env |= SECRETS[source["secretRef"]["name"]]
        zone = "metadata.labels['topology.kubernetes.io/zone']"
        fields = {"metadata.name": self.name, zone: f"zone-{self.name[-1]}"}
        for it in self.container["env"]:
            field = it.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            env[it["name"]] = it["value"] if "value" in it else fields[field]
        return env

    def passes(self, probe: str) -> bool:
        """Probes by address, without a token and without verifying the certificate."""
        assert self.process.poll() is None, f"{self.name} has exited"
        get = self.container[f"{probe}Probe"]["httpGet"]
        assert get["scheme"] == "HTTPS"
        port = {it["name"]: it["containerPort"] for it in self.container["ports"]}[get["port"]]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = HTTPSConnection(self.address, port, context=context, timeout=10)
        connection.request("GET", get["path"], headers={"User-Agent": "kube-probe/1.34"})
        return connection.getresponse().status == 200

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        """Starts a command in the container."""
        pid = self.process.pid
        line = f"nsenter -t {pid} --net --mount --pid=/proc/{pid}/ns/pid_for_children {self.enter}"
        with open(f"{self.name}-exec.log", "a") as log:
            words = line.split() + command
            return subprocess.Popen(words, env=self.environment(), stdout=log, stderr=log)

    def pre_stop(self) -> subprocess.Popen[bytes]:
        """Starts the hook after which the kubelet sends SIGTERM."""
        hook = self.container.get("lifecycle", {}).get("preStop")
        return self.execute(hook["exec"]["command"] if hook else ["true"])

    def said(self, text: str) -> bool:
        return text.encode() in self.log.read_bytes()[self.offset :]

    def stop(self, how: int = signal.SIGKILL) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, how)
        self.process.wait(120)
        # The test adopts a server that outlives `unshare`.
        with suppress(ChildProcessError):
            os.waitpid(-self.process.pid, 0)

    def lose_volume(self) -> None:
        self.stop()
        sh(f"rm -r volumes/data-{self.name}")
