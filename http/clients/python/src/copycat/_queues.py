"""The keys that belong to a job, and the rules for one that fails."""

import math
from dataclasses import dataclass

LEASES = b"leases/"
RESULTS = b"done/"
# A count of attempts expires after this many seconds, since not every worker deletes it.
REMEMBERED = 7 * 24 * 3600
# A key that would be too long keeps this many bytes, and ends with a hash.
KEPT = 4080

_KEY_BYTES = 4096
_LONGEST_DELAY = 300


def fitted(key: bytes) -> bytes:
    if len(key) <= _KEY_BYTES:
        return key
    digest = 0xCBF29CE484222325  # FNV-1a, as in the TypeScript package
    for byte in key:
        digest = (digest ^ byte) * 0x100000001B3 % 2**64
    return key[:KEPT] + b"%016x" % digest


def lease_of(job: bytes) -> bytes:
    return fitted(LEASES + job)


def attempts_of(job: bytes) -> bytes:
    """Returns the key whose value is the job's version, a space, and the number of attempts."""
    return fitted(LEASES + job + b";copycat-attempts")


@dataclass(frozen=True)
class Retries:
    delay: float
    most: int | None
    dead: bytes

    def __post_init__(self) -> None:
        if not 0 <= self.delay < math.inf:
            raise ValueError(f"retry_delay must be finite and not negative: {self.delay}")
        if self.most is not None and self.most < 1:
            raise ValueError(f"max_attempts must be at least 1: {self.most}")

    def allow(self, attempt: int) -> bool:
        return self.most is None or attempt <= self.most

    def delay_after(self, attempt: int) -> float:
        if attempt < 2:
            return 0
        return min(self.delay * 2.0 ** min(attempt - 2, 32), max(self.delay, _LONGEST_DELAY))
