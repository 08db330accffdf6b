"""Runs a cluster of one server on free ports."""

import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def running(program: Path) -> Iterator[str]:
    """Yields the server's URL."""
    with tempfile.TemporaryDirectory() as work:
        # This hides the configuration file of the machine.
        Path(work, "copycat.toml").touch()
        with socket.create_server(("127.0.0.1", 0)) as free:
            peer = f"127.0.0.1:{free.getsockname()[1]}"
        line = f"server --id 1 --data data --http 127.0.0.1:0 --peer {peer} --bootstrap 1={peer}"
        command, log = [str(program), *line.split()], Path(work, "log")
        with log.open("w") as file, subprocess.Popen(command, cwd=work, env={}, stderr=file) as run:
            try:
                deadline = time.monotonic() + 300
                while not (found := re.search(rb"(http://127\.0\.0\.1:\d+)\D", log.read_bytes())):
                    if run.poll() is not None or time.monotonic() > deadline:
                        raise SystemExit(f"error: the server did not start:\n{log.read_text()}")
                    time.sleep(0.05)
                yield found[1].decode()
            finally:
                run.kill()
