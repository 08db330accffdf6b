"""Three real servers, in namespaces of their own."""

import http.client
import os
import subprocess
import sys
import tempfile
import time

PROGRAM = os.path.realpath(sys.argv[1])
ROOT = os.path.realpath(f"{os.path.dirname(__file__)}/../..")
IDS = [1, 2, 3]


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


def server(n):
    members = ",".join(f"{n}=10.0.0.{n}:9700" for n in IDS)
    own = f"--id {n} --data s{n} --http 10.0.0.{n}:8700 --peer 10.0.0.{n}:9700"
    return start(f"s{n}", f"{PROGRAM} server {own} --insecure --bootstrap {members}")


def send(host, method, path, body=None, headers=None, timeout=90):
    connection = http.client.HTTPConnection(host, timeout=timeout)
    connection.request(method, path, body, headers or {})
    return connection.getresponse()


def until(what, holds, seconds=90):
    """Returns the first true result of a function. A broken connection counts as false."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            if found := holds():
                return found
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.1)
    raise AssertionError(f"waited in vain for {what}")


def await_ready():
    for n in IDS:
        until(f"server {n}", lambda: send(f"10.0.0.{n}:8700", "GET", "/readyz").status == 200)
