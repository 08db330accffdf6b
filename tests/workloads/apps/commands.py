"""The command line, as cron jobs and deployment scripts use it."""

import json
import sys
import uuid
from subprocess import PIPE, Popen
from time import time

from journal import Call, Watch, note

from .kit import WHO, background, call, every, serve
from .programs import Failed, contend, follow, run

PROGRAM, INDEX = sys.argv[1:]


def count():
    with call("add", key := f"app/counts/{WHO}", 1) as made:
        made.result = run(PROGRAM, "add", key, "1")


def deploy():
    key, value = "app/deployed/release", uuid.uuid4().hex
    with call("put", key, value) as made:
        made.result = json.loads(run(PROGRAM, "put", key, value, "--output", "json"))["version"]
        with call("get", key, value) as read:
            read.result = run(PROGRAM, "get", key)


def load():
    keys, value = [f"app/deployed/{n}" for n in range(100)], uuid.uuid4().hex
    lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key in keys)
    begin, outcome, result = time(), "ok", ""
    try:
        run(PROGRAM, "import", "-", input=lines, is_atomic=False)
    except Failed as error:
        outcome, result = error.outcome, f"import: {error}"
    for key in keys:
        note(Call(WHO, "put", key, value, begin, time(), outcome, result))


note(watch := Watch(WHO, "app/deployed/"))
line = [PROGRAM, "watch", "--prefix", watch.prefix, "--after", INDEX]
background(follow, WHO, Popen(line, stdout=PIPE, text=True), "type key version")
serve(
    (every, 2, count), (every, 5, deploy), (every, 10, load),
    (every, 1, contend, "lock-8", PROGRAM, "lock", "lock-8", "--wait", "5m", "--"),
)
