#!/usr/bin/env python3
"""Time and peak memory of a move from etcd and back, at one size and at ten times that size."""

import argparse
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

VALUE = 20_000
# The puts of one transaction, which make a megabyte.
BATCH = 50
ENVIRONMENT = {"PATH": os.environ["PATH"]}


class Cost(NamedTuple):
    seconds: float
    cpu: float
    megabytes: float


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{it.getsockname()[1]}" for it in held]


def field(number: int, body: bytes) -> bytes:
    """Encodes a length-delimited field of Protocol Buffers."""
    head, length = [number << 3 | 2], len(body)
    while length > 127:
        head.append(length & 127 | 128)
        length >>= 7
    return bytes([*head, length]) + body


def usage(pid: int) -> Cost:
    """Returns the clock, and a running process's CPU time and peak memory so far."""
    peak = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])
    # This is the clock of clock_getcpuclockid(3).
    return Cost(time.monotonic(), time.clock_gettime(~pid << 3 | 2), peak * 1024 / 1e6)


class Trip:
    """One server of each system in turn, at the same addresses."""

    def __init__(self, program: str, home: Path) -> None:
        self.program, self.home, self.log = program, home, home / "log"
        self.address, self.peer, self.http = free_addresses(3)

    def spawn(self, program: str, line: str) -> subprocess.Popen[bytes]:
        with self.log.open("a") as log:
            words = [program, *line.split()]
            return subprocess.Popen(words, cwd=self.home, env=ENVIRONMENT, stdout=log, stderr=log)

    def failure(self, what: str) -> OSError:
        return OSError(f"{what}:\n{self.log.read_text()[-2000:]}")

    def run(self, program: str, line: str) -> Cost:
        begin = time.monotonic()
        with self.spawn(program, line) as process:
            _, status, used = os.wait4(process.pid, 0)
        if status:
            raise self.failure(f"{program} {line} failed")
        cpu = used.ru_utime + used.ru_stime
        return Cost(time.monotonic() - begin, cpu, used.ru_maxrss * 1024 / 1e6)

    def post(self, path: str, body: bytes, *flags: str) -> bytes:
        """Returns the response, or nothing after a failure."""
        words = ["curl", "-sfm60", "--data-binary", "@-", *flags, f"http://{self.address}{path}"]
        return subprocess.run(words, input=body, env=ENVIRONMENT, capture_output=True).stdout

    @contextmanager
    def server(self, program: str, line: str, keys: int) -> Iterator[int]:
        """Yields the pid of a server that has answered with the expected number of keys."""
        count, end = b'{"key":"AA==","range_end":"AA==","count_only":true}', time.monotonic() + 600
        with self.spawn(program, line) as process:
            try:
                while not (answer := self.post("/v3/kv/range", count)):
                    if process.poll() is not None or time.monotonic() > end:
                        raise self.failure(f"{program} did not start")
                    time.sleep(0.1)
                if int(json.loads(answer).get("count", 0)) != keys:
                    raise self.failure(f"{program} should have {keys} keys, but says {answer!r}")
                yield process.pid
            finally:
                process.kill()

    def fill(self, puts: int, keys: int) -> None:
        """Uses gRPC, because etcd would spend most of its time on decoding JSON."""
        value = field(2, os.urandom(VALUE))
        grpc = ["--http2-prior-knowledge", "-H", "Content-Type: application/grpc"]
        for first in range(0, puts, BATCH):
            names = (b"key/%09d" % (n % keys) for n in range(first, first + BATCH))
            body = b"".join(field(2, field(2, field(1, name) + value)) for name in names)
            if not self.post("/etcdserverpb.KV/Txn", len(body).to_bytes(5, "big") + body, *grpc):
                raise self.failure("etcd refused a write")

    def save(self, file: str) -> None:
        self.run("etcdctl-3.5", f"--endpoints {self.address} snapshot save {file}")

    def measure(self, puts: int, keys: int) -> dict[str, Cost]:
        etcd = f"""--listen-client-urls http://{self.address} --listen-peer-urls http://{self.peer}
            --advertise-client-urls http://{self.address} --quota-backend-bytes {8 << 30}
            --unsafe-no-fsync --data-dir"""
        with self.server("etcd-3.5", f"{etcd} old", 0):
            self.fill(puts, keys)
            self.save("in.db")
        member = f"--id 1 --data copycat --bootstrap 1={self.peer}"
        costs = {
            "in: verify": self.run(self.program, "snapshot verify in.db"),
            "in: restore": self.run(self.program, f"snapshot restore in.db {member}"),
        }
        line = f"server {member} --peer {self.peer} --http {self.http} --etcd {self.address}"
        begin = time.monotonic()
        with self.server(self.program, line, keys) as pid:
            ready = usage(pid)
            costs["in: first start"] = ready._replace(seconds=ready.seconds - begin)
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # This resets the peak.
            self.save("out.db")
            end, cpu, peak = usage(pid)
            costs["out: save (the server)"] = Cost(end - ready.seconds, cpu - ready.cpu, peak)
        costs["out: etcdutl"] = self.run("etcdutl-3.5", "snapshot restore out.db --data-dir new")
        with self.server("etcd-3.5", f"{etcd} new", keys):
            return costs


def show(title: str, costs: dict[str, Cost]) -> None:
    print(f"\n{title:<48}{'wall s':>9}{'CPU s':>9}{'peak MB':>9}")
    for step, (seconds, cpu, megabytes) in costs.items():
        print(f"  {step:<46}{seconds:9.2f}{cpu:9.2f}{megabytes:9.1f}", flush=True)


def report(program: str, written: int, live: int) -> dict[str, Cost]:
    """Measures and prints one round trip. The sizes are megabytes of values."""
    with tempfile.TemporaryDirectory() as home:
        costs = Trip(program, Path(home)).measure(written * BATCH, live * BATCH)
        came, went = (Path(home, file).stat().st_size / 1e6 for file in ("in.db", "out.db"))
    show(f"{live} MB live, file in {came:.0f} MB, out {went:.0f} MB", costs)
    return costs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.realpath)
    parser.add_argument("--megabytes", type=int, default=2000, help="the larger size")
    arguments = parser.parse_args()
    size = max(1, arguments.megabytes // 10)
    # First all data is live. Then the live data stays the same, and only the history grows.
    for most in (10 * size, max(1, size // 10)):
        small, large = (report(arguments.program, it, min(it, most)) for it in (size, 10 * size))
        show("ratios of the last two", {
            step: Cost(*(b / a for a, b in zip(small[step], large[step], strict=True)))
            for step in small
        })


if __name__ == "__main__":
    main()
