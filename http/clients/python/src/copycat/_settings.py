"""Connection settings, from arguments and the environment."""

import codecs
import ipaddress
import os
import re
import ssl
from collections.abc import Iterable
from typing import Any

import httpx

Trust = str | os.PathLike[str] | ssl.SSLContext | None
# Retries must end well within the ten minutes for which servers keep idempotency keys.
LONGEST_TIMEOUT = 300
TOKEN_FILE_BYTES = 4096


class Settings:
    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        token: str | None,
        ca: Trust,
        timeout: float,
        attempt_timeout: float,
    ) -> None:
        if not (0 < timeout <= LONGEST_TIMEOUT and 0 < attempt_timeout <= LONGEST_TIMEOUT):
            raise ValueError(f"timeouts must be above 0 and at most {LONGEST_TIMEOUT} seconds")
        self.timeout, self.attempt_timeout = timeout, attempt_timeout

        ca = ca or os.environ.get("COPYCAT_CA") or None
        if endpoints is None:
            endpoints = os.environ.get("COPYCAT_ENDPOINT") or "127.0.0.1:8700"
        if isinstance(endpoints, str):
            endpoints = endpoints.replace(",", " ").split()
        urls = [_url(endpoint, "https" if ca else "http") for endpoint in endpoints]
        if not urls:
            raise ValueError("the list of endpoints is empty")
        self.endpoints = [str(url).rstrip("/") for url in urls]

        token = (_default_token() if token is None else token).strip()
        if not re.fullmatch("[!-~]*", token):
            raise ValueError("the token must be printable ASCII without spaces")
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}

        if not ca and all(url.scheme == "http" for url in urls):
            ca = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # Loading the system's CAs is slow.
        local = [url for url in urls if _is_loopback(url.host)]
        self.httpx_options: dict[str, Any] = {
            "verify": _context(ca),
            # A proxy would reach its own loopback instead of ours.
            "trust_env": local != urls,
            "mounts": {f"all://{url.netloc.decode()}": None for url in local},
            # Each call has one connection. With a limit, long polls could starve keep-alives.
            "limits": httpx.Limits(max_connections=None, max_keepalive_connections=20),
        }


def _default_token() -> str:
    path = os.environ.get("COPYCAT_TOKEN_FILE", "").strip()
    if not path:
        return os.environ.get("COPYCAT_TOKEN", "")
    # The errors omit the path, because it may be the token by mistake.
    try:
        with open(os.path.expanduser(path), "rb") as file:
            data = file.read(TOKEN_FILE_BYTES + 1)
    except OSError as error:
        raise ValueError(f"cannot read COPYCAT_TOKEN_FILE: {error.strerror}") from None
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    token = data.decode("utf-16" if is_utf16 else "utf-8-sig", "replace").strip().strip("\"'")
    if len(data) > TOKEN_FILE_BYTES or not re.fullmatch("[!-~]+", token):
        raise ValueError("COPYCAT_TOKEN_FILE must name a file with one token")
    return token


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


def _context(ca: Trust) -> ssl.SSLContext:
    if isinstance(ca, ssl.SSLContext):
        return ca
    try:
        return ssl.create_default_context(cafile=ca and os.path.expanduser(ca))
    except OSError as error:
        raise ValueError(f"cannot load the CA certificate {ca}: {error}") from None


def _is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host.rstrip(".").rpartition(".")[2] == "localhost"
    return address.is_loopback or address.is_unspecified
