"""The token and the certificates, which are read again when their files change."""

import os
import re
import ssl
import stat
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

T = TypeVar("T")
Trust = str | os.PathLike[str] | ssl.SSLContext | None
TOKEN_FILE_BYTES = 16384


def token_file(given: object) -> str:
    """Returns the path of the token's file, which is empty if the token comes from elsewhere."""
    return os.environ.get("COPYCAT_TOKEN_FILE", "").strip() if given is None else ""


def token_source(given: str | None) -> Callable[[], str]:
    """Returns a function that gives the current token, which is empty if there is none."""
    if name := token_file(given):
        path = _absolute(name)
        return _following([path], lambda: _read_token(path))
    token = (os.environ.get("COPYCAT_TOKEN", "") if given is None else given).strip()
    if not re.fullmatch("[!-~]*", token):
        raise ValueError("the token must be printable ASCII without spaces")
    return lambda: token


def is_replaceable(name: str) -> bool:
    """Returns whether a file can get another content, unlike a pipe."""
    return bool(name) and _stamp(_absolute(name)) is not None


def tls_source(ca: Trust) -> Callable[[], ssl.SSLContext] | None:
    """Returns a function that gives the current SSL context, or None if no CA is named."""
    if isinstance(ca, ssl.SSLContext):
        return lambda: ca
    name, own = ca or os.environ.get("COPYCAT_CA"), []
    if directory := os.environ.get("COPYCAT_TLS"):
        name = name or os.path.join(directory, "ca.crt")
        own = [_absolute(os.path.join(directory, it)) for it in ("client.crt", "client.key")]
    if not name:
        return None
    path = _absolute(name)
    return _following([path, *own], lambda: _read_certificates(path, own))


def _absolute(path: str | os.PathLike[str]) -> str:
    return os.path.abspath(os.path.expanduser(path))


def _following(paths: list[str], read: Callable[[], T]) -> Callable[[], T]:
    known = [*map(_stamp, paths)], read()

    def current() -> T:
        nonlocal known
        stamps = [*map(_stamp, paths)]
        if stamps != known[0]:
            # While a file is missing or half written, its last content stays in use.
            with suppress(ValueError):
                known = stamps, read()
        return known[1]

    return current


def _stamp(path: str) -> tuple[int, ...] | None:
    """Returns a value that changes with a file. A pipe has none, since it can be read only once."""
    with suppress(OSError):
        file = os.stat(path)
        if stat.S_ISREG(file.st_mode):
            return file.st_ino, file.st_size, file.st_mtime_ns, file.st_ctime_ns
    return None


def _read_token(path: str) -> str:
    # The errors omit the path, because it may be the token by mistake.
    try:
        with open(path, "rb") as file:
            data = file.read(TOKEN_FILE_BYTES + 1)
    except OSError as error:
        raise ValueError(f"cannot read COPYCAT_TOKEN_FILE: {error.strerror}") from None
    token = data.decode("utf-8-sig", "replace").strip().strip("\"'")
    if len(data) > TOKEN_FILE_BYTES or not re.fullmatch("[!-~]+", token):
        raise ValueError("COPYCAT_TOKEN_FILE must name a file with one token, in UTF-8")
    return token


def _read_certificates(ca: str, own: list[str]) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=ca)
    except OSError as error:
        raise ValueError(f"cannot load the CA certificate {ca}: {error}") from None
    if own and os.path.exists(own[0]):
        try:
            context.load_cert_chain(own[0], own[1], password="")
        except OSError as error:
            raise ValueError(f"cannot load the client certificate {own[0]}: {error}") from None
    return context
