"""Connection settings, from arguments and the environment."""

import ipaddress
import os
import re
import ssl
from collections.abc import Callable, Iterable

import httpx

from ._credentials import Trust, is_replaceable, tls_source, token_file, token_source
from ._identity import Identities
from ._token_function import GetToken, TokenFunction

# Retries must end well within the ten minutes for which servers keep idempotency keys.
LONGEST_TIMEOUT = 300


class Settings:
    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        token: str | GetToken | None,
        ca: Trust,
        timeout: float,
        attempt_timeout: float,
    ) -> None:
        if not (0 < timeout <= LONGEST_TIMEOUT and 0 < attempt_timeout <= LONGEST_TIMEOUT):
            raise ValueError(f"timeouts must be above 0 and at most {LONGEST_TIMEOUT} seconds")
        self.timeout, self.attempt_timeout = timeout, attempt_timeout

        self.token: Callable[[], str]
        self.token_function: TokenFunction | None = None
        if callable(token):
            self.token_function = TokenFunction(token)
            self.token = self.token_function.latest
        else:
            self.token = token_source(token)
        self.is_token_renewable = callable(token) or is_replaceable(token_file(token))
        has_token = callable(token) or bool(self.token())
        tls = tls_source(ca)
        self.identities = Identities(self.token)
        if endpoints is None:
            endpoints = os.environ.get("COPYCAT_ENDPOINT") or "127.0.0.1:8700"
        if isinstance(endpoints, str):
            endpoints = endpoints.replace(",", " ").split()
        urls = [_choose_url(endpoint, bool(tls), has_token) for endpoint in endpoints]
        if not urls:
            raise ValueError("the list of endpoints is empty")
        secure = [url for url in urls if url.scheme == "https"]
        if tls and has_token:
            if not secure:
                raise ValueError("with a CA, a token is not sent in clear text: use https://")
            urls = secure
        self.endpoints = [str(url).rstrip("/") for url in urls]
        # The position of the endpoint that worked last.
        self.preferred = 0
        self.tls = tls or _default_tls(bool(secure))


def _default_tls(is_used: bool) -> Callable[[], ssl.SSLContext]:
    # Loading the system's CAs is slow.
    context = ssl.create_default_context() if is_used else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return lambda: context


def _choose_url(endpoint: str, has_ca: bool, has_token: bool) -> httpx.URL:
    """Adds a missing scheme, such that a token never leaves the machine in clear text."""
    plain = _url(endpoint, "http")
    return _url(endpoint, "https") if has_ca or (has_token and not _is_local(plain.host)) else plain


def _is_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def _url(endpoint: str, scheme: str) -> httpx.URL:
    endpoint = endpoint.strip()
    if "@" in endpoint:
        raise ValueError("an endpoint cannot hold credentials: use a token")
    try:
        url = httpx.URL(endpoint if "://" in endpoint else f"{scheme}://{endpoint}")
    except httpx.InvalidURL as error:
        raise ValueError(f"invalid endpoint {endpoint!r}: {error}") from None
    is_http = url.scheme in ("http", "https") and url.host and 0 <= (url.port or 0) < 65536
    if not is_http or re.search(r"[?#,\s]", endpoint):
        raise ValueError(f"invalid endpoint {endpoint!r}: expected http(s)://HOST:PORT")
    return url
