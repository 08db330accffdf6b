"""What the clients in Python share: their phases, their pace and their records."""

import os
import random
import signal
import threading
import time
import traceback
from contextlib import contextmanager
from types import SimpleNamespace

from journal import Alarm, Call, Event, Hold, Mark, note

WHO = os.environ["WHO"]


def is_running():
    return not os.path.exists("stop")


def await_phase(phase):
    while not os.path.exists(phase):
        time.sleep(0.2)


def pauses(period):
    """Yields the pause before each turn until the run stops. A late client drops turns."""
    due = time.monotonic() + random.random() * period
    while is_running():
        yield max(0, due - time.monotonic())
        due = max(due + period, time.monotonic() - 1)


def every(period, turn, *arguments):
    for pause in pauses(period):
        time.sleep(pause)
        turn(*arguments)


def background(function, *arguments):
    """Starts a thread whose exception ends the process, which fails the run."""
    def run():
        try:
            function(*arguments)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    (thread := threading.Thread(target=run, daemon=True)).start()
    return thread


def serve(*tasks):
    """Runs each function, with its arguments, in a thread. The process stays for its watchers."""
    note(Mark(WHO, "ready"))
    await_phase("go")
    for thread in [background(*task) for task in tasks]:
        thread.join()
    note(Mark(WHO, "done"))
    while True:
        signal.pause()


@contextmanager
def call(verb, key, value=""):
    """Records the block as a call, with the `result` that it sets or the error that it raises."""
    begin, made, outcome = time.time(), SimpleNamespace(result=""), "ok"
    server = ""
    try:
        yield made
    except Exception as error:
        outcome, made.result = getattr(error, "outcome", "unknown"), repr(error)
        server = getattr(error, "server", "")
        if type(error).__name__ in ("LockLost", "SessionLost", "ClaimLost"):
            note(Alarm(WHO, "lease expired", f"{key}: {error}"))
        elif not hasattr(error, "outcome"):
            note(Alarm(WHO, "error without outcome", f"{verb} {key}: {error!r}"))
    note(Call(WHO, verb, key, value, begin, time.time(), outcome, made.result, server))


@contextmanager
def holding(name, lease, token=0):
    note(Hold(WHO, "enter", name, token))
    try:
        yield
    finally:
        note(Hold(WHO, "leave", name, token))
        if lease.lost.is_set():
            note(Alarm(WHO, "lease expired", name))


def observe(who, update):
    if update.reset:
        note(Alarm(who, "watch ended", f"it had to list again at {update.index}"))
    else:
        for change in update.changes:
            note(Event(who, change.key.decode(), change.index))
