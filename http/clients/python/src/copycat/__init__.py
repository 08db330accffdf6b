"""A client for Copycat, a replicated key-value and lock service.

Keys and values are bytes; text is sent as UTF-8. Durations are seconds.
"""

from . import txn
from ._async import AsyncClient, AsyncLock, AsyncSession
from ._errors import ConditionFailed, CopycatError, LockHeld, LockLost, SessionLost, Unavailable
from ._sync import Client, Lock, Session
from ._values import Change, Difference, Holder, Item, Revision, Update

__all__ = [
    "AsyncClient",
    "AsyncLock",
    "AsyncSession",
    "Change",
    "Client",
    "ConditionFailed",
    "CopycatError",
    "Difference",
    "Holder",
    "Item",
    "Lock",
    "LockHeld",
    "LockLost",
    "Revision",
    "Session",
    "SessionLost",
    "Unavailable",
    "Update",
    "txn",
]
