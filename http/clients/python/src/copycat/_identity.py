"""The token behind the secrets and JWTs that follow each other in a file, or from a function.

Sessions and idempotency keys belong to a token. So their requests take a new secret only on the
condition, which the server checks, that it is one of the same token.
"""

from collections.abc import Callable


class Identity:
    """A token, with the last secret that was accepted for it."""

    def __init__(self, secret: str) -> None:
        self.secret = secret
        self.id: str | None = None
        # A later secret that was refused as one of this token.
        self._foreign = ""

    def offer(self, latest: str) -> str:
        """Returns the secret for the next request."""
        return latest if self.id and latest != self._foreign else self.secret

    def refuse(self, secret: str) -> None:
        self._foreign = "" if secret == self.secret else secret


class Identities:
    """The tokens that a client has used."""

    def __init__(self, latest: Callable[[], str]) -> None:
        self._latest = latest
        self._current = Identity(latest())
        self._by_id: dict[str, Identity] = {}

    def current(self) -> Identity:
        """Returns the token for a request that may use any."""
        secret, identity = self._latest(), self._current
        if identity.secret != secret:
            identity = self._current = Identity(secret)
        return identity

    def accept(self, identity: Identity, secret: str, id: str | None) -> Identity:
        """Records that a secret has acted as the token with an id, and returns that token."""
        if not id:
            return identity
        known = self._by_id.setdefault(id, identity)
        known.id = identity.id = id
        if secret != known.secret and secret == self._latest():
            known.secret = secret
        if known.secret == self._current.secret:
            self._current = known
        return known
