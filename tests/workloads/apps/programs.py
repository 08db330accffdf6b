"""Records what the command line and the curl scripts do."""

import subprocess

from journal import FILE, Alarm, Event, note

from .kit import WHO, call

LOCK_LOST = 70
JOB = rf"""
hold() {{ printf 'Hold\t%s\t%s\t%s\t%s\n' "$WHO" "$1" "$0" "$COPYCAT_LOCK_TOKEN" >>{FILE}; }}
hold enter; trap 'hold leave' EXIT; trap exit TERM; sleep 1
"""


class Failed(Exception):
    def __init__(self, done, is_atomic):
        super().__init__(f"exit code {done.returncode}: {done.stderr}")
        self.outcome = "not_applied" if is_atomic and done.returncode != 5 else "unknown"


def run(*line, is_atomic=True, **options):
    """Returns a program's output. Unless it is atomic, a failure may have had any effect."""
    done = subprocess.run(line, capture_output=True, text=True, **options)
    if done.returncode == LOCK_LOST:
        note(Alarm(WHO, "lease expired", done.stderr))
    if done.returncode:
        raise Failed(done, is_atomic)
    return done.stdout.strip()


def contend(name, *line):
    with call("lock", name):
        run(*line, "sh", "-c", JOB, name)


def follow(who, process, columns):
    """Records the output of a watcher. `columns` names the words of its lines."""
    for line in process.stdout:
        event = dict(zip(columns.split(), line.split(), strict=False))
        if event["type"] == "put":
            note(Event(who, event["key"], event["version"]))
        else:
            note(Alarm(who, "watch ended", line))
    note(Alarm(who, "watch ended", f"exit code {process.wait()}"))
