"""Errors, each with the outcome of its call."""

from typing import Any, Literal

Outcome = Literal["not_applied", "applied", "unknown"]


class CopycatError(Exception):
    """A failed call. If `outcome` is "unknown", the write may have been, or may yet be, applied.

    `status` is the HTTP status and `problem` the server's whole error, if there were any.
    `retry_after` is the pause that the server asked for.
    """

    def __init__(self, code: str, detail: str, outcome: Outcome = "not_applied") -> None:
        super().__init__(code, detail)
        self.code, self.detail, self.outcome = code, detail, outcome
        self.status: int | None = None
        self.retry_after = 0.0
        self.problem: dict[str, Any] = {}

    def __str__(self) -> str:
        detail = self.detail if self.detail.isprintable() else repr(self.detail)
        return f"{self.code}: {detail} (outcome: {self.outcome})"


class Unavailable(CopycatError):
    """No server served the call within the client's timeout."""


class ConditionFailed(CopycatError):
    """The key does not have the expected version."""


class LockHeld(CopycatError):
    """The lock was not granted within the wait."""


class LockLost(CopycatError):
    """A fenced write was refused, because its lock is lost or released."""


class ClaimLost(CopycatError):
    """A job cannot be finished, because its claim has ended or the job was deleted or replaced."""


class SessionLost(CopycatError):
    """The session has expired or was closed."""


def as_outage(error: CopycatError) -> Unavailable:
    """Returns the same refusal as an error that is worth a retry."""
    outage = Unavailable(error.code, error.detail, error.outcome)
    outage.status, outage.problem = error.status, error.problem
    return outage


def is_cut_off(error: CopycatError) -> bool:
    """Returns whether a write stays in doubt because the token that could repeat it has ended."""
    return error.status == 401 and error.outcome == "unknown"


BY_CODE: dict[str, type[CopycatError]] = {
    "version_mismatch": ConditionFailed,
    "lock_held": LockHeld,
    "waiter_removed": LockHeld,
    "lock_token_stale": LockLost,
    "session_expired": SessionLost,
    "session_not_found": SessionLost,
}
