"""A client for Copycat, a replicated key-value and lock service.

Keys and values are bytes; text is sent as UTF-8. Durations are seconds.
"""

from . import txn
from ._async import AsyncClient, AsyncJob, AsyncLock, AsyncSession
from ._errors import (
    ClaimLost,
    ConditionFailed,
    CopycatError,
    LockHeld,
    LockLost,
    SessionLost,
    Unavailable,
)
from ._sync import Client, Job, Lock, Session
from ._values import Change, Consistency, Difference, Holder, Item, Revision, Update

__all__ = [
    "AsyncClient",
    "AsyncJob",
    "AsyncLock",
    "AsyncSession",
    "Change",
    "ClaimLost",
    "Client",
    "ConditionFailed",
    "Consistency",
    "CopycatError",
    "Difference",
    "Holder",
    "Item",
    "Job",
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
