"""Prints what continuous backups cost the put rate, and what a day of them costs a restore.

    cargo build --release --bins --example bench-day
    PYTHONPATH=tests/kit/python python3 benches/pieces/main.py PROGRAM BENCH_DAY
"""

import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

from testkit import Cluster, eventually

ROUNDS = 7


def await_backup(cluster: Cluster) -> None:
    eventually(lambda: (cluster.call("GET server")["backup"] or {}).get("last"), "a backup")


def rate(program: str, flags: str) -> float:
    """Returns the puts a second of a new cluster of three."""
    with Cluster(program, 3, flags=flags) as cluster:
        if flags:
            await_backup(cluster)
        line = "bench --operations put --clients 64 --keys 10000 --duration 6s --output json"
        [row] = json.loads(cluster.command(line))["rows"]
        assert not row["errors"], row
        return int(row["requests"]) / 6


def restore(cluster: Cluster, source: Path) -> tuple[float, float, float]:
    """Returns the best of three: seconds of the restore, and until it serves, and its peak MiB."""
    runs = []
    for _ in range(3):
        shutil.rmtree(cluster.path / "server-1")
        line = [cluster.binary, "snapshot", "restore", str(source), *cluster.identity(0).split()]
        begin = time.monotonic()
        process = subprocess.Popen(line, cwd=cluster.path, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        assert status == 0
        restored = time.monotonic()
        cluster.start()
        runs.append((restored - begin, time.monotonic() - begin, usage.ru_maxrss / 1024))
        cluster.stop()
    return min(runs)


def compare_restores(program: str, day: str) -> None:
    with Cluster(program, flags="--backup-to day") as pieces, Cluster(program) as whole:
        await_backup(pieces)
        pieces.stop()
        pieces.flags = ""
        subprocess.run([day, pieces.path / "day"], check=True)
        size = sum(it.stat().st_size for it in (pieces.path / "day").iterdir())
        # This process must stay small, since its children begin with its peak.
        with open(whole.path / "keys.ndjson", "w") as file:
            for n in range(size // 203):
                print(json.dumps({"key": f"app/{n}", "value": f"{n:0100}"}), file=file)
        whole.command("import keys.ndjson")
        whole.command("snapshot save equal.backup")
        whole.stop()
        backup = whole.path / "equal.backup"
        for name, cluster, source, length in [
            ("a day of pieces", pieces, pieces.path / "day", size),
            ("a backup", whole, backup, backup.stat().st_size),
        ]:
            seconds, ready, memory = restore(cluster, source)
            print(f"{name} of {length / 1e6:.0f} MB: restored in {seconds:.2f} s", end=" ")
            print(f"with {memory:.0f} MiB, and served after {ready:.2f} s")


def main() -> None:
    program, day = sys.argv[1:]
    compare_restores(program, day)
    ratios = [rate(program, "--backup-to saved") / rate(program, "") for _ in range(ROUNDS)]
    print(f"put rate with backups: {statistics.median(ratios):.2f} of that without")
    print(f"({min(ratios):.2f} to {max(ratios):.2f} in {ROUNDS} rounds)")


if __name__ == "__main__":
    main()
