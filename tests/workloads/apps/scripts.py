"""The scripts of examples/curl, unchanged. Curl takes the CA and the token from a .curlrc."""

import os
from pathlib import Path
from subprocess import PIPE, STDOUT, Popen

from journal import Watch, note

from .kit import WHO, background, call, every, serve
from .programs import contend, follow, run

EXAMPLES = Path(__file__).resolve().parents[3] / "examples/curl"
LOCKS = [f"lock-{n % 10}" for n in range(9, 20)]


def count():
    # The script counts once with an idempotency key, and once with a sequence number.
    with call("add", key := f"app/counts/{WHO}", 2) as made:
        made.result = run(EXAMPLES / "exactly-once.sh", key, "1", is_atomic=False).split()[-1]


# Each server gets the long polls for the events of one session.
urls = os.environ["COPYCAT"].split()
for n in range(3):
    note(watch := Watch(f"{WHO}-{996 + n}", f"app/data/{996 + n}/"))
    process = Popen(
        [EXAMPLES / "watch-loop.sh", watch.prefix], stdout=PIPE, stderr=STDOUT, text=True,
        env=os.environ | {"COPYCAT": " ".join(urls[n:] + urls[:n])},
    )
    greeting = process.stdout.readline()
    assert greeting.endswith("watching\n"), greeting
    background(follow, watch.who, process, "type version key")
serve(
    (every, 10, count),
    *[(every, 1, contend, it, EXAMPLES / "lock-around-a-job.sh", it) for it in LOCKS],
)
