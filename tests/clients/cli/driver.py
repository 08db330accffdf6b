"""The command line's driver for ../scenarios/run.py. Its argument is the program.

Each operation is a process of its own. A lock counts as lost when its job has been stopped.
"""

import json
import os
import re
import select
import subprocess
import sys
from pathlib import Path

BINARY = sys.argv[1]
SCRATCH = Path(os.environ["TMPDIR"])
MISSING, STALE, UNKNOWN = 3, 4, 5
TEMPLATE = "{% for name, value in keys|items %}{{ name }}={{ value }}\n{% endfor %}"


class CommandError(Exception):
    def __init__(self, status: int, message: str) -> None:
        code = re.search(r"\b[45]\d\d ([a-z_]+):", message)
        self.status, self.code = status, code[1] if code else message


def run(*words: str) -> str:
    done = subprocess.run(
        [BINARY, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    if done.returncode:
        raise CommandError(done.returncode, done.stderr)
    return done.stdout


class Driver:
    def put(self, key: str, value: str) -> None:
        run("put", key, value)

    def get(self, key: str) -> str | None:
        try:
            return run("get", key)
        except CommandError as error:
            if error.status == MISSING:
                return None
            raise

    def add(self, key: str, amount: int) -> int:
        return int(run("add", key, str(amount)))

    def push(self, prefix: str, value: str) -> None:
        run("put", "--prefix", prefix, value)

    def pop(self, prefix: str) -> str | None:
        taken = run("delete", "--prefix", prefix, "--limit=1", "--return", "--output=json")
        return next((item["value"] for item in json.loads(taken)["items"]), None)

    def lock(self, name: str, ttl: int) -> int:
        # Only the job has this pipe open for writing, so its end is the end of the job.
        pipe = SCRATCH / "job"
        pipe.unlink(missing_ok=True)
        os.mkfifo(pipe)
        self.job = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        job = 'exec 9>"$0"; echo "$COPYCAT_LOCK_TOKEN"; exec cat'
        self.holder = subprocess.Popen(
            [BINARY, "lock", name, f"--ttl={ttl}s", "--wait=1m", "--", "sh", "-c", job, pipe],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
        )
        assert self.holder.stdout
        token = self.holder.stdout.readline().strip()
        if not token:
            self.unlock()
        self.fence = ["--lock", name, "--lock-token", token]
        return int(token)

    def fenced_put(self, key: str, value: str) -> None:
        try:
            run("put", key, value, *self.fence)
        except CommandError as error:
            # The holder is another process, and learns of a revocation by a request of its own.
            if error.status == STALE:
                self.lost(30)
            raise

    def lost(self, wait: float) -> bool:
        return bool(select.select([self.job], [], [], wait)[0])

    def unlock(self) -> None:
        _, message = self.holder.communicate()
        os.close(self.job)
        if self.holder.returncode:
            raise CommandError(self.holder.returncode, message)

    def watch(self, prefix: str) -> None:
        template, self.copy, self.prefix = SCRATCH / "template", SCRATCH / "copy", prefix
        template.write_text(TEMPLATE)
        self.copy.touch()
        self.watcher = subprocess.Popen(
            [BINARY, "watch", "--prefix", prefix, "--template", template, "--to", self.copy],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
        )

    def view(self) -> dict[str, str]:
        if self.watcher.poll() is not None:
            raise CommandError(self.watcher.returncode, self.watcher.communicate()[1])
        return dict((self.prefix + it).split("=", 1) for it in self.copy.read_text().splitlines())


def main() -> None:
    driver = Driver()
    for line in sys.stdin:
        request = json.loads(line)
        try:
            reply = {"ok": getattr(driver, request.pop("op"))(**request)}
        except CommandError as error:
            outcome = "unknown" if error.status == UNKNOWN else "not_applied"
            reply = {"error": error.code, "outcome": outcome}
        print(json.dumps(reply), flush=True)


main()
