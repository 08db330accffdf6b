"""Three real servers, in namespaces of their own."""

import os
import subprocess
import sys
import tempfile

PROGRAM = os.path.realpath(sys.argv[1])
ROOT = os.path.realpath(f"{os.path.dirname(__file__)}/../..")
sys.path.append(f"{ROOT}/tests/kit/python")

from testkit import Cluster, eventually, send


def sh(line):
    return subprocess.check_output(["bash", "-ec", line], text=True)


def isolate(*packages):
    """Installs packages, and runs the script again in a network and a directory of its own.
    All of its processes end with it."""
    if os.getpid() == 1:
        sh("ip link set lo up; for i in 1 2 3; do ip address add 10.0.0.$i dev lo; done")
        return
    if subprocess.call([f"{ROOT}/tests/system/needs", "iproute2", *packages]):
        sys.exit(1 if os.environ.get("CI") else 0)
    unshare = "unshare --net --pid --fork --kill-child --mount-proc".split()
    again = [sys.executable, "-uB", os.path.realpath(sys.argv[0]), PROGRAM, *sys.argv[2:]]
    with tempfile.TemporaryDirectory() as work:
        code = subprocess.call(unshare + again, cwd=work)
        if code:
            subprocess.call("tail -n 8 *.log", shell=True, cwd=work)
    sys.exit(code)


def start(name, line):
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen(["bash", "-c", f"exec {line}"], stdout=log, stderr=log)


def three_hosts():
    """Starts servers on the default ports of the addresses that `isolate` adds."""
    return Cluster(
        PROGRAM, 3, flags="--insecure", path=".", address=lambda n, port: f"10.0.0.{n + 1}:{port}"
    ).__enter__()


def until(what, holds, seconds=90):
    return eventually(holds, what, seconds)
