"""The end of a JWT as its bearer reads it, and the time to get the next one."""

import json
import math
import time
from base64 import urlsafe_b64decode
from email.utils import mktime_tz, parsedate_tz

# A JWT is renewed at most this many seconds before its end.
_LEAD = 60.0
_SHORTEST_DELAY = 1.0
# The header Date may be this many seconds behind its server's clock.
_DATE_PRECISION = 2.0


def expiry(token: str) -> float:
    """Returns the claim `exp`, or infinity for a secret. The signature is not checked."""
    try:
        return float(json.loads(urlsafe_b64decode(token.split(".")[1] + "=="))["exp"])
    except (LookupError, OverflowError, TypeError, ValueError):
        return math.inf


def renewal_time(token: str) -> float:
    """Returns the time at which to ask for the next token.

    A source that fails, or that returns a cached JWT, is asked again after half of the remaining
    time. Only a refusal renews a JWT that seems to have expired, since this clock may be ahead.
    """
    now = time.time()
    left = expiry(token) - now
    return now + max(left - min(_LEAD, left / 2), _SHORTEST_DELAY) if left > 0 else math.inf


def has_expired(token: str, date: str) -> bool:
    """Returns whether a JWT has ended by the header Date of a response, or else by this clock."""
    try:
        parsed = parsedate_tz(date)
        now = mktime_tz(parsed) if parsed else time.time()
    except (OverflowError, ValueError):
        now = time.time()
    return expiry(token) <= now + _DATE_PRECISION
