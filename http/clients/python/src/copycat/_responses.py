"""Turns responses, and failures to get one, into bodies and errors."""

import json
import ssl
import time
from email.utils import mktime_tz, parsedate_tz

import httpx

from ._errors import BY_CODE, CopycatError, Unavailable
from ._values import Json

NDJSON = "application/x-ndjson"
_TRANSIENT = {408, 429, 502, 503, 504}
_UNSENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)


def read(origin: str, response: httpx.Response) -> Json | CopycatError:
    """Returns the body of a success, or else the error. `Unavailable` is worth a retry."""
    status, headers = response.status_code, response.headers
    is_ours = "copycat-index" in headers or "copycat-served-by" in headers
    if is_ours and status == 304:
        return {}
    try:
        if is_ours and headers.get("content-type", "").startswith(NDJSON):
            *items, last = map(json.loads, response.content.splitlines())
            if last.get("end"):
                return {"items": items}
            return Unavailable("bad_reply", f"the list broke off: {last.get('error')}")
        body = json.loads(response.content)
    except ValueError:
        body = None
    if is_ours and response.is_success and isinstance(body, dict):
        return body

    kind = Unavailable if status in _TRANSIENT else CopycatError
    if status >= 400 and isinstance(body, dict) and {"code", "detail", "outcome"} <= body.keys():
        error = BY_CODE.get(body["code"], kind)(body["code"], body["detail"], body["outcome"])
        error.problem = body
    elif response.is_redirect:
        error = CopycatError("redirect", f"{origin} redirects to {headers.get('location')}")
    else:
        detail = f"{origin} sent status {status} without a valid Copycat response"
        error = kind("bad_reply", detail, "not_applied" if response.is_client_error else "unknown")
    error.status, error.retry_after = status, _retry_after(response)
    return error


def unanswered(endpoint: str, failure: Exception) -> CopycatError:
    detail = f"{endpoint}: {str(failure) or type(failure).__name__}"
    if not isinstance(failure, _UNSENT):
        return Unavailable("no_reply", detail, "unknown")
    cause: BaseException | None = failure
    while cause:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return CopycatError("certificate", detail)
        cause = cause.__cause__ or cause.__context__
    return Unavailable("unreachable", detail)


def _retry_after(response: httpx.Response) -> float:
    text = response.headers.get("retry-after", "")
    if text.isdecimal():
        return float(text)
    try:
        date = parsedate_tz(text)
        return max(0, mktime_tz(date) - time.time()) if date else 0
    except (ValueError, OverflowError):
        return 0
