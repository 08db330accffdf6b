"""The current process: its identity across forks, its name, and its exit."""

import atexit
import multiprocessing.util
import os
import socket
import sys
import weakref
from collections.abc import Callable
from typing import Any, Generic, TypeVar

T = TypeVar("T", covariant=True)

_forks = 0
_live: "weakref.WeakSet[PerProcess[Any]]" = weakref.WeakSet()
# Never freed: closing a parent's asyncio connection would remove it from the parent's selector.
_inherited: list[object] = []


def process() -> tuple[int, int]:
    """Identifies this process. An id can be reused, and a fork made in C is not counted."""
    return os.getpid(), _forks


class PerProcess(Generic[T]):
    """A value that each forked process creates anew."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values = {process(): create()}
        _live.add(self)

    def get(self) -> T:
        current = process()
        if current not in self._values:
            self._values.setdefault(current, self._create())
        return self._values[current]


def process_name() -> str:
    """Returns `HOST:PID PROGRAM`."""
    program = os.path.basename(sys.argv[0]) if sys.argv else ""
    return f"{_label(socket.gethostname(), 64)}:{os.getpid()} {_label(program, 40)}".strip()


def _label(text: str, size: int) -> str:
    # Parentheses in a session's name have a meaning for the server.
    text = "".join(it if it.isprintable() and it not in "()" else "_" for it in text)
    return text.encode()[:size].decode(errors="ignore")


def at_exit(action: Callable[[], None]) -> None:
    """Like `atexit.register`, but also for children of multiprocessing, which skip that."""

    def register(_: object) -> None:
        multiprocessing.util.Finalize(None, action, exitpriority=0)

    atexit.register(action)
    register(None)
    multiprocessing.util.register_after_fork(action, register)


def _after_fork() -> None:
    global _forks
    _forks += 1
    _inherited.extend(_live)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
