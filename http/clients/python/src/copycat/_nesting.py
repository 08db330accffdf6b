"""The locks that each thread or task holds.

Every lock has its own session, whose name lists the sessions of the locks around it. From these
names, the server finds deadlocks.
"""

import asyncio
import threading
from contextvars import ContextVar
from typing import NamedTuple

from ._plan import Expiry
from ._process import process_name

_MOST_LISTED = 8
_NAME_BYTES = 255


class _Held(NamedTuple):
    owner: object
    endpoints: frozenset[str]
    session: int
    lost: Expiry


_held: ContextVar[tuple[_Held, ...]] = ContextVar("copycat_locks", default=())


def _owner() -> object:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:
        return threading.current_thread()


def _own() -> list[_Held]:
    # A task inherits the context of its creator, which need not wait for it.
    owners = _owner(), threading.current_thread()
    return [it for it in _held.get() if it.owner in owners and not it.lost.is_set()]


def note_held(endpoints: list[str], session: int, lost: Expiry) -> None:
    """Records that the caller holds a lock until `lost` is set."""
    _held.set((*_own(), _Held(_owner(), frozenset(endpoints), session, lost)))


def lock_session_name(endpoints: list[str]) -> str:
    outer = [str(it.session) for it in _own() if it.endpoints.intersection(endpoints)]
    suffix = f" (within {','.join(outer[-_MOST_LISTED:])})" if outer else ""
    return process_name().encode()[:_NAME_BYTES - len(suffix)].decode(errors="ignore") + suffix
